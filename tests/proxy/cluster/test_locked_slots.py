"""A process knows which tables a write lock concerns, whichever of the leader's lists it has missed."""

import pytest

from wolfscale.common.orders.locked_slots import STILL_LOCKED, LockedSlots
from wolfscale.mysql.lexer import LexerMode
from wolfscale.mysql.table_locks import table_locks
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.reader_choice import reader_view
from wolfscale.proxy.cluster.view import View, Views

HELD = LockedSlots(version=(1, 1), until=((1, STILL_LOCKED),))
RELEASED = LockedSlots(version=(1, 2), until=((1, 10),))
NEXT = LockedSlots(version=(1, 3), until=((2, STILL_LOCKED),), forgotten=10)
OF_NEW_LEADER = LockedSlots(version=(2, 1), until=((2, STILL_LOCKED),))


def locked(progress, applied):
    return [slot for slot in (1, 2, 3) if progress.is_locked([slot], applied)]


@pytest.mark.parametrize(
    ("heard", "amid", "after"),
    [
        ([HELD], [1], [1]),
        ([HELD, RELEASED], [1], []),
        ([RELEASED, NEXT], [1, 2], [2]),
        ([HELD, NEXT], [1, 2, 3], [2]),
        ([NEXT], [1, 2, 3], [2]),
        ([HELD, OF_NEW_LEADER], [1, 2], [2]),
        ([HELD, LockedSlots.unknown(2, 10), OF_NEW_LEADER], [1, 2, 3], [2]),
        ([LockedSlots.unknown(1, STILL_LOCKED)], [1, 2, 3], [1, 2, 3]),
    ],
)
def test_lagging_replica_is_not_read_for_the_locks_that_it_may_be_amid(heard, amid, after):
    progress = Progress()
    for locks in heard:
        progress.note_locks(locks, 10)
    assert (locked(progress, 9), locked(progress, 10)) == (amid, after)


@pytest.mark.parametrize(
    ("term", "of_leader", "of_reader", "expected"),
    [
        (1, HELD, None, [1]),
        (1, HELD, NEXT, [2]),
        (1, None, None, [1, 2, 3]),
        (2, OF_NEW_LEADER, HELD, [1, 2, 3]),
    ],
)
def test_standalone_proxy_takes_the_newer_list_or_all_tables(term, of_leader, of_reader, expected):
    base = View(term=term, locked_until=STILL_LOCKED, locked_slots=of_leader)
    view = View(term=1, locked_until=STILL_LOCKED, locked_slots=of_reader)
    assert locked(Views(reader_view(base, view, ready=True)).progress, 10) == expected


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("LOCK TABLES `a b` WRITE;", ((("d", "a b"), True),)),
        ("lock table e.a as x read local, b y write wait 1", ((("e", "a"), False), (("d", "b"), True))),
        ("LOCK TABLES a WRITE; LOCK TABLES b WRITE", None),
        ("LOCK TABLES a WRITE /*!50000 , b WRITE */", None),
        ("LOCK TABLES logs.2024 WRITE", ((("logs", "2024"), True),)),
        ("LOCK TABLES [a] WRITE", None),
        ("EXECUTE IMMEDIATE 'LOCK TABLES a WRITE'", None),
        ("", None),
    ],
)
def test_statement_names_its_tables_or_none(sql, expected):
    assert table_locks(sql, "d", LexerMode()) == expected
