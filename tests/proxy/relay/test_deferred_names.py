"""A driver's first SET NAMES travels with its next command, and holds for its own session only."""

import pytest

from tests.support.proxy.pair import Pair, cluster
from tests.support.proxy.raw_client import OLD_CLIENT, RawClient, raw_client
from tests.support.waiting import until
from wolfscale.mysql.constants import Command
from wolfscale.mysql.results import parse_error
from wolfscale.proxy.backend import pool
from wolfscale.proxy.login import recent_accounts

pytestmark = [
    pytest.mark.mariadb,
    pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"]),
]

BINARY = "SET NAMES utf8mb4 COLLATE utf8mb4_bin"


async def collations(client: RawClient) -> set[str | None]:
    """Return the collations that a read and a statement on the leader find."""
    read = "SELECT COLLATION('a') FROM t WHERE id = 1"
    return {(await client.connection.query(sql)).rows[0][0] for sql in (read, f"{read} FOR UPDATE")}


async def test_set_names_takes_no_round_trip_and_reaches_both_servers(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:
        for name in ("bin", "general_ci", "unicode_ci", "unicode_520_ci"):
            async with raw_client(proxy, OLD_CLIENT) as client:
                await client.query("SET NAMES utf8mb4")
                await client.query(sql := f"set names 'utf8mb4' collate 'utf8mb4_{name}'")
                session = proxy.listener._sessions[client.connection.greeting.connection_id]
                assert [each.deferred for each in session.connections.held] == [(b"\3" + sql.encode(),)]
                assert await collations(client) == {f"utf8mb4_{name}"}


async def test_unknown_collation_gets_the_servers_error(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        [error] = await client.query(f"{BINARY}2")
        assert parse_error(error).errno == 1273  # ER_UNKNOWN_COLLATION


async def test_unsent_set_names_outlives_its_connection(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        await client.query(BINARY)
        [session] = proxy.listener._sessions.values()
        [connection] = session.connections.held
        (servers.primary if leads else servers.replica).execute(f"KILL {connection.connection_id}")
        await until(lambda: not connection.is_alive())
        assert await collations(client) == {"utf8mb4_bin"}


async def test_unsent_set_names_ends_with_its_session_or_a_reset(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, leads: bool
) -> None:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
    monkeypatch.setattr(pool, "LOCAL_SECONDS", 600.0)
    async with cluster(servers, leads=leads) as proxy:
        async with raw_client(proxy) as client:
            await client.query(BINARY)
        await until(lambda: not proxy.listener.statistics.sessions)
        async with raw_client(proxy) as client:
            assert proxy.listener._worker.pool.taken == 1
            assert "utf8mb4_bin" not in await collations(client)
        async with raw_client(proxy) as client:
            await client.query(BINARY)
            await client.command(bytes((Command.RESET_CONNECTION,)))
            assert "utf8mb4_bin" not in await collations(client)
