"""Idle sessions give their connections to MariaDB back, and nobody notices."""

import os
import random
import time
from collections.abc import Awaitable
from dataclasses import dataclass, field
from typing import Any

import pytest
import trio

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.cluster.processes import POOLED
from wolfscale.proxy.execution.release import ConnectionRelease
from wolfscale.proxy.session import held_connections
from wolfscale.proxy.session.held_connections import MIN_IDLE_SECONDS, HeldConnections

CHAOS = os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos"
SESSIONS = 2000 if CHAOS else 60
STEPS = 60
BOUND = 50 if CHAOS else 10
NOT_EVEN_ONE = 0.5
NOW = 1000.0

PLAIN = (
    ("SET @a = {0}",),
    ("SET @b = CONCAT('x', {0}), @c = @a",),
    ("SELECT @a, @b, @c",),
    ("SET sql_mode = 'ANSI_QUOTES'",),
    ("SET sql_mode = DEFAULT",),
    ("SET time_zone = '+0{1}:00'",),
    ('SELECT "v", @@time_zone, @@sql_mode',),
    ("INSERT INTO rows_{2} (v) VALUES ({0}), ({0})", "SELECT ROW_COUNT()", "SELECT LAST_INSERT_ID()"),
    ("UPDATE rows_{2} SET v = v + 1", "SELECT ROW_COUNT()"),
    ("SELECT LAST_INSERT_ID()",),
    ("SET last_insert_id = {0}",),
    ("SET insert_id = 1{0}", "INSERT INTO rows_{2} (v) VALUES ({0})"),
    ("SELECT SQL_CALC_FOUND_ROWS id FROM rows_{2} ORDER BY id LIMIT 1", "SELECT FOUND_ROWS()"),
    ("SELECT v FROM rows_{2} ORDER BY id",),
    ("SELECT CAST('{0}x' AS SIGNED)", "SHOW WARNINGS"),
    ("BEGIN", "UPDATE rows_{2} SET v = v + 1", "ROLLBACK"),
    ("COMMIT",),
    ("SET autocommit = {3}",),
)
"""What is asked about a statement follows it."""
LIVING = (
    ("CREATE TEMPORARY TABLE kept (i INT) SELECT {0} AS i",),
    ("SELECT i FROM kept",),
    ("DROP TEMPORARY TABLE IF EXISTS kept", "SELECT @@warning_count"),
    ("SELECT GET_LOCK(CONCAT(DATABASE(), {2}), 0)",),
    ("SELECT RELEASE_LOCK(CONCAT(DATABASE(), {2}))",),
    ("PREPARE added FROM 'SELECT ? + {0}'",),
    ("EXECUTE added USING @a",),
)
"""They leave something that lives on a connection, which then stays."""


async def _response(connection: Connection, sql: str) -> object:
    try:
        result = await connection.query(sql)
    except ServerError as error:
        return error.errno
    return result.rows, result.affected_rows


