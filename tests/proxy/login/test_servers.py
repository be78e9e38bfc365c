"""Logins at servers that are set up in another way: with TLS, with names of hosts, with limits."""

import base64
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pymysql
import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from tests.support.mariadb import give_to_server_user, scratch_directory
from tests.support.proxy.logins import command_line, offered, refusal
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import OLD_CLIENT, raw_client
from tests.support.waiting import until
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.handshake import (
    HandshakeResponse,
    build_handshake_response,
    parse_auth_switch,
    parse_greeting,
)
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.login.client_tls import ClientTls
from wolfscale.proxy.session.commands import HOSTS

pytestmark = pytest.mark.mariadb

_CERTIFICATE = ServerCertificate.from_secret(b"a secret of sixteen", "n", ("127.0.0.1",))
_USERS = ("guarded", "signing", "shown", "keyed", "keyed_tls", "either", "open")
_KEY = Ed25519PrivateKey.from_private_bytes(b"k" * 32)
_BY_KEY = f"ed25519 USING '{base64.b64encode(_KEY.public_key().public_bytes_raw()).decode().rstrip('=')}'"
_COUNTED = "127.0.0.2"
"""MariaDB counts no errors for 127.0.0.1."""


@pytest.fixture(scope="module")
def servers() -> Iterator[Pair]:
    """A pair of its own, whose servers have certificates, look up hosts, and may limit connections."""
    directory = scratch_directory()
    pem = directory / "tls.pem"
    pem.write_bytes(_CERTIFICATE.chain_pem)
    pem.chmod(0o600)
    give_to_server_user(pem)
    pair = Pair()
    for server in (pair.primary, pair.replica):
        server.arguments += [f"--ssl-cert={pem}", f"--ssl-key={pem}"]
        # Later options win. A limit can be changed only where there is one.
        server.arguments += ["--skip-name-resolve=OFF", "--max-user-connections=1000"]
    pair.start()
    pair.primary.execute(
        f"CREATE USER guarded@'%' IDENTIFIED BY '{PASSWORD}' REQUIRE SSL",
        f"CREATE USER signing@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{PASSWORD}') REQUIRE SSL",
        f"CREATE USER shown@'%' IDENTIFIED BY '{PASSWORD}' REQUIRE X509",
        f"CREATE USER keyed@'%' IDENTIFIED VIA {_BY_KEY}",
        f"CREATE USER keyed_tls@'%' IDENTIFIED VIA {_BY_KEY} REQUIRE SSL",
        f"CREATE USER either@'%' IDENTIFIED VIA {NATIVE_PASSWORD} USING PASSWORD('x') OR {_BY_KEY}",
        "CREATE USER open@'%'",
        *(f"GRANT ALL ON demo.* TO {user}@'%'" for user in _USERS),
    )
    pair.catch_up()
    yield pair
    pair.stop()
    for path in (pem, directory):
        path.unlink() if path.is_file() else path.rmdir()


def tls() -> ClientTls:
    return ClientTls(context=_CERTIFICATE.context())


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_account_that_requires_tls_has_it_on_both_connections(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads, tls=tls()) as proxy:

        def client() -> None:
            with proxy.connect(user="guarded") as connection:
                for _ in range(3):
                    assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]
                rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")
                for sql in ("SHOW SESSION STATUS LIKE 'ssl_cipher'",):
                    assert rows(connection, sql)[0][1]
                trio.from_thread.run_sync(lambda: proxy.change(term=2))
                rows(connection, "UPDATE t SET v = 'two' WHERE id = 2")
                assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]

        await proxy.run(client)
        assert proxy.listener.statistics.relayed_statements > 0


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_account_that_requires_tls_and_a_signature_logs_in(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads, tls=tls()) as proxy:
        response = await command_line(proxy, "signing", "SELECT v FROM t WHERE id = 2", "--ssl")
        assert response.split() == ["two"]


@pytest.mark.parametrize("plain", [False, True], ids=["after TLS", "after none"])
async def test_client_under_tls_is_let_in_once_its_account_requires_that(servers: Pair, plain: bool) -> None:
    def client(disabled: bool = False) -> None:
        with proxy.connect(user="later", ssl_disabled=disabled) as connection:
            assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]

    create = f"CREATE OR REPLACE USER later@'%' IDENTIFIED BY '{PASSWORD}'"
    servers.primary.execute(create, "GRANT ALL ON demo.* TO later@'%'")
    servers.catch_up()
    async with cluster(servers, tls=tls()) as proxy:
        for _ in range(3):
            await proxy.run(client, plain)
        servers.primary.execute("ALTER USER later@'%' REQUIRE SSL")
        servers.catch_up()
        for _ in range(3):
            await proxy.run(client)
        assert (await refusal(proxy, user="later", ssl_disabled=True))[0] == 1045


async def test_client_without_tls_is_refused_by_mariadb(servers: Pair) -> None:
    async with cluster(servers, tls=tls()) as proxy:
        assert (await refusal(proxy, user="guarded", ssl_disabled=True))[0] == 1045


async def test_account_that_requires_a_certificate_is_refused(servers: Pair) -> None:
    """The client's certificate ends at the proxy."""
    async with cluster(servers, tls=tls()) as proxy:
        assert (await refusal(proxy, user="shown"))[0] == 1045


async def test_limit_of_every_accounts_connections_is_the_servers(servers: Pair) -> None:
    servers.replica.execute("SET GLOBAL max_user_connections = 1")
    try:
        async with cluster(servers, tls=tls()) as proxy:

            def client() -> None:
                with (
                    proxy.connect(user="guarded"),
                    pytest.raises(pymysql.err.OperationalError) as caught,
                ):
                    proxy.connect(user="guarded")
                assert caught.value.args[0] == 1203

            await proxy.run(client)
    finally:
        servers.replica.execute("SET GLOBAL max_user_connections = 1000")


