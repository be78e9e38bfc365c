"""A relayed session over scripted sockets, whose events a test fires by hand."""

import dataclasses
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from select import EPOLLOUT

import trio
import trio.testing

from tests.support.proxy.fast_path_session import READ, WRITE, Following, following
from wolfscale.host.net.channels import Handler
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.client import DEFAULT_CAPABILITIES
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.framing import packet
from wolfscale.mysql.mimic import build_text_result
from wolfscale.mysql.results import Column
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.relay.relay import Arrival, Relay
from wolfscale.proxy.relay.relayed_session import RelayedSession

CAPABILITIES = int(DEFAULT_CAPABILITIES | Capability.SESSION_TRACK)
QUERY = bytes((Command.QUERY,))
ROWS = b"".join(
    packet(payload, number + 1)
    for number, payload in enumerate(
        build_text_result([Column(name=b"v")], [[b"x" * 100], [b"y"]], CAPABILITIES)
    )
)


class ScriptedSocket(socket.socket):
    """What is received is given; what is sent is kept, as far as there is room."""

    def __init__(self, number: int) -> None:
        super().__init__()
        super().close()
        self._number = number
        self.incoming: list[bytes] = []
        self.ended = False
        self.sent = bytearray()
        self.room = 1 << 30
        self.broken = False

    def fileno(self) -> int:
        return self._number

    def setblocking(self, flag: bool) -> None:
        assert not flag

    def recv(self, size: int, flags: int = 0) -> bytes:
        if self.incoming:
            return self.incoming.pop(0)
        if self.ended:
            return b""
        raise BlockingIOError

    def send(self, data: object, flags: int = 0) -> int:
        if self.broken:
            raise BrokenPipeError
        taken = bytes(data)[: self.room]  # type: ignore[call-overload]
        if not taken:
            raise BlockingIOError
        self.room -= len(taken)
        self.sent += taken
        return len(taken)


class ScriptedEngine(Relay):
    """What a lane asks of the engine, fired by hand."""

    def __init__(self, views) -> None:
        super().__init__(views)
        self.watched: dict[int, tuple[int, Handler]] = {}
        self.held: list[RelayedSession] = []

    def watch(self, descriptor: int, mask: int, handler: Handler) -> None:
        self.watched[descriptor] = (mask, handler)

    def forget(self, descriptor: int) -> None:
        self.watched.pop(descriptor, None)

    def hold(self, relayed: RelayedSession) -> None:
        self.held.append(relayed)

    def let_go(self, relayed: RelayedSession) -> None:
        super().let_go(relayed)
        if relayed in self.held:
            self.held.remove(relayed)


@dataclasses.dataclass
class LaneRig:
    """A lane with a client and two servers, in the engine."""

    session: Following
    relay: ScriptedEngine
    client: ScriptedSocket
    local: ScriptedSocket
    leader: ScriptedSocket
    packets: PacketStream
    arrivals: list[Arrival]
    relayed: RelayedSession

    def fire(self, sock: ScriptedSocket) -> None:
        """Its handler is called, if it is watched for what it has."""
        mask, handler = self.relay.watched[sock.fileno()]
        assert mask & EPOLLOUT or sock.incoming or sock.ended
        handler()

    def client_sends(self, *texts: bytes, whole: bool = True) -> None:
        data = b"".join(packet(QUERY + text, 0) for text in texts)
        self.client.incoming.append(data if whole else data[:-1])
        self.fire(self.client)

    def server_sends(self, sock: ScriptedSocket, data: bytes) -> None:
        sock.incoming.append(data)
        self.fire(sock)

    def mask(self, sock: ScriptedSocket) -> int:
        return self.relay.watched[sock.fileno()][0] if sock.fileno() in self.relay.watched else 0


@asynccontextmanager
async def lane_rig(session: Following | None = None) -> AsyncIterator[LaneRig]:
    session = session or following(CAPABILITIES)
    session.know(READ, WRITE)
    client, local, leader = ScriptedSocket(10), ScriptedSocket(11), ScriptedSocket(12)
    session.reader.packets.stream = NonblockingStream(local)
    session.writer.packets.stream = NonblockingStream(leader)
    packets = PacketStream(NonblockingStream(client))
    relay = ScriptedEngine(session.views)
    relayed = RelayedSession(relay, packets, session.fast_path)  # type: ignore[arg-type]
    rig = LaneRig(session, relay, client, local, leader, packets, [], relayed)

    async def task() -> None:
        rig.arrivals.append(await relayed.relay_until_needed())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(task)
        await trio.testing.wait_all_tasks_blocked()
        yield rig
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert relay.watched == {}, "a descriptor was left in the engine"
    assert relay.held == []
    assert not session.views.progress.is_awaited()
    assert not relay.turns.has_queue
    for connection in (session.reader, session.writer):
        assert isinstance(connection.packets.stream, NonblockingStream)
        assert connection.packets.stream.on_closing is None
