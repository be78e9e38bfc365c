"""The checker of snapshots finds each anomaly, and accepts what MariaDB permits."""

from dataclasses import replace

import pytest

from tests.support.snapshots.checker import Anomaly, Kind, check
from tests.support.snapshots.history import History, Outcome, Read, Row, Span, Transaction, Write

A, B = 0, 1
ALWAYS = Span(0, 100)


def at(moment: int) -> Span:
    return Span(moment, moment + 0.5)


def row(*entries: int) -> Row:
    return Row(balance=len(entries), length=len(entries), entries=entries)


def read(moment: int, account: int, *entries: int) -> Read:
    return Read(span=at(moment), rows={account: row(*entries)})


def read_child(moment: int, account: int, *, length: int, balance: int) -> Read:
    return Read(span=at(moment), rows={account: Row(balance=balance, length=length, entries=None)})


def write(moment: int, account: int) -> Write:
    return Write(span=at(moment), account=account, amount=1)


def committed(number: int, *steps: Read | Write, until: float = 0) -> Transaction:
    """Return a transaction whose COMMIT follows its last step, and takes at least until a moment."""
    sent = steps[-1].span.end + 0.1
    ending = Span(sent, max(until, sent + 0.1))
    span = Span(steps[0].span.start, ending.end)
    return Transaction(number=number, steps=steps, span=span, ending=ending, outcome=Outcome.COMMITTED)


def failed(transaction: Transaction, error: int | None = None, account: int | None = None) -> Transaction:
    return replace(transaction, outcome=Outcome.ROLLED_BACK, error=error, failed_account=account)


def history(*transactions: Transaction, a: tuple[int, ...] = (1,), b: tuple[int, ...] = (1,)) -> History:
    return History(snapshot_isolation=False, transactions=list(transactions), final={A: row(*a), B: row(*b)})


def isolated(plain: History) -> History:
    return replace(plain, snapshot_isolation=True)


def read_committed(plain: History) -> History:
    return replace(plain, transactions=[replace(each, is_repeatable=False) for each in plain.transactions])


def at_failover(plain: History, span: Span = ALWAYS) -> History:
    return replace(plain, leader_changes=[span])


TRANSFER = committed(1, write(10, A), write(11, B))
SLOW = committed(1, write(10, A), write(11, B), until=50)
UNKNOWN = replace(TRANSFER, outcome=Outcome.UNKNOWN)
CURRENT_READ = history(
    TRANSFER, committed(2, read(1, A), write(20, A), read(21, A, 1, 2), read(22, B)), a=(1, 2)
)
LATE_SNAPSHOT = history(committed(1, write(10, B)), committed(2, read(1, A), read(20, B, 1)), a=())
READ_SKEW = history(SLOW, committed(2, read(20, A), read(21, B, 1)))
STALE = history(TRANSFER, committed(2, read(20, A)))
CONFLICT = history(TRANSFER, failed(committed(2, read(1, A), until=20), 1020, A))
FAILED_READ = history(TRANSFER, failed(committed(2, read(1, A)), 1213))

VALID = {
    "stale snapshot in a silence": replace(STALE, silences=[ALWAYS]),
    "old snapshot": history(TRANSFER, committed(2, read(1, A), read(20, B))),
    "commit seen before its response": history(SLOW, committed(2, read(20, A, 1))),
    "commit not seen before its response": history(SLOW, committed(2, read(20, A))),
    "own write on a newer row": CURRENT_READ,
    "own write rolled back": history(TRANSFER, failed(committed(2, write(20, A), read(21, A, 1, 2)))),
    "own write in the child table": history(
        committed(1, write(1, A), read_child(2, A, length=1, balance=1)), b=()
    ),
    "write skew": isolated(
        history(committed(1, read(1, B), write(3, A)), committed(2, read(2, A), write(4, B)), b=(2,))
    ),
    "unknown commit applied late": history(UNKNOWN, committed(2, read(20, A))),
    "unknown commit not applied": history(UNKNOWN, a=(), b=()),
    "1020 with snapshot isolation": isolated(CONFLICT),
    "1213 at a failover": at_failover(FAILED_READ),
    "snapshot of a replay": at_failover(LATE_SNAPSHOT),
    "read skew in READ COMMITTED": read_committed(READ_SKEW),
}

