"""A session that begins takes over the connection of one that has ended, not its state."""

from collections.abc import Callable, Iterator
from typing import Any

import pymysql
import pytest

from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, raw_client
from tests.support.waiting import until
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.results import parse_error
from wolfscale.proxy.backend import pool
from wolfscale.proxy.cluster.processes import POOLED
from wolfscale.proxy.login import recent_accounts

pytestmark = pytest.mark.mariadb

STATE = "SELECT @a, @@time_zone, LAST_INSERT_ID(), DATABASE(), @@sql_mode, @@autocommit"


@pytest.fixture(autouse=True)
def _nothing_left(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
    monkeypatch.setattr(pool, "LOCAL_SECONDS", 600.0)
    yield
    servers.primary.execute("DELETE FROM demo.t WHERE id > 3", "DROP USER IF EXISTS other@'%'")
    servers.catch_up()


def _leader_ids(proxy: Cluster) -> list[int]:
    """The clients' connections to the primary."""
    who = "SELECT ID FROM information_schema.PROCESSLIST WHERE USER IN ('app', 'other')"
    return [id for (id,) in proxy.pair.primary.execute(who)]


async def _pooled(proxy: Cluster) -> int:
    """The primary's id of the one connection that is pooled, once it is."""
    pooled = await proxy.until_sessions(lambda found: [row for row in found if POOLED in row])
    [row] = pooled
    return int(row["Leader_id"])


async def _until_leader_ids(proxy: Cluster, hold: Callable[[list[int]], bool]) -> None:
    await until(lambda: proxy.run(lambda: hold(_leader_ids(proxy))), every=0.05)


def _write(proxy: Cluster, **options: Any) -> tuple[Any, ...]:
    """What a new session finds that begins on the leader."""
    with proxy.connect(**options) as connection:
        [state] = rows(connection, STATE)
        rows(connection, "INSERT INTO demo.t (v) VALUES ('spare')")
        rows(connection, "SET @a = 1, time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'")
        rows(connection, "SET autocommit = 0")
    return tuple(state)


async def test_session_begins_anew_on_a_pooled_connection(servers: Pair) -> None:
    async with cluster(servers, leads=True) as proxy:
        first = await proxy.run(_write, proxy)
        id = await _pooled(proxy)
        assert await proxy.run(_write, proxy) == first
        assert await _pooled(proxy) == id
        without_schema = await proxy.run(lambda: _write(proxy, database=None))
        assert without_schema == (*first[:3], None, *first[4:])
        assert await _pooled(proxy) == id
        assert proxy.listener.statistics.reused_connections == 2


async def test_options_of_a_login_hold_on_a_pooled_connection(servers: Pair) -> None:
    options = int(Capability.IGNORE_SPACE | Capability.INTERACTIVE)

    def client(proxy: Cluster) -> object:
        with proxy.connect(client_flag=options) as connection:
            return rows(
                connection, "SELECT COUNT (*), @@sql_mode, @@wait_timeout FROM t WHERE id = 1 FOR UPDATE"
            )

    servers.primary.execute("SET GLOBAL interactive_timeout = 777, sql_mode = ''")
    try:
        async with cluster(servers, leads=True) as proxy:
            for _ in range(2):
                assert await proxy.run(client, proxy) == [(1, "IGNORE_SPACE", 777)]
                await _pooled(proxy)
    finally:
        servers.primary.execute("SET GLOBAL interactive_timeout = DEFAULT, sql_mode = DEFAULT")


async def test_next_session_has_the_privileges_of_now(servers: Pair) -> None:
    def write() -> None:
        with proxy.connect(user="other") as connection:
            rows(connection, "UPDATE t SET v = v")

    async with cluster(servers, leads=True) as proxy:
        create = f"CREATE OR REPLACE USER other@'%' IDENTIFIED BY '{PASSWORD}'"
        servers.primary.execute(create, "GRANT ALL ON demo.* TO other@'%'")
        servers.catch_up()
        await proxy.run(write)
        id = await _pooled(proxy)
        await proxy.run(write)
        assert await _pooled(proxy) == id
        servers.primary.execute("REVOKE ALL ON demo.* FROM other@'%'", "GRANT SELECT ON demo.* TO other@'%'")
        servers.catch_up()
        with pytest.raises(pymysql.err.OperationalError, match="UPDATE command denied"):
            await proxy.run(write)


async def test_what_was_set_before_the_first_write_holds_on_a_pooled_connection(servers: Pair) -> None:
    def write(number: int) -> tuple[Any, ...]:
        with proxy.connect() as connection:
            rows(connection, "SET NAMES latin1")
            rows(connection, f"SET time_zone = '+0{number}:00', @a = {number}, @b = 'ü'")
            rows(connection, "UPDATE t SET v = v")
            [state] = rows(connection, "SELECT @@character_set_client, @@time_zone, @a, @b, DATABASE()")
            return tuple(state)

    async with cluster(servers, leads=True) as proxy:
        ids = set()
        for number in range(1, 5):
            assert await proxy.run(write, number) == ("latin1", f"+0{number}:00", number, "ü", "demo")
            ids.add(await _pooled(proxy))
        assert len(ids) == 1


SEVERAL = "DO 1; UPDATE t SET v = v"


@pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["one statement", "several"])
async def test_option_to_send_several_statements_ends_with_its_session(
    servers: Pair, capabilities: int
) -> None:
    async def takes_several(client: RawClient) -> bool:
        await client.query(SEVERAL)
        return client.tracker.error is None

    at_first = bool(capabilities & Capability.MULTI_STATEMENTS)
    async with cluster(servers, leads=True) as proxy:
        async with raw_client(proxy, capabilities) as client:
            assert await takes_several(client) is at_first
            await client.command(bytes((Command.SET_OPTION, at_first, 0)))
            assert await takes_several(client) is not at_first
            # MariaDB does not forget it.
            await client.command(bytes((Command.RESET_CONNECTION,)))
            assert await takes_several(client) is not at_first
            proxy.change(term=2)
            assert await takes_several(client) is not at_first
        async with raw_client(proxy, capabilities) as client:
            await client.command(bytes((Command.SET_OPTION, at_first, 0)))
            await client.query("UPDATE t SET v = v")
        await _pooled(proxy)
        async with raw_client(proxy, capabilities) as client:
            assert await takes_several(client) is at_first


