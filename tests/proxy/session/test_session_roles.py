"""Roles of a session, on each of its connections to MariaDB."""

import contextlib
import functools
from collections.abc import Iterator

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import raw_client
from wolfscale.mysql.buffer import lenenc_bytes
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import Command

pytestmark = pytest.mark.mariadb


@pytest.fixture(autouse=True)
def _role(servers: Pair) -> Iterator[None]:
    servers.primary.execute(
        "CREATE ROLE reader",
        "GRANT SELECT ON demo.* TO reader",
        f"CREATE USER member@'%' IDENTIFIED BY '{PASSWORD}'",
        "GRANT reader TO member@'%'",
    )
    servers.catch_up()
    yield
    servers.primary.execute("DROP USER member@'%'", "DROP ROLE reader")
    servers.catch_up()


@pytest.mark.parametrize("first", ["SELECT 1", "SET time_zone = 'SYSTEM'", "SET ROLE NONE", "DO 1"])
async def test_role_that_was_revoked_before_a_failover_ends_the_session(servers: Pair, first: str) -> None:
    """A pool's ping would keep it otherwise, though none of its statements could run."""
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="member", database=None) as user:
                rows(user, "SET ROLE reader")
                assert rows(user, "SELECT COUNT(*) FROM demo.t") == [(3,)]
                servers.primary.execute("REVOKE reader FROM member@'%'")
                servers.catch_up()
                servers.replica.execute("KILL USER member")
                trio.from_thread.run_sync(lambda: proxy.change(term=2))
                with pytest.raises(pymysql.err.OperationalError, match=r"1927.*`reader`.*connect again"):
                    rows(user, first)
                with pytest.raises(pymysql.err.Error):
                    user.ping(reconnect=False)

        await proxy.run(client)


async def test_role_outlasts_a_reset_on_each_connection(servers: Pair) -> None:
    """As in MariaDB; pools reset their connections."""
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="member", database=None) as user:
                rows(user, "SET ROLE reader")
                user._execute_command(Command.RESET_CONNECTION, b"")
                assert user._read_packet().is_ok_packet()
                assert rows(user, "SELECT CURRENT_ROLE()") == [("reader",)]
                assert rows(user, "SELECT CURRENT_ROLE() FOR UPDATE") == [("reader",)]

        await proxy.run(client)


@pytest.mark.parametrize(
    "text",
    [
        "EXECUTE IMMEDIATE 'SET ROLE reader'",
        "EXECUTE IMMEDIATE CONCAT('SET ROLE ', 'reader')",
        "SET ROLE reader; SELECT 1",
        "SET ROLE reader; SELECT nosuch",
        "CALL demo.becomes_reader()",
    ],
)
async def test_role_that_was_not_set_by_a_plain_statement_holds_on_each_connection(
    servers: Pair, text: str
) -> None:
    servers.primary.execute(
        "CREATE OR REPLACE PROCEDURE demo.becomes_reader() SQL SECURITY INVOKER SET ROLE reader",
        "GRANT EXECUTE ON PROCEDURE demo.becomes_reader TO member@'%'",
    )
    servers.catch_up()
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="member", database=None, client_flag=CLIENT.MULTI_STATEMENTS) as user:
                with contextlib.suppress(pymysql.err.OperationalError):
                    rows(user, text)
                for term in (2, 3):
                    assert rows(user, "SELECT CURRENT_ROLE()") == [("reader",)]
                    trio.from_thread.run_sync(functools.partial(proxy.change, term=term))
                    assert rows(user, "SELECT CURRENT_ROLE() FOR UPDATE") == [("reader",)]

        await proxy.run(client)


async def test_role_of_the_next_user_is_its_own(servers: Pair) -> None:
    """COM_CHANGE_USER ends the session's role, and the next one may choose the same."""
    servers.primary.execute(
        "GRANT reader TO app@'%', nopassword@'%'", "GRANT ALL ON demo.* TO nopassword@'%'"
    )
    servers.catch_up()
    next_user = ChangeUser(
        user=b"nopassword", auth_response=b"", database=b"demo", collation=45, plugin=b"mysql_native_password"
    )
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.query("EXECUTE IMMEDIATE 'SET ROLE reader'")
        await client.send(next_user.build())
        if (await client.packets.read())[:1] == b"\xfe":
            await client.packets.write(b"")
            assert (await client.packets.read())[:1] == b"\0"
        for sql in ("SELECT CURRENT_ROLE()", "SELECT CURRENT_ROLE() FOR UPDATE"):
            assert lenenc_bytes(b"reader") not in await client.query(sql)
        await client.query("EXECUTE IMMEDIATE 'SET ROLE reader'")
        assert lenenc_bytes(b"reader") in await client.query("SELECT CURRENT_ROLE()")


async def test_role_outlasts_a_change_of_user_that_is_refused(servers: Pair) -> None:
    servers.change("GRANT reader TO app@'%'")
    refused = ChangeUser(user=b"member", collation=45, plugin=b"mysql_native_password")
    async with cluster(servers, leads=True) as proxy, raw_client(proxy) as client:
        await client.query("SET ROLE reader")
        await client.send(refused.build())
        assert (await client.packets.read())[:1] == b"\xfe"
        await client.packets.write(b"")
        assert (await client.packets.read())[:1] == b"\xff"
        assert lenenc_bytes(b"reader") in await client.query("SELECT CURRENT_ROLE()")