async def test_address_that_is_blocked_for_its_errors_is_alone_with_that(servers: Pair) -> None:
    """MariaDB counts a client's broken logins by the client's address, and never the proxy's own."""
    servers.replica.execute("SET GLOBAL max_connect_errors = 2", "FLUSH HOSTS")
    try:
        async with cluster(servers) as proxy:

            def from_address(address: str) -> None:
                with proxy.connect(bind_address=address) as connection:
                    assert rows(connection, "SELECT v FROM t WHERE id = 2") == [("two",)]

            def broken_logins() -> int:
                return int(servers.replica.execute("SHOW GLOBAL STATUS LIKE 'Aborted_connects'")[0][1])

            await proxy.run(from_address, "127.0.0.2")
            before = broken_logins()
            for _ in range(5):
                sock = trio.socket.socket()
                await sock.bind(("127.0.0.2", 0))
                await sock.connect(proxy.address)
                async with trio.SocketStream(sock) as stream:
                    assert await stream.receive_some()
            await until(lambda: broken_logins() >= before + 5)
            number, message = await refusal(proxy, bind_address="127.0.0.2")
            assert number == 1129
            assert "is blocked because of many connection errors" in message
            await proxy.run(from_address, "127.0.0.1")
    finally:
        servers.replica.execute("FLUSH HOSTS", "SET GLOBAL max_connect_errors = 100")


@pytest.fixture
def strict(servers: Pair) -> Iterator[Pair]:
    """The servers, of which the replica blocks a host or an account after one error."""
    servers.replica.execute("SET GLOBAL max_connect_errors = 1, max_password_errors = 1", "FLUSH LOCAL HOSTS")
    yield servers
    servers.replica.execute(
        "SET GLOBAL max_connect_errors = DEFAULT, max_password_errors = DEFAULT", "FLUSH LOCAL HOSTS"
    )


@asynccontextmanager
async def _login_begun(proxy: Cluster, user: str) -> AsyncIterator[PacketStream]:
    """A client at the counted address that has sent its handshake response, with TLS if that is offered."""
    with trio.socket.socket() as sock:
        await sock.bind((_COUNTED, 0))
        await sock.connect(proxy.address)
        packets = PacketStream(trio.SocketStream(sock))
        fields = {"user": user.encode(), "database": b"demo", "plugin": NATIVE_PASSWORD.encode()}
        greeting = parse_greeting(await packets.read())
        flag = await begin_tls(packets, greeting, HandshakeResponse(capabilities=OLD_CLIENT, **fields))
        await packets.write(
            build_handshake_response(HandshakeResponse(capabilities=OLD_CLIENT | flag, **fields))
        )
        yield packets


async def _sign(packets: PacketStream) -> None:
    while (switch := parse_auth_switch(await packets.read())).plugin == NATIVE_PASSWORD:
        await packets.write(b"")
    await packets.write(_KEY.sign(switch.data))
    assert (await packets.read())[0] == 0


async def _is_blocked(servers: Pair, proxy: Cluster) -> bool:
    """Whether the counted address is refused, once the replica has ended all of its logins."""
    logins = (
        "SELECT 1 FROM information_schema.PROCESSLIST "
        "WHERE COMMAND IN ('Connect', 'Change user', 'Killed') AND USER != 'system user'"
    )
    await until(lambda: not servers.replica.execute(logins))
    async with _login_begun(proxy, "open") as packets:
        return b"is blocked" in await packets.read()


@pytest.mark.parametrize("user", ["keyed", "keyed_tls", "either"])
async def test_login_that_moves_to_the_leader_blocks_neither_host_nor_account(
    strict: Pair, user: str
) -> None:
    async with cluster(strict, tls=tls()) as proxy:
        for _ in range(2):
            async with _login_begun(proxy, user) as packets:
                await _sign(packets)
        assert not await _is_blocked(strict, proxy)


@pytest.mark.parametrize("user", [b"keyed", b"either"])
async def test_change_of_user_that_needs_the_leader_does_not_block_the_host(
    strict: Pair, user: bytes
) -> None:
    async with cluster(strict) as proxy, _login_begun(proxy, "open") as packets:
        assert (await packets.read())[0] == 0
        await packets.command(ChangeUser(user=user, collation=45, plugin=NATIVE_PASSWORD.encode()).build())
        await _sign(packets)
        assert not await _is_blocked(strict, proxy)


async def test_login_that_the_proxy_refuses_does_not_block_the_host(strict: Pair) -> None:
    async with cluster(strict, tls=offered(required=True)) as proxy:
        assert (await refusal(proxy, bind_address=_COUNTED, ssl_disabled=True))[0] == 3159
        assert not await _is_blocked(strict, proxy)


@pytest.mark.parametrize(
    "flush", [b"%cFLUSH HOSTS" % Command.QUERY, bytes((Command.REFRESH, HOSTS))], ids=["statement", "command"]
)
async def test_flush_hosts_unblocks_a_host_on_a_follower(strict: Pair, flush: bytes) -> None:
    async with cluster(strict) as proxy:
        async with await trio.open_tcp_stream(*proxy.address, local_address=_COUNTED) as stream:
            assert await stream.receive_some()
        assert await _is_blocked(strict, proxy)
        async with raw_client(proxy) as client:
            assert (await client.command(flush))[0][0] == 0
        strict.catch_up()
        assert not await _is_blocked(strict, proxy)