async def test_unknown_option_costs_nothing_but_its_error(servers: Pair) -> None:
    async with cluster(servers, leads=True) as proxy, raw_client(proxy) as client:
        (error,) = await client.command(bytes((Command.SET_OPTION, 9, 0)))
        assert parse_error(error).errno == Errno.UNKNOWN_COM_ERROR
        await client.query(SEVERAL)
        assert client.tracker.error is None


async def test_connection_with_something_left_on_it_is_closed(servers: Pair) -> None:
    def leave_lock() -> None:
        with proxy.connect() as connection:
            assert rows(connection, "SELECT GET_LOCK('left', 0)") == [(1,)]

    async with cluster(servers, leads=True) as proxy:
        await proxy.run(leave_lock)
        await _until_leader_ids(proxy, lambda ids: not ids)


async def test_no_list_shows_pooled_connections(servers: Pair) -> None:
    def listed() -> tuple[int, int]:
        with proxy.connect() as connection:
            shown = len(rows(connection, "SHOW WOLFSCALE SESSIONS"))
            return shown, sum(row[1] == "app" for row in rows(connection, "SHOW PROCESSLIST"))

    async with cluster(servers, leads=True) as proxy:
        await proxy.run(_write, proxy)
        await _pooled(proxy)
        assert await proxy.run(listed) == (1, 1)


async def test_pooled_connections_are_closed_with_a_change_of_leader(servers: Pair) -> None:
    async with cluster(servers, leads=True) as proxy:
        await proxy.run(_write, proxy)
        id = await _pooled(proxy)
        proxy.change(term=2)
        await proxy.run(_write, proxy)
        await _until_leader_ids(proxy, lambda ids: id not in ids)
