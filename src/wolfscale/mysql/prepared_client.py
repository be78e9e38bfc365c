"""This module runs statements with bound values on a `Connection`, and prepares each only once.

Values never become part of the SQL, so no value can be read as SQL, whatever the session's sql_mode and
character set are. The server also accepts only a single statement.
"""

import contextlib
import itertools
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import trio

from wolfscale.common.reports.wording import counted
from wolfscale.errors import first_leaf
from wolfscale.mysql.binary import (
    Parameter,
    Prepared,
    Value,
    build_parameters,
    parse_binary_row,
    parse_prepared,
)
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection, Exchange, read_past_progress
from wolfscale.mysql.constants import Capability, ColumnType, Status
from wolfscale.mysql.errors import ConnectionLost, LocalProtocolError, RemoteProtocolError, ServerError
from wolfscale.mysql.prepared_commands import (
    BULK_SEND_TYPES,
    StatementBulkExecute,
    StatementClose,
    StatementExecute,
    StatementPrepare,
)
from wolfscale.mysql.results import (
    EOF_HEADER,
    ERROR_HEADER,
    OK_HEADER,
    Column,
    Ok,
    parse_column,
    parse_error,
    parse_ok,
    parse_result_end,
)
from wolfscale.mysql.transport import PacketStream

BULK_CAPABILITIES = int(DEFAULT_CAPABILITIES | Capability.MARIADB_STMT_BULK_OPERATIONS) & ~int(
    Capability.MYSQL
)

MAX_KEPT = 16
"""A connection keeps this many statements prepared; the server has one limit for all its connections."""

_MAX_EOF = 8
_VALUES_PER_BATCH = 2000
_FULL_PACKET = 0xFFFFFF


