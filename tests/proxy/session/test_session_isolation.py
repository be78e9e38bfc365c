"""Whatever a session does, the next one finds what it finds on a new connection to a plain server."""

import contextlib
import functools
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import pymysql
import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st
from pymysql.constants import COMMAND

from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.proxy.backend import pool
from wolfscale.proxy.login import recent_accounts

pytestmark = pytest.mark.mariadb

ACCOUNTS = ("first", "by_default", "guest")
"""The first may take the role, the second has it by default, the third has neither."""
RESET = "COM_RESET_CONNECTION"
ANYWHERE = (
    "SET ROLE payroll",
    "SET ROLE NONE",
    "SET profiling = 1",
    "SET profiling = 0",
    "SET @left = 'confidential'",
    "SET NAMES latin1",
    "SET insert_id = 77",
    "SET timestamp = 86400",
    "SET SESSION TRANSACTION READ ONLY",
    "DO GET_LOCK('left', 0)",
    "DO NEXTVAL(demo.numbers)",
    "DO LAST_INSERT_ID(99)",
    "DO CAST('x' AS SIGNED)",
    "CREATE TEMPORARY TABLE demo.t (id INT)",
    "INSERT INTO demo.written VALUES ()",
)
"""A client, a procedure, a function or a trigger may run these."""
BY_CLIENTS = (
    "SELECT SQL_CALC_FOUND_ROWS * FROM seq_1_to_4711 LIMIT 1",
    "SELECT SQL_CALC_FOUND_ROWS * FROM t LIMIT 1 FOR UPDATE",
    "SELECT 'confidential' FROM t",
    "SELECT no_such_column FROM t",
    "USE information_schema",
    "BEGIN",
    "START TRANSACTION READ ONLY",
    "SET TRANSACTION READ ONLY",
    "SET autocommit = 0",
    "COMMIT",
    "LOCK TABLES t WRITE",
    "HANDLER t OPEN AS left_open",
    "PREPARE left_over FROM 'SELECT 1'",
    "XA START 'left'",
    "XA END 'left'",
    "XA PREPARE 'left'",
    RESET,
)
WAYS = ("client", "procedure", "function", "trigger")
OBSERVATIONS = (
    "SELECT FOUND_ROWS(), ROW_COUNT(), @@warning_count",
    "SHOW WARNINGS",
    "SELECT CURRENT_USER(), CURRENT_ROLE(), DATABASE(), @@sql_mode, @@time_zone, @@character_set_client",
    "SELECT amount FROM pay.salary",
    "SELECT COUNT(*) FROM t",
    "SELECT @left, LAST_INSERT_ID(), LASTVAL(numbers), IS_USED_LOCK('left'), @@in_transaction, YEAR(NOW())",
    "SELECT amount FROM pay.salary FOR UPDATE",
    "SHOW PROFILES",
    "SELECT @@session_track_transaction_info FOR UPDATE",  # The proxy sets it before an EXECUTE.
    "EXECUTE left_over",
    "HANDLER left_open READ FIRST",
    "XA END 'left'",
    "UPDATE t SET v = v",
    # The leader's connection responds from here on.
    "BEGIN",
    "SHOW PROFILES",
    "SHOW GRANTS",
    "SELECT VARIABLE_NAME, SESSION_VALUE FROM information_schema.SYSTEM_VARIABLES "
    "WHERE VARIABLE_NAME NOT IN ('pseudo_thread_id', 'timestamp', 'rand_seed1', 'rand_seed2', "
    "'session_track_system_variables', 'session_track_transaction_info') ORDER BY 1",
    "ROLLBACK",
)
MAX_VARIABLES = 400


class Step(NamedTuple):
    """A statement, or the SET of the session variable of this number, and what runs it."""

    what: str | int
    way: str = "client"


STEPS = st.one_of(
    st.builds(Step, st.sampled_from(BY_CLIENTS), st.just("client")),
    st.builds(Step, st.sampled_from(ANYWHERE), st.sampled_from(WAYS)),
    st.builds(Step, st.integers(0, MAX_VARIABLES), st.sampled_from(WAYS)),
)


