"""This module runs a multi-statement query one statement at a time, classifying each just before it runs.

So one statement can prepare SQL from a variable that an earlier one has assigned, and a transaction can be
replayed (`failover.divided_queries`). Consecutive DML of a transaction stays together (`batches`). The client
gets the results as if the query had been sent whole.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from wolfscale.mysql.buffer import lenenc_at
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Status
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, TokenKind, tokenize
from wolfscale.mysql.results import ERROR_HEADER
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.requests import NotExecuted
from wolfscale.proxy.errors import (
    CutInTwo,
    DataTooOld,
    DiagnosticsLost,
    LeaderFull,
    NoLeader,
    ProxyError,
    ResponseLost,
    TransactionLost,
)
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.classification import SOURCE_AMONG_OTHERS
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.long_statements import MAX_EXPRESSION_BYTES, ExpressionTooLong
from wolfscale.proxy.session.batches import Batches
from wolfscale.proxy.sql.splitting import statement_texts

_HEADER = 4
_EOF, _EOF_BYTES = 0xFE, 5
"""An EOF packet has this first byte and this payload length, which no row packet has together."""
_NET_BUFFER_BYTES = 16 << 10
"""MariaDB goes on with a query whose client has left, unless a result exceeds its `net_buffer_length`."""
_INVITE_RETRY = (TransactionLost, DiagnosticsLost, NotExecuted, NoLeader, LeaderFull, DataTooOld)
"""These errors tell the client to send its query again."""


class JoinedResults(trio.abc.Stream):
    """This stream joins the responses to several commands into one multi-result response for the client.

    Attributes:
        inner: the client's own stream.
        next_sequence: the sequence number of the next packet that the client gets.
        more: another command follows the current one.
    """

    __slots__ = ("_continued", "_held", "_last", "_unnumbered", "_unsent", "inner", "more", "next_sequence")

    def __init__(self, inner: trio.abc.Stream, next_sequence: int) -> None:
        self.inner = inner
        self.next_sequence = next_sequence
        self.more = False
        self._held = bytearray()
        self._last = self._unnumbered = self._unsent = 0
        self._continued = False

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Renumber and send all packets but the last, which may be the end of the response."""
        held = self._held
        held += data
        while (body := self._unnumbered + _HEADER) <= len(held):
            length = int.from_bytes(held[self._unnumbered : body - 1], "little")
            if body + length > len(held):
                break
            held[body - 1] = self.next_sequence
            self.next_sequence = self.next_sequence + 1 & 0xFF
            if self.more and length == _EOF_BYTES and held[body] == _EOF and not self._continued:
                held[body + 3] |= Status.MORE_RESULTS_EXISTS
            self._continued = length == MAX_PACKET_PAYLOAD
            self._last, self._unnumbered = self._unnumbered, body + length
        ready = bytes(held[: self._last])
        del held[: self._last]
        self._unnumbered -= self._last
        self._last = 0
        if ready:
            await self._send(ready)

    async def _send(self, data: bytes | bytearray) -> None:
        try:
            await self.inner.send_all(data)
        except trio.BrokenResourceError:
            self._unsent += len(data)
            if self._unsent > _NET_BUFFER_BYTES:
                raise

    @property
    def failed(self) -> bool:
        """Return whether the completed response to the current command ends with an error."""
        return len(self._held) > _HEADER and self._held[_HEADER] == ERROR_HEADER

    async def end_response(self) -> None:
        """Send the last packet of a command's response, with MORE_RESULTS_EXISTS if another follows."""
        end, self._held, self._unnumbered = self._held, bytearray(), 0
        if self.more and len(end) > _HEADER + _EOF_BYTES:  # an OK
            _, at = lenenc_at(end, _HEADER + 1, len(end))
            _, at = lenenc_at(end, at, len(end))
            end[at] |= Status.MORE_RESULTS_EXISTS
        with suppress(trio.BrokenResourceError):
            await self.inner.send_all(end)
        self._unsent = 0

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        """Receive bytes from the client."""
        return await self.inner.receive_some(max_bytes)

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the client's stream has buffer space."""
        await self.inner.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        """Close the client's stream."""
        await self.inner.aclose()


