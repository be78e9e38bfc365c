"""Servers and programs outside the cluster that read its changes from any node's MySQL port."""

import os
import subprocess
from collections.abc import Generator, Iterator
from functools import partial
from itertools import count
from pathlib import Path

import pytest
import trio
from pymysql.constants import COMMAND
from pymysql.cursors import DictCursor
from pymysqlreplication import BinLogStreamReader
from pymysqlreplication.event import MariadbGtidEvent, XidEvent
from pymysqlreplication.row_event import WriteRowsEvent

from tests.support.cluster.outside import ACCOUNT, PASSWORD, copy
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import writers_running
from tests.support.contents import contents, differences
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.accounts import PASSWORD as APP_PASSWORD
from wolfscale.demo.cluster import Part
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.cluster


@pytest.fixture
def replica() -> Iterator[ScratchMariaDB]:
    with ScratchMariaDB(arguments=("--server-id=1000001", "--read-only=1")) as server:
        yield server


def follow(cluster: ClusterUnderTest, number: int, replica: ScratchMariaDB) -> None:
    replica.execute(
        "STOP SLAVE",
        f"CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT={cluster.node(number).mysql_port}, "
        f"MASTER_USER='outside', MASTER_PASSWORD='{PASSWORD}', MASTER_USE_GTID=slave_pos, MASTER_SSL=1, "
        f"MASTER_SSL_CA='{cluster.node(number).data_dir / 'tls-authority.pem'}', MASTER_CONNECT_RETRY=1",
        "START SLAVE",
    )


async def catch_up(cluster: ClusterUnderTest, replica: ScratchMariaDB) -> None:
    [[(position,)]] = await cluster.on_writable(["SELECT @@gtid_binlog_pos"])

    def wait() -> None:
        found = replica.execute(f"SELECT MASTER_GTID_WAIT('{position}', {TIMEOUT})")
        assert found == ((0,),), str(replica.execute("SHOW SLAVE STATUS"))

    await trio.to_thread.run_sync(wait)


async def test_replica_follows_through_failovers(cluster: ClusterUnderTest, replica: ScratchMariaDB) -> None:
    await cluster.on_writable(
        [
            *ACCOUNT,
            "CREATE OR REPLACE VIEW demo.of_the_node AS SELECT 1 AS one",
            "CREATE OR REPLACE EVENT demo.yearly ON SCHEDULE EVERY 1 YEAR DO DO 1",
            "CREATE OR REPLACE SEQUENCE demo.tickets",
            "CREATE OR REPLACE TABLE demo.ticketed (id BIGINT DEFAULT NEXTVAL(demo.tickets) PRIMARY KEY)",
            "INSERT INTO demo.ticketed VALUES ()",
        ]
    )
    async with writers_running(cluster) as writers:
        leader = await cluster.wait_writable()
        first, second = cluster.followers(leader)
        await trio.to_thread.run_sync(copy, cluster, first, replica)
        replica.execute("DROP EVENT demo.yearly")  # failovers must not need it
        follow(cluster, first, replica)
        await writers.wait_acknowledged()
        # The leader dies, then the node that it is read from.
        cluster.kill(leader, Part.BOTH)
        await cluster.wait_successor(leader)
        await writers.wait_acknowledged()
        cluster.launch(leader)
        await cluster.wait_serving()
        cluster.kill(first, Part.BOTH)
        follow(cluster, second, replica)
        await cluster.wait_successor(first)
        await writers.wait_acknowledged()
        cluster.launch(first)
    await cluster.wait_serving()
    await catch_up(cluster, replica)

    async def on_replica(statements: list[str]) -> list[list[tuple[object, ...]]]:
        with replica.pymysql() as connection:
            return [rows(connection, statement) for statement in statements]

    found = {"replica": await contents(on_replica), "leader": await contents(cluster.on_writable)}
    assert [label for label in differences(found) if " of `demo`." in label] == []
    await cluster.on_writable(["DROP EVENT demo.yearly"])


