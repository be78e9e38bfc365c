"""Long uploads of clients under TLS and compression pass the proxy in bounded memory, as plain ones do."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest
import trio
from msgspec.structs import replace

from tests.support.mariadb import ScratchMariaDB
from tests.support.proxy.memory import (
    FILE_CLIENT,
    MEBIBYTE,
    SMALL_MEBIBYTES,
    Uploader,
    bulk,
    load_data,
    long_data,
    proxy_process,
    server,
)
from tests.support.proxy.pair import PASSWORD
from tests.support.proxy.raw_client import RawClient
from wolfscale.demo.processes import resident_bytes
from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.constants import NATIVE_PASSWORD, Capability
from wolfscale.mysql.handshake import HandshakeResponse, build_handshake_response, parse_greeting
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.login.compression import begin_compression

mariadb = server
pytestmark = pytest.mark.mariadb

FULL_MEBIBYTES = 128
FULL_CASE = (bulk, "compressed under tls")
MAX_GROWTH = 12 * MEBIBYTE
"""Of 2 GiB 8 were measured, under TLS."""


class _Client(RawClient):
    """One that is logged in already."""

    def __init__(self, packets: PacketStream, capabilities: int) -> None:
        self.packets = packets
        self.tracker = ResponseTracker(capabilities)


@asynccontextmanager
async def client_of(port: int, *, tls: bool, compressed: bool) -> AsyncIterator[RawClient]:
    packets = PacketStream(await trio.open_tcp_stream("127.0.0.1", port))
    try:
        greeting = parse_greeting(await packets.read())
        response = HandshakeResponse(
            capabilities=FILE_CLIENT
            | int(Capability.CONNECT_WITH_DB)
            | int(Capability.COMPRESS) * compressed,
            user=b"app",
            auth_response=scramble(sha1_of_password(PASSWORD), greeting.salt),
            database=b"demo",
            plugin=NATIVE_PASSWORD.encode(),
            max_packet_bytes=1 << 30,
            collation=45,
            attributes={},
        )
        if tls:
            assert await begin_tls(packets, greeting, response)
            response = replace(response, capabilities=response.capabilities | int(Capability.SSL))
        await packets.write(build_handshake_response(response))
        assert (await packets.read())[:1] == b"\0"
        if compressed:
            begin_compression(packets)
        yield _Client(packets, response.capabilities)
    finally:
        await packets.aclose_forcefully()


@pytest.mark.parametrize("upload", [load_data, long_data, bulk])
@pytest.mark.parametrize("way", ["tls", "compressed", "compressed under tls"])
async def test_upload_is_taken_in_bounded_memory(
    mariadb: ScratchMariaDB, upload: Callable[[Uploader, int], Awaitable[None]], way: str
) -> None:
    with proxy_process(mariadb, "tls") as (process, port), trio.fail_after(300):
        async with client_of(port, tls="tls" in way, compressed="compressed" in way) as client:
            before = resident_bytes(process)
            uploader = Uploader(client, lambda: resident_bytes(process) - before)
            await upload(uploader, FULL_MEBIBYTES if (upload, way) == FULL_CASE else SMALL_MEBIBYTES)
            assert uploader.most < MAX_GROWTH, f"{uploader.most / MEBIBYTE:.1f} MiB more than before"
