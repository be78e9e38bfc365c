"""No reader concludes anything from a group that has an event of an unknown type."""

import sqlite3
import struct
from contextlib import closing, nullcontext

import pytest

from tests.mysql.binlog.binlog_samples import gtid_event, query_event, recorded_events, xid_event
from tests.support.mariadb import ScratchMariaDB
from tests.support.replication.logged_groups import append_events
from tests.support.replication.memory_log import MemoryLog
from wolfscale.backup.undo.errors import Inexact
from wolfscale.backup.undo.history import History
from wolfscale.backup.undo.search import UNKNOWN_CHANGES, Search, Wanted
from wolfscale.backup.undo.selection import Selection
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.files import MAGIC
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import EventFlag, EventType, build_event
from wolfscale.mysql.binlog.rows import changed_rows
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.group_tables import group_tables
from wolfscale.replication.log.group_writers import Writer
from wolfscale.replication.log.recent_changes import RecentStatements
from wolfscale.replication.log.recent_tables import Change
from wolfscale.replication.log.written_groups import groups_written

TABLE, OTHER = TableName("d", "t"), TableName("d", "other")
TABLE_ID = b"\1\0\0\0\0\0"
MAP = build_event(19, TABLE_ID + b"\0\0\1d\0\1t\0\1\3\0\0", server_id=7)
INSERT = build_event(23, TABLE_ID + b"\1\0\1\1\0" + struct.pack("<i", 5), server_id=7)
PARTIAL = build_event(172, bytes(100), server_id=7)
FUTURE = build_event(200, b"", server_id=7)
IGNORABLE = build_event(200, bytes(100), server_id=7, flags=EventFlag.IGNORABLE)
COMPRESSED = build_event(166, bytes(100), server_id=7)

each_event = pytest.mark.parametrize(
    ("event", "hides"), [(PARTIAL, True), (FUTURE, True), (IGNORABLE, False)], ids=["172", "200", "ignorable"]
)


def group(sequence: int, *more: bytes) -> list[bytes]:
    return [gtid_event(sequence, 0x0C), MAP, INSERT, *more, xid_event(sequence * 100)]


def gtid(sequence: int) -> Gtid:
    return Gtid(domain=0, server_id=7, sequence=sequence)


@pytest.mark.mariadb
def test_all_events_that_a_server_writes_are_known() -> None:
    with ScratchMariaDB(
        arguments=["--log-bin=bin", "--server-id=1", "--log-bin-compress-min-len=10"]
    ) as server:
        rows = ("INSERT t (v) VALUES (REPEAT('a', 99))", "UPDATE t SET v = 'b'", "DELETE FROM t")
        server.execute(
            *("CREATE DATABASE d", "USE d", "CREATE TABLE t (id SERIAL, v TEXT)"),
            *("SET binlog_format = STATEMENT, @v = 1", "INSERT t (v) VALUES (RAND() + @v)"),
            "SELECT REPEAT('a', 1000) FROM seq_1_to_500 INTO OUTFILE 'rows'",
            "LOAD DATA INFILE 'rows' INTO TABLE t (v)",
            *(
                "SET binlog_format = ROW",
                "XA START 'x'",
                *rows,
                "XA END 'x'",
                "XA PREPARE 'x'",
                "XA COMMIT 'x'",
            ),
            *("SET GLOBAL log_bin_compress = ON", "INSERT t (v) VALUES (REPEAT('c', 99))", *rows),
            *("ALTER TABLE t COMMENT 'compressed'", "FLUSH BINARY LOGS"),
        )
        data = (server.data_directory / "bin.000001").read_bytes()
    kinds = {event[4] for event in (*whole_events([data[len(MAGIC) :]]), *recorded_events())}
    assert {5, 9, 13, 14, 17, 18, 38, 160, 161, 165, 166, 167, 168} <= kinds <= set(EventType)


@each_event
def test_rows_for_a_rebuilt_response_are_not_counted(event: bytes, hides: bool) -> None:
    with pytest.raises(BinlogError, match="cannot be read") if hides else nullcontext():
        assert [rows.count for rows in changed_rows(b"".join(group(1, event)))] == [1]


@each_event
@pytest.mark.parametrize("size", [1, 50, 1000])
def test_group_may_change_any_table(event: bytes, hides: bool, size: int) -> None:
    data = b"".join(group(1, event))
    slices, change = [data[at : at + size] for at in range(0, len(data), size)], Change(1)
    for piece in slices:
        change.feed(piece)
    assert group_tables(gtid(1), slices).tables == change.tables == (None if hides else {TABLE})


@pytest.mark.parametrize("kind", [5, 9, 11, 13, 14, 17, 38, 160, 166, 167, 168])
def test_group_with_an_event_of_a_released_series_keeps_its_tables(kind: int) -> None:
    assert group_tables(gtid(1), group(1, build_event(kind, bytes(20), server_id=7))).tables == {TABLE}


@each_event
def test_statement_may_rebind_any_name(event: bytes, hides: bool) -> None:
    log = MemoryLog()
    append_events(log, [gtid_event(1, 0x29), event, query_event(b"DROP TABLE d.t")])
    log.commit()
    statements = RecentStatements(log)
    assert statements.named_after(0) == (None if hides else {TABLE})
    assert statements.rebindings.sequence_of(OTHER) == (1 if hides else 0)


@each_event
@pytest.mark.parametrize("writer", [Writer(thread_id=3, table=OTHER), Writer(thread_id=3, marked=True)])
async def test_look_up_of_a_commit_rules_no_group_out(event: bytes, hides: bool, writer: Writer) -> None:
    log = MemoryLog()
    append_events(log, group(1, event))
    log.append(b"", term=8, kind=0)
    log.commit()
    assert await groups_written(log, writer, term=7, after=0) == (None if hides else [])


@pytest.mark.parametrize("event", [PARTIAL, FUTURE, COMPRESSED, IGNORABLE], ids=lambda event: event[4])
@pytest.mark.parametrize("place", [1, 2, 3], ids=["earlier", "selected", "later"])
def test_undo_refuses_from_its_first_transaction_on(event: bytes, place: int) -> None:
    refuses = place > 1 and event is not IGNORABLE
    events = [each for number in (1, 2, 3) for each in group(number, *[event] * (number == place))]
    with closing(sqlite3.connect(":memory:")) as spool:
        history = History(Selection(gtids=frozenset({gtid(2)})), spool)

        def read() -> None:
            for each in events:
                history.visit(each)
            history.reach_end()

        with pytest.raises(Inexact, match=f"0-7-{place} has an event") if refuses else nullcontext():
            read()
            assert list(history.times) == ["0-7-2"]


@each_event
def test_search_for_another_table_shows_the_transaction(event: bytes, hides: bool) -> None:
    found, wanted = [], Wanted(table="other", min_rows=5, text="no such text")
    search = Search(found.append, wanted=wanted)
    for each in group(1, event):
        search.visit(each)
    search.end()
    assert [line.text for line in found if wanted.has(line)] == [UNKNOWN_CHANGES] * hides
