"""A batch is a run of DML in a transaction, which the leader gets in one piece (`relay.batch_rules`).

Its responses go through the session's exchange one by one, as if each statement had been sent alone. So each
has its own step in the record, and after a failover the batch goes on where the client's responses ended.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from time import monotonic

import trio

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.buffer import lenenc_at
from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.error_numbers import CLOSING_ERRORS, Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import ERROR_HEADER, OK_HEADER
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.response import ClientGone, PartlySent
from wolfscale.proxy.consequences import NOTHING_DUE, Consequences
from wolfscale.proxy.errors import OutcomeUnknown, ProxyError, TransactionLost
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.services import Replay
from wolfscale.proxy.relay.batch_rules import Admission, Member
from wolfscale.proxy.relay.deferred import DeferredResponses
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.relay import CHUNK_BYTES
from wolfscale.proxy.state.transaction.response import MAY_ROLL_BACK

MAX_STATEMENTS = 1024
"""A batch has at most this many statements, since no other session runs while it is put together."""
GATHER_SECONDS, GATHER_RESPONSES = 0.001, 32
"""While more responses than this are due, they gather so long. A wake-up costs more than a response."""

_QUERY = bytes((Command.QUERY,))
_MORE = int(Status.MORE_RESULTS_EXISTS)
_PROGRESS = b"\xff\xff\xff"
"""A progress report begins like an error with the number 65535."""


class Batch:
    """A batch is sent once, and gives the client the responses to its members.

    Attributes:
        answered: the number of members whose responses the client gets.
    """

    def __init__(
        self,
        members: Sequence[Member],
        client: PacketStream,
        runner: Runner,
        replay: Replay,
        *,
        on_begun: Callable[[bytes], None] | None,
        on_waiting: Callable[[], Awaitable[None]] | None,
    ) -> None:
        """Prepare a batch.

        Args:
            members: the commands.
            client: the stream that gets the responses.
            runner: the session's runner.
            replay: the object that restores the transaction on a new leader.
            on_begun: a function that gets each pipelined command when its turn comes; None if the members
                are the statements of one query, which ends at the first error and is counted as a whole.
            on_waiting: a function that sends what the client's stream has kept back, or None.
        """
        self.answered = 0
        self._on_waiting = on_waiting
        self._members, self._client, self._runner, self._replay = members, client, runner, replay
        self._context = context = runner.context
        assert context.connections.writer is not None
        self._writer: BackendConnection = context.connections.writer
        self._on_begun, self._is_query = on_begun, on_begun is None
        self._may_commit = context.facts.autocommit and not self._is_query
        self._due = len(members)
        """The server has yet to send this many responses."""
        self._received: deque[bytes] = deque()
        self._unsent = bytearray()

    async def run(self, data: bytes) -> None:
        """Send the members' packets, and respond.

        If a member is left unanswered and no earlier one has ended its query, the leader was lost. The
        transaction is then open on the next one, and the caller must run the other members again.

        Raises: see `Executor.execute`. The unanswered members may have run, and must not run again.
        """
        try:
            try:
                await self._exchange(data)
            except (ConnectionLost, RemoteProtocolError) as error:
                await self._flush()
                await self._on_lost(error)
        except (TransactionLost, OutcomeUnknown) as error:
            await self._drop_if_due()
            await self._replay.recover(self._members[self.answered].statement, error)
        except ProxyError, ServerError:
            await self._drop_if_due()
            raise
        finally:
            self._writer.closed |= self._due > 0

    async def _exchange(self, data: bytes) -> None:
        context, writer = self._context, self._writer
        exchange, transaction = context.exchange, context.facts.transaction
        self._begin(self._members[0])
        logged_before, record, deferred = writer.committed_before, transaction.record, len(writer.deferred)
        await writer.packets.send_raw(writer.take_deferred() + data)
        await self._skip_deferred(deferred)
        for member in self._members:
            if self.answered:
                self._begin(member)
                # The member was sent with the first, and the log may have its commit by now.
                writer.committed_before = logged_before
                if transaction.record is not record:
                    transaction.on_unrecorded()
            if not self._received:
                await self._receive()
            response = self._received.popleft()
            end = exchange.feed(packet(response, 1))
            if (due := exchange.consequences()) is NOTHING_DUE:
                if (accepted := exchange.accept(end)) is not None:
                    exchange.finish(accepted)
            else:
                end = await self._settle(end, due)
            self.answered += 1
            if not self._is_query:
                context.meter.end(monotonic())
            elif response[0] == ERROR_HEADER:
                self._unsent += end
                break
            elif self.answered < len(self._members):
                end = bytearray(end)
                end[_status_at(end, 4)] |= _MORE
            self._unsent += end
        await self._send()

    async def _skip_deferred(self, count: int) -> None:
        """Receive the responses to the deferred statements that have preceded the batch."""
        responses = DeferredResponses(self._writer, count)
        try:
            for _ in range(count):
                responses.feed(packet(await self._read(), 1))
        except ServerError as refusal:
            # The leader may have run the batch outside its transaction, unless it has stopped reading.
            if refusal.errno in CLOSING_ERRORS:
                raise ConnectionLost("the leader has closed the connection") from refusal
            raise PartlySent from refusal

    def _begin(self, member: Member) -> None:
        """Begin the exchange of the member whose response comes next."""
        context, statement, prepared = self._context, member.statement, member.prepared
        if self._on_begun is not None:
            self._on_begun(member.payload)
            context.meter.begin(statement.digest, context.journal.schema, monotonic())
        context.meter.route = member.admission.route
        context.journal.hidden.examined = member.admission.examined
        if prepared is None:
            context.exchange.note_sent(self._writer, statement, member.payload, None)
        else:
            newest, prepared.types = prepared.types, member.types
            context.exchange.note_sent(self._writer, statement, member.payload, prepared)
            prepared.types = newest
        context.exchange.begin(self._writer, statement, member.payload[0], member.sql)

    async def _read(self) -> bytes:
        """Return the next packet of the server. Before a wait, the client gets all that is ready."""
        packets = self._writer.packets
        while True:
            if (payload := packets.read_nowait()) is None:
                await self._flush()
                if self._due > GATHER_RESPONSES:
                    await trio.sleep(GATHER_SECONDS)
                    packets.unread(packets.take_buffered() + arrived(packets))
                payload = await self._context.keepalive.while_away(packets.read(), self._writer)
            if not payload.startswith(_PROGRESS):
                return payload

    async def _receive(self) -> None:
        """Receive a response, and keep it in the form that its statement would have got alone."""
        payload = await self._read()
        self._due -= 1
        if payload[:1] == b"\xff":
            if self._is_query:
                self._due = 0
            elif self._may_commit and self._writer.needs_markers:
                payload = payload.replace(self._writer.tag, b"")  # A syntax error quotes the SQL.
        elif not payload or payload[0] != OK_HEADER:
            raise RemoteProtocolError("the server sent rows for a statement of a batch")
        elif self._is_query:
            at = _status_at(payload, 0)
            if bool(payload[at] & _MORE) != bool(self._due):
                raise RemoteProtocolError("the server found other statements in a query than the proxy")
            payload = b"%b%c%b" % (payload[:at], payload[at] & ~_MORE, payload[at + 1 :])
        self._received.append(payload)

    async def _settle(self, end: bytes | bytearray, due: Consequences) -> bytes | bytearray:
        """Apply a response that has consequences, and return what the client gets."""
        writer, transaction = self._writer, self._context.facts.transaction
        error, step = writer.tracker.error, transaction.record and transaction.record.running
        await self._flush()
        if due.decline is not None:
            raise ConnectionLost("the leader is giving up its role")
        if error is not None and error.errno in MAY_ROLL_BACK:
            transaction.on_unrecorded()
        elif error is not None and error.errno == Errno.PARSE_ERROR and self._is_query and step:
            # The error quotes what follows its statement, so a replay needs that to get the same one.
            step.payload = query_of(self._members[self.answered :])
        if due.changes_session or due.asks_transaction or due.asks_characteristics or due.asks_gtid:
            await self._receive_all()
        return await self._runner.responses.settle(end, due)

    async def _receive_all(self) -> None:
        """Receive the remaining responses, which precede that to any query of the proxy."""
        writer = self._writer
        writer.tracker.done = False  # By this a KILL finds the statement that is running.
        try:
            while self._due:
                writer.used = monotonic()
                await self._receive()
        finally:
            writer.tracker.done = True

    async def _flush(self) -> None:
        """Give the client all responses so far, since the next may be long in coming."""
        if self._unsent:
            await self._send()
            if self._on_waiting is not None:
                await self._on_waiting()

    async def _send(self) -> None:
        data, self._unsent = self._unsent, bytearray()
        try:
            await self._client.send_raw(data)
        except ConnectionLost as lost:
            raise ClientGone from lost

    async def _drop_if_due(self) -> None:
        """Give up a connection that is still running members for which the client gets an error."""
        if self._due and not self._writer.closed:
            await self._context.connections.lose_transaction()

    async def _on_lost(self, error: Exception) -> None:
        """Return if the unanswered members may simply run again, and otherwise raise what became of them."""
        context, writer, member = self._context, self._writer, self._members[self.answered]
        recovery = self._runner.recovery
        if not writer.tracker.done:
            context.exchange.lost_servers.note(writer, member.statement)
        await writer.abort()
        context.connections.check_alive()
        if self._may_commit:
            await context.exchange.lost_servers.examine()
            # After a deadlock each further command commits by itself, and the deadlock may have gone unseen.
            is_in_transaction = context.facts.transaction.state.on_leader
            if not (is_in_transaction and await recovery.has_committed_nothing(writer)):
                context.facts.transaction.on_unrecorded()
                await context.connections.lose_transaction()
                raise OutcomeUnknown(
                    "The connection to the cluster's leader broke before it responded to pipelined commands. "
                    "Their transaction is rolled back, but after a deadlock they may have run outside it. "
                    "Check the data before you run them again"
                ) from error
        if await recovery.on_lost(writer, member.statement, member.sql, error):
            raise ConnectionLost("a statement of a batch has committed by itself") from error


class Batches:
    """This class finds the batches of one session, and runs those that are part of a query.

    Attributes:
        fast_path: the checks of the relay, which each member must pass.
    """

    __slots__ = ("_client", "_replay", "_runner", "fast_path")

    def __init__(self, client: PacketStream, runner: Runner, replay: Replay, fast_path: FastPath) -> None:
        self._client, self._runner, self._replay, self.fast_path = client, runner, replay, fast_path

    def of(
        self,
        members: Sequence[Member],
        *,
        on_begun: Callable[[bytes], None] | None = None,
        on_waiting: Callable[[], Awaitable[None]] | None = None,
    ) -> Batch:
        """Return a batch of the session; the arguments are those of `Batch`."""
        return Batch(
            members, self._client, self._runner, self._replay, on_begun=on_begun, on_waiting=on_waiting
        )

    async def run_first(
        self, texts: Iterable[bytes], on_waiting: Callable[[], Awaitable[None]]
    ) -> tuple[int, bool]:
        """Run the DML with which a query's remaining statements begin, if that makes a batch.

        Returns:
            The number of statements that have got a response, and whether the next one must run alone.

        Raises: see `Executor.execute`.
        """
        await self._runner.context.user_variable_reads.after_command()
        members: list[Member] = []
        admitted: dict[int, Admission | None] = {}
        if self.fast_path.may_begin_batch():
            for text in texts:
                if len(members) == MAX_STATEMENTS or not (
                    member := self.fast_path.member(_QUERY + text, admitted)
                ):
                    break
                members.append(member)
        if len(members) < 2 or not self.fast_path.has_live_writer():
            return 0, True
        batch = self.of(members, on_waiting=on_waiting)
        await batch.run(packet(query_of(members), 0))
        return batch.answered, batch.answered < len(members)


def arrived(packets: PacketStream) -> bytes:
    """Return about a chunk of what a stream's socket has now. The stream's next read meets any error."""
    assert isinstance(packets.stream, NonblockingStream)
    data = bytearray()
    with suppress(OSError):
        while len(data) < CHUNK_BYTES and (piece := packets.stream.socket.recv(CHUNK_BYTES)):
            data += piece
    return bytes(data)


def query_of(members: Sequence[Member]) -> bytes:
    """Return the COM_QUERY with the statements of a batch."""
    return _QUERY + b";".join([member.sql for member in members])


def _status_at(ok: bytes | bytearray, start: int) -> int:
    """Return the offset of the status flags in an OK packet whose payload begins at `start`."""
    _, at = lenenc_at(ok, start + 1, len(ok))
    return lenenc_at(ok, at, len(ok))[1]
