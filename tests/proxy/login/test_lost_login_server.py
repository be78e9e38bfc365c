"""A login goes on at another server if its own is lost."""

import pymysql
import pytest

from tests.support.proxy.pair import cluster
from tests.support.proxy.raw_client import raw_client
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.login import login

pytestmark = pytest.mark.mariadb


EACH_STEP = pytest.mark.parametrize(
    ("owner", "step", "packets_of"),
    [
        (login, "server_word", lambda packets: packets),
        (login, "_send_response", lambda server: server.packets),
        (BackendConnection, "setup", lambda connection: connection.packets),
    ],
    ids=["greeting", "response", "setup"],
)


@EACH_STEP
async def test_login_whose_connection_to_the_leader_breaks_succeeds(
    servers, monkeypatch, owner, step, packets_of
):
    real = getattr(owner, step)

    async def broken_once(first, *more, **options):
        monkeypatch.setattr(owner, step, real)
        await packets_of(first).aclose_forcefully()
        return await real(first, *more, **options)

    async with cluster(servers) as proxy:
        proxy.change(database_ready=False)
        monkeypatch.setattr(owner, step, broken_once)
        async with raw_client(proxy) as client:
            assert getattr(owner, step) is real
            assert (await client.query("DO 1"))[0][0] == 0


@EACH_STEP
async def test_login_whose_connections_all_break_gets_an_error(servers, monkeypatch, owner, step, packets_of):
    real = getattr(owner, step)

    async def broken(first, *more, **options):
        await packets_of(first).aclose_forcefully()
        return await real(first, *more, **options)

    async with cluster(servers) as proxy:
        proxy.change(database_ready=False)
        monkeypatch.setattr(owner, step, broken)
        monkeypatch.setattr(login, "SERVER_SECONDS", 0)
        with pytest.raises(pymysql.OperationalError, match=r"1053.*MariaDB has closed the connection"):
            await proxy.run(proxy.connect)
