"""The leader's node finds the sessions that a switchover would end, since their state lives on the leader.

Only their proxies know of temporary tables, handlers and the like, so each member is asked.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping

import trio

from wolfscale.cluster.proxy_calls.session_calls import reports_to_leader
from wolfscale.cluster.proxy_calls.snapshots import ABANDONED_SECONDS
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.processes import NodeProcesses
from wolfscale.proxy.state.settings_journal import UNREAD_VARIABLES
from wolfscale.raft.types import Suffrage
from wolfscale.replication.lifecycle.long_work import LONG_SECONDS

POLL_SECONDS = 0.5

Holders = Mapping[str, Mapping[str, str] | None]
"""For each member's name, this has its sessions in words by their ids, or None if it has not reported."""


async def sessions_with_state(node: Node, *, waits: bool) -> list[str]:
    """Name the sessions that would lose their state with this leader.

    Args:
        node: the leader's node.
        waits: whether the switchover is to wait for them. Then only the sessions count that are in use and
            keep their state for `LONG_SECONDS`, and so does a member that does not report its sessions.
    """

    async def ask() -> Holders:
        asked = [
            member
            for member in node.membership.members
            if member.suffrage is not Suffrage.WITNESS and (member.id == node.id or node.connected(member.id))
        ]
        reports = {report.node: report for report in await reports_to_leader(node)}
        return {
            member.name: holders_in(reports[member.id], with_abandoned=not waits)
            if member.id in reports
            else None
            for member in asked
        }

    return await lasting_holders(ask) if waits else _in_words((await ask()).values())


def holders_in(report: NodeProcesses, *, with_abandoned: bool) -> dict[str, str]:
    """Describe by their ids the sessions of one node that have state on the present leader."""
    found = {}
    for session in report.sessions:
        held = session.get("Held_on_leader", "")
        # Without a connection to this leader, the state has been lost already.
        if held in {"", UNREAD_VARIABLES} or not session["Leader_id"]:
            continue
        if with_abandoned or session["Command"] != "Sleep" or int(session["Time"]) < ABANDONED_SECONDS:
            # The variables come and go with each statement, and a command prints each new message.
            held = held.removesuffix(f", {UNREAD_VARIABLES}")
            found[session["Id"]] = f"the {held} of {session['User']} (session {session['Id']})"
    return found


async def lasting_holders(ask: Callable[[], Awaitable[Holders]]) -> list[str]:
    """Name the sessions that have state now, and in each report of the next `LONG_SECONDS`.

    A busy application always has some request with a named lock, for which a switchover would wait for ever.
    """
    holders = await ask()
    until = trio.current_time() + LONG_SECONDS
    while _in_words(holders.values()) and trio.current_time() < until:
        await trio.sleep(POLL_SECONDS)
        holders = {name: _in_both(holders.get(name, {}), now) for name, now in (await ask()).items()}
    unknown = [
        f"the sessions that {name} has not reported" for name, found in holders.items() if found is None
    ]
    return _in_words(holders.values()) + unknown


def _in_both(before: Mapping[str, str] | None, now: Mapping[str, str] | None) -> Mapping[str, str] | None:
    if before is None or now is None:
        return None
    return {id: words for id, words in now.items() if id in before}


def _in_words(found: Iterable[Mapping[str, str] | None]) -> list[str]:
    return [words for sessions in found if sessions for words in sessions.values()]
