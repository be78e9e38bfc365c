"""The leader's node finds the long snapshots that a switchover would end for good, such as a dump's.

Its MariaDB lists the old transactions that have changed no row, and the proxies say which they could replay.
One that no proxy reports as replayable counts: a direct client's, or that of an unresponsive proxy.
"""

from collections.abc import Mapping, Sequence

from wolfscale.cluster.proxy_calls.session_calls import sessions_on_leader
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.processes import REPLAYABLE
from wolfscale.replication.lifecycle.long_work import LongWork, Snapshot

ABANDONED_SECONDS = 300
"""A snapshot does not count once its client is idle for this long. A dump is idle while its output stalls."""


async def long_snapshots(node: Node, long_work: LongWork) -> list[str] | None:
    """Return the snapshots that a switchover would end, in words; None if MariaDB fails."""
    found = await long_work.snapshots()
    if found is None:
        return None
    return worth_waiting(found, await sessions_on_leader(node)) if found else []


def worth_waiting(found: Sequence[Snapshot], sessions: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Name the snapshots that are in use and cannot be replayed, given the sessions by connection id."""
    named = []
    for snapshot in found:
        session = sessions.get(str(snapshot.connection_id), {})
        idle_seconds = snapshot.idle_seconds
        if session:  # MariaDB takes a proxy's keepalives for the client's commands.
            idle_seconds = int(session["Time"]) if session["Command"] == "Sleep" else 0
        if idle_seconds < ABANDONED_SECONDS and not session.get(REPLAYABLE):
            id = session.get("Id", snapshot.connection_id)
            named.append(f"a dump or other long read by {snapshot.user} (session {id})")
    return named