INVALID = {
    "lost commit": (Kind.LOST, history(TRANSFER, a=(), b=())),
    "half of an unknown commit": (Kind.PARTIAL, history(UNKNOWN, b=())),
    "applied twice": (Kind.DUPLICATE, history(TRANSFER, a=(1, 1), b=(1, 1))),
    "rolled back and applied": (Kind.ABORTED, history(failed(TRANSFER))),
    "never sent": (Kind.ABORTED, history()),
    "aborted read": (Kind.DIRTY, history(failed(TRANSFER), committed(2, read(20, A, 1)), a=(), b=())),
    "read of another list": (Kind.DIRTY, history(TRANSFER, committed(2, read(20, A, 7)))),
    "own write missing": (Kind.OWN_WRITE, history(committed(1, write(1, A), read(2, A)), b=())),
    "wrong balance": (Kind.BALANCE, history(TRANSFER, committed(2, read_child(20, A, length=1, balance=5)))),
    "non-repeatable read": (Kind.CYCLE, history(SLOW, committed(2, read(20, A), read(21, A, 1)))),
    "old snapshot in READ COMMITTED": (
        Kind.REAL_TIME,
        read_committed(history(TRANSFER, committed(2, read(1, A), read(20, B)))),
    ),
    "read that goes back in READ COMMITTED": (
        Kind.CYCLE,
        read_committed(history(SLOW, committed(2, read(20, A, 1), read(21, B)))),
    ),
    "read skew": (Kind.CYCLE, READ_SKEW),
    "read skew in a replay": (Kind.CYCLE, at_failover(READ_SKEW)),
    "child older than its parent": (
        Kind.CYCLE,
        history(SLOW, committed(2, read(20, A, 1), read_child(21, A, length=0, balance=0))),
    ),
    "new snapshot after a write": (
        Kind.CYCLE,
        history(TRANSFER, committed(2, read(1, A), write(20, A), read(21, B, 1)), a=(1, 2)),
    ),
    "long fork": (
        Kind.CYCLE,
        history(
            committed(1, write(1, A), until=50),
            committed(2, write(1, B), until=50),
            committed(3, read(10, A, 1), read(11, B)),
            committed(4, read(10, A), read(11, B, 2)),
            b=(2,),
        ),
    ),
    "writes in two orders": (Kind.CYCLE, history(SLOW, replace(SLOW, number=2), a=(1, 2), b=(2, 1))),
    "1020 missing with snapshot isolation": (Kind.CYCLE, isolated(CURRENT_READ)),
    "stale snapshot": (Kind.REAL_TIME, STALE),
    "stale snapshot at a failover": (Kind.REAL_TIME, at_failover(STALE)),
    "stale snapshot after a silence": (Kind.REAL_TIME, replace(STALE, silences=[at(1)])),
    "stale snapshot of a writer in a silence": (
        Kind.REAL_TIME,
        replace(history(TRANSFER, committed(2, read(20, A), write(21, B)), b=(1, 2)), silences=[ALWAYS]),
    ),
    "snapshot older than an earlier one": (
        Kind.REAL_TIME,
        history(SLOW, committed(2, read(20, A, 1)), committed(3, read(30, B))),
    ),
    "snapshot after the first read": (Kind.REAL_TIME, LATE_SNAPSHOT),
    "1020 without snapshot isolation": (Kind.ERROR, CONFLICT),
    "1020 without a rival": (
        Kind.ERROR,
        isolated(history(TRANSFER, failed(committed(2, read(1, A)), 1020, A))),
    ),
    "1213 for a read before a failover": (Kind.ERROR, at_failover(FAILED_READ, at(50))),
}


@pytest.mark.parametrize("name", VALID)
def test_history_that_mariadb_permits_is_accepted(name: str) -> None:
    check(VALID[name])


@pytest.mark.parametrize("name", INVALID)
def test_history_with_an_anomaly_is_rejected_for_it(name: str) -> None:
    kind, invalid = INVALID[name]
    with pytest.raises(Anomaly) as caught:
        check(invalid)
    assert caught.value.kind is kind
