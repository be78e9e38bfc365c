"""Readers of the binary log across changes of the leader: files, positions, table ids and statements."""

import os
import re
from collections.abc import Iterator
from typing import NamedTuple

import pytest
import trio
from pymysqlreplication import BinLogStreamReader
from pymysqlreplication.row_event import WriteRowsEvent

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.client import switch_over
from wolfscale.demo.cluster import Part
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.events import parse_gtid_event, parse_rotate, query_text
from wolfscale.mysql.binlog.groups import CONTROL_EVENTS
from wolfscale.mysql.binlog.header import EventType, parse_header
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.lifecycle.first_database import password_hash, replica_statement

# The library names PyMySQL's options as they were once called.
pytestmark = [pytest.mark.cluster, pytest.mark.filterwarnings("ignore::DeprecationWarning")]

USER, PASSWORD = "outside", "secret"
SET_UP = (
    replica_statement(USER, password_hash(PASSWORD)),
    "CREATE OR REPLACE TABLE demo.numbers (id INT PRIMARY KEY)",
)
WITH_PASSWORD = "CREATE OR REPLACE USER shop IDENTIFIED BY 'a', office IDENTIFIED BY 'b'"
NON_BLOCKING, SEND_ANNOTATE_ROWS = 1, 2
PRINTED_NUMBER = r"`numbers`\n### SET\n###   @1=(\d+)"


class Position(NamedTuple):
    file: str
    offset: int


async def connect(cluster: ClusterUnderTest, node: int) -> Connection:
    port = cluster.node(node).mysql_port
    return await Connection.connect(user=USER, password=PASSWORD, host="127.0.0.1", port=port)


async def master_status(cluster: ClusterUnderTest, node: int) -> Position:
    async with await connect(cluster, node) as connection:
        [(file, offset, *_)] = (await connection.query("SHOW MASTER STATUS")).rows
    return Position(file or "", int(offset or 0))


async def dump(
    cluster: ClusterUnderTest, node: int, start: Position | str, *, flags: int = 0, capability: int = 4
) -> list[bytes]:
    """The events from a file and position, or a GTID position, to the log's end."""
    async with await connect(cluster, node) as connection:
        await connection.query(f"SET @master_binlog_checksum='CRC32', @mariadb_slave_capability={capability}")
        if isinstance(start, str):
            await connection.query(f"SET @slave_connect_state='{start}'")
            start = Position("", 4)
        request = BinlogDump(
            server_id=3000002, file=start.file.encode(), position=start.offset, flags=NON_BLOCKING | flags
        )
        await connection.packets.command(request.build())
        decoder, events = DumpDecoder(semi_sync=False), []
        while not decoder.ended:
            events += [part.data for part in decoder.feed(await connection.packets.receive_raw())]
        return events


def of_type(events: list[bytes], kind: EventType) -> list[bytes]:
    return [event for event in events if parse_header(event).type == kind]


def numbers_from(cluster: ClusterUnderTest, node: int, start: Position) -> list[int]:
    """The rows of demo.numbers after a position, as python-mysql-replication reads them by default."""
    port = cluster.node(node).mysql_port
    stream = BinLogStreamReader(
        {"host": "127.0.0.1", "port": port, "user": USER, "password": PASSWORD},
        server_id=2000001,
        log_file=start.file,
        log_pos=start.offset,
        resume_stream=True,
        only_events=[WriteRowsEvent],
        only_tables=["numbers"],
    )
    try:
        return [number for event in stream for row in event.rows for number in row["values"].values()]
    finally:
        stream.close()


async def run_client(cluster: ClusterUnderTest, node: int, program: str, *arguments: str) -> str:
    command = [program, "--no-defaults", "--skip-ssl", "-h127.0.0.1", f"-P{cluster.node(node).mysql_port}"]
    environment = os.environ | {"MYSQL_PWD": PASSWORD}
    with trio.fail_after(TIMEOUT):
        done = await trio.run_process(
            [*command, f"-u{USER}", *arguments], capture_stdout=True, env=environment
        )
    return done.stdout.decode(errors="replace")


