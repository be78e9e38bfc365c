"""Fencing kills a MariaDB server, so that it cannot commit anything more."""

import trio

from wolfscale.common import logs
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.replication.lifecycle")


async def fence(context: DatabaseContext, condition: Condition, reason: str) -> None:
    """Kill the server whatever it is doing; recovery undoes the commits that waited for an ACK."""
    term, started = condition.primary_term, trio.current_time()
    await context.database.kill()
    context.cluster.announce_commits(None)
    condition.primary_term = None
    if term is not None:
        seconds = round(trio.current_time() - started, 3)
        context.statistics.demotions_forced += 1
        log.info(
            "MariaDB is no longer primary: the node has killed it", term=term, reason=reason, seconds=seconds
        )
    condition.become(DatabaseState.STOPPED, reason)
