"""This module decides whether a single MariaDB could have produced a history.

Each snapshot, write and commit is an event that happened at one moment within the span of its statement. A
version that was read puts its reader after the commit that made it, and before the commit that replaced it.
A history is valid if the events have an order that agrees with all of this. In REPEATABLE READ a transaction
has one snapshot, and in READ COMMITTED one for each read.

A change of the leader permits two things more: the errors of a failover, and a replay, which takes the
snapshot again. All reads of a replayed transaction must still agree with one snapshot. A leader of 0.7.0 that
does not know of its successor may give an old snapshot to a transaction that commits no change.
"""

import graphlib
import itertools
import math
from collections import defaultdict
from enum import Enum

from tests.support.snapshots.history import (
    DEADLOCK,
    RECORD_CHANGED,
    History,
    Outcome,
    Read,
    Row,
    Span,
    Transaction,
    Write,
)


class Kind(Enum):
    """A kind names the rule that a history has broken."""

    LOST = "an acknowledged write is lost"
    PARTIAL = "a transaction is applied in part"
    DUPLICATE = "a write is applied twice"
    ABORTED = "a write is applied that nobody committed"
    DIRTY = "a read returned a version that was never committed"
    OWN_WRITE = "a read lacks its transaction's own write"
    BALANCE = "a balance is not the sum of its transfers"
    CYCLE = "no order of snapshots and commits explains the reads"
    REAL_TIME = "the reads put an event before one that had ended when it began"
    ERROR = "a statement got an error without a cause"


class Anomaly(AssertionError):
    """This error describes the first thing in a history that MariaDB could not have done."""

    def __init__(self, kind: Kind, detail: str) -> None:
        super().__init__(f"{kind.value}: {detail}")
        self.kind = kind


def check(history: History) -> None:
    """Raise `Anomaly` unless the history is valid."""
    _Checker(history).run()


def _commit(number: int) -> str:
    return f"commit of {number}"


class _Order:
    """An order collects events with their spans, and which must come before which."""

    def __init__(self) -> None:
        self.spans: dict[str, Span] = {}
        self._earlier: dict[str, list[str]] = defaultdict(list)

    def require(self, *events: str) -> None:
        for earlier, later in itertools.pairwise(events):
            self._earlier[later].append(earlier)

    def check(self) -> None:
        try:
            events = list(graphlib.TopologicalSorter(self._earlier).static_order())
        except graphlib.CycleError as error:
            raise Anomaly(Kind.CYCLE, " < ".join(error.args[1])) from None
        # Each event is put as early as it can be, so one that misses its span does so in every order.
        earliest: dict[str, tuple[float, str]] = {}
        for event in events:
            span = self.spans[event]
            earliest[event] = max([(span.start, event), *(earliest[other] for other in self._earlier[event])])
            moment, cause = earliest[event]
            if moment > span.end:
                raise Anomaly(Kind.REAL_TIME, f"{cause} in {self.spans[cause]} < {event} in {span}")


