"""Accounts of every kind log in through the proxy as they do at MariaDB, or are told why not."""

import base64
import errno
import functools
import os
import subprocess
from collections.abc import Iterator
from typing import Any

import pymysql
import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from tests.support.proxy.logins import command_line, refusal
from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.proxy.login.client_tls import ClientTls

pytestmark = pytest.mark.mariadb

_CERTIFICATE = ServerCertificate.from_secret(b"a secret of sixteen", "n", ("127.0.0.1",))
_OS_USER = "root" if os.geteuid() == 0 else os.environ.get("USER", "nobody")
_KEY = Ed25519PrivateKey.from_private_bytes(b"k" * 32)
_STORED = base64.b64encode(_KEY.public_key().public_bytes_raw()).decode().rstrip("=")

_ACCOUNTS = (
    f"CREATE USER signer@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{PASSWORD}')",
    "GRANT ALL ON demo.* TO signer@'%'",
    f"CREATE USER either@'%' IDENTIFIED VIA unix_socket AS '{_OS_USER}' OR mysql_native_password "
    f"USING PASSWORD('{PASSWORD}')",
    "GRANT ALL ON demo.* TO either@'%'",
    f"CREATE USER peer@'%' IDENTIFIED VIA unix_socket AS '{_OS_USER}'",
    f"CREATE USER peer@'10.%' IDENTIFIED BY '{PASSWORD}'",
    f"CREATE USER anybody@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{PASSWORD}') "
    f"OR unix_socket AS '{_OS_USER}'",
    f"CREATE USER changing@'%' IDENTIFIED VIA mysql_native_password USING PASSWORD('{PASSWORD}') "
    f"OR ed25519 USING '{_STORED}'",
    "GRANT ALL ON demo.* TO changing@'%'",
    "CREATE ROLE r",
    f"CREATE USER locked@'%' IDENTIFIED BY '{PASSWORD}' ACCOUNT LOCK",
    f"CREATE USER elsewhere@'10.%' IDENTIFIED BY '{PASSWORD}'",
    f"CREATE USER here@'127.0.0.1' IDENTIFIED BY '{PASSWORD}'",
    "CREATE USER here@'10.%' IDENTIFIED BY 'another'",
    f"CREATE USER few@'%' IDENTIFIED BY '{PASSWORD}' WITH MAX_USER_CONNECTIONS 1",
)
_NAMES = ", ".join(item.split()[2] for item in _ACCOUNTS if item.startswith("CREATE USER"))


@pytest.fixture(autouse=True, scope="module")
def _accounts(servers: Pair) -> Iterator[None]:
    servers.primary.execute(*_ACCOUNTS)
    servers.catch_up()
    yield
    servers.primary.execute(f"DROP USER {_NAMES}", "DROP ROLE r")
    servers.catch_up()


def tls() -> ClientTls:
    return ClientTls(context=_CERTIFICATE.context())


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize("options", [(), ("--ssl",)], ids=["plain", "tls"])
async def test_ed25519_account_works_wholly_on_the_leader(
    servers: Pair, leads: bool, options: tuple[str, ...]
) -> None:
    async with cluster(servers, leads=leads, tls=tls()) as proxy:
        sql = "SELECT v, @@server_id FROM t WHERE id = 2; UPDATE t SET v = 'two' WHERE id = 2; SELECT USER();"
        response = await command_line(proxy, "signer", sql, *options)
        assert response.split() == ["two", "1", "signer@127.0.0.1"]
        assert proxy.listener.statistics.local_statements == 0
        assert "ERROR 1045" in await command_line(proxy, "signer", sql, password="wrong")


