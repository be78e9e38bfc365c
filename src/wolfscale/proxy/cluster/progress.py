"""This module shares the log's commit position and the local MariaDB's applied position with workers.

The node writes the positions to shared memory before it acknowledges a commit, so an OK from MariaDB waits
for no message and no task. A worker that still has to wait registers that in the same memory, and is
notified.
"""

from collections.abc import Iterable
from time import monotonic_ns

from wolfscale.common.orders.locked_slots import ANY_TABLE, STILL_LOCKED, LockedSlots
from wolfscale.proxy.cluster.shared_numbers import TERMS, SharedNumbers

_MISSED = ANY_TABLE - 1
"""This slot stands for the locks that the leader had forgotten before this process heard of them."""


class Progress:
    """Processes read the commit and applied positions through this object; only the node writes them.

    Attributes:
        turns: see `SharedNumbers`.
    """

    __slots__ = (
        "_acknowledged",
        "_applied",
        "_clients",
        "_committed",
        "_committed_by_term",
        "_definitions",
        "_locked_slots",
        "_locked_until",
        "_locks",
        "_logged",
        "_newest_term",
        "_place",
        "_queued",
        "_rebound",
        "_redefined",
        "_unmoved_since",
        "_waiting",
        "turns",
    )

    def __init__(self, numbers: SharedNumbers | None = None, place: int = 0) -> None:
        """Attach a process that has no waiting tasks yet.

        Args:
            numbers: the memory shared with the node; None uses private memory.
            place: this process's slot, which no other process has at the same time.
        """
        numbers = numbers or SharedNumbers()
        self._applied, self._committed = numbers.applied, numbers.committed
        self._committed_by_term = numbers.committed_by_term
        self._logged = numbers.logged
        self._rebound = numbers.rebound
        self._redefined = numbers.redefined
        self._definitions = numbers.definitions
        self._locked_until, self._locked_slots = numbers.locked_until, numbers.locked_slots
        self._locks = LockedSlots()
        self._newest_term = -1
        self._clients, self._acknowledged = numbers.clients, numbers.acknowledged
        self._waiting, self._place = numbers.waiting, place
        self.turns, self._queued, self._unmoved_since = numbers.turns, numbers.queued, numbers.unmoved_since
        # A process that died in this slot could not reset its counts.
        self._waiting[place] = self._queued[place] = 0

    @property
    def applied_sequence(self) -> int:
        """Return the newest GTID sequence that the node's MariaDB has applied."""
        return self._applied[0]

    @property
    def committed_sequence(self) -> int:
        """Return the newest GTID sequence that the node knows to be committed."""
        return self._committed[0]

    @property
    def unmoved_seconds(self) -> float:
        """Return for how long the replica has had commits to apply, and has applied none."""
        since = self._unmoved_since[0]
        return since and (monotonic_ns() - since) / 1e9

    def logged_sequence(self, term: int) -> int:
        """Return a GTID sequence that a term's leader has in its log, committed or not.

        Whatever that leader is sent from now on gets a later one.
        """
        sequence, place = divmod(self._logged[0], TERMS)
        committed = self._committed[0]
        return sequence if place == term % TERMS and sequence > committed else committed

    def has_logged(self, sequence: int, term: int) -> bool:
        """Return whether the node's log is that of a term's leader up to a GTID sequence."""
        newest, place = divmod(self._logged[0], TERMS)
        return place == term % TERMS and newest >= sequence

    def note_logged(self, sequence: int, term: int) -> None:
        """Publish the newest GTID sequence of the node's log, with the term of the log's last entry."""
        # The two are one number, since the next leader may replace the entries between two reads.
        self._logged[0] = sequence * TERMS + term % TERMS

    @property
    def redefined(self) -> int:
        """Return a GTID sequence after which no DDL is committed, and no LOCK TABLES has passed a deferred
        lock.

        It is published before the commit position, and before the replica gets the DDL.
        """
        return self._redefined[0]

    def note_redefined(self, sequence: int) -> None:
        """Publish a newer value of `redefined`."""
        if sequence > self._redefined[0]:
            self._redefined[0] = sequence

    @property
    def rebound(self) -> int:
        """Return a GTID sequence after which no name has come to stand for a view, or for another one.

        It is published as early as `redefined`. See `replication.log.rebound_names`.
        """
        return self._rebound[0]

    def note_rebound(self, sequence: int) -> None:
        """Publish a newer value of `rebound`."""
        if sequence > self._rebound[0]:
            self._rebound[0] = sequence

    @property
    def locked_until(self) -> int:
        """Return the GTID sequence below which a replica may show half-done work of `LOCK TABLES ... WRITE`.

        It is published before the replica gets any of that work.
        """
        return self._locked_until[0]

    def is_locked(self, slots: Iterable[int] | None, applied: int) -> bool:
        """Return whether a replica at or after a position may show half-done work in these slots, or any."""
        return applied < self._locked_until[0] and (
            slots is None or any(applied < self._locked_slots[slot] for slot in (ANY_TABLE, _MISSED, *slots))
        )

    def note_locks(self, locks: LockedSlots, committed: int) -> None:
        """Publish the leader's list of write locks. Those of earlier lists are kept, for long reads."""
        former, numbers = self._locks, self._locked_slots
        if locks == former:
            return
        if locks.forgotten > former.released or locks.version[0] != former.version[0]:
            numbers[_MISSED] = max(numbers[_MISSED], locks.forgotten)
        ended = {
            slot: max(committed, locks.forgotten) for slot, until in former.until if until == STILL_LOCKED
        }
        for slot, until in locks.until:
            numbers[slot] = until
            ended.pop(slot, None)
        for slot, until in ended.items():
            numbers[slot] = until
        self._locks, self._locked_until[0] = locks, locks.newest

    @property
    def known_sequence(self) -> int:
        """Return the newest committed or acknowledged GTID sequence.

        A client may get its OK before the node learns of the commit.
        """
        return max(self._committed[0], *self._acknowledged)

    def read_acknowledged_from(self, numbers: SharedNumbers) -> None:
        """Take the acknowledged sequence from other memory: a standalone proxy has one for all its nodes."""
        self._acknowledged = numbers.acknowledged

    @property
    def definitions_version(self) -> int:
        """Return a number that grows before a changed definition on this node's primary can be used.

        MariaDB holds the locks of DDL until its group is acknowledged. The number is 0 where it is not kept.
        """
        return self._definitions[0]

    def next_definitions_version(self) -> None:
        """Publish that a definition may have changed."""
        self._definitions[0] += 1

    def is_committed(self, sequence: int, term: int) -> bool:
        """Return whether an event group that was written in this term is known to be committed.

        Only commits seen during that term count, because a later leader may have given the same sequence
        number to another group.
        """
        return self._committed_by_term[term % TERMS] >= sequence

    def for_response(self, term: int) -> tuple[int, int, int]:
        """Return the newest GTID sequence seen committed in a term, `redefined` and `definitions_version`.

        The sequence is read first, since the node publishes it last.
        """
        return self._committed_by_term[term % TERMS], self._redefined[0], self._definitions[0]

    def note(self, *, term: int, committed: int, applied: int) -> None:
        """Publish the positions seen in a term. Call this before any process learns of a new term."""
        by_term, place = self._committed_by_term, term % TERMS
        if term > self._newest_term:
            self._newest_term = term
            by_term[place] = 0
        if committed > by_term[place]:
            by_term[place] = committed
        if applied >= committed:
            self._unmoved_since[0] = 0
        elif applied != self._applied[0] or not self._unmoved_since[0]:
            self._unmoved_since[0] = monotonic_ns()
        self._committed[0] = committed
        self._applied[0] = applied

    def begin_waiting(self) -> None:
        """Ask to be notified of each change. Check the positions again after this call, before waiting."""
        self._waiting[self._place] += 1

    def end_waiting(self) -> None:
        """Undo one call of `begin_waiting`."""
        self._waiting[self._place] -= 1

    def is_awaited(self, place: int | None = None) -> bool:
        """Return whether the process in a slot waits for a change, or any process if `place` is None."""
        return any(self._waiting) if place is None else self._waiting[place] > 0

    def note_queued(self, reads: int) -> None:
        """Publish how many reads of this process wait for their turn."""
        self._queued[self._place] = reads

    def has_clients(self) -> bool:
        """Return whether any worker has a client."""
        return any(self._clients)
