"""A full proxy turns clients away, but lets a few administrators in."""

import contextlib
import functools

import pymysql
import pytest
import trio

from tests.support.proxy.pair import Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.proxy import listener
from wolfscale.proxy.login.reserve import MAX_CANDIDATES, MAX_LOGINS, RESERVED_SESSIONS

pytestmark = pytest.mark.mariadb


def _error_of(connect) -> int:
    with pytest.raises(pymysql.err.OperationalError) as refused:
        connect()
    return refused.value.args[0]


@pytest.fixture(autouse=True)
def patient_reserve(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "LOGIN_SECONDS", 60)


@pytest.mark.parametrize("leads", [False, True])
async def test_administrator_enters_a_full_proxy_and_makes_room(servers: Pair, *, leads: bool) -> None:
    servers.create_account("crowd")
    servers.create_account("keeper")
    servers.change(
        "GRANT PROCESS, CONNECTION ADMIN ON *.* TO keeper",
        "CREATE OR REPLACE USER crowd@'192.0.2.1'",
        "GRANT CONNECTION ADMIN ON *.* TO crowd@'192.0.2.1'",
    )
    async with cluster(servers, leads=leads) as proxy:
        proxy.listener._max_sessions = 1
        statistics = proxy.listener.statistics
        crowd, keeper = (functools.partial(proxy.connect, user=user) for user in ("crowd", "keeper"))
        with contextlib.ExitStack() as opened:
            first = opened.enter_context(await proxy.run(crowd))
            assert await proxy.run(_error_of, crowd) == 1040
            assert await proxy.run(_error_of, functools.partial(keeper, password="wrong")) == 1045
            with contextlib.ExitStack() as reserved:
                keepers = [reserved.enter_context(await proxy.run(keeper)) for _ in range(RESERVED_SESSIONS)]
                assert await proxy.run(_error_of, keeper) == 1040
                shown = await proxy.run(rows, keepers[0], "SHOW PROCESSLIST")
                assert (first.thread_id(), "crowd") in [row[:2] for row in shown]
                await proxy.run(rows, keepers[0], f"KILL {first.thread_id()}")
            await until(lambda: not statistics.sessions)
            opened.enter_context(await proxy.run(crowd))
        assert statistics.refused_connections == 2


async def test_silent_clients_beyond_the_limit_keep_no_administrator_out(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(servers) as proxy, contextlib.AsyncExitStack() as opened:
        proxy.listener._max_sessions = 0
        statistics = proxy.listener.statistics

        async def silent(address: str) -> trio.SocketStream:
            sock = trio.socket.socket()
            await sock.bind((address, 0))
            await sock.connect(proxy.address)
            return await opened.enter_async_context(trio.SocketStream(sock))

        for _ in range(MAX_CANDIDATES):
            await silent("127.0.0.2")
        await until(lambda: statistics.sessions + statistics.refused_connections == MAX_CANDIDATES)
        assert MAX_LOGINS < statistics.sessions < MAX_CANDIDATES
        (await proxy.run(proxy.connect)).close()

        monkeypatch.setattr(listener, "LOGIN_SECONDS", 0.05)
        late = await silent("127.0.0.3")
        with trio.fail_after(60):
            assert b"Too many connections" in b"".join([data async for data in late])
