"""wait_timeout: which sessions are due, and what a client sees of one that ends."""

import math
import select
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pymysql
import pytest
import trio

from tests.support.proxy.pair import NO_REPLAY, PASSWORD, Pair, cluster, rows
from wolfscale.mysql.constants import Capability
from wolfscale.proxy.backend.timeouts import Timeouts
from wolfscale.proxy.session.idle import STEP_SECONDS, IdleSessions

LIMIT_SECONDS = 60


@dataclass(eq=False)
class _Session:
    due: float
    looks: list[float] = field(default_factory=list)

    def look(self, now: float) -> float:
        if now < self.due:
            return self.due
        self.looks.append(now)
        return math.inf


def test_session_is_looked_at_when_it_is_due_and_not_before() -> None:
    idle = IdleSessions()
    now = time.monotonic()
    early, late = _Session(now + 10), _Session(now + 20)
    idle.watch(early)
    idle.watch(late)
    idle.check(now + 10 - STEP_SECONDS)
    assert not early.looks
    idle.check(now + 10 + STEP_SECONDS)
    assert (len(early.looks), len(late.looks), len(idle._places)) == (1, 0, 1)
    idle.check(now + 1000)
    assert (len(early.looks), len(late.looks), len(idle._places)) == (1, 1, 0)


def test_session_that_was_used_meanwhile_is_looked_at_again_when_it_is_due_then() -> None:
    idle = IdleSessions()
    now = time.monotonic()
    session = _Session(now + 10)
    idle.watch(session)
    session.due = now + 15
    idle.check(now + 11)
    assert not session.looks
    idle.check(now + 15 + STEP_SECONDS)
    assert session.looks


def test_session_with_a_shorter_limit_is_watched_anew() -> None:
    idle = IdleSessions()
    now = time.monotonic()
    session = _Session(now + 28800)
    idle.watch(session)
    session.due = now + 1
    idle.watch(session)
    assert len(idle._places) == 1
    idle.check(now + 1 + STEP_SECONDS)
    assert session.looks


def test_session_that_is_forgotten_is_not_looked_at() -> None:
    idle = IdleSessions()
    now = time.monotonic()
    session = _Session(now + 5)
    idle.watch(session)
    idle.forget(session)
    idle.forget(session)
    idle.check(now + 100)
    assert not session.looks
    assert len(idle._places) == 0


@pytest.mark.parametrize(
    ("timeouts", "limits"),
    [
        (Timeouts(60), (60, 60)),
        (Timeouts(60, transaction=5), (5, 5)),
        (Timeouts(60, transaction=300), (300, 300)),
        (Timeouts(60, writing=7), (7, 60)),
        (Timeouts(60, transaction=5, reading=9), (5, 9)),
        (Timeouts(60, transaction=5, reading=9, writing=9), (9, 9)),
    ],
)
def test_open_transaction_has_timeouts_of_its_own(timeouts: Timeouts, limits: tuple[int, int]) -> None:
    assert timeouts.limits(in_transaction=True) == limits
    assert timeouts.limits(in_transaction=False) == (60, 60)


def _wait_for_the_end(connection: pymysql.Connection) -> None:
    """Wait until the other side has closed, without asking it anything; MariaDB resets such a connection."""
    sock = connection._sock  # type: ignore[attr-defined]
    sock.settimeout(LIMIT_SECONDS)
    with pytest.raises(ConnectionResetError):
        sock.recv(1)


@pytest.mark.mariadb
@pytest.mark.parametrize(
    "before",
    [
        (),
        ("SELECT v FROM t WHERE id = 1",),
        ("INSERT INTO t (v) VALUES ('idle')", "DELETE FROM t WHERE id > 3"),
        ("BEGIN", "INSERT INTO t (v) VALUES ('idle')"),
        ("CREATE TEMPORARY TABLE idle (i INT)",),
        ("START TRANSACTION READ ONLY", "SELECT COUNT(*) FROM t"),
    ],
    ids=["new", "read", "written", "transaction", "temporary", "read-only"],
)
async def test_session_that_was_idle_for_wait_timeout_ends(servers: Pair, before: tuple[str, ...]) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "SET wait_timeout = 1")
                assert rows(connection, "SELECT @@wait_timeout") == [(1,)]
                for statement in before:
                    rows(connection, statement)
                _wait_for_the_end(connection)
            with proxy.connect() as connection:
                assert rows(connection, "SELECT COUNT(*) FROM t WHERE v = 'idle'") == [(0,)]

        await proxy.run(client)


@pytest.mark.mariadb
async def test_server_itself_resets_an_idle_connection(servers: Pair) -> None:
    with servers.primary.pymysql(user="app", password=PASSWORD, tcp=True) as connection:
        rows(connection, "SET wait_timeout = 1")
        _wait_for_the_end(connection)


@pytest.mark.mariadb
@pytest.mark.parametrize("before", [(), ("SELECT v FROM t WHERE id = 1",)], ids=["engine", "task"])
async def test_write_after_the_leader_closed_its_idle_connection_is_carried_out(
    servers: Pair, before: tuple[str, ...]
) -> None:
    async with cluster(servers) as proxy:

        async def kill_leader_connection() -> None:
            """Wait for the close to reach the proxy too: a write that is sent before rightly gets 1180."""
            [session] = await proxy.sessions()
            servers.primary.execute(f"KILL {session['Leader_id']}")
            with trio.fail_after(LIMIT_SECONDS):
                await proxy.leader_streams[-1].socket.wait(select.EPOLLIN)

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "SET wait_timeout = 3000")
                rows(connection, "INSERT INTO t (v) VALUES ('first')")
                rows(connection, "SET sql_warnings = 0")
                trio.from_thread.run(kill_leader_connection)
                for statement in before:
                    rows(connection, statement)
                rows(connection, "INSERT INTO t (v) VALUES ('first')")
                rows(connection, "DELETE FROM t WHERE id > 3")
                assert rows(connection, "SELECT @@wait_timeout") == [(3000,)]

        await proxy.run(client)


