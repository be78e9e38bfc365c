"""`GET /dashboard/data` returns everything that the dashboard shows, in one JSON value."""

from fastapi import APIRouter

from wolfscale.api.dashboard_models import DashboardData, StatementCounts
from wolfscale.api.findings.checks import findings
from wolfscale.api.health import cluster_summary
from wolfscale.api.models import ProxyStatus
from wolfscale.api.services import Services


def router(services: Services) -> APIRouter:
    """Return the route that serves the dashboard's status, history and events."""
    routes = APIRouter(tags=["status"])

    @routes.get("/dashboard/data")
    async def dashboard_data() -> DashboardData:
        """Return the status of this node and its cluster, the last ten minutes' history, and the findings."""
        status = services.status.status()
        history, events = services.history.history(), services.history.events()
        return DashboardData(
            node=status.name,
            status=status,
            cluster=cluster_summary(status),
            history=history,
            events=events,
            findings=findings(status, history, events),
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