class Signer:
    """Responds for PyMySQL, which takes one switch of plugin in a login."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def authenticate(self, packet: Any) -> Any:
        self._connection.write_packet(_KEY.sign(packet.read_all()))
        return self._connection._read_packet()


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_client_is_asked_once_where_a_signature_does_for_a_password(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:

        def write() -> str:
            plugins = {"client_ed25519": Signer}
            with proxy.connect(user="changing", password="new", auth_plugin_map=plugins) as connection:
                rows(connection, "UPDATE t SET v = v")
                return str(rows(connection, "SELECT CURRENT_USER()")[0][0])

        assert await proxy.run(write) == "changing@%"
        assert "changing" in await command_line(proxy, "changing", "SELECT USER()")
        assert "ERROR 1045" in await command_line(proxy, "changing", "SELECT 1", password="wrong")


async def test_ed25519_session_is_told_after_a_failover(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        command = [
            "mariadb",
            "--no-defaults",
            "-h127.0.0.1",
            f"-P{proxy.address[1]}",
            "-usigner",
            "-N",
            "--skip-ssl",
        ]
        command += [f"-p{PASSWORD}", "-n", "--unbuffered", "-f", "demo"]
        process = await trio.lowlevel.open_process(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        assert process.stdin is not None
        assert process.stdout is not None
        with trio.fail_after(60):
            await process.stdin.send_all(b"SELECT 'ready';\n")
            assert b"ready" in await process.stdout.receive_some()
            proxy.change(term=2)
            await process.stdin.send_all(b"SELECT 'again';\n")
            response = b""
            while b"connect again" not in response:
                more = await process.stdout.receive_some()
                assert more, response
                response += more
            assert b"ERROR 1927" in response
            await process.stdin.aclose()
            await process.wait()


async def test_ed25519_account_reads_while_there_is_no_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        proxy.change(writable=False)
        response = await command_line(proxy, "signer", "SELECT v FROM t WHERE id = 2")
        assert response.split() == ["two"]
        assert proxy.listener.statistics.local_statements == 1
        response = await command_line(proxy, "signer", "DELETE FROM t")
        assert "ERROR 1927" in response
        assert "connect again" in response


async def test_socket_account_is_refused_and_told_why(servers: Pair) -> None:
    async with cluster(servers, tls=tls()) as proxy:
        for user in ("socketeer", "peer"):
            for password in (PASSWORD, ""):
                number, message = await refusal(proxy, user=user, password=password, database=None)
                assert number == 1698
                assert "unix_socket log in at MariaDB's own socket only" in message


async def test_account_with_a_socket_or_a_password_needs_the_password(servers: Pair) -> None:
    """MariaDB sees the proxy's own operating system user at its socket, and would take any client for it."""
    async with cluster(servers) as proxy:
        for password in ("", "wrong"):
            number, _ = await refusal(proxy, user="either", password=password)
            assert number in (1045, 1698)

        def client() -> None:
            with proxy.connect(user="either") as connection:
                assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
                rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")

        await proxy.run(client)


async def test_password_of_another_account_of_the_name_does_not_count(servers: Pair) -> None:
    """peer@'%' is matched, whose socket method accepts the proxy; the password is peer@'10.%' 's."""
    async with cluster(servers) as proxy:
        assert (await refusal(proxy, user="peer", database=None))[0] == 1698


