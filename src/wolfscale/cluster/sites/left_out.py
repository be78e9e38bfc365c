"""This module decides whether a node's report proves that a takeover has left a member out; it does no I/O.

A wrong yes would stop a working cluster, so every doubt means no.
"""

from msgspec.structs import replace

from wolfscale.cluster.sites.survey import Report
from wolfscale.node.membership.replacement import Replacement
from wolfscale.raft.history import TAKEOVER_TOKEN, History


def find_replacement(own: Report, other: Report) -> Replacement | None:
    """Return the takeover that has left a member out, if the report of another node proves one."""
    if own.restarting or not _has_same_origin(own.history, other.history):
        return None
    found = _told_by_old_member(own, other) or _shown_by_new_member(own, other)
    # A member of the new cluster has the takeover's term before it has the entries.
    return found if found is not None and own.term < found.term else None


def _has_same_origin(own: History, other: History) -> bool:
    """Return whether one leader wrote to both logs, and the first has had no takeover of its own since."""
    shared = set(own.starts) & set(other.starts)
    has_random_token = any(start.token and start.token != TAKEOVER_TOKEN for start in shared)
    return has_random_token and own.takeover_term <= max(start.term for start in shared)


def _told_by_old_member(own: Report, other: Report) -> Replacement | None:
    are_peers = any(one.membership.get(own.id) and one.membership.get(other.id) for one in (own, other))
    return replace(other.replaced, member=own.id) if other.replaced is not None and are_peers else None


def _shown_by_new_member(own: Report, other: Report) -> Replacement | None:
    history = other.history
    # Until a leader of the new cluster has committed an entry, the takeover may still be abandoned.
    if not 0 < history.takeover_term < (history.term_at(history.commit_index) or 0):
        return None
    # A cluster that was made of removed members replaces nobody.
    known = {(member.name, member.number) for member in own.membership.members}
    has_survivor = any((member.name, member.number) in known for member in other.membership.members)
    if not has_survivor or other.membership.get(own.id) is not None:
        return None
    return Replacement(member=own.id, term=history.takeover_term, by=other.name, address=other.address)
