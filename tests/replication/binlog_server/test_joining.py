"""Small transactions that reach a replica as one: which are joined, and that its data is the primary's."""

import math
import random
import struct
from contextlib import nullcontext, suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from tests.support.replication.logged_groups import FORMAT, events, marker
from tests.support.replication.memory_log import MemoryLog
from tests.support.replication.servers import (
    PRIMARY,
    TERM,
    applied,
    capturing,
    contents_of,
    follow,
    replica_arguments,
    run,
    serving_binlog,
)
from wolfscale.mysql.binlog.commit_marker import LOGGED_MARKERS
from wolfscale.mysql.binlog.events import GroupFlag
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import EventType, build_event, check_checksum, parse_header
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.binlog_server.joining import JOINED_BYTES, joined, without_marker
from wolfscale.replication.log.group_reader import LoggedGroup
from wolfscale.replication.mariadb.replica import demand


def rows(sequence, size=10, flags=1):
    body = bytes(6) + struct.pack("<H", flags) + bytes((sequence,)) * size
    return build_event(EventType.WRITE_ROWS, body, server_id=TERM)


def logged(sequence, body, *, server_id=TERM, transactional=True, binlog_format=FORMAT):
    gtid = Gtid(domain=0, server_id=server_id, sequence=sequence)
    return LoggedGroup(
        gtid=gtid,
        transactional=transactional,
        format=binlog_format,
        first_index=sequence,
        index=sequence,
        bodies=(body,),
    )


def group(sequence, between=None, **differences):
    begin, end = events(sequence)
    return logged(sequence, begin + (between or rows(sequence)) + end, **differences)


def test_transactions_with_their_statements_are_joined_too():
    annotated = build_event(EventType.ANNOTATE_ROWS, b"DELETE FROM t", server_id=TERM) + rows(1)
    [one] = joined([group(1, annotated), group(2)])
    assert annotated + rows(2) in one.bodies[0]


def test_marked_transactions_are_joined_without_their_markers():
    marked = [group(1, rows(1) + marker(30)), group(2), group(3, rows(3) + marker(31))]
    assert list(joined(marked)) == list(joined([group(1), group(2), group(3)]))


@pytest.mark.parametrize("sql", sorted(LOGGED_MARKERS))
def test_transaction_that_is_sent_alone_loses_its_marker(sql):
    assert without_marker(group(1, rows(1) + marker(30, sql))) == group(1)


@pytest.mark.parametrize(
    "between",
    [
        build_event(EventType.WRITE_ROWS, bytes(8) + marker(30)[:-4], server_id=TERM),
        rows(1) + marker(30) + rows(2) + marker(30, b"ROLLBACK TO `wolfscale_commit`"),
        rows(1) + marker(30, b"SAVEPOINT `my_wolfscale_commit`"),
    ],
    ids=["a row", "a savepoint that is used", "another savepoint"],
)
def test_what_only_looks_like_a_marker_is_kept(between):
    assert without_marker(group(1, between)) == group(1, between)


def test_rows_after_a_savepoint_with_the_name_of_the_marker_are_kept():
    groups = [group(1, rows(1) + marker(30) + rows(9)), group(2)]
    assert list(joined(groups)) == groups


def test_neighbours_become_one_transaction_under_the_last_gtid():
    [one] = joined([group(1), group(2), group(3)])
    begin, end = events(3)
    assert one.bodies == (begin + rows(1) + rows(2) + rows(3) + end,)
    assert (one.gtid.sequence, one.first_index, one.index) == (3, 1, 3)


def test_joined_transaction_is_not_said_to_be_committed_together_with_others():
    def committed_together(sequence):
        body = struct.pack("<QIBQ", sequence, 0, GroupFlag.TRANSACTIONAL | GroupFlag.GROUP_COMMIT_ID, 77)
        begin = build_event(EventType.GTID, body, server_id=TERM)
        return logged(sequence, begin + rows(sequence) + events(sequence)[1])

    groups = [committed_together(sequence) for sequence in range(1, 6)]
    ids = []
    for part in joined(groups, 2 * len(groups[0].bodies[0])):
        [body] = part.bodies
        check_checksum(body[: parse_header(body).length])
        ids.append(struct.unpack_from("<19xQ5xQ", body))
    assert [sequence for sequence, _ in ids] == [2, 4, 5]
    assert len({commit_id for _, commit_id in ids}) == 3