async def test_signature_that_is_wrong_does_not_count_where_the_socket_does(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        ask = functools.partial(
            command_line, proxy, "anybody", "SELECT CURRENT_USER()", database="information_schema"
        )
        response = await ask(password="wrong")
        assert "ERROR 1698" in response or "ERROR 1045" in response
        assert await ask() == "anybody@%\n"


async def test_role_is_no_account(servers: Pair) -> None:
    async with cluster(servers) as proxy:
        assert (await refusal(proxy, user="r", password="", database=None))[0] in (1045, 1698)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_refusals_carry_mariadbs_own_numbers(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:
        cases: list[tuple[int, dict[str, Any]]] = [
            (1045, {"password": "wrong"}),
            (1049, {"database": "nowhere"}),
            (1044, {"user": "here"}),
            (4151, {"user": "locked", "database": None}),
        ]
        for number, options in cases:
            direct = await _direct(servers, **options)
            assert (await refusal(proxy, **options)) == direct
            assert direct[0] == number
        # For a name that nobody has MariaDB asks by any plugin there is; its own client knows them all. What
        # unix_socket refuses has a number of its own.
        for user in ("unknown", "elsewhere"):
            response = await command_line(proxy, user, "SELECT 1")
            assert "ERROR 1045 (28000)" in response or "ERROR 1698 (28000)" in response


async def _direct(pair: Pair, **options: Any) -> tuple[int, str]:
    defaults: dict[str, Any] = {"user": "app", "password": PASSWORD, "database": "demo"}

    def client() -> tuple[int, str]:
        with pytest.raises(pymysql.err.OperationalError) as caught:
            pymysql.connect(host="127.0.0.1", port=pair.primary.port or 0, **(defaults | options))
        return caught.value.args

    return await trio.to_thread.run_sync(client)


async def test_host_in_a_grant_chooses_the_account(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="here", database=None) as connection:
                assert rows(connection, "SELECT USER(), CURRENT_USER()") == [
                    ("here@127.0.0.1", "here@127.0.0.1")
                ]
                # and the same on the leader
                assert rows(connection, "SELECT USER(), CURRENT_USER() FOR UPDATE") == [
                    ("here@127.0.0.1", "here@127.0.0.1")
                ]

        await proxy.run(client)
        assert (await refusal(proxy, user="here", password="another", database=None))[0] == 1045


async def test_limit_of_an_accounts_connections_is_mariadbs(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="few", database=None) as connection:
                assert rows(connection, "SELECT 1") == [(1,)]
                with pytest.raises(pymysql.err.OperationalError) as caught:
                    proxy.connect(user="few", database=None)
                assert caught.value.args[0] == 1226
                rows(connection, "DO 1")

        await proxy.run(client)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize("database", ["demo", None])
async def test_expired_password_is_changed_through_the_proxy(
    servers: Pair, leads: bool, database: str | None
) -> None:
    servers.primary.execute(
        f"CREATE OR REPLACE USER expired@'%' IDENTIFIED BY '{PASSWORD}' PASSWORD EXPIRE",
        "GRANT ALL ON demo.* TO expired@'%'",
    )
    servers.catch_up()
    async with cluster(servers, leads=leads) as proxy:

        def client() -> None:
            with proxy.connect(user="expired", database=database) as connection:
                for _ in range(2):
                    with pytest.raises(pymysql.err.OperationalError) as caught:
                        rows(connection, "SELECT v FROM demo.t WHERE id = 2")
                    assert caught.value.args[0] == 1820
                rows(connection, "SET PASSWORD = PASSWORD('fresh')")
                for _ in range(3):
                    assert rows(connection, "SELECT v FROM demo.t WHERE id = 2") == [("two",)]
                rows(connection, "UPDATE demo.t SET v = 'two' WHERE id = 2")
            with proxy.connect(user="expired", password="fresh") as connection:
                assert rows(connection, "SELECT v FROM demo.t WHERE id = 2") == [("two",)]

        await proxy.run(client)
        assert (await refusal(proxy, user="expired"))[0] == 1045
    servers.primary.execute("DROP USER expired@'%'")


async def test_password_that_expires_before_the_first_write_is_what_the_error_speaks_of(
    servers: Pair,
) -> None:
    servers.primary.execute(
        f"CREATE OR REPLACE USER expired@'%' IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON demo.* TO expired@'%'",
    )
    servers.catch_up()
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="expired") as connection:
                assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
                servers.primary.execute("ALTER USER expired@'%' PASSWORD EXPIRE")
                with pytest.raises(pymysql.err.OperationalError) as caught:
                    rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")
                assert caught.value.args[0] == 1820
                rows(connection, f"SET PASSWORD = PASSWORD('{PASSWORD}')")
                rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")

        await proxy.run(client)
    servers.primary.execute("DROP USER expired@'%'")


async def test_server_that_takes_no_expired_passwords_says_so(servers: Pair) -> None:
    servers.primary.execute(f"CREATE OR REPLACE USER expired@'%' IDENTIFIED BY '{PASSWORD}' PASSWORD EXPIRE")
    servers.catch_up()
    servers.replica.execute("SET GLOBAL disconnect_on_expired_password = 1")
    try:
        async with cluster(servers) as proxy:
            assert (await refusal(proxy, user="expired", database=None))[0] == 1862
    finally:
        servers.replica.execute("SET GLOBAL disconnect_on_expired_password = 0")
        servers.primary.execute("DROP USER expired@'%'")


async def test_password_changed_by_its_own_session_ends_it_at_a_failover(servers: Pair) -> None:
    servers.primary.execute(
        f"CREATE OR REPLACE USER changer@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON demo.* TO changer@'%'"
    )
    servers.catch_up()
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect(user="changer") as connection:
                rows(connection, "SET PASSWORD = PASSWORD('fresh')")
                assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
                trio.from_thread.run_sync(lambda: proxy.change(term=2))
                with pytest.raises(pymysql.err.OperationalError) as caught:
                    rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")
                number, message = caught.value.args
                assert number == 1045
                assert "changed since this session logged in; connect again" in message
                with pytest.raises(pymysql.err.Error):
                    rows(connection, "SELECT 1 FOR UPDATE")

        await proxy.run(client)
    servers.primary.execute("DROP USER changer@'%'")


async def test_server_with_too_many_connections_says_so_itself(servers: Pair) -> None:
    servers.replica.execute("SET GLOBAL max_connections = 10")
    try:
        async with cluster(servers) as proxy:

            def client() -> None:
                open_ones = []

                def open_many() -> None:
                    for _ in range(20):
                        open_ones.append(proxy.connect())

                with pytest.raises(pymysql.err.OperationalError) as caught:
                    open_many()
                assert caught.value.args[0] == 1040
                for connection in open_ones:
                    connection.close()

            await proxy.run(client)
    finally:
        with trio.fail_after(60):
            while True:
                try:
                    servers.replica.execute("SET GLOBAL max_connections = 151")
                    break
                except pymysql.err.OperationalError:
                    await trio.sleep(0.05)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_client_that_finds_no_open_file_left_is_told_so_at_once(
    servers: Pair, leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(servers, leads=leads) as proxy:

        async def open_local(_header: bytes) -> trio.abc.Stream:
            raise OSError(errno.EMFILE, "Too many open files")

        monkeypatch.setattr(proxy, "open_local", open_local)
        number, message = await refusal(proxy)
        assert number == 1053
        assert "Too many open files" in message
