"""The proxy adapts the commands on a prepared statement to the connection that receives them.

Each connection has its own id for a statement. A client sends parameter types only with its first execution,
so the proxy keeps them for connections that have not received them.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from wolfscale.mysql.binlog.statement_tag import tagged
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.prepared_commands import BULK_SEND_TYPES, with_statement_id
from wolfscale.proxy.backend.character_sets import switch_to
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.backend.upload import LongRequest, Upload
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.statement_tags import tag_to_prepare
from wolfscale.proxy.state.prepared_statement import Prepared, context_of

EXECUTE_HEAD_BYTES = 10
"""In COM_STMT_EXECUTE, the command, statement id, flags and iteration count precede the NULL bitmap."""
BULK_HEAD_BYTES = 7
_SET_SQL_MODE = bytes((Command.QUERY,)) + b"SET sql_mode='%b'"


class LongDataLost(ProxyError):
    """Long data for a parameter was sent on a leader connection that has been lost (1158, HY008)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NET_READ_ERROR,
            "HY008",
            "The connection to the leader broke after a part of a parameter was sent: the statement was not "
            "executed; send its parameters again",
        )


class CursorLost(ProxyError):
    """A cursor was open on a leader connection that has been lost (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "The cluster's leader changed, or MariaDB ended its connection (KILL), and this statement's "
            "cursor was lost: execute the statement again",
        )


class PrepareRequest:
    """This request sends COM_STMT_PREPARE, and sets `succeeded` once a server has accepted the statement."""

    whole = True
    once = False
    cut_short = False
    command = int(Command.STMT_PREPARE)

    def __init__(self, prepared: Prepared) -> None:
        self.prepared = prepared
        self.succeeded = False

    async def payload_for(self, connection: BackendConnection) -> bytes:
        """Return the COM_STMT_PREPARE payload for a connection."""
        return _prepare_command(connection, self.prepared)

    async def send(self, connection: BackendConnection, payload: bytes) -> bool:
        """Send the command on the connection."""
        await connection.packets.command(payload)
        return True

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        """Return the response with the client's statement id in place of the connection's id."""
        tracker = connection.tracker
        if tracker.error is not None:
            return data
        self.succeeded = True
        self.prepared.parameters = tracker.parameters
        connection.statement_ids[self.prepared.handle] = tracker.statement_id
        # The statement id follows the packet header and the status byte.
        return bytes(data[:5]) + self.prepared.handle.to_bytes(4, "little") + bytes(data[9:])


class ExecuteRequest:
    """This request sends COM_STMT_EXECUTE, COM_STMT_BULK_EXECUTE or COM_STMT_FETCH."""

    whole = False
    once = False
    cut_short = False

    def __init__(
        self, prepared: Prepared, payload: bytes, long_data: BackendConnection | None = None
    ) -> None:
        self._number = prepared.handle
        self._prepared = prepared
        self._payload = payload
        self._long_data = long_data
        self.command = payload[0]

    async def payload_for(self, connection: BackendConnection) -> bytes:
        """Return the command with the connection's statement id, and with parameter types if it lacks them.

        Raises:
            LongDataLost: long data was sent on another connection.
            CursorLost: the cursor was open on another connection.
            ServerError: the statement cannot be prepared on this connection.
        """
        if self._long_data is not None and self._long_data is not connection:
            raise LongDataLost
        if self.command == Command.STMT_FETCH and self._prepared.cursor is not connection:
            self._prepared.cursor = None
            raise CursorLost
        own = await prepared_id(connection, self._prepared)
        if self.command == Command.STMT_BULK_EXECUTE:
            payload = self._bulk_with_types(connection)
        elif self.command == Command.STMT_EXECUTE:
            payload = self._with_types(connection)
        else:
            payload = self._payload
        return with_statement_id(payload, own)

    @property
    def repeatable(self) -> Prepared | None:
        """Return the prepared statement, or None if the command does not hold all of its parameters."""
        return self._prepared if self._long_data is None else None

    def is_read_as_prepared(self, connection: BackendConnection) -> bool:
        """Return whether the session still has the schema and variables under which it prepared the SQL."""
        prepared = self._prepared
        return prepared.schema == prepared.journal.schema and prepared.variables == context_of(connection)

    def _with_types(self, connection: BackendConnection) -> bytes:
        payload, count = self._payload, self._prepared.parameters
        flag = EXECUTE_HEAD_BYTES + (count + 7) // 8
        if not count or len(payload) <= flag:
            return payload
        if payload[flag]:
            types = payload[flag + 1 : flag + 1 + 2 * count]
            self._prepared.types = types
        else:
            types = self._prepared.types
            if types and connection.types_sent.get(self._number) != types:
                payload = payload[:flag] + b"\x01" + types + payload[flag + 1 :]
        connection.types_sent[self._number] = types
        return payload

    def _bulk_with_types(self, connection: BackendConnection) -> bytes:
        payload, count = self._payload, self._prepared.parameters
        if len(payload) < BULK_HEAD_BYTES:
            raise RemoteProtocolError("a bulk execution without flags")
        flags = int.from_bytes(payload[5:7], "little")
        if flags & BULK_SEND_TYPES:
            types = payload[BULK_HEAD_BYTES : BULK_HEAD_BYTES + 2 * count]
            self._prepared.types = types
        else:
            types = self._prepared.types
            if types and connection.types_sent.get(self._number) != types:
                head = payload[:5] + (flags | BULK_SEND_TYPES).to_bytes(2, "little")
                payload = head + types + payload[BULK_HEAD_BYTES:]
        connection.types_sent[self._number] = types
        return payload

    async def send(self, connection: BackendConnection, payload: bytes) -> bool:
        """Send the command on the connection."""
        await connection.packets.command(payload)
        return True

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        """Return the chunk of the response unchanged."""
        return data


def execution_of(
    prepared: Prepared, payload: bytes, upload: Upload | None, long_data: BackendConnection | None
) -> Request:
    """Build the request that executes a prepared statement; `upload` streams the rest of a long command."""
    request = ExecuteRequest(prepared, payload, long_data)
    return request if upload is None else LongRequest(request, upload)


def brings_types(payload: bytes, parameters: int) -> bool:
    """Return whether a COM_STMT_EXECUTE binds parameter types, or the statement has no parameters."""
    if not parameters:
        return True
    flag = EXECUTE_HEAD_BYTES + (parameters + 7) // 8
    return len(payload) > flag and payload[flag] != 0


async def prepared_id(connection: BackendConnection, prepared: Prepared) -> int:
    """Return a connection's id for a prepared statement, preparing the statement there if necessary.

    Raises:
        ServerError: the statement cannot be prepared on this connection.
        ConnectionLost: the connection is lost.
    """
    number = prepared.handle
    own = connection.statement_ids.get(number)
    if own is None:
        status = connection.tracker.status
        async with _prepared_context(connection, prepared):
            await connection.run((_prepare_command(connection, prepared),))
            own = connection.statement_ids[number] = connection.tracker.statement_id
        connection.tracker.status = status
    return own


def _prepare_command(connection: BackendConnection, prepared: Prepared) -> bytes:
    tag = tag_to_prepare(prepared.statement, prepared.sql, connection)
    return bytes((Command.STMT_PREPARE,)) + tagged(prepared.sql, tag)


@asynccontextmanager
async def _prepared_context(connection: BackendConnection, prepared: Prepared) -> AsyncIterator[None]:
    """Temporarily restore the schema and variables under which the client prepared a statement."""
    now, schema = context_of(connection), prepared.journal.schema
    then = {**now, **prepared.variables}
    collation = prepared.collation.name if prepared.collation.is_past else b""
    there, back = await switch_to(connection, then[b"character_set_client"], collation)
    if now[b"sql_mode"] != then[b"sql_mode"]:
        there.append(_SET_SQL_MODE % then[b"sql_mode"])
        back.append(_SET_SQL_MODE % now[b"sql_mode"])
    if prepared.schema and prepared.schema != schema:
        there.append(bytes((Command.INIT_DB,)) + prepared.schema)
        back.append(bytes((Command.INIT_DB,)) + schema)
    if not there:
        yield
        return
    try:
        await connection.run(there)
        yield
    finally:
        try:
            if not connection.closed:
                await connection.run(back)
        except ServerError:
            connection.closed = True  # the session's schema was dropped; nothing may run in the other one


def executed_in_place(data: bytes, prepared: Prepared, connection: BackendConnection) -> bytes | None:
    """Return a COM_STMT_EXECUTE packet with the connection's own statement id in it.

    Return None and change nothing if more work is needed: the statement is not prepared on the connection,
    its types must be resent, a cursor is requested, or long data was sent.
    """
    number = prepared.handle
    own = connection.statement_ids.get(number)
    if own is None or len(data) < 4 + EXECUTE_HEAD_BYTES or data[9] or prepared.long_data or prepared.failure:
        return None
    count = prepared.parameters
    if count:
        flag = 4 + EXECUTE_HEAD_BYTES + (count + 7) // 8
        if len(data) <= flag:
            return None
        if data[flag]:
            types = data[flag + 1 : flag + 1 + 2 * count]
            prepared.types = connection.types_sent[number] = types
        elif connection.types_sent.get(number) != prepared.types:
            return None
    prepared.cursor = None
    return data if own == number else data[:5] + own.to_bytes(4, "little") + data[9:]