class _Checker:
    def __init__(self, history: History) -> None:
        self._history = history
        self._lists = {account: row.entries or () for account, row in history.final.items()}
        self._balances: dict[int, list[int]] = {}
        self._order = _Order()

    def run(self) -> None:
        self._check_final_rows()
        for transaction in self._history.transactions:
            self._check_error(transaction)
            self._add_events(transaction)
        self._order.check()

    def _check_final_rows(self) -> None:
        amounts = {
            (transaction.number, account): write.amount
            for transaction in self._history.transactions
            if transaction.outcome is not Outcome.ROLLED_BACK
            for account, write in transaction.writes.items()
        }
        for account, entries in self._lists.items():
            if len(set(entries)) < len(entries):
                raise Anomaly(Kind.DUPLICATE, f"account {account} has {entries}")
            if aborted := [number for number in entries if (number, account) not in amounts]:
                raise Anomaly(Kind.ABORTED, f"account {account} has {aborted}")
            self._balances[account] = [0, *itertools.accumulate(amounts[entry, account] for entry in entries)]
            self._version(account, self._history.final[account], "the last read")

    def _is_applied(self, transaction: Transaction) -> bool:
        found = {account: transaction.number in self._lists[account] for account in transaction.writes}
        if not all(found.values()):
            if transaction.outcome is Outcome.COMMITTED:
                raise Anomaly(Kind.LOST, f"transaction {transaction.number} is in the accounts {found}")
            if any(found.values()):
                raise Anomaly(Kind.PARTIAL, f"transaction {transaction.number} is in the accounts {found}")
        return any(found.values())

    def _meets_leader_change(self, transaction: Transaction) -> bool:
        return any(transaction.span.overlaps(change) for change in self._history.leader_changes)

    def _check_error(self, transaction: Transaction) -> None:
        error, account = transaction.error, transaction.failed_account
        if error is None or (
            error in self._history.failover_errors and self._meets_leader_change(transaction)
        ):
            return
        # A cascade locks gaps in the child table, so writers of different accounts can deadlock too.
        if error == DEADLOCK and account is not None:
            return
        rivals = (other for other in self._history.transactions if account in other.writes)
        if (
            error == RECORD_CHANGED
            and self._history.snapshot_isolation
            and any(other.span.overlaps(transaction.span) for other in rivals)
        ):
            return
        raise Anomaly(Kind.ERROR, f"transaction {transaction.number} got {error}")

    def _add_events(self, transaction: Transaction) -> None:
        number, order = transaction.number, self._order
        applied = self._is_applied(transaction)
        snapshot = f"snapshot of {number}"
        events: list[str] = []
        written: dict[int, tuple[Write, list[str]]] = {}
        may_be_stale = not applied and any(map(transaction.span.overlaps, self._history.silences))
        for place, step in enumerate(transaction.steps):
            if not transaction.is_repeatable:
                snapshot = f"snapshot {place} of {number}"
            span = Span(0, step.span.end) if may_be_stale else step.span
            if self._meets_leader_change(transaction):
                span = Span(span.start, transaction.span.end)
            if isinstance(step, Write):
                events.append(f"write of {number} to account {step.account}")
                order.spans[events[-1]] = span
                # An UPDATE reads the current row. With snapshot isolation that must be the snapshot's too.
                guarded = self._history.snapshot_isolation and snapshot in events
                readers = [events[-1], snapshot] if guarded else [events[-1]]
                written[step.account] = step, readers
                if applied:
                    self._saw(readers, step.account, self._lists[step.account].index(number))
                continue
            if snapshot not in events:
                events.append(snapshot)
                order.spans[snapshot] = span
            self._add_read(step, number, snapshot, written)
        if applied:
            events.append(_commit(number))
            start, end = transaction.ending
            order.spans[events[-1]] = Span(start, math.inf if transaction.outcome is Outcome.UNKNOWN else end)
        order.require(*events)

    def _add_read(
        self, read: Read, number: int, snapshot: str, written: dict[int, tuple[Write, list[str]]]
    ) -> None:
        for account, row in read.rows.items():
            readers = [snapshot]
            if account in written:
                write, readers = written[account]
                row = _before(write, number, row)
            self._saw(readers, account, self._version(account, row, f"transaction {number}"))

    def _version(self, account: int, row: Row, reader: str) -> int:
        """Return how many commits have made a row, which must be a committed version of the account."""
        entries = self._lists[account]
        if row.length > len(entries) or row.entries not in (None, entries[: row.length]):
            raise Anomaly(Kind.DIRTY, f"{reader} saw {row} in account {account}, which has {entries}")
        if row.balance != self._balances[account][row.length]:
            raise Anomaly(Kind.BALANCE, f"{reader} saw {row} in account {account}")
        return row.length

    def _saw(self, events: list[str], account: int, version: int) -> None:
        entries = self._lists[account]
        for event in events:
            if version:
                self._order.require(_commit(entries[version - 1]), event)
            if version < len(entries):
                self._order.require(event, _commit(entries[version]))


def _before(write: Write, number: int, row: Row) -> Row:
    """Return the version from which a transaction's own write has made a row."""
    if not row.length or (row.entries is not None and row.entries[-1:] != (number,)):
        raise Anomaly(Kind.OWN_WRITE, f"transaction {number} saw {row} in account {write.account}")
    entries = None if row.entries is None else row.entries[:-1]
    return Row(balance=row.balance - write.amount, length=row.length - 1, entries=entries)