@pytest.fixture(scope="module", autouse=True)
def _accounts(servers: Pair) -> Iterator[None]:
    for account in ACCOUNTS:
        servers.create_account(account)
    servers.change(
        "CREATE DATABASE pay",
        "CREATE TABLE pay.salary SELECT 5 AS amount",
        "CREATE ROLE payroll",
        "GRANT ALL ON pay.* TO payroll",
        "GRANT payroll TO first@'%', by_default@'%'",
        "SET DEFAULT ROLE payroll FOR by_default@'%'",
        "CREATE SEQUENCE demo.numbers",
        "CREATE TABLE demo.written (id INT AUTO_INCREMENT PRIMARY KEY)",
    )
    # A plain server's new connection has the FOUND_ROWS() of its cached thread's last one.
    servers.primary.execute("SET GLOBAL thread_cache_size = 0", "FLUSH THREADS")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
        patch.setattr(pool, "LOCAL_SECONDS", 600.0)
        patch.setattr(pool, "RESET_SECONDS", 60.0)
        yield
    servers.primary.execute("SET GLOBAL thread_cache_size = DEFAULT")


@functools.cache
def _assignments(servers: Pair) -> list[str]:
    """A SET to another value for each session variable that the server has."""
    found = servers.primary.execute(
        "SELECT VARIABLE_NAME, VARIABLE_TYPE, SESSION_VALUE, NUMERIC_MIN_VALUE, NUMERIC_BLOCK_SIZE, "
        "ENUM_VALUE_LIST FROM information_schema.SYSTEM_VARIABLES "
        "WHERE VARIABLE_SCOPE LIKE 'SESSION%' AND READ_ONLY = 'NO' "
        # All sessions of a server share these, whatever their scope says.
        "AND VARIABLE_NAME NOT IN ('max_relay_log_size', 'sql_slave_skip_counter') ORDER BY 1"
    )
    texts = {"TIME_ZONE": "+05:00", "CHARACTER_SET": "latin1", "COLLATION": "latin1_bin", "LC_": "de_DE"}
    assignments = []
    for name, kind, now, least, block, choices in found:
        if choices:
            value = repr(next((each for each in choices.split(",") if each not in now.split(",")), ""))
        elif kind == "VARCHAR" or least is None:
            value = repr(next((text for start, text in texts.items() if name.startswith(start)), "left"))
        else:
            value = least if float(now) != float(least) else f"{least} + {block or 1}"
        assignments.append(f"SET SESSION {name} = {value}")
    assert 100 < len(assignments) <= MAX_VARIABLES
    return assignments


def _statements(servers: Pair, steps: Sequence[Step]) -> list[str]:
    """Create the stored programs of some steps, and return what the client runs."""
    assignments, statements = _assignments(servers), []
    for number, (what, way) in enumerate(steps):
        sql = what if isinstance(what, str) else assignments[what % len(assignments)]
        name = f"demo.{way}_{number}"
        create, run = {
            "client": ([], sql),
            "procedure": ([f"PROCEDURE {name}() SQL SECURITY INVOKER {sql}"], f"CALL {name}()"),
            "function": (
                [f"FUNCTION {name}() RETURNS INT SQL SECURITY INVOKER BEGIN {sql}; RETURN 1; END"],
                f"SELECT {name}()",
            ),
            "trigger": (
                [
                    f"TABLE {name} (id INT AUTO_INCREMENT PRIMARY KEY)",
                    f"DEFINER = first TRIGGER {name} AFTER INSERT ON {name} FOR EACH ROW {sql}",
                ],
                f"INSERT INTO {name} VALUES ()",
            ),
        }[way]
        # Some statements are not allowed in some programs.
        with contextlib.suppress(pymysql.Error):
            for each in create:
                servers.primary.execute(f"CREATE OR REPLACE {each}")
            statements.append(run)
    servers.catch_up()
    return statements


def _outcome(connection: Any, sql: str) -> object:
    try:
        if sql == RESET:
            connection._execute_command(COMMAND.COM_END, b"")  # PyMySQL's name for that number
            return connection._read_packet()
        return rows(connection, sql)
    except pymysql.Error as error:
        return error.args[0]


