"""A statement that the node interrupts unasked either fails as a whole, or is left to finish."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import until
from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.client_sessions import ClientSessions

pytestmark = pytest.mark.mariadb

KEYS = ", ".join(f"KEY (b({190 - number}), a)" for number in range(25))
HANDLER = "DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END"


@pytest.fixture(scope="module")
def server() -> Iterator[ScratchMariaDB]:
    server = ScratchMariaDB(arguments=("--plugin-load-add=metadata_lock_info",))
    server.start()
    server.execute(
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (v INT)",
        "CREATE TABLE gate (v INT) SELECT 1 AS v",
        "CREATE TABLE myisam (v INT) ENGINE=MyISAM",
        "CREATE TABLE aria (v INT) ENGINE=Aria",
        "CREATE SEQUENCE numbers ENGINE=Aria",
        f"CREATE PROCEDURE handles() BEGIN {HANDLER}; UPDATE gate SET v = 1; INSERT INTO t VALUES (1); END",
        "CREATE PROCEDURE locks() BEGIN DO GET_LOCK('gate', 600); INSERT INTO t VALUES (1); END",
        "CREATE PROCEDURE inserts() INSERT INTO t VALUES (GET_LOCK('gate', 600))",
    )
    yield server
    server.remove()


class Scene:
    """A client runs one statement, while the node holds the row and the named lock `gate`."""

    def __init__(self, node: Connection, client: Connection) -> None:
        self.node, self.client, self.id = node, client, client.connection_id
        self.sessions = ClientSessions(node.query, own_user="nobody")
        self.outcome: int | str = ""

    async def run(self, sql: str) -> None:
        try:
            await self.client.query(sql)
            self.outcome = "OK"
        except ServerError as error:
            self.outcome = error.errno
        except ConnectionLost:
            self.outcome = "lost"

    async def thread(self, condition: str) -> str | None:
        where = f"id = {self.id} AND {condition}"
        return await self.node.value(f"SELECT 1 FROM information_schema.processlist WHERE {where}")

    async def finish(self) -> None:
        await self.node.query("COMMIT")
        await self.node.query("DO RELEASE_ALL_LOCKS()")

        async def has_ended() -> bool:
            return bool(self.outcome) and not await self.thread("command <> 'Sleep'")

        await until(has_ended, "the statement ends")


@asynccontextmanager
async def running(server: ScratchMariaDB, sql: str, state: str) -> AsyncIterator[Scene]:
    async with await server.connect() as node, await server.connect() as client, trio.open_nursery() as tasks:
        await client.query("USE d")
        for step in ("USE d", "DELETE FROM t", "DO GET_LOCK('gate', 60)", "BEGIN", "UPDATE gate SET v = 1"):
            await node.query(step)
        scene = Scene(node, client)
        if sql.startswith("CALL"):
            scene.sessions.programs.add(scene.id)
        tasks.start_soon(scene.run, sql)
        await until(lambda: scene.thread(f"state LIKE '{state}'"), f"the state {state}", seconds=20)
        yield scene


@pytest.mark.parametrize(
    ("sql", "state", "outcome"),
    [
        ("UPDATE gate SET v = 2", "Updating", 1317),
        ("INSERT INTO t VALUES (SLEEP(600))", "User sleep", 1317),
        ("INSERT INTO t SELECT NEXTVAL(numbers) + SLEEP(600)", "User sleep", 1317),
        ("INSERT INTO t SELECT COUNT(*) + SLEEP(600) FROM myisam", "User sleep", 1317),
        ("CREATE TABLE made ENGINE=MyISAM SELECT SLEEP(600) AS v", "User sleep", 1317),
        ("ALTER TABLE gate ENGINE=Aria", "Waiting for table metadata lock", 1317),
        ("/* job */ SELECT GET_LOCK('gate', 600)", "User lock", "lost"),
        ("SELECT BENCHMARK(1e12, MD5(1))", "Executing", "lost"),
        ("DO SLEEP(600)", "User sleep", "lost"),
        ("CALL handles()", "Updating", "lost"),
        ("CALL locks()", "User lock", "lost"),
    ],
)
async def test_interruption_harmless_statement_fails_and_commits_nothing(server, sql, state, outcome):
    async with running(server, sql, state) as scene:
        assert await scene.sessions.interrupt_harmlessly({scene.id}) == set()
        await scene.finish()
        assert (scene.outcome, await scene.node.value("SELECT COUNT(*) FROM t")) == (outcome, "0")


@pytest.mark.parametrize("connection", [False, True])
@pytest.mark.parametrize(
    ("sql", "state", "table", "values"),
    [
        ("INSERT INTO t VALUES (GET_LOCK('gate', 600))", "User lock", "t", "1"),
        ("CALL inserts()", "User lock", "t", "1"),
        ("INSERT INTO myisam VALUES (0), ((SELECT v FROM gate FOR UPDATE))", "%", "myisam", "0,1"),
        ("INSERT INTO aria VALUES (0), ((SELECT v FROM gate FOR UPDATE))", "%", "aria", "0,1"),
    ],
)
async def test_interruption_write_that_would_last_in_part_is_left_to_finish(
    server, sql, state, table, values, connection
):
    server.execute(f"DELETE FROM d.{table}")
    async with running(server, sql, state) as scene:
        waits = "SELECT NULLIF(variable_value, 0) FROM information_schema.global_status WHERE variable_name ="
        if state == "%":
            await until(lambda: scene.node.value(f"{waits} 'innodb_row_lock_current_waits'"), "a row lock")
        assert await scene.sessions.interrupt_harmlessly({scene.id}, connection=connection) == {scene.id}
        await scene.finish()
        assert await scene.node.value(f"SELECT GROUP_CONCAT(v ORDER BY v) FROM {table}") == values


async def test_interruption_insert_of_a_benchmark_is_left_alone(server):
    async with running(server, "INSERT INTO t VALUES (BENCHMARK(1e12, MD5(1)))", "Update") as scene:
        assert await scene.sessions.interrupt_harmlessly({scene.id}) == {scene.id}
        await scene.sessions.kill_query(scene.id)
        await scene.finish()
        assert await scene.node.value("SELECT COUNT(*) FROM t") == "1"  # This is what a KILL does.


@pytest.mark.parametrize("engine", ["MyISAM", "Aria"])
async def test_interruption_at_every_moment_of_a_repair_leaves_the_table_sound(server, engine):
    server.execute(
        "USE d",
        f"CREATE OR REPLACE TABLE posts (a CHAR(32), b VARCHAR(200), {KEYS}) ENGINE={engine} CHARSET latin1",
        "INSERT INTO posts SELECT MD5(seq), CONCAT(REPEAT('x', 150), MD5(seq)) FROM seq_1_to_4000",
    )
    async with running(server, "REPAIR TABLE posts", "Repair%") as scene:
        while not scene.outcome:
            await scene.sessions.interrupt_harmlessly({scene.id})
        assert (await scene.node.query("CHECK TABLE posts")).rows[0][2:] == ("status", "OK")
        assert await scene.node.value("SELECT COUNT(*) FROM posts") == "4000"


async def test_interruption_idle_session_ends_only_if_connections_are_to_end(server):
    async with await server.connect() as node, await server.connect() as client:
        sessions, ids = ClientSessions(node.query, own_user="nobody"), {client.connection_id, 1 << 30}
        await until(lambda: _is_idle(sessions, client), "the session is idle")
        assert await sessions.interrupt_harmlessly(ids) == set()
        assert await client.value("SELECT 1") == "1"
        await until(lambda: _is_idle(sessions, client), "the session is idle")
        assert await sessions.interrupt_harmlessly(ids, connection=True) == set()
        with pytest.raises((ConnectionLost, ServerError)):
            await client.query("SELECT 1")


async def test_ending_of_a_connection_tells_a_kill_from_the_node_and_from_a_lost_server(server):
    async with await server.connect() as node, await server.connect() as one, await server.connect() as two:
        sessions = ClientSessions(node.query, own_user="nobody")
        assert await sessions.ending_of(one.connection_id, seconds=0) is Ending.LINK
        await node.query(f"KILL {one.connection_id}")
        assert await sessions.ending_of(one.connection_id, seconds=0) is Ending.KILL
        await sessions.kill(two.connection_id)
        assert await sessions.ending_of(two.connection_id, seconds=0) is Ending.NODE
        sessions.on_start()
        assert await sessions.ending_of(node.connection_id, seconds=600) is Ending.PROCESS
    assert await sessions.ending_of(two.connection_id, seconds=0) is Ending.PROCESS
    sessions.on_shutdown()
    assert await sessions.ending_of(two.connection_id, seconds=0) is Ending.NODE


async def test_connection_has_ended_with_its_process_if_the_next_one_answers_the_query(server):
    async with await server.connect() as node:

        async def query_after_restart(sql):
            sessions.on_start()
            return await node.query(sql)

        sessions = ClientSessions(query_after_restart, own_user="nobody")
        assert await sessions.ending_of(10**9, seconds=0) is Ending.PROCESS


async def _is_idle(sessions: ClientSessions, client: Connection) -> bool:
    return any(each.idle for each in await sessions.present() if each.connection_id == client.connection_id)
