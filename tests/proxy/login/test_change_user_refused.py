"""COM_CHANGE_USER that MariaDB refuses: the session goes on as who it was, as without a proxy."""

import pytest

from tests.support.proxy.pair import Pair, cluster
from tests.support.proxy.raw_client import RawClient, raw_client
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.handshake import parse_auth_switch
from wolfscale.mysql.results import EOF_HEADER, parse_error

pytestmark = pytest.mark.mariadb


async def _refused(client: RawClient) -> int:
    """Change to an account with a wrong password; the error's number."""
    change = ChangeUser(user=b"repl", auth_response=bytes(20), collation=45, plugin=NATIVE_PASSWORD.encode())
    await client.send(change.build())
    response = await client.packets.read()
    if response[0] == EOF_HEADER:
        assert parse_auth_switch(response).plugin == NATIVE_PASSWORD
        await client.packets.write(bytes(20))
        response = await client.packets.read()
    return parse_error(response).errno


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_session_goes_on_as_who_it_was_without_its_settings(servers: Pair, leads: bool) -> None:
    shown = "SELECT CONCAT_WS(' ', CURRENT_USER(), DATABASE(), @@time_zone)"
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        await client.query("SET time_zone = '+09:00'")
        await client.query("BEGIN")
        await client.query("INSERT INTO t (v) VALUES ('lost')")
        assert await _refused(client) == 1045
        for suffix in ("", " FOR UPDATE"):
            assert (await client.query(shown + suffix))[-2][1:] == b"app@% demo SYSTEM"
        assert (await client.query("SELECT COUNT(*) FROM t WHERE v = 'lost'"))[-2][1:] == b"0"


async def test_guesses_are_as_few_as_mariadb_allows(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        assert [await _refused(client) for _ in range(4)] == [1045, 1045, 1045, 1047]
