"""COM_CHANGE_USER of clients that respond to the challenge of their greeting, whatever they are asked."""

from collections.abc import Iterator

import pytest
import trio

from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import RawClient, raw_client
from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.handshake import parse_auth_switch
from wolfscale.mysql.results import parse_error, parse_ok
from wolfscale.mysql.session_track import parse_session_changes

pytestmark = pytest.mark.mariadb


@pytest.fixture(autouse=True, scope="module")
def _account(servers: Pair) -> Iterator[None]:
    servers.primary.execute(
        "CREATE USER other@'%' IDENTIFIED BY 'another'", "GRANT ALL ON demo.* TO other@'%'"
    )
    servers.catch_up()
    yield
    servers.primary.execute("DROP USER other@'%'")
    servers.catch_up()


async def _ask(client: RawClient, user: str, password: str) -> bytes:
    """Ask for a change to an account of mysql_native_password; the response to the challenge."""
    response = scramble(sha1_of_password(password), client.connection.greeting.salt)
    change = ChangeUser(
        user=user.encode(),
        auth_response=response,
        database=b"demo",
        collation=45,
        plugin=NATIVE_PASSWORD.encode(),
    )
    await client.send(change.build())
    asked = parse_auth_switch(await client.packets.read())
    assert (asked.plugin, asked.salt) == (NATIVE_PASSWORD, client.connection.greeting.salt)
    return response


async def _change(client: RawClient, user: str, password: str) -> bytes:
    """Change to an account; the last packet of the dialogue."""
    await client.packets.write(await _ask(client, user, password))
    return await client.packets.read()


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_user_changes_whichever_server_responds(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        for user, password in [("app", PASSWORD), ("other", "another")] * 2:
            ok = parse_ok(await _change(client, user, password), client.connection.capabilities)
            assert parse_session_changes(ok.session_data).schema == b"demo"
            assert (await client.query("SELECT CURRENT_USER()"))[-2][1:] == f"{user}@%".encode()
            assert (await client.query("UPDATE t SET v = 'two' WHERE id = 2"))[0][:1] == b"\x00"
        proxy.change(term=2)
        assert (await _change(client, "app", PASSWORD))[:1] == b"\x00"
        assert (await client.query("UPDATE t SET v = 'two' WHERE id = 2"))[0][:1] == b"\x00"


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_new_user_has_nothing_of_what_the_session_before_had_set(servers: Pair, leads: bool) -> None:
    """Not where the server still had to be told of it, and is then asked whom it has let in."""
    servers.primary.execute(
        "CREATE OR REPLACE USER either@'%' IDENTIFIED VIA mysql_native_password "
        f"USING PASSWORD('{PASSWORD}') OR unix_socket AS 'nobody'",
        "GRANT ALL ON demo.* TO either@'%'",
    )
    servers.catch_up()
    async with cluster(servers, leads=leads) as proxy, raw_client(proxy) as client:
        for first in ("SET time_zone = '+09:00'", "SET autocommit = 0", "BEGIN"):
            for _ in range(2):
                await client.query("UPDATE t SET v = 'two' WHERE id = 2")
                await client.query(first)
                assert (await _change(client, "either", PASSWORD))[:1] == b"\x00"
                for lock in ("", " FOR UPDATE"):
                    sql = "SELECT CONCAT(@@time_zone, @@autocommit + 0, @@in_transaction) FROM t WHERE id = 2"
                    assert (await client.query(sql + lock))[-2][1:] == b"SYSTEM10", first
    servers.primary.execute("DROP USER either@'%'")
    servers.catch_up()


@pytest.mark.parametrize("user", ["other", "nobody"])
async def test_wrong_password_is_refused_by_the_server(servers: Pair, user: str) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("UPDATE t SET v = 'two' WHERE id = 2")
        refused = parse_error(await _change(client, user, "wrong"))
        assert (refused.errno, refused.sqlstate) == (1045, "28000")
        assert f"Access denied for user '{user}'" in refused.message


async def test_account_that_is_not_applied_yet_is_found_on_the_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        servers.replica.execute("STOP SLAVE SQL_THREAD")
        try:
            await client.query("CREATE USER late@'%' IDENTIFIED BY 'tonight'")
            await client.query("GRANT ALL ON demo.* TO late@'%'")
            response = await _ask(client, "late", "tonight")
            await client.packets.write(response)
            assert (await client.packets.read())[:1] == b"\x00"
        finally:
            servers.replica.execute("START SLAVE SQL_THREAD")
        servers.primary.execute("DROP USER late@'%'")
        servers.catch_up()


async def test_account_that_the_replica_has_is_not_waited_for(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        servers.replica.execute("STOP SLAVE SQL_THREAD")
        try:
            for value in ("behind", "two"):
                await client.query(f"UPDATE t SET v = '{value}' WHERE id = 2")
            with trio.fail_after(30):
                assert (await _change(client, "other", "another"))[:1] == b"\x00"
        finally:
            servers.replica.execute("START SLAVE SQL_THREAD")
        servers.catch_up()