async def test_replica_stops_where_the_cluster_keeps_a_change_that_the_log_lacks(replica):
    cluster = ClusterUnderTest(nodes=1)

    def status():
        with replica.pymysql(cursorclass=DictCursor) as connection, connection.cursor() as cursor:
            cursor.execute("SHOW SLAVE STATUS")
            return cursor.fetchone()

    try:
        await cluster.start()
        await cluster.on_writable(ACCOUNT)
        await trio.to_thread.run_sync(copy, cluster, 1, replica)
        follow(cluster, 1, replica)
        await catch_up(cluster, replica)
        await cluster.on_writable(["CREATE TABLE demo.logged (id INT PRIMARY KEY)"])
        admin = await cluster.admin(1)
        admin.query("/*M!100801 SET binlog_alter_two_phase = OFF */")
        cluster.pause(1, Part.NODE)
        # The server waits for an acknowledgement of the frozen node, and no boot undoes a finished ALTER.
        admin._execute_command(COMMAND.COM_QUERY, "ALTER TABLE demo.logged ADD n INT, RENAME demo.unlogged")
        binlogs = cluster.node(1).data_dir
        await until(
            lambda: any(b"demo.unlogged" in path.read_bytes() for path in binlogs.rglob("binlog-cluster.1*")),
            "the server to log the statement",
        )
        cluster.kill(1)
        cluster.launch(1)
        await cluster.wait_serving()
        tables = "SHOW TABLES FROM demo WHERE Tables_in_demo IN ('unlogged', 'later')"
        await cluster.on_writable(["CREATE TABLE demo.later (id INT PRIMARY KEY)"])
        assert len(await cluster.query(1, tables)) == 2
        await until(lambda: status()["Last_SQL_Errno"], "the replica to stop")
        assert status()["Last_SQL_Errno"] == 1590
        assert status()["Last_SQL_Error"].endswith("copy the data again")
        assert not replica.execute(tables)

        replica.execute("SET GLOBAL sql_slave_skip_counter=1", "START SLAVE")
        await cluster.terminate(1)
        cluster.launch(1)
        await cluster.wait_serving()
        await catch_up(cluster, replica)
        assert replica.execute(tables) == (("later",),)
    finally:
        await cluster.stop()
        cluster.remove_files()


def changes(cluster: ClusterUnderTest, number: int, position: str) -> Generator[tuple[str, int]]:
    """GTIDs and ids of rows written to demo.changes, read as documented; waits for more."""
    stream = BinLogStreamReader(
        connection_settings={
            "host": "127.0.0.1",
            "port": cluster.node(number).mysql_port,
            "user": "outside",
            "password": PASSWORD,
        },
        server_id=2000001,
        is_mariadb=True,
        auto_position=position,
        blocking=True,
        only_events=[MariadbGtidEvent, WriteRowsEvent, XidEvent],
        only_tables=["changes"],
    )
    try:
        gtid, ids = position, list[int]()
        for event in stream:
            if isinstance(event, MariadbGtidEvent):
                gtid, ids = event.gtid, []
            elif isinstance(event, WriteRowsEvent):
                ids += [row["values"]["UNKNOWN_COL0"] for row in event.rows]
            else:
                stream.auto_position = gtid
                yield from ((gtid, id) for id in ids)
    finally:
        stream.close()


def break_connections(cluster: ClusterUnderTest, number: int) -> None:
    """End what reads a node's log; the library connects again by itself."""
    client = cluster.clients.connect(number, user="outside", password=PASSWORD, database=None)
    with client, client.cursor() as cursor:
        cursor.execute("SHOW PROCESSLIST")
        dumps = [row[0] for row in cursor.fetchall() if row[1] == "outside" and row[4:8:3] == ("Query", None)]
        assert dumps
        for connection in dumps:
            cursor.execute(f"KILL {connection}")


# The library names PyMySQL's options as they were once called.
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_program_reads_each_change_once_from_whichever_node(cluster: ClusterUnderTest) -> None:
    results = await cluster.on_writable(
        [*ACCOUNT, "CREATE OR REPLACE TABLE demo.changes (id INT PRIMARY KEY)", "SELECT @@gtid_binlog_pos"]
    )
    position, read = results[-1][0][0], 0
    leader = await cluster.wait_writable()
    for node in (leader, *cluster.followers(leader)):
        reading = changes(cluster, node, position)
        for _ in range(20):
            number = read + 1
            await cluster.on_writable([f"REPLACE INTO demo.changes VALUES ({number})"])
            position, read = await trio.to_thread.run_sync(next, reading)
            assert read == number
            if number % 20 == 10:
                await trio.to_thread.run_sync(break_connections, cluster, node)
        if node == leader:
            cluster.kill(node, Part.BOTH)
            await cluster.wait_successor(node)
            cluster.launch(node)
        await trio.to_thread.run_sync(reading.close)
    await cluster.wait_serving()


