"""This module chooses the servers that a standalone proxy reads from, given the nodes' views.

A standalone proxy has no MariaDB of its own and follows every node. It takes the leader from the best
informed node, and each node reports what its own MariaDB has applied. A session's view combines the two, and
the node that the session reads from is "this node" in it.

Sessions move from a crowded server to one that has come back. Each move is decided by the session counts of
that moment, so an even spread stays even.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import msgspec

from wolfscale.common.orders.locked_slots import LockedSlots
from wolfscale.proxy.cluster.view import View

DELAY_SECONDS = 2.0
"""A server counts as lagging after this delay; a server that is merely busy lags less."""
UNEVEN_SHARE = 4
"""Sessions leave a server once its surplus over another is at least 1/N of its own sessions."""
MOVING_SHARE = 8
"""Only 1/N of a server's surplus moves at a time, so that a newly started server is not overrun."""


class Delay:
    """A delay measures how long a server has lacked a committed transaction.

    Counted in transactions, a burst of small ones would look like a stalled server. So the lag is measured in
    time: one committed position at a time is noted, and timed until the server has applied it.
    """

    __slots__ = ("_noted", "_noted_at")

    def __init__(self) -> None:
        self._noted: int | None = None
        self._noted_at = 0.0

    def update(self, now: float, *, committed: int, applied: int) -> None:
        """Record the current commit and applied positions.

        Args:
            now: the time, in seconds of any clock.
            committed: the newest committed GTID sequence.
            applied: the newest GTID sequence that the server has applied.
        """
        if self._noted is None or applied >= self._noted:
            self._noted = committed if applied < committed else None
            self._noted_at = now

    def seconds(self, now: float) -> float:
        """Return how long the server has lacked the noted position, or 0 if it has caught up."""
        return 0.0 if self._noted is None else now - self._noted_at


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """These limits set how far a server may lag and still be chosen for reads.

    Attributes:
        transactions: the maximum lag in transactions; 0 means no limit.
        seconds: the maximum delay, which applies only if other servers are within it.
    """

    transactions: int = 0
    seconds: float = DELAY_SECONDS


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A candidate is a followed node that sessions might read from.

    Attributes:
        node: the node's id.
        readable: its MariaDB serves, and the node is not a learner.
        applied_sequence: the newest GTID sequence that its MariaDB has applied.
        delay_seconds: its MariaDB's lag; see `Delay.seconds`.
        is_slow: it is far slower than the others.
    """

    node: str
    readable: bool
    applied_sequence: int
    delay_seconds: float
    is_slow: bool = False


def best_informed(views: Iterable[View], present: View | None = None) -> View | None:
    """Return the view to take the leader from: one of the newest term, preferably the leader's own.

    Args:
        views: one view of each followed node.
        present: the view of the node that was chosen until now, which wins a tie.
    """

    def rank(view: View) -> tuple[int, bool, bool, bool]:
        return view.term, view.writable, view.leader == view.node, view is present

    return max(views, key=rank, default=None)


def committed(base: View, views: Iterable[View]) -> int:
    """Return the newest GTID sequence that any node in the term of `base` knows to be committed.

    A position from another term says nothing about a write in this one; see `Progress.is_committed`.
    """
    return max((view.committed_sequence for view in views if view.term == base.term), default=0)


def readers(base: View, candidates: Sequence[Candidate], limits: Limits) -> frozenset[str]:
    """Return the ids of the nodes that sessions may read from now.

    These are the followers that keep up or, if none does, all followers within the transaction limit; the
    leader runs the reads that must see more. The leader is excluded, since reads there need no second
    connection. So is a slow member. While there is no leader, any server that serves is better than none.
    """
    readable = [candidate for candidate in candidates if candidate.readable]
    followers = [
        candidate
        for candidate in readable
        if not (base.writable and candidate.node == base.leader)
        and not candidate.is_slow
        and not 0 < limits.transactions < base.committed_sequence - candidate.applied_sequence
    ]
    kept_up = [candidate for candidate in followers if candidate.delay_seconds <= limits.seconds]
    found = kept_up or followers or ([] if base.writable else readable)
    return frozenset(candidate.node for candidate in found)


def least_used[T](items: Iterable[T], sessions: Callable[[T], int]) -> T | None:
    """Return the first of the items that have the fewest sessions, or None if there are no items."""
    return min(items, key=sessions, default=None)


def excess(sessions: int, least: int) -> int:
    """Return how many of a server's sessions should move to another server now.

    Args:
        sessions: the number of sessions on this server.
        least: the number of sessions on the least used server.
    """
    difference = sessions - least
    if not is_uneven(sessions, least) or difference * UNEVEN_SHARE < sessions:
        return 0
    return -(-difference // MOVING_SHARE)


def is_uneven(sessions: int, least: int) -> bool:
    """Return whether moving one session to the less used of two servers makes them more even."""
    return sessions - least >= 2


def leader_view(base: View, *, alone: bool) -> View:
    """Build the view of a session that reads only on the leader.

    Args:
        base: the view that names the leader.
        alone: no other node can be read from, so the leader counts as "this node". Otherwise the session has
            to choose a node.
    """
    leads = alone and base.writable
    return msgspec.structs.replace(
        base,
        node="",
        elsewhere=True,
        is_leader=leads,
        database_ready=leads,
        checks_reads=base.checks_reads and base.node == base.leader,
        applied_sequence=base.committed_sequence,
    )


def reader_view(base: View, view: View, *, ready: bool, crowded: bool = False) -> View:
    """Build the view of a session that reads from a given node.

    Args:
        base: the view that names the leader.
        view: the node's own view.
        ready: the node is one of the `readers`.
        crowded: sessions should move away from the node.
    """
    return msgspec.structs.replace(
        base,
        node=view.node,
        requires_tls=base.requires_tls or view.requires_tls,
        tls_1_3_only=base.tls_1_3_only or view.tls_1_3_only,
        elsewhere=True,
        is_leader=False,
        database_ready=ready,
        rebound=view.rebound,
        checks_reads=view.checks_reads,
        applied_sequence=view.applied_sequence,
        locked_until=max(base.locked_until, view.locked_until),
        locked_slots=_newer_locks(base, view),
        crowded=ready and crowded,
    )


def _newer_locks(base: View, view: View) -> LockedSlots | None:
    """Return the later of two nodes' lists of write locks, or None unless one leader's list covers both."""
    newer = max(base.write_locks, view.write_locks, key=lambda locks: locks.version)
    return newer if base.term == view.term and newer.version[1] else None