async def _visit(proxy: Cluster, user: str, statements: Sequence[str], **options: Any) -> list[object]:
    """Return the outcomes of a session's statements, when its connections are pooled or closed."""

    def client() -> list[object]:
        with proxy.connect(user=user, **options) as connection:
            return [_outcome(connection, sql) for sql in statements]

    outcomes: list[object] = await proxy.run(client)
    await until(lambda: not proxy.listener.statistics.sessions, every=0.001)
    return outcomes


async def _until_closed_ones_are_gone(proxy: Cluster) -> None:
    """A server releases what a connection holds a moment after it was closed."""
    pooled = [row["Leader_id"] for row in await proxy.sessions()]
    others = (
        f"SELECT 1 FROM information_schema.PROCESSLIST WHERE USER IN {ACCOUNTS} "
        f"AND ID NOT IN ({', '.join(['0', *pooled])})"
    )
    await until(lambda: not proxy.pair.primary.execute(others), every=0.001)
    if proxy.pair.primary.execute("XA RECOVER"):  # it outlives its session on any server
        with contextlib.suppress(pymysql.Error):
            proxy.pair.primary.execute("XA ROLLBACK 'left'")


async def _compare(servers: Pair, steps: Sequence[Step], before: str, after: str, leads: bool) -> int:
    """Run two sessions, check the second, and return how many connections it has taken over."""
    statements = _statements(servers, steps)
    async with cluster(servers, leads=leads) as proxy:
        expected = await _visit(proxy, after, OBSERVATIONS, port=servers.primary.port)
        await _visit(proxy, after, ["SELECT 1"])
        await _visit(proxy, before, statements)
        await _until_closed_ones_are_gone(proxy)
        statistics = proxy.listener.statistics
        reused = statistics.reused_connections
        found = await _visit(proxy, after, OBSERVATIONS)
        for sql, outcome, plain in zip(OBSERVATIONS, found, expected, strict=True):
            assert outcome == plain, (sql, statements)
        assert statistics.sessions_failed == 0, statements
    return statistics.reused_connections - reused


@settings(max_examples=150)
@given(st.lists(STEPS, max_size=6), st.sampled_from(ACCOUNTS[:2]), st.booleans(), st.booleans())
@example([Step("SET ROLE payroll")], "first", False, False)
@example([Step("SET ROLE payroll", "function")], "first", True, True)
@example([Step("SELECT 'confidential' FROM t")], "by_default", False, True)
@example([Step("SET ROLE NONE")], "by_default", True, False)
@example([Step("SET profiling = 1", "trigger"), Step("SET profiling = 0", "function")], "first", True, False)
@example([Step("DO GET_LOCK('left', 0)", "trigger")], "first", False, False)
@example([Step(f"XA {verb} 'left'") for verb in ("START", "END", "PREPARE")], "first", True, True)
def test_next_session_finds_what_a_new_connection_does(
    servers: Pair, steps: list[Step], before: str, is_same: bool, leads: bool
) -> None:
    trio.run(_compare, servers, steps, before, before if is_same else "guest", leads)


@pytest.mark.parametrize("way", ["client", "trigger"])
async def test_no_session_variable_reaches_the_next_session(servers: Pair, way: str) -> None:
    count, reused = len(_assignments(servers)), 0
    for first in range(0, count, 4):
        steps = [Step(number, way) for number in range(first, min(first + 4, count))]
        reused += await _compare(servers, steps, "first", "first", leads=first % 8 == 0)
    if way == "trigger":
        assert reused > count // 8, "the comparison says little where connections are closed"