async def change_leader(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    successor = cluster.node(cluster.followers(leader)[0])
    await switch_over(cluster.node(leader).endpoint, successor.name, timeout_seconds=TIMEOUT)
    await cluster.wait_successor(leader)


async def test_reported_positions_name_the_same_place_on_every_node_after_leaders_have_changed(
    cluster: ClusterUnderTest,
) -> None:
    await cluster.on_writable(SET_UP)
    reported: list[Position] = []

    async def report_and_write(*statements: str) -> None:
        await cluster.on_writable(statements)
        reported.append(await master_status(cluster, cluster.followers(await cluster.wait_writable())[0]))
        await cluster.on_writable([f"INSERT INTO demo.numbers VALUES ({len(reported) - 1})"])

    await report_and_write()
    await report_and_write("FLUSH BINARY LOGS")
    # Nothing but checkpoints is in this file.
    await cluster.on_writable(["FLUSH BINARY LOGS"])
    in_empty_file = await master_status(cluster, 1)
    await report_and_write("FLUSH BINARY LOGS")
    await change_leader(cluster)
    # The file is full after the first of these.
    await report_and_write(
        "SET GLOBAL max_binlog_size = 4096",
        "CREATE OR REPLACE TABLE demo.filler AS SELECT REPEAT('x', 5000) AS text",
        "SET GLOBAL max_binlog_size = DEFAULT",
    )
    leader = await cluster.wait_writable()
    cluster.kill(leader, Part.BOTH)
    await cluster.wait_successor(leader)
    cluster.launch(leader)
    await cluster.wait_serving()
    await report_and_write()

    assert reported == sorted(reported)
    assert len({position.file for position in reported}) == len(reported)
    for node in cluster.numbers:
        for first, position in (*enumerate(reported), (2, in_empty_file)):
            read = await trio.to_thread.run_sync(numbers_from, cluster, node, position)
            assert read == list(range(first, len(reported)))
    text = await run_client(
        cluster, 1, "mariadb-binlog", "-R", "-v", "--to-last-log", f"-j{reported[1].offset}", reported[1].file
    )
    assert re.findall(PRINTED_NUMBER, text) == ["1", "2", "3", "4"]


async def test_each_term_has_its_own_file_and_a_gtid_of_each_is_a_start_position(
    cluster: ClusterUnderTest,
) -> None:
    results = await cluster.on_writable(
        [*SET_UP, "SELECT @@gtid_binlog_pos", "INSERT INTO demo.numbers VALUES (1)"]
    )
    await change_leader(cluster)
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (2)"])
    file, writers, newest, seen = "", dict[str, set[int]](), {}, []
    for event in await dump(cluster, 1, results[-2][0][0]):
        header = parse_header(event)
        if header.type == EventType.ROTATE:
            file = parse_rotate(event)
        elif header.type == EventType.GTID:
            writers.setdefault(file, set()).add(header.server_id)
            newest[header.server_id] = str(parse_gtid_event(event, header.server_id).gtid)
            seen.append(Position(file, header.end_position))
    assert [len(terms) for terms in writers.values()] == [1, 1]
    assert seen == sorted(set(seen))
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (3)"])
    following = await dump(cluster, 2, ",".join(newest.values()))
    assert len(of_type(following, EventType.WRITE_ROWS)) == 1


@pytest.fixture
def replica() -> Iterator[ScratchMariaDB]:
    with ScratchMariaDB(arguments=("--server-id=1000001", "--replicate-do-table=demo.numbers")) as server:
        yield server


async def test_replica_follows_by_the_file_and_position_of_a_dump(
    cluster: ClusterUnderTest, replica: ScratchMariaDB
) -> None:
    # Each new leader enables this event, which the replica does not have.
    event = "CREATE OR REPLACE EVENT demo.`jährlich``` ON SCHEDULE EVERY 1 YEAR DO DO 1"
    # The rotation may overtake the leader's own write; the next commit ends that (MARIADB.md, 39.1).
    await cluster.on_writable([*SET_UP, event, "FLUSH BINARY LOGS", "INSERT INTO demo.numbers VALUES (1)"])
    node = cluster.followers(await cluster.wait_writable())[0]
    text = await run_client(
        cluster, node, "mariadb-dump", "--single-transaction", "--master-data", "demo", "numbers"
    )
    [change_master] = re.findall(r"^CHANGE MASTER TO MASTER_LOG_FILE.*(?=;)", text, re.MULTILINE)
    [gtid] = re.findall(r"gtid_slave_pos='(.+)'", text)
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (2)"])
    # The leader writes rows of its own too, such as the one that records the event.
    assert (
        sum(b"numbers" in each for each in of_type(await dump(cluster, node, gtid), EventType.TABLE_MAP)) == 1
    )
    replica.execute(
        "CREATE DATABASE demo",
        "CREATE TABLE demo.numbers (id INT PRIMARY KEY)",
        f"{change_master}, MASTER_HOST='127.0.0.1', MASTER_PORT={cluster.node(node).mysql_port}, "
        f"MASTER_USER='{USER}', MASTER_PASSWORD='{PASSWORD}', MASTER_USE_GTID=no, MASTER_SSL=0, "
        "MASTER_HEARTBEAT_PERIOD=0.01",
        "START SLAVE",
    )
    for number in (3, 4):
        await change_leader(cluster)
        await cluster.on_writable([f"INSERT INTO demo.numbers VALUES ({number})"])
        file, offset = await master_status(cluster, node)
        wait = f"SELECT MASTER_POS_WAIT('{file}', {offset}, {TIMEOUT}) >= 0"
        assert await trio.to_thread.run_sync(replica.execute, wait) == ((1,),), str(
            replica.execute("SHOW SLAVE STATUS")
        )
        replica.execute("STOP SLAVE", "START SLAVE")
    assert replica.execute("SELECT id FROM demo.numbers") == ((2,), (3,), (4,))
    # The hash makes this longer than it was on the leader.
    await cluster.on_writable([WITH_PASSWORD])
    file, offset = await master_status(cluster, node)
    async with await replica.connect() as admin:

        async def has_read_up_to_there() -> bool:
            [status] = (await admin.query("SHOW SLAVE STATUS")).mappings()
            return status["Read_Master_Log_Pos"] == status["Exec_Master_Log_Pos"] == str(offset)

        await until(has_read_up_to_there)
    await cluster.on_writable(["DROP EVENT demo.`jährlich```"])


async def test_mariadb_binlog_stops_at_a_reported_position(cluster: ClusterUnderTest) -> None:
    # The log has more bytes of the first statement than the leader's binlog, and fewer of the second.
    changed = (WITH_PASSWORD, f"INSERT INTO demo.numbers VALUES (LENGTH('{'x' * 200_000}') > 0)")
    await cluster.on_writable([*SET_UP, "FLUSH BINARY LOGS", *changed])
    file, offset = await master_status(cluster, 1)
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (2)"])
    text = await run_client(cluster, 2, "mariadb-binlog", "-R", "-v", f"--stop-position={offset}", file)
    assert re.findall(PRINTED_NUMBER, text) == ["1"]
    assert re.findall(r"end_log_pos (\d+)", text)[-1] == str(offset)


async def test_reader_starts_at_the_end_of_any_event_whose_length_has_changed(
    cluster: ClusterUnderTest,
) -> None:
    await cluster.on_writable(SET_UP)
    start = await master_status(cluster, 1)
    await cluster.on_writable([WITH_PASSWORD, "INSERT INTO demo.numbers VALUES (1), (2)"])

    async def ends_after(offset: int) -> list[int]:
        events = await dump(cluster, 1, Position(start.file, offset), flags=SEND_ANNOTATE_ROWS)
        return [parse_header(each).end_position for each in events if each[4] not in CONTROL_EVENTS]

    ends = await ends_after(start.offset)
    assert len(ends) >= 7
    for place, end in enumerate(ends, start=1):
        assert (await ends_after(end))[: len(ends) - place] == ends[place:]


async def test_position_that_is_not_known_exactly_is_refused(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(SET_UP)
    file, offset = await master_status(cluster, 1)
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (1)"])
    for position in (
        Position(file, offset + 1),
        Position("binlog-000002.000002", offset),
        Position("binlog-cluster.000001", 4),
    ):
        with pytest.raises(ServerError, match=f"{position.file}:{position.offset}") as raised:
            await dump(cluster, 2, position)
        assert raised.value.errno == 1236


async def test_reader_gets_statements_and_gtids_only_if_it_asks(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(SET_UP)
    node = cluster.followers(await cluster.wait_writable())[0]
    start = await master_status(cluster, node)
    await cluster.on_writable(["SET binlog_annotate_row_events = OFF", "INSERT INTO demo.numbers VALUES (1)"])
    await cluster.on_writable(["INSERT INTO demo.numbers VALUES (2)"])
    asked = await dump(cluster, node, start, flags=SEND_ANNOTATE_ROWS)
    assert [event[19:-4] for event in of_type(asked, EventType.ANNOTATE_ROWS)] == [
        b"INSERT INTO demo.numbers VALUES ("
    ]
    # Some libraries end the name as C does.
    plain = await dump(cluster, node, Position(f"{start.file}\0", start.offset), capability=0)
    assert not of_type(plain, EventType.ANNOTATE_ROWS) + of_type(plain, EventType.GTID)
    assert {query_text(event, len(event) - 4) for event in of_type(plain, EventType.QUERY)} == {b"BEGIN"}
    assert len(of_type(plain, EventType.WRITE_ROWS)) == 2
    await cluster.wait_row_count(node, "SELECT id FROM demo.numbers", 2)
