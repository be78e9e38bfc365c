"""`GET /dashboard/data` returns everything that the dashboard shows, in one JSON value."""

import time

import trio
from fastapi import APIRouter, Request

from wolfscale.api.dashboard_models import DashboardData, StatementCounts
from wolfscale.api.findings.checks import findings
from wolfscale.api.findings.failover import delaying_sequence
from wolfscale.api.findings.headline import headline
from wolfscale.api.health import cluster_summary
from wolfscale.api.member_words import member_state
from wolfscale.api.models import ProxyStatus
from wolfscale.api.services import Services
from wolfscale.api.serving.origins import is_forwarded

AUTHOR_SECONDS = 3.0
"""The findings wait this long for the author of a commit; their readers give up after five seconds."""


def router(services: Services) -> APIRouter:
    """Return the route that serves the dashboard's status, history and events."""
    routes = APIRouter(tags=["status"])

    @routes.get("/dashboard/data")
    async def dashboard_data(request: Request) -> DashboardData:
        """Return the status of this node and its cluster, the last ten minutes' history, and the findings."""
        status = services.status.status()
        history, events = services.history.history(), services.history.events()
        author = None
        # This route needs the same scope as the statistics by digest.
        if services.statements is not None and (sequence := delaying_sequence(status)):
            with trio.move_on_after(AUTHOR_SECONDS):
                author = await services.statements.author(sequence)
        found = findings(status, history, events, author)
        return DashboardData(
            node=status.name,
            time=time.time(),
            forwarded=is_forwarded(request.headers),
            headline=headline(status, found),
            member_states={member.id: member_state(member, status) for member in status.members},
            status=status,
            cluster=cluster_summary(status),
            history=history,
            events=events,
            findings=found,
            statements=statement_counts(status.proxy),
        )

    return routes


def statement_counts(proxy: ProxyStatus | None) -> StatementCounts:
    """Return the counts of where statements ran, from the proxy's counters."""
    counters = proxy.counters if proxy is not None else {}
    return StatementCounts(
        local=counters.get("local_statements", 0),
        local_in_transactions=counters.get("local_transaction_reads", 0),
        leader=counters.get("leader_statements", 0),
        refused=counters.get("refused_statements", 0),
        misjudged=counters.get("misjudged_reads", 0),
        stale=counters.get("stale_reads", 0) + counters.get("lagging_reads", 0),
    )