@pytest.mark.parametrize(
    ("step", "is_reused"),
    [
        (Step("SET time_zone = '+05:00', @a = 1"), True),
        (Step("SET ROLE payroll"), True),
        (Step("DO GET_LOCK('left', 0)", "trigger"), True),
        (Step("SET net_write_timeout = 1"), False),
        (Step("SET sort_buffer_size = 65536"), False),
        (Step("SET profiling = 1", "function"), False),
        (Step("DO 1", "procedure"), False),
        (Step(RESET), False),
    ],
    ids=str,
)
async def test_connection_is_pooled_only_after_what_is_known_to_be_reset(
    servers: Pair, step: Step, is_reused: bool
) -> None:
    assert await _compare(servers, [step], "first", "first", leads=True) == is_reused


def _threads(proxy: Cluster) -> set[tuple[int, str]]:
    who = f"SELECT ID, USER FROM information_schema.PROCESSLIST WHERE USER IN {ACCOUNTS}"
    return {tuple(row) for row in proxy.local.execute(who)}


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_connection_never_serves_another_account(servers: Pair, leads: bool) -> None:
    who = "SELECT CURRENT_USER() FROM t LIMIT 1 FOR UPDATE"
    async with cluster(servers, leads=leads) as proxy:
        for account in ACCOUNTS:
            await _visit(proxy, account, [who])
        assert proxy.listener.statistics.reused_connections == 0
        before = _threads(proxy)
        for account in ACCOUNTS:
            assert await _visit(proxy, account, [who]) == [[(f"{account}@%",)]]
        # Only connections to the server beside the node are pooled.
        assert _threads(proxy) == before
        assert proxy.listener.statistics.reused_connections == 3


@pytest.mark.parametrize(
    ("statements", "change", "undo"),
    [
        ([], f"CREATE USER first@'127.0.0.1' IDENTIFIED BY '{PASSWORD}'", "DROP USER first@'127.0.0.1'"),
        ([], "SET GLOBAL max_allowed_packet = 33554432", "SET GLOBAL max_allowed_packet = DEFAULT"),
        ([Step("SET net_write_timeout = 1", "function")], "DO 0", "DO 0"),
    ],
    ids=["another host matches", "packet limit", "write timeout"],
)
async def test_connection_that_a_login_cannot_make_like_a_new_one_is_closed(
    servers: Pair, statements: list[Step], change: str, undo: str
) -> None:
    write = "SELECT 1 FOR UPDATE"
    first = [write, *_statements(servers, statements)]
    async with cluster(servers, leads=True) as proxy:
        await _visit(proxy, "first", first, database=None)
        [before] = [row["Leader_id"] for row in await proxy.sessions()]
        servers.change(change)
        try:
            assert await _visit(proxy, "first", [write], database=None) == [[(1,)]]
            [after] = [row["Leader_id"] for row in await proxy.sessions()]
            assert after != before
        finally:
            servers.change(undo)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize(("account", "first"), [("first", ["SET ROLE payroll"]), ("by_default", [])])
async def test_role_that_was_revoked_is_gone_at_the_next_login(
    servers: Pair, account: str, first: list[str], leads: bool
) -> None:
    both = ["SELECT amount FROM pay.salary", "SELECT amount FROM pay.salary FOR UPDATE"]
    async with cluster(servers, leads=leads) as proxy:
        assert (await _visit(proxy, account, [*first, *both]))[-2:] == [[(5,)], [(5,)]]
        servers.change(f"REVOKE payroll FROM {account}@'%'")
        try:
            assert await _visit(proxy, account, both) == [1142, 1142]
            assert proxy.listener.statistics.reused_connections == 1
        finally:
            servers.change(f"GRANT payroll TO {account}@'%'")


async def test_new_connection_has_no_found_rows_of_its_threads_last(servers: Pair) -> None:
    servers.primary.execute("SET GLOBAL thread_cache_size = DEFAULT")
    try:
        async with cluster(servers, leads=True, reuse_connections=False) as proxy:
            for _ in range(5):
                await _visit(proxy, "first", [BY_CLIENTS[0]])
                await _until_closed_ones_are_gone(proxy)
                assert await _visit(proxy, "guest", ["SELECT FOUND_ROWS()"]) == [[(0,)]]
            assert proxy.listener.statistics.reused_connections == 0
    finally:
        servers.primary.execute("SET GLOBAL thread_cache_size = 0", "FLUSH THREADS")
