"""A client may send commands without waiting for their responses, as JDBC does with a batch.

Those that qualify go to the leader together (`batches`). All others wait for their turn.
"""

from collections.abc import Callable

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.binlog.statement_tag import tagged
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.framing import packet, read_header
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.prepared_requests import executed_in_place
from wolfscale.proxy.relay.batch_rules import Admission, Member, pipeline_tag
from wolfscale.proxy.relay.relay import MAX_COMMAND_BYTES
from wolfscale.proxy.session.batches import MAX_STATEMENTS, Batches, arrived

MAX_BYTES = 128 << 10
"""The buffers on the way to the server take this much, even while it waits for its responses to be read."""

_TAG_BYTES = 32


class Pipeline:
    """This class runs the pipelined commands of one session.

    Attributes:
        failed: the commands that were sent after one which has ended with an error of the proxy. They may
            have run, so each gets that error too.
    """

    def __init__(
        self,
        client: PacketStream,
        context: SessionContext,
        batches: Batches,
        on_begun: Callable[[bytes], None],
    ) -> None:
        self.failed: list[Member] = []
        self._client, self._context, self._batches, self._on_begun = client, context, batches, on_begun

    async def run(self, payload: bytes) -> bytes | None:
        """Run a command with those that follow it in the client's buffer, if they make a batch.

        Returns:
            The command that the caller must run now, or None if there is none.

        Raises: see `Executor.execute`.
        """
        # With compression, each response would need frames with sequence numbers of their own.
        is_plain = isinstance(self._client.stream, NonblockingStream) and self._client.next_sequence == 1
        if not (is_plain and self._batches.fast_path.may_begin_batch()):
            return payload
        members, data = self._collect(payload)
        if not members:
            return payload
        batch = self._batches.of(members, on_begun=self._on_begun)
        try:
            await batch.run(data)
        except ProxyError, ServerError:
            self.failed = members[batch.answered + 1 :]
            raise
        if not (rest := members[batch.answered :]):
            return None
        _unbind(rest)
        self._client.unread(b"".join([packet(member.payload, 0) for member in rest[1:]]))
        self._client.has_responded = False
        return rest[0].payload

    def _collect(self, first: bytes) -> tuple[list[Member], bytes]:
        """Take a batch out of the client's buffer, and return its members and their packets, or nothing."""
        fast_path = self._batches.fast_path
        admitted: dict[int, Admission | None] = {}
        buffered, start = self._client.take_buffered(), 0
        members: list[Member] = []
        packets: list[bytes] = []
        payload, end, size = first, 0, 0
        while len(members) < MAX_STATEMENTS and len(payload) < MAX_COMMAND_BYTES:
            size += len(payload) + _TAG_BYTES
            if size > MAX_BYTES or (member := fast_path.member(payload, admitted)) is None:
                break
            if (data := self._packet_of(member)) is None:
                break
            members.append(member)
            packets.append(data)
            start = end
            while (end := _end_of_command(buffered, start)) > len(buffered) and (
                more := arrived(self._client)
            ):
                buffered, start = buffered[start:] + more, 0
            if not start < end <= len(buffered):
                break
            payload = buffered[start + 4 : end]
        self._client.unread(buffered[start:])
        if len(members) > 1 and fast_path.has_live_writer():
            return members, b"".join(packets)
        self._client.unread(b"".join([packet(member.payload, 0) for member in members[1:]]))
        _unbind(members)
        return [], b""

    def _packet_of(self, member: Member) -> bytes | None:
        """Return the packet that the leader gets for a command, or None if the command must be sent alone."""
        writer, prepared = self._context.connections.writer, member.prepared
        assert writer is not None
        if (tag := pipeline_tag(member, writer, autocommit=self._context.facts.autocommit)) is None:
            return None
        if prepared is None:
            return packet(tagged(member.payload, tag), 0)
        member.types_before = prepared.types
        data = executed_in_place(packet(member.payload, 0), prepared, writer)
        member.types = prepared.types
        return data


def _end_of_command(data: bytes, start: int) -> int:
    """Return where the command at an offset ends, or at least; 0 if no batch can have that command."""
    if len(data) < start + 4:
        return start + 4
    # With a sequence number other than 0 the header counts as too long.
    length: int = read_header(data, start)[0]
    return start + 4 + length if 0 < length < MAX_COMMAND_BYTES else 0


def _unbind(members: list[Member]) -> None:
    """Restore the parameter types from before some commands, which are going to be run again."""
    for member in reversed(members):
        if member.prepared is not None:
            member.prepared.types = member.types_before
