"""What a driver learns when it connects keeps it on the proxy, and differs only as the manual says."""

import re

import pytest
import trio

from tests.docs.pages import DOCS, cells
from tests.support.proxy.pair import Pair, cluster, rows
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.handshake import parse_greeting
from wolfscale.mysql.transport import PacketStream

pytestmark = pytest.mark.mariadb


async def capabilities_of(stream: trio.SocketStream) -> int:
    async with stream:
        # TLS ends at the proxy, whose own settings decide on it.
        return parse_greeting(await PacketStream(stream).read()).capabilities & ~Capability.SSL


async def test_manual_names_each_capability_that_the_proxy_does_not_offer(servers: Pair) -> None:
    lines = (DOCS / "differences.md").read_text().splitlines()
    [text] = [cells(line)[1] for line in lines if line.startswith("| capabilities |")]
    named = sum(Capability[f"MARIADB_{name}"] for name in re.findall(r"`MARIADB_CLIENT_(\w+)`", text))
    of_server = await capabilities_of(await trio.open_unix_socket(servers.replica.socket_path))
    async with cluster(servers) as proxy:
        of_proxy = await capabilities_of(await trio.open_tcp_stream(*proxy.address))
    assert of_server ^ of_proxy == of_server & ~of_proxy == named


@pytest.mark.parametrize("leads", [False, True])
async def test_driver_that_asks_for_the_socket_gets_no_path(servers: Pair, leads: bool) -> None:
    def ask() -> None:
        with proxy.connect() as connection, connection.cursor() as cursor:
            # The second round would find a cached classification.
            for sql in ("SELECT @@socket", "SELECT @@max_allowed_packet,@@wait_timeout,@@socket") * 2:
                cursor.execute(sql)
                assert (cursor.description[-1][0], cursor.fetchone()[-1]) == ("@@socket", "")
            assert rows(connection, "SELECT '@@socket', @@GLOBAL.socket") == [
                ("@@socket", servers.primary.socket_path)
            ]

    async with cluster(servers, leads=leads) as proxy:
        await proxy.run(ask)