FIRST_COPY = (
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    "SET STATEMENT max_statement_time=600 FOR SET SESSION lock_wait_timeout=10",
    "SET STATEMENT max_statement_time=600 FOR FLUSH TABLES WITH READ LOCK",
    "SET STATEMENT max_statement_time=600 FOR SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    "SET STATEMENT max_statement_time=600 FOR START TRANSACTION WITH CONSISTENT SNAPSHOT",
    "SET STATEMENT max_statement_time=600 FOR SHOW MASTER STATUS",
    "SET STATEMENT max_statement_time=600 FOR SHOW GLOBAL VARIABLES LIKE 'GTID_BINLOG_POS'",
    "SET STATEMENT max_statement_time=600 FOR SHOW CREATE TABLE demo.changes",
    "SET STATEMENT max_statement_time=600 FOR UNLOCK TABLES",
    "SELECT id FROM demo.changes",
)
"""What Debezium 3.6 sends for it, but for queries about settings and other tables."""


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_first_copy_of_debezium_and_what_follows_have_each_row_once(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable([*ACCOUNT, "CREATE OR REPLACE TABLE demo.changes (id INT PRIMARY KEY)"])
    node = cluster.followers(await cluster.wait_writable())[0]
    written, enough = 0, trio.Event()

    async def write() -> None:
        nonlocal written
        for number in count(1):
            await cluster.on_writable([f"REPLACE INTO demo.changes VALUES ({number})"])
            written = number
            if enough.is_set():
                return

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        port = cluster.node(node).mysql_port
        async with await Connection.connect(
            user="outside", password=PASSWORD, host="127.0.0.1", port=port
        ) as connection:
            await connection.query("set autocommit=0")
            responses = [(await connection.query(statement)).rows for statement in FIRST_COPY]
        copied = [int(id or 0) for (id,) in responses[-1]]
        enough.set()
    [(_, position)] = responses[6]
    reading = changes(cluster, node, position or "")
    followed: list[int] = []
    while len(copied) + len(followed) < written:
        followed.append((await trio.to_thread.run_sync(next, reading))[1])
    await trio.to_thread.run_sync(reading.close)
    assert sorted(copied) + followed == list(range(1, written + 1))


async def printed(cluster: ClusterUnderTest, number: int, *arguments: str, until: str = "") -> str:
    """What mariadb-binlog prints of a node's log, up to a line that has this."""
    command = ["timeout", str(TIMEOUT), "mariadb-binlog", "--no-defaults", "--skip-ssl", "--verbose"]
    command += ["--read-from-remote-server", "-h127.0.0.1", "-uoutside", "--to-last-log"]
    command += [f"-P{cluster.node(number).mysql_port}", *arguments]

    def run() -> str:
        environment, lines = os.environ | {"MYSQL_PWD": PASSWORD}, []
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment, text=True) as printing:
            assert printing.stdout is not None
            for line in printing.stdout:
                lines.append(line)
                if until and until in line:
                    printing.terminate()
                    return "".join(lines)
        # With --raw it looks in vain for the GTID at which it begins, and says so; so it does with a MariaDB.
        assert printing.returncode == ("--raw" in arguments)
        assert not until, "".join(lines)
        return "".join(lines)

    return await trio.to_thread.run_sync(run)


async def test_mariadb_binlog_prints_follows_and_saves_the_log(
    cluster: ClusterUnderTest, tmp_path: Path
) -> None:
    results = await cluster.on_writable(
        [
            *ACCOUNT,
            "CREATE OR REPLACE TABLE demo.printed (name VARCHAR(20) PRIMARY KEY)",
            "REPLACE INTO demo.printed VALUES ('before')",
            "SELECT @@gtid_binlog_pos",
            "REPLACE INTO demo.printed VALUES ('after')",
        ]
    )
    start = f"--start-position={results[-2][0][0]}"
    leader = await cluster.wait_writable()
    text = await printed(cluster, leader, start, "a name")
    assert "'after'" in text
    assert "'before'" not in text
    await printed(cluster, cluster.followers(leader)[0], "--stop-never", start, "a name", until="'after'")
    await printed(cluster, leader, "oldest", until="Start: binlog v 4")
    await printed(cluster, leader, "--raw", f"--result-file={tmp_path}/", start, "saved.000001")
    read = partial(subprocess.run, capture_output=True, check=True, text=True)
    saved = read(["mariadb-binlog", "--no-defaults", "--verbose", str(tmp_path / "saved.000001")])
    assert "'after'" in saved.stdout


@pytest.mark.parametrize(
    ("account", "settings", "server_id", "why"),
    [
        ("outside", {"slave_connect_state": "0-1-999999"}, 1000001, "the log does not have 0-1-999999"),
        ("outside", {"slave_connect_state": "0-1-1"}, 7, "set its server_id to a higher one"),
        ("outside", {}, 1000001, "use MASTER_USE_GTID=slave_pos"),
        ("outside", {"slave_connect_state": "", "master_binlog_checksum": ""}, 1000001, "have checksums"),
        ("outside", {"master_binlog_checksum": "NONE"}, 0, "--start-position=GTID"),
        ("app", {"slave_connect_state": ""}, 1000001, "Access denied for user 'app'"),
    ],
)
async def test_refusal_says_what_to_do(
    cluster: ClusterUnderTest, account: str, settings: dict[str, str], server_id: int, why: str
) -> None:
    await cluster.on_writable(ACCOUNT)
    connection = await Connection.connect(
        user=account,
        password=PASSWORD if account == "outside" else APP_PASSWORD,
        host="127.0.0.1",
        port=cluster.node(1).mysql_port,
    )
    async with connection:
        settings = {"mariadb_slave_capability": "4", "master_binlog_checksum": "CRC32"} | settings
        for name, value in settings.items():
            await connection.query(f"SET @{name} = '{value}'")
        await connection.packets.command(BinlogDump(server_id=server_id).build())
        assert why in parse_error(await connection.packets.read()).message
