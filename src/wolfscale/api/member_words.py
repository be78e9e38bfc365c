"""`wolfscale status` and SHOW WOLFSCALE MEMBERS describe the members in these words (pure)."""

import re

from wolfscale.api.findings.writes import why_writes_wait
from wolfscale.api.health import is_current, member_role, takes_writes
from wolfscale.api.models import DatabaseState, MemberStatus, NodeStatus

TAKES_WRITES, WRITES_WAIT, UP, NOT_SERVING = "takes writes", "writes wait", "up", "not serving"
NO_LEADER, UNREACHABLE, NOT_RESPONDING = "no leader", "unreachable", "not responding"
_SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.NONE})
"""A member in one of these states is healthy, although it does not accept writes."""


def by_name(status: NodeStatus) -> list[MemberStatus]:
    """Return the members sorted by name, with db2 before db10."""
    return sorted(
        status.members,
        key=lambda member: re.sub(r"\d+", lambda digits: digits[0].zfill(20), member.name.casefold()),
    )


def shown_role(member: MemberStatus, seen_by: NodeStatus) -> str:
    """Return a member's role, or only whether it votes if its last report is out of date."""
    return member_role(member, seen_by).value if is_current(member, seen_by) else member.suffrage


def member_state(member: MemberStatus, seen_by: NodeStatus) -> str:
    """Return a short label that says whether a member accepts writes, is up, or cannot serve."""
    if member.id == seen_by.id:
        return own_state(seen_by)
    if not member.alive:
        return NOT_RESPONDING
    if member.unreachable:
        return UNREACHABLE
    if takes_writes(member, seen_by):
        return _writer_state(seen_by)
    return UP if member.database.state in _SERVING else NOT_SERVING


def own_state(status: NodeStatus) -> str:
    """Return the label of `member_state` for the node that reports."""
    if status.writable:
        return _writer_state(status)
    if status.leader is None:
        return NO_LEADER
    return UP if status.database.state in _SERVING else NOT_SERVING


def _writer_state(seen_by: NodeStatus) -> str:
    return WRITES_WAIT if why_writes_wait(seen_by) else TAKES_WRITES