@pytest.mark.parametrize(
    "apart",
    [
        group(3, transactional=False),
        group(3, server_id=TERM + 1),
        group(3, binlog_format=BinlogFormat(server_version="11.8.3-MariaDB-log")),
        group(3, rows(3, flags=7)),
        group(3, rows(3, JOINED_BYTES)),
        group(3, rows(3) + build_event(EventType.QUERY, bytes(14) + b"SAVEPOINT a", server_id=TERM)),
    ],
    ids=["not plain", "another primary", "another format", "checks off", "large", "a statement"],
)
def test_what_is_more_than_a_few_rows_of_the_same_primary_stays_alone(apart):
    before, same, after = joined([group(1), group(2), apart, group(4), group(5)])
    assert same is apart
    assert [(each.first_index, each.index) for each in (before, after)] == [(1, 2), (4, 5)]


def test_joined_transactions_are_bounded():
    parts = list(joined([group(number, rows(number, 10_000)) for number in range(1, 21)]))
    assert [part.index for part in parts] == [6, 12, 18, 20]


@given(st.binary(max_size=120), st.integers(0, 150))
def test_any_bytes_are_passed_on_whole_or_between_gtid_and_xid(noise, at):
    [body] = group(2).bodies
    odd = logged(2, body[:at] + noise + body[at + len(noise) :])
    parts = list(joined([group(1), odd, group(3)]))
    assert parts == [group(1), odd, group(3)] or [(part.first_index, part.index) for part in parts] == [
        (1, 3)
    ]


SCHEMA = (
    "CREATE TABLE parent (id INT PRIMARY KEY, u INT UNIQUE)",
    "CREATE TABLE child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) "
    "ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE no_key (id INT, u INT) PARTITION BY HASH (id) PARTITIONS 2",
    "CREATE TABLE history (id INT PRIMARY KEY, u INT) WITH SYSTEM VERSIONING",
    "CREATE TABLE texts (id INT PRIMARY KEY, u TEXT, FULLTEXT (u))",
    "CREATE TABLE loaded (id INT PRIMARY KEY)",
)
LOAD = (
    "SET unique_checks = 0, foreign_key_checks = 0",
    "INSERT INTO loaded VALUES (1), (2)",
    "UPDATE loaded SET id = 3 WHERE id = 1",
    "SET unique_checks = 1, foreign_key_checks = 1",
)
CHANGES = (
    *(f"REPLACE INTO {table} VALUES ({{0}}, {{1}})" for table in ("parent", "child", "no_key", "history")),
    *(f"DELETE FROM {table} WHERE id = {{0}}" for table in ("parent", "no_key", "history", "texts")),
    *(f"UPDATE {table} SET u = {{1}} WHERE id = {{0}}" for table in ("parent", "no_key", "history")),
    "UPDATE parent SET id = {1} WHERE id = {0}",
    "REPLACE INTO texts VALUES ({0}, 'word{1}')",
    "UPDATE texts SET u = 'word{1}' WHERE id = {0}",
)
UNSEEN_BY_CHECKSUMS = (
    "SELECT GROUP_CONCAT(id, u, row_start, row_end ORDER BY row_start, row_end, id) "
    "FROM history FOR SYSTEM_TIME ALL",
    *(
        f"SELECT GROUP_CONCAT(id ORDER BY id) FROM texts WHERE MATCH (u) AGAINST ('word{n}')"
        for n in range(5)
    ),
)


@pytest.mark.mariadb
async def test_replica_has_the_same_data_after_fewer_transactions_unless_told_otherwise(monkeypatch):
    monkeypatch.setattr(demand, "DEMAND_SECONDS", math.inf)
    log, dice = MemoryLog(term=TERM), random.Random(1)
    with ScratchMariaDB(arguments=PRIMARY) as primary:
        async with capturing(primary, log) as capture:
            await run(primary, "CREATE DATABASE t", "USE t", *SCHEMA, *LOAD)
            async with await primary.connect(database="t") as client:
                for _ in range(1500):
                    with suppress(ServerError):  # a key that is taken, a parent that is missing
                        await client.query(dice.choice(CHANGES).format(dice.randrange(5), dice.randrange(5)))
        last = capture.acknowledged.sequence
        for joins, awaited in ((True, False), (False, False), (False, True)):
            with ScratchMariaDB(arguments=replica_arguments()) as replica:
                async with serving_binlog(log) as binlog_server:
                    if awaited:
                        binlog_server.applied_demand.renew()
                    with nullcontext() if joins or awaited else binlog_server.one_by_one():
                        await follow(replica, binlog_server)
                        await applied(replica, last)
                assert await contents_of(replica, "t") == await contents_of(primary, "t")
                for query in UNSEEN_BY_CHECKSUMS:
                    assert await run(replica, query, database="t") == await run(primary, query, database="t")
                async with await replica.connect() as admin:
                    [status] = (await admin.query("SHOW ALL SLAVES STATUS")).mappings()
                transactions = int(status["Slave_Transactional_Groups"])
                assert status["Gtid_Slave_Pos"] == f"0-{TERM}-{last}"
                assert transactions < last / 20 if joins else transactions == last - len(SCHEMA) - 1
