"""Clients of a name that has logged in a moment ago: MariaDB still decides about each."""

import functools

import pymysql
import pytest

from tests.support.proxy.logins import command_line
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from wolfscale.proxy.login import recent_accounts

pytestmark = pytest.mark.mariadb


@pytest.fixture(autouse=True)
def _known_for_long(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)


def _change(servers: Pair, *statements: str) -> None:
    servers.primary.execute(*statements)
    servers.catch_up()


def _refused(proxy: Cluster, **options: str) -> int:
    with pytest.raises(pymysql.err.OperationalError) as caught:
        proxy.connect(**options)
    return int(caught.value.args[0])


async def test_second_client_has_a_session_like_the_first(servers: Pair) -> None:
    _change(servers, f"CREATE USER soon@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON demo.* TO soon@'%'")
    sql = "SELECT CURRENT_USER(), DATABASE(), @@autocommit, @@sql_mode, @@character_set_client"
    try:
        async with cluster(servers) as proxy:
            first, second = [await proxy.run(lambda: rows(proxy.connect(user="soon"), sql)) for _ in range(2)]
            assert first == second
            assert await proxy.run(lambda: _refused(proxy, user="soon", database="none")) == 1044
            assert await proxy.run(lambda: _refused(proxy, user="soon", password="wrong")) == 1045
            _change(servers, "ALTER USER soon@'%' IDENTIFIED BY 'another'")
            assert await proxy.run(lambda: _refused(proxy, user="soon")) == 1045
            assert await proxy.run(lambda: rows(proxy.connect(user="soon", password="another"), sql)) == first
    finally:
        _change(servers, "DROP USER soon@'%'")


async def test_account_that_has_just_got_another_plugin_is_asked_by_it(servers: Pair) -> None:
    _change(servers, f"CREATE USER soon@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON demo.* TO soon@'%'")
    try:
        async with cluster(servers) as proxy:
            for _ in range(2):
                assert await command_line(proxy, "soon", "SELECT 1") == "1\n"
            _change(servers, f"ALTER USER soon@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{PASSWORD}')")
            assert await command_line(proxy, "soon", "SELECT 1") == "1\n"
    finally:
        _change(servers, "DROP USER soon@'%'")


async def test_password_is_changed_while_the_old_one_holds_without_an_error(servers: Pair) -> None:
    """As docs/security.md says: a reading session's first write needs a new login with what it knows."""
    _change(servers, "CREATE USER soon@'%' IDENTIFIED BY 'old'", "GRANT ALL ON demo.* TO soon@'%'")
    write = "UPDATE t SET v = 'one' WHERE id = 1"
    try:
        async with cluster(servers) as proxy:
            reading = await proxy.run(lambda: proxy.connect(user="soon", password="old"))
            await proxy.run(rows, reading, "SELECT 1")
            _change(
                servers,
                "ALTER USER soon@'%' IDENTIFIED VIA mysql_native_password USING PASSWORD('new') "
                "OR mysql_native_password USING PASSWORD('old')",
            )
            assert await proxy.run(rows, reading, write) == []
            for password in ("old", "old", "new", "new"):
                connect = functools.partial(proxy.connect, user="soon", password=password)
                assert await proxy.run(rows, await proxy.run(connect), write) == []
    finally:
        _change(servers, "DROP USER soon@'%'")