class ParameterCountError(LocalProtocolError):
    """A statement has more or fewer placeholders than values were given.

    Attributes:
        expected: the number of placeholders in the statement.
        given: the number of values.
    """

    def __init__(self, expected: int, given: int) -> None:
        self.expected = expected
        self.given = given
        super().__init__(
            f"the statement has {counted(expected, 'placeholder')} and "
            f"{counted(given, 'value was', 'values were')} given"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class TypedResult:
    """A typed result holds the rows and the status that one prepared statement returned.

    Attributes:
        columns: the column definitions; empty for a statement without a result set.
        rows: the rows; `wolfscale.mysql.binary` describes their values.
        truncated: whether rows were left out because a limit was reached; the connection is then closed.
        affected_rows: the number of rows changed (0 for a result set).
        info: the server's info string, e.g. "Rows matched: 1  Changed: 0  Warnings: 0".
        gtid: the GTID that the statement wrote, if the server tracks `last_gtid`.
        status: the server status flags after the statement.
    """

    columns: tuple[Column, ...] = ()
    rows: list[tuple[Value, ...]]
    truncated: bool = False
    affected_rows: int = 0
    last_insert_id: int = 0
    info: str = ""
    gtid: str | None = None
    status: int = 0
    warnings: int = 0


class Bound(NamedTuple):
    """A statement has a value for each `?` in it."""

    sql: str
    parameters: Sequence[Parameter] = ()


class ResultLimits(NamedTuple):
    """A result is truncated at so many rows, bytes on the wire or values, but never before its first row."""

    rows: int = sys.maxsize
    bytes: int = sys.maxsize
    values: int = sys.maxsize


NO_LIMITS = ResultLimits()


class KeptStatements:
    """This object runs statements on a connection, on which the most recent ones stay prepared.

    Its methods raise these errors:

    * ServerError: the server returned an error; the connection stays usable.
    * ParameterCountError: the number of values is wrong; the connection stays usable.
    * LocalProtocolError: a value cannot be bound; the statement was not executed.
    * ConnectionLost: the outcome is unknown; the connection is closed.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._kept: dict[str, Prepared] = {}
        """The statement that was used last comes last."""

    async def prepare(self, sql: str) -> Prepared:
        """Prepare a statement, unless it still is."""
        if (prepared := self._kept.pop(sql, None)) is None:
            async with self._connection.exchange() as exchange:
                prepared = await _prepare(self._connection, exchange, sql)
                exchange.over = True
        self._kept[sql] = prepared
        return prepared

    async def execute(self, statement: Bound, limits: ResultLimits = NO_LIMITS) -> TypedResult:
        """Run one statement. A result that is truncated closes the connection."""
        [outcome] = await self.execute_each([statement], limits)
        if isinstance(outcome, ServerError):
            raise outcome
        return outcome

    async def execute_each(
        self, statements: Sequence[Bound], limits: ResultLimits = NO_LIMITS
    ) -> list[TypedResult | ServerError]:
        """Send statements without waiting for each other, and return their outcomes up to the first error.

        The server goes on after an error. If statements follow one, the connection is closed.
        """
        commands, outcomes = [], list[TypedResult | ServerError]()
        for sql, parameters in statements:
            try:
                prepared = await self.prepare(sql)
            except ServerError as error:
                outcomes.append(error)
                break
            if prepared.parameters != len(parameters):
                raise ParameterCountError(prepared.parameters, len(parameters))
            execution = StatementExecute(prepared.statement_id, parameters=build_parameters(parameters))
            commands.append(execution.build())
        results = await self._exchange(commands, limits)
        return results if results and isinstance(results[-1], ServerError) else results + outcomes

    async def _exchange(self, commands: list[bytes], limits: ResultLimits) -> list[TypedResult | ServerError]:
        connection, packets = self._connection, self._connection.packets
        outcomes: list[TypedResult | ServerError] = []
        async with connection.exchange() as exchange:
            for command in commands:
                packets.queue(command, sequence=0)
            async with _flushing(packets, at_once=len(commands) < 2):
                for _ in commands:
                    outcome = await _read_result(connection, limits)
                    outcomes.append(parse_error(outcome) if isinstance(outcome, bytes) else outcome)
                    if isinstance(outcome, bytes):
                        break
                    if outcome.truncated or outcome.status & Status.MORE_RESULTS_EXISTS:
                        return outcomes
            exchange.over = len(outcomes) == len(commands)
            # COM_STMT_CLOSE has no response, so it is sent together with the next command.
            for sql in list(itertools.islice(self._kept, max(0, len(self._kept) - MAX_KEPT))):
                packets.queue(StatementClose(self._kept.pop(sql).statement_id).build(), sequence=0)
        return outcomes


@contextlib.asynccontextmanager
async def _flushing(packets: PacketStream, *, at_once: bool) -> AsyncIterator[None]:
    """Send the queued commands before or during a block; a server stops reading while it cannot write."""
    if at_once:
        await packets.flush()
        yield
        return

    async def flush() -> None:
        # The reader meets the same loss.
        with contextlib.suppress(ConnectionLost):
            await packets.flush()

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(flush)
            yield
            nursery.cancel_scope.cancel()
    except* (ConnectionLost, RemoteProtocolError) as group:
        raise ConnectionLost(str(first_leaf(group))) from group


async def execute_bulk(connection: Connection, sql: str, rows: bytes) -> None:
    """Run one INSERT for many rows of binary strings, on a connection with `BULK_CAPABILITIES`.

    Args:
        connection: the connection; the statement waits until it is free.
        sql: the statement.
        rows: a zero byte and a length-encoded string for each `?` of each row.

    Raises:
        ServerError, ConnectionLost: as for `execute`.
    """
    packets = connection.packets
    async with connection.exchange() as exchange:
        prepared = await _prepare(connection, exchange, sql)
        types = bytes((ColumnType.BLOB, 0)) * prepared.parameters
        await packets.command(
            StatementBulkExecute(prepared.statement_id, BULK_SEND_TYPES, types + rows).build()
        )
        outcome = await connection.read_result()
        packets.queue(StatementClose(prepared.statement_id).build(), sequence=0)
        exchange.over = True
        if isinstance(outcome, bytes):
            raise parse_error(outcome)


async def _prepare(connection: Connection, exchange: Exchange, sql: str) -> Prepared:
    await connection.packets.command(StatementPrepare(sql.encode(errors="surrogateescape")).build())
    payload = await connection.packets.read()
    if payload[:1] == bytes((ERROR_HEADER,)):
        exchange.over = True
        raise parse_error(payload)
    prepared = parse_prepared(payload)
    await _skip_definitions(connection, prepared.parameters)
    await _skip_definitions(connection, prepared.columns)
    return prepared


async def _skip_definitions(connection: Connection, count: int) -> None:
    for _ in range(count):
        await connection.packets.read()
    if count and not connection.capabilities & Capability.DEPRECATE_EOF:
        await connection.packets.read()


async def _read_result(connection: Connection, limits: ResultLimits) -> TypedResult | bytes:
    """Read one binary result, or the payload of the ERR packet that came instead."""
    packets, capabilities = connection.packets, connection.capabilities
    first = await read_past_progress(connection.packets)
    if not first:
        raise RemoteProtocolError("an empty packet starts no result")
    if first[0] == ERROR_HEADER:
        return first
    if first[0] == OK_HEADER:
        return _result((), [], parse_ok(first, capabilities))
    count = PacketBuffer(first).lenenc_int()
    columns = tuple([parse_column(await packets.read(), capabilities) for _ in range(count)])
    deprecates_eof = capabilities & Capability.DEPRECATE_EOF
    if not deprecates_eof:
        await packets.read()
    rows: list[tuple[Value, ...]] = []
    size, max_rows = 0, min(limits.rows, max(1, limits.values // max(1, count)))
    while True:
        payload = await read_past_progress(connection.packets)
        header = payload[0] if payload else -1
        if header == ERROR_HEADER:
            return payload
        if header == EOF_HEADER and (
            len(payload) < _FULL_PACKET if deprecates_eof else len(payload) <= _MAX_EOF
        ):
            return _result(columns, rows, parse_result_end(payload, capabilities))
        size += len(payload)
        if (size > limits.bytes and rows) or len(rows) >= max_rows:
            return TypedResult(columns=columns, rows=rows, truncated=True)
        rows.append(parse_binary_row(payload, columns))
        if len(rows) * count % _VALUES_PER_BATCH < count:
            # Reading rows that are already buffered passes no trio checkpoint.
            await trio.lowlevel.checkpoint()


def _result(columns: tuple[Column, ...], rows: list[tuple[Value, ...]], ok: Ok) -> TypedResult:
    return TypedResult(
        columns=columns,
        rows=rows,
        affected_rows=ok.affected_rows,
        last_insert_id=ok.last_insert_id,
        info=ok.info.decode(errors="replace"),
        gtid=ok.session_changes.gtid if ok.session_data else None,
        status=ok.status,
        warnings=ok.warnings,
    )
