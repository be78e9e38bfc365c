"""This module runs a statement with bound values on a `Connection`: it prepares, executes and closes it.

Values never become part of the SQL, so no value can be read as SQL, whatever the session's sql_mode and
character set are. The server also accepts only a single statement.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import trio

from wolfscale.common.reports.wording import counted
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
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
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

BULK_CAPABILITIES = int(DEFAULT_CAPABILITIES | Capability.MARIADB_STMT_BULK_OPERATIONS) & ~int(
    Capability.MYSQL
)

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


async def execute(
    connection: Connection,
    sql: str,
    parameters: Sequence[Parameter] = (),
    *,
    max_rows: int | None = None,
    max_bytes: int | None = None,
    max_values: int | None = None,
) -> TypedResult:
    """Run one statement with a value for each `?` in it.

    Args:
        connection: the connection; the statement waits until it is free.
        sql: the statement.
        parameters: the values, in order.
        max_rows: the maximum number of rows to read; see `TypedResult.truncated`.
        max_bytes: the maximum size of the rows on the wire, though it never excludes the first row.
        max_values: the maximum number of values (rows times columns) to read.

    Raises:
        ServerError: the server returned an error; the connection stays usable.
        ParameterCountError: the number of values is wrong; the connection stays usable.
        LocalProtocolError: a value cannot be bound; nothing was sent.
        ConnectionLost: the outcome is unknown; the connection is closed.
    """
    bound = build_parameters(parameters)
    packets = connection.packets
    async with connection.exchange() as exchange:
        prepared = await _prepare(connection, exchange, sql)
        # COM_STMT_CLOSE has no response, so it is sent together with the next command.
        close = StatementClose(prepared.statement_id).build()
        if prepared.parameters != len(parameters):
            packets.queue(close, sequence=0)
            exchange.over = True
            raise ParameterCountError(prepared.parameters, len(parameters))
        await packets.command(StatementExecute(prepared.statement_id, parameters=bound).build())
        outcome = await _read_result(connection, max_rows, max_bytes, max_values)
        if isinstance(outcome, bytes):
            packets.queue(close, sequence=0)
            exchange.over = True
            raise parse_error(outcome)
        if not outcome.truncated and not outcome.status & Status.MORE_RESULTS_EXISTS:
            packets.queue(close, sequence=0)
            exchange.over = True
        return outcome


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


async def _read_result(
    connection: Connection, max_rows: int | None, max_bytes: int | None, max_values: int | None
) -> TypedResult | bytes:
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
    size = 0
    if max_values is not None:
        row_limit = max(1, max_values // max(1, count))
        max_rows = row_limit if max_rows is None else min(max_rows, row_limit)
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
        too_long = max_bytes is not None and size > max_bytes and rows
        if too_long or (max_rows is not None and len(rows) >= max_rows):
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
