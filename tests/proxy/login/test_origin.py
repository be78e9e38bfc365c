"""A client behind a load balancer logs in with the address in its PROXY header, as on MariaDB."""

import contextlib
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pymysql
import pytest
import trio

from tests.support.proxy.binary_header import build_v2
from tests.support.proxy.logins import offered
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.mysql.proxy_protocol import SIGNATURE_V2, build_local, build_v1
from wolfscale.mysql.results import parse_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login import origin
from wolfscale.proxy.login.origin import TrustedNetworks

FAR = build_v1(("10.1.2.3", 4000))
WITH_FIELDS = SIGNATURE_V2 + b"\x21\x11\x00\x13" + build_v2(("10.1.2.3", 4000))[16:] + b"\x04\x00\x04noop"
HEADERS = [
    b"",
    FAR,
    WITH_FIELDS,
    build_local(),
    SIGNATURE_V2 + b"\x20\x00\x00\x00",
    build_v2(("2001:db8::5", 1)),
    b"PROXY TCP6 ::ffff:10.1.2.3 ::1 1 2\r\n",
    b"PROXY TCP6 ::10.1.2.3 ::1 1 2\r\n",
]


@pytest.fixture(params=["before the greeting", "after the greeting"])
def late(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> bool:
    is_late = request.param == "after the greeting"
    monkeypatch.setattr(origin, "HEADER_SECONDS", 0.0 if is_late else 600.0)
    return is_late


@contextlib.asynccontextmanager
async def trusting(servers: Pair, max_sessions: int = 2000, **limits: int) -> AsyncIterator[Cluster]:
    """A follower's proxy that takes headers from 127.0.0.1."""
    async with cluster(servers) as proxy, trio.open_nursery() as nursery:
        proxy.listener = Listener(
            proxy,
            ProxySettings(proxy_protocol_networks=("127.0.0.1",), max_connections=max_sessions),
            limits=SessionLimits(login_seconds=600),
            tls=offered(),
            **limits,
        )
        listening = socket.create_server(("127.0.0.1", 0), backlog=100)
        proxy.address = listening.getsockname()
        await nursery.start(proxy.listener.serve, [listening])
        yield proxy
        nursery.cancel_scope.cancel()


def connect(
    address: tuple[str, int], header: bytes, *, late: bool = False, peer: str = "127.0.0.1", **options: Any
) -> Any:
    link = socket.create_connection(address, source_address=(peer, 0))
    if late:
        link.recv(1, socket.MSG_PEEK)
    link.sendall(header)
    defaults = {"user": "app", "password": PASSWORD, "database": "demo", "ssl_disabled": True}
    connection = pymysql.connect(defer_connect=True, autocommit=True, read_timeout=60, **defaults | options)
    connection.connect(link)
    return connection


def outcome(*arguments: Any, **options: Any) -> Any:
    """USER(), or the number of the login's error."""
    try:
        with connect(*arguments, **options) as connection:
            return rows(connection, "SELECT USER()")[0][0]
    except pymysql.MySQLError as error:
        return error.args[0]


@pytest.mark.parametrize(
    ("networks", "inside", "outside"),
    [
        ([], [], ["127.0.0.1", "::1"]),
        (["10.0.0.5/24"], ["10.0.0.255", "::ffff:10.0.0.1"], ["10.0.1.0", "::1", ""]),
        (["::ffff:10.0.0.0/120"], ["10.0.0.9", "::ffff:10.0.0.9"], ["10.0.1.0"]),
        (["::/0"], ["fe80::1%eth0"], ["10.0.0.1", "::ffff:10.0.0.1"]),
        (["*"], ["10.0.0.1", "::1"], []),
    ],
)
def test_peer_is_trusted_by_its_network(networks: list[str], inside: list[str], outside: list[str]) -> None:
    trusted = TrustedNetworks(networks)
    assert [peer for peer in inside + outside if peer in trusted] == inside


@pytest.mark.mariadb
async def test_each_header_gives_the_user_that_mariadb_gives(servers: Pair, late: bool) -> None:
    async with trusting(servers) as proxy:

        def client() -> None:
            # A client without a header sends nothing before it is greeted.
            for header in HEADERS if late else HEADERS[1:]:
                expected = outcome(("127.0.0.1", servers.primary.port), header)
                assert str(expected).startswith("app@")
                assert outcome(proxy.address, header, late=late) == expected, header

        await proxy.run(client)


@pytest.mark.mariadb
async def test_address_selects_the_account_on_both_servers_under_tls(servers: Pair, late: bool) -> None:
    servers.change(
        f"CREATE OR REPLACE USER far@'10.1.%' IDENTIFIED BY '{PASSWORD}'",
        f"CREATE OR REPLACE USER near@'127.0.0.1' IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON demo.* TO far@'10.1.%', near@'127.0.0.1'",
    )
    async with trusting(servers) as proxy:

        def client() -> None:
            assert outcome(proxy.address, FAR, late=late, user="near") == 1045
            options = {"user": "far", "ssl_disabled": False, "ssl": {"check_hostname": False}}
            with connect(proxy.address, FAR, late=late, **options) as far:
                assert rows(far, "SELECT USER(), CURRENT_USER()") == [("far@10.1.2.3", "far@10.1.%")]
                assert rows(far, "INSERT t (v) VALUES (USER()) RETURNING v") == [("far@10.1.2.3",)]
                assert [row[2] for row in rows(far, "SHOW PROCESSLIST")] == ["10.1.2.3:4000"]

        await proxy.run(client)


@pytest.mark.mariadb
async def test_header_that_is_not_accepted_ends_the_login(servers: Pair, late: bool) -> None:
    async with trusting(servers) as proxy:

        def client() -> None:
            for header in (FAR, WITH_FIELDS):
                assert outcome(proxy.address, header, late=late, peer="127.0.0.2") == 1130
                assert outcome(proxy.address, FAR + header, late=late) == 1130
                assert outcome(proxy.address, build_local() + header, late=late) == 1130
            assert outcome(proxy.address, b"PROXY TCP4 nowhere\r\n", late=late) == 1105
            assert outcome(proxy.address, b"", peer="127.0.0.2") == "app@127.0.0.2"

        await proxy.run(client)


@pytest.mark.mariadb
@pytest.mark.parametrize("late", ["before the greeting"], indirect=True)
@pytest.mark.usefixtures("late")
async def test_flood_through_the_load_balancer_keeps_out_its_own_address_only(servers: Pair) -> None:
    async with (
        trusting(servers, max_sessions=8, max_logins=2) as proxy,
        contextlib.AsyncExitStack() as flood,
    ):
        admission = proxy.listener._admission
        with trio.fail_after(60):
            for count in range(1, 8):
                stream = await flood.enter_async_context(await trio.open_tcp_stream(*proxy.address))
                for byte in WITH_FIELDS:
                    await stream.send_all(bytes((byte,)))
                await until(
                    lambda count=count: (
                        proxy.listener.statistics.sessions_total >= count
                        and "127.0.0.1" not in admission._addresses
                    ),
                    every=0.001,
                )
            assert parse_error(await PacketStream(stream).read()).errno == 1040
        assert await proxy.run(outcome, proxy.address, build_v2(("10.9.9.9", 1))) == "app@10.9.9.9"


@contextlib.contextmanager
def haproxy(directory: Path, port: int, options: list[str]) -> Iterator[list[tuple[str, int]]]:
    """HAProxy before a port, with an address for each of the server's options."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in options]
        config = (
            "global\n maxconn 20\ndefaults\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n"
        )
        for number, (listening, option) in enumerate(zip(sockets, options, strict=True)):
            config += (
                f"listen l{number}\n bind fd@{listening.fileno()}\n server s 127.0.0.1:{port} {option}\n"
            )
        (directory / "haproxy.cfg").write_text(config)
        command = ["/usr/sbin/haproxy", "-db", "-f", directory / "haproxy.cfg"]
        process = stack.enter_context(subprocess.Popen(command, pass_fds=[s.fileno() for s in sockets]))
        stack.callback(process.kill)
        yield [listening.getsockname() for listening in sockets]


@pytest.mark.mariadb
async def test_haproxy_passes_on_its_clients_address(servers: Pair, tmp_path: Path) -> None:
    options = ["send-proxy", "send-proxy-v2 proxy-v2-options crc32c"]
    async with trusting(servers) as proxy:

        def client() -> None:
            with haproxy(tmp_path, proxy.address[1], options) as addresses:
                for address in addresses:
                    assert outcome(address, b"", peer="127.0.0.9") == "app@127.0.0.9"

        await proxy.run(client)
