"""The leader dies after each packet in turn, and the client never gets what no server could have sent.

The packets include the responses to what the proxy asks before it ends the client's response.
"""

import contextlib
import socket

import pytest
import trio

from tests.support.proxy.dying_leader import has_unread_bytes
from tests.support.proxy.pair import PASSWORD, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, raw_client
from tests.support.waiting import TIMEOUT, until
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import ERROR_HEADER
from wolfscale.mysql.transport import PacketStream

pytestmark = pytest.mark.mariadb

SCHEMA = (
    "CREATE OR REPLACE TABLE demo.booked (token INT)",
    "CREATE OR REPLACE TABLE demo.counted SELECT 0 AS n",
    "CREATE TRIGGER demo.counts AFTER INSERT ON demo.booked FOR EACH ROW UPDATE counted SET n = n + 1",
    "CREATE OR REPLACE PROCEDURE demo.book() BEGIN INSERT INTO booked VALUES (1); SELECT 'row'; END",
    "CREATE OR REPLACE PROCEDURE demo.sets() BEGIN SELECT 'row'; SET foreign_key_checks = 0; END",
    "CREATE OR REPLACE PROCEDURE demo.fails() BEGIN SELECT 'row'; SIGNAL SQLSTATE '45000'; END",
)
STATEMENTS = (
    "CALL book()",
    "CALL sets()",
    "CALL fails()",
    "INSERT INTO booked VALUES (1) RETURNING 'row'",
    "SELECT 'row' FROM counted FOR UPDATE",
    "SELECT 'row', GET_LOCK(UUID(), 0)",
    "SELECT 'row', @a := 1",
    "SELECT 'row'; SET @@sql_select_limit = 5 + 1",
    "SELECT 'row'; SET GLOBAL max_error_count = DEFAULT",
    "SELECT 'row'; SET foreign_key_checks = 0",
)
MOST_PACKETS = 200


class Leader:
    """This leader of term 1 hands the proxy one packet at a time, and dies when it has none left."""

    def __init__(self, proxy, nursery):
        self.packets_left = None
        self._proxy, self._open, self._nursery = proxy, proxy.open_primary, nursery
        proxy.open_primary = self._open_primary

    async def _open_primary(self, proxy_header):
        server = await self._open(proxy_header)
        if self._proxy.views.current.term > 1:
            return server
        ours, theirs = socket.socketpair()
        self._nursery.start_soon(self._carry, NonblockingStream(theirs), server, ours)
        return NonblockingStream(ours)

    async def _carry(self, proxy, server, received):
        async def pass_commands():
            with contextlib.suppress(trio.BrokenResourceError):
                async for data in proxy:
                    await server.send_all(data)
            nursery.cancel_scope.cancel()

        packets = PacketStream(server)
        async with proxy, server, trio.open_nursery() as nursery:
            nursery.start_soon(pass_commands)
            with contextlib.suppress(ConnectionLost, trio.BrokenResourceError):
                while self.packets_left != 0:
                    await proxy.send_all(packet(await packets.read(), packets.next_sequence - 1))
                    if self.packets_left is not None:
                        await until(
                            lambda: not has_unread_bytes(received, self._proxy.link.plain_socket), every=0
                        )
                        self.packets_left -= 1
            nursery.cancel_scope.cancel()
        if self.packets_left == 0:
            self._proxy.change(term=2)


async def response_to(client, sql):
    """Return the sequence number and payload of each packet, until the response or the connection ends."""
    await client.send(bytes((Command.QUERY,)) + sql.encode())
    client.tracker.begin(Command.QUERY)
    found = []
    with contextlib.suppress(ConnectionLost), trio.fail_after(TIMEOUT):
        while not client.tracker.done:
            payload = await client.packets.read()
            found.append((client.packets.next_sequence - 1, payload))
            client.tracker.feed(packet(payload, 0))
    return found


def outline(response):
    """Leave out the flags and counts, in which the proxy may differ from a server."""
    return [(number, payload[0]) for number, payload in response]


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize(
    "capabilities", [OLD_CLIENT | Capability.MULTI_STATEMENTS, MODERN_CLIENT], ids=["old", "modern"]
)
@pytest.mark.parametrize("is_known", [False, True], ids=["first", "again"])
@pytest.mark.parametrize("sql", STATEMENTS)
async def test_client_gets_the_beginning_of_a_servers_response_and_at_most_an_error(
    servers, sql, is_known, capabilities, in_transaction
):
    servers.change(*SCHEMA)
    login = {"user": "app", "password": PASSWORD, "database": "demo", "capabilities": capabilities}
    async with await Connection.connect(host="127.0.0.1", port=servers.primary.port, **login) as plain:
        whole = outline(await response_to(RawClient(plain), sql))
    for count in range(1, MOST_PACKETS):
        async with cluster(servers) as proxy, trio.open_nursery() as nursery:
            proxy.let_log_tell()
            leader = Leader(proxy, nursery)
            async with raw_client(proxy, capabilities) as client:
                await client.query(sql if is_known else "DELETE FROM booked WHERE token = 0")
                await client.query("BEGIN" if in_transaction else "DO 0")
                await client.query("DELETE FROM booked WHERE token = 0")
                leader.packets_left = count
                *first, last = outline(await response_to(client, sql)) or [None]
                has_survived = leader.packets_left > 0
            nursery.cancel_scope.cancel()
        assert first == whole[: len(first)], count
        assert last in (None, *whole[len(first) :][:1], (len(first) + 1, ERROR_HEADER)), (count, first)
        if has_survived and [*first, last] == whole:
            return
    pytest.fail("even a leader that survives has not given the whole response")