@pytest.mark.mariadb
@pytest.mark.parametrize(
    ("setting", "inside"),
    [
        ("idle_transaction_timeout = 1", ("BEGIN",)),
        ("idle_write_transaction_timeout = 1", ("BEGIN", "INSERT INTO t (v) VALUES ('idle')")),
        ("idle_readonly_transaction_timeout = 1", ("START TRANSACTION READ ONLY", "SELECT v FROM t")),
    ],
    ids=["any", "writing", "reading"],
)
async def test_session_whose_transaction_was_idle_for_too_long_ends(
    servers: Pair, setting: str, inside: tuple[str, ...]
) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, f"SET {setting}")
                for statement in inside:
                    rows(connection, statement)
                _wait_for_the_end(connection)

        await proxy.run(client)


@pytest.mark.mariadb
async def test_interactive_client_begins_with_the_timeout_of_such(servers: Pair) -> None:
    servers.replica.execute("SET GLOBAL interactive_timeout = 1")
    try:
        async with cluster(servers) as proxy:

            def client() -> None:
                with proxy.connect(client_flag=Capability.INTERACTIVE) as connection:
                    _wait_for_the_end(connection)

            await proxy.run(client)
    finally:
        servers.replica.execute("SET GLOBAL interactive_timeout = DEFAULT")


KEPT_SECONDS = 8
"""Long enough that a machine that stalls for a moment ends no session that is in use."""
PAUSE_SECONDS = 0.1
LIVES_ON_LEADER = {
    "SELECT GET_LOCK('k{}', 0)": "SELECT IS_USED_LOCK('k{}') IS NOT NULL FROM t WHERE id = 1 FOR UPDATE",
    "PREPARE kept FROM 'SELECT 1'": "EXECUTE kept",
    "HANDLER t OPEN": "HANDLER t READ FIRST",
    "CREATE TEMPORARY TABLE kept{} SELECT 1 AS one": "SELECT one FROM kept{}",
    "BEGIN": "SELECT @@in_transaction",
    "INSERT INTO t (v) VALUES ('kept')": "SELECT COUNT(*) FROM t WHERE v = 'kept'",
}
"""What makes something that only the leader's connection has, and what finds it there."""
READ_ELSEWHERE = 3
"""So many of them keep no read from the server beside the node."""


@pytest.mark.mariadb
async def test_what_lives_on_the_leader_lives_as_long_as_the_session(servers: Pair) -> None:
    """Four clients that ask the leader for nothing: one pings, two read, one waits for one long read."""
    async with cluster(servers) as proxy:

        def client(number: int, ask: Callable[[Any], object], *begin: str) -> None:
            lives = list(LIVES_ON_LEADER.items())[: None if ask is ping else READ_ELSEWHERE]
            with proxy.connect() as connection:
                rows(connection, f"SET wait_timeout = {KEPT_SECONDS}")
                for keeps, _ in lives:
                    rows(connection, keeps.format(number))
                for statement in begin:
                    rows(connection, statement)
                begun = time.monotonic()
                while time.monotonic() - begun < KEPT_SECONDS + 2:
                    ask(connection)
                    time.sleep(PAUSE_SECONDS)
                if begin:
                    rows(connection, "COMMIT")
                found = [rows(connection, finds.format(number))[0][0] for _, finds in lives]
                assert found == [1] * len(lives), ask

        def quiet() -> None:
            """What keeps its connections is not to be seen."""
            with proxy.connect() as connection:
                rows(connection, f"SET wait_timeout = {KEPT_SECONDS}")
                rows(connection, "CREATE TEMPORARY TABLE quiet SELECT 1 UNION SELECT 2")
                time.sleep(0.75 * KEPT_SECONDS)
                assert rows(connection, "SELECT ROW_COUNT()") == [(2,)]

        def ping(connection: Any) -> None:
            connection.ping(reconnect=False)

        def read(connection: Any) -> None:
            rows(connection, "SELECT COUNT(*) FROM t")

        def long_read(connection: Any) -> None:
            rows(connection, f"SELECT SLEEP({KEPT_SECONDS + 3})")

        local = proxy.listener.statistics.local_statements
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy.run, client, 0, ping)
            nursery.start_soon(proxy.run, client, 1, read)
            nursery.start_soon(proxy.run, client, 2, read, "START TRANSACTION READ ONLY")
            nursery.start_soon(proxy.run, client, 3, long_read)
            nursery.start_soon(proxy.run, quiet)
        assert proxy.listener.statistics.local_statements > local


@pytest.mark.mariadb
@pytest.mark.parametrize(
    "holds", [("SELECT GET_LOCK('lost', 0)",), ("BEGIN", "DELETE FROM t WHERE id > 3")], ids=["lock", "rows"]
)
async def test_ping_fails_once_the_leader_has_lost_what_the_session_holds(
    servers: Pair, holds: tuple[str, ...]
) -> None:
    async with cluster(servers, limits=NO_REPLAY) as proxy:

        def hold() -> Any:
            connection = proxy.connect()
            for statement in holds:
                rows(connection, statement)
            connection.ping(reconnect=False)
            return connection

        def lost(connection: Any) -> None:
            with pytest.raises(pymysql.err.OperationalError, match="connect again"):
                connection.ping(reconnect=False)
            with pytest.raises(pymysql.err.OperationalError):
                rows(connection, "SELECT 1")

        connection = await proxy.run(hold)
        proxy.change(term=2)
        await proxy.run(lost, connection)