@pytest.mark.mariadb
async def test_sessions_with_any_state_get_a_plain_servers_responses(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(held_connections, "MIN_IDLE_SECONDS", 0.0)
    monkeypatch.setattr(held_connections, "STEP_SECONDS", 0.01)
    seed = random.SystemRandom().randrange(1 << 32) if CHAOS else 7
    print(f"seed {seed}")
    for schema in ("plain", "proxied"):
        servers.primary.execute(f"CREATE OR REPLACE DATABASE {schema}")
        for number in range(SESSIONS):
            table = f"{schema}.rows_{number}"
            servers.primary.execute(f"CREATE TABLE {table} (id INT AUTO_INCREMENT PRIMARY KEY, v INT)")
    servers.catch_up()
    # A third of the sessions keep theirs, beside the plain ones.
    [(most,)] = servers.primary.execute("SELECT @@max_connections")
    servers.primary.execute("SET GLOBAL max_connections = 500")
    limit = trio.CapacityLimiter(100)
    async with cluster(servers, server_connections=BOUND) as proxy:

        async def compare(number: int) -> None:
            chance = random.Random(seed + number)
            async with (
                limit,
                await servers.primary.connect(database="plain") as plain,
                await Connection.connect(
                    user="app",
                    password=PASSWORD,
                    host=proxy.address[0],
                    port=proxy.address[1],
                    database="proxied",
                ) as proxied,
            ):
                done: list[str] = []
                for connection in (plain, proxied):
                    await connection.query("SELECT 1")
                texts = PLAIN + LIVING if number % 3 == 0 else PLAIN
                for _ in range(STEPS):
                    values = chance.randrange(100), chance.randrange(9), number, chance.randrange(2)
                    for text in chance.choice(texts):
                        if chance.random() < 0.3:
                            await trio.sleep(0.03)  # time to be idle
                            done.append("")
                        done.append(text.format(*values))
                        responses = [await _response(each, done[-1]) for each in (proxied, plain)]
                        assert responses[0] == responses[1], done[-9:]

        with trio.fail_after(540):
            async with trio.open_nursery() as nursery:
                for number in range(SESSIONS):
                    nursery.start_soon(compare, number)
        assert proxy.listener.statistics.released_connections > SESSIONS
    servers.primary.execute(f"SET GLOBAL max_connections = {most}")


async def test_idle_session_has_no_connection_and_gets_one_again(servers: Pair) -> None:
    async with cluster(servers, server_connections=1) as proxy:
        connection = await proxy.run(proxy.connect)
        await proxy.run(rows, connection, "INSERT INTO t (v) VALUES ('released')")
        before = await proxy.run(rows, connection, "SELECT LAST_INSERT_ID(), CONNECTION_ID()")
        await until(lambda: proxy.listener.statistics.released_connections >= 2)
        [session] = [row for row in await proxy.sessions() if POOLED not in row]
        assert (session["Command"], session["Leader_id"]) == ("Sleep", "")
        assert await proxy.run(rows, connection, "SELECT LAST_INSERT_ID(), CONNECTION_ID()") == before
        await proxy.run(connection.close)


@pytest.mark.parametrize(
    "of_leader", ["insert_id = 50", "identity = 7", "tx_read_only = 0", "completion_type = 1", "@a = 1"]
)
@pytest.mark.parametrize(
    "of_all",
    [
        "time_zone = '+03:00'",
        "NAMES latin1",
        "timestamp = DEFAULT",
        "timestamp = 1000.5",
        "system_versioning_asof = DEFAULT",
    ],
)
async def test_each_assignment_of_one_set_lasts_as_on_a_plain_server(servers, monkeypatch, of_leader, of_all):
    monkeypatch.setattr(held_connections, "MIN_IDLE_SECONDS", 0.0)
    monkeypatch.setattr(held_connections, "STEP_SECONDS", 0.01)
    insert, settings = "INSERT INTO ids VALUES ()", "SELECT @@time_zone, CHARSET(''), YEAR(NOW()) = 1970"

    async def responses(**options):
        servers.change("CREATE OR REPLACE TABLE demo.ids (id SERIAL)")
        with await proxy.run(lambda: proxy.connect(**options)) as connection:

            async def run(*statements):
                return [await proxy.run(rows, connection, sql) for sql in statements]

            before = await run("SET timestamp = 1", f"SET {of_leader}, {of_all}", settings, insert)
            await proxy.until_sessions(lambda found: not any(row["Leader_id"] for row in found))
            after = await run("SELECT LAST_INSERT_ID()", insert, "SELECT id FROM ids", settings)
            return before, after, await run("SELECT NOW(6)") == await run("SELECT NOW(6)")

    async with cluster(servers, server_connections=NOT_EVEN_ONE) as proxy:
        assert await responses(port=servers.primary.port) == await responses()


HIDDEN = {
    # What a function does, what shows it, and whether the connection can be given back.
    "user variable": ("SET @tenant = 42", "SELECT @tenant", True),
    "tracked variable": ("SET time_zone = '+05:00'", "SELECT @@time_zone", True),
    "role": ("SET ROLE hidden", "SELECT CURRENT_ROLE()", True),
    "nothing": ("DO 0", "SELECT LASTVAL(`n\u00fammbers`), @@warning_count", True),
    "sequence": ("DO NEXTVAL(`n\u00fammbers`)", "SELECT LASTVAL(`n\u00fammbers`) > 0", False),
    "other variable": ("SET max_sort_length = 99", "SELECT @@max_sort_length FOR UPDATE", True),
    "named lock": ("DO GET_LOCK('hidden', 0)", "SELECT RELEASE_LOCK('hidden')", False),
    "temporary table": ("CREATE TEMPORARY TABLE kept (i INT)", "SELECT COUNT(*) FROM kept FOR UPDATE", False),
}


@pytest.mark.mariadb
@pytest.mark.parametrize(
    "way", ["SELECT hides()", "INSERT INTO fires VALUES ()"], ids=["function", "trigger"]
)
@pytest.mark.parametrize("what", HIDDEN)
async def test_state_that_a_stored_program_has_left_is_restored_or_keeps_the_connection(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, what: str, way: str
) -> None:
    statement, query, is_released = HIDDEN[what]
    monkeypatch.setattr(held_connections, "MIN_IDLE_SECONDS", 0.0)
    monkeypatch.setattr(held_connections, "STEP_SECONDS", 0.01)
    decided = _note_decisions(monkeypatch)
    servers.change(
        "USE demo",
        "CREATE OR REPLACE ROLE hidden WITH ADMIN app",
        "CREATE OR REPLACE SEQUENCE `n\u00fammbers`",
        "CREATE OR REPLACE FUNCTION hides() RETURNS INT SQL SECURITY INVOKER "
        f"BEGIN {statement}; RETURN 1; END",
        "CREATE OR REPLACE TABLE fires (id INT AUTO_INCREMENT PRIMARY KEY)",
        "CREATE DEFINER = app TRIGGER fired AFTER INSERT ON fires FOR EACH ROW DO hides()",
    )
    async with cluster(servers, server_connections=NOT_EVEN_ONE) as proxy:
        with await proxy.run(lambda: proxy.connect(port=servers.primary.port)) as plain:
            expected = [await proxy.run(rows, plain, sql) for sql in (way, query)][-1]
        for _ in range(2):  # the second time the relay carries the statement
            with await proxy.run(proxy.connect) as connection:
                await proxy.run(rows, connection, "SELECT 1 FOR UPDATE")
                await _until_decided(decided, proxy.run(rows, connection, way))
                await proxy.until_sessions(
                    lambda found: (
                        [not row["Leader_id"] for row in found if POOLED not in row] == [is_released]
                    )
                )
                assert await proxy.run(rows, connection, "SHOW WARNINGS") == []
                assert await proxy.run(rows, connection, query) == expected
            await until(lambda: not proxy.listener.statistics.sessions)


def _note_decisions(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Collect when each session had sent its last command that gave its connections back, or kept them."""
    decided: list[float] = []
    release = ConnectionRelease.release

    async def noted(self: ConnectionRelease) -> None:
        used = self._context.last.used
        await release(self)
        decided.append(used)

    monkeypatch.setattr(ConnectionRelease, "release", noted)
    return decided


async def _until_decided(decided: list[float], command: Awaitable[object]) -> None:
    """Run a session's last command, and wait for the decision that follows it."""
    began = time.monotonic()
    await command
    await until(lambda: any(each >= began for each in decided))


@pytest.mark.mariadb
async def test_sequence_that_is_newer_than_the_list_keeps_its_lastval(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A column's default uses it, among many, and the query for it leaves no metadata lock."""
    monkeypatch.setattr(held_connections, "MIN_IDLE_SECONDS", 0.0)
    decided = _note_decisions(monkeypatch)

    async def insert_and_idle(connection: Any, table: str) -> None:
        await proxy.run(rows, connection, f"INSERT INTO {table} VALUES ()")
        await _until_decided(decided, proxy.run(connection.commit))

    servers.change(*(f"CREATE OR REPLACE SEQUENCE demo.many_{number}" for number in range(70)))
    async with cluster(servers, server_connections=NOT_EVEN_ONE) as proxy:
        with await proxy.run(lambda: proxy.connect(autocommit=False)) as connection:
            await insert_and_idle(connection, "t")
            assert not (await proxy.sessions())[0]["Leader_id"]
            servers.change(
                "CREATE SEQUENCE demo.newer START WITH 17",
                "CREATE TABLE demo.numbered (id INT PRIMARY KEY DEFAULT NEXTVAL(demo.newer))",
            )
            await insert_and_idle(connection, "numbered")
            servers.primary.execute("SET lock_wait_timeout = 0", "DROP SEQUENCE demo.many_0")
            assert await proxy.run(rows, connection, "SELECT LASTVAL(newer)") == [(17,)]


@dataclass(eq=False)
class _Session:
    idle_since: float | None
    held_connections: int = 2
    asked: list[float | None] = field(default_factory=list)

    def release_connections(self) -> None:
        self.asked.append(self.idle_since)


def test_who_is_idle_for_longest_is_asked_first_and_only_as_many_as_needed() -> None:
    held = HeldConnections(lambda: 4)
    newest, busy, oldest, older = (_Session(since) for since in (NOW - 5, None, NOW - 30, NOW - 20))
    for session in (newest, busy, oldest, older):
        held.watch(session)
    held.check(NOW)
    assert [len(session.asked) for session in (newest, busy, oldest, older)] == [0, 0, 1, 1]


def test_session_that_keeps_its_connections_is_asked_again_after_its_next_command() -> None:
    held = HeldConnections(lambda: 1)
    session = _Session(NOW - 30)
    held.watch(session)
    held.check(NOW)
    held.check(NOW + 1)
    assert len(session.asked) == 1
    session.idle_since = NOW + 2
    held.check(NOW + 2 + MIN_IDLE_SECONDS)
    assert len(session.asked) == 2


def test_nobody_is_asked_within_the_bound_or_right_after_a_command() -> None:
    sessions = _Session(NOW - 30), _Session(NOW - MIN_IDLE_SECONDS / 2)
    roomy, tight = HeldConnections(lambda: 4), HeldConnections(lambda: 1)
    for session in sessions:
        roomy.watch(session)
    roomy.check(NOW)
    tight.watch(sessions[1])
    tight.check(NOW)
    assert [session.asked for session in sessions] == [[], []]