async def can_run_one_by_one(sql: bytes, mode: LexerMode) -> bool:
    """Return whether `run_one_by_one` accepts a query."""
    return len(sql) <= MAX_EXPRESSION_BYTES and len(await _statements(sql, mode)) > 1


async def _statements(sql: bytes, mode: LexerMode) -> list[bytes]:
    # The packets of a LOAD DATA LOCAL file would be numbered within the whole joined response.
    if await trio.to_thread.run_sync(_may_ask_for_file, sql.decode("latin-1"), mode):
        return [sql]
    return await texts_of(sql, mode)


async def texts_of(sql: bytes, mode: LexerMode) -> list[bytes]:
    """Return the statements of a query; a long one is split in a thread, so that other sessions run."""
    if len(sql) <= MAX_WHOLE_BYTES:
        return statement_texts(sql, mode)
    return await trio.to_thread.run_sync(statement_texts, sql, mode)


def _may_ask_for_file(text: str, mode: LexerMode) -> bool:
    """Return whether SQL has the keyword INFILE, also in a literal, which may be run as dynamic SQL."""
    return "INFILE" in text.upper() and any(
        token.word == "INFILE" or (token.kind is TokenKind.STRING and _may_ask_for_file(token.value, mode))
        for token in tokenize(text, mode).tokens
    )


async def run_one_by_one(
    client: PacketStream, sql: bytes, context: SessionContext, run: Callable[[bytes], Awaitable[bool]]
) -> None:
    """Split a query that must not be sent whole, and pass it to `run_texts`; refuse it if that fails."""
    if len(sql) > MAX_EXPRESSION_BYTES:
        raise ExpressionTooLong
    texts = await _statements(sql, context.settings.mode)
    if len(texts) < 2:
        raise SOURCE_AMONG_OTHERS.error()
    await run_texts(client, texts, context, run)


async def run_texts(
    client: PacketStream,
    texts: Sequence[bytes],
    context: SessionContext,
    run: Callable[[bytes], Awaitable[bool]],
    batches: Batches | None = None,
) -> None:
    """Run the statements of a multi-statement query in turn, until one fails.

    Args:
        client: the stream that gets the results.
        texts: the statements, as the session's current lexer mode splits them.
        context: the session's context.
        run: a function that runs one statement and responds; it returns false if the session then ends.
        batches: the means to send consecutive DML together; None if each statement must be sent alone.

    Raises:
        ProxyError, ServerError: a statement has failed, and the caller must send the client this error.
    """
    settings, written, statements = context.settings, context.consistency.written, deque(texts)
    read_in = settings.mode, settings.character_set
    joined = JoinedResults(client.stream, client.next_sequence)
    client.stream = joined
    is_alone = False
    try:
        while statements:
            answered = 0
            if batches is not None and not is_alone:
                answered, is_alone = await batches.run_first(statements, joined.end_response)
            if answered:
                for _ in range(answered):
                    statements.popleft()
                joined.more = bool(statements) and not joined.failed
            else:
                statement, is_alone = statements.popleft(), False
                joined.more = bool(statements)
                joined.more &= await run(statement) and not joined.failed
            await joined.end_response()
            if not joined.more:
                break
            context.connections.waits.check()  # No server hears of a KILL QUERY between two statements.
            if (settings.mode, settings.character_set) != read_in:
                read_in, rest = (settings.mode, settings.character_set), b";".join(statements)
                statements = deque([rest] if settings.character_set else await texts_of(rest, settings.mode))
    except (ProxyError, ServerError) as error:
        joined.more = False
        await joined.end_response()
        # The client takes an error for that of the whole query, which has run only in part.
        misleads = isinstance(error, _INVITE_RETRY) or (isinstance(error, ResponseLost) and statements)
        if misleads and context.consistency.written != written:
            context.statistics.transactions_lost += isinstance(error, TransactionLost)
            await context.on_error(error)
            raise CutInTwo from error
        raise
    finally:
        client.stream, client.next_sequence = joined.inner, joined.next_sequence
