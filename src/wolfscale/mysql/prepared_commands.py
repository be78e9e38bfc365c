"""This module defines the COM_STMT_* commands of prepared statements.

Bound values stay undecoded, because decoding needs their types, which a client sends only with the first
execution.
"""

import struct
from dataclasses import dataclass
from typing import ClassVar

from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import RemoteProtocolError

LAST_PREPARED_STATEMENT = 0xFFFFFFFF
"""In MariaDB this id means the statement prepared last, so a client can prepare and execute in one go."""

BULK_SEND_TYPES = 0x80


@dataclass(frozen=True, slots=True)
class StatementPrepare:
    """COM_STMT_PREPARE prepares a statement on the server."""

    sql: bytes
    command: ClassVar[Command] = Command.STMT_PREPARE

    def build(self) -> bytes:
        """Build the COM_STMT_PREPARE payload."""
        return bytes((self.command,)) + self.sql


@dataclass(frozen=True, slots=True)
class StatementExecute:
    """COM_STMT_EXECUTE executes a prepared statement with bound values.

    Attributes:
        flags: the cursor type: 0 for none, 1 for read-only.
        iterations: the iteration count, always 1.
        parameters: the rest of the packet; see `split_parameters`.
    """

    statement_id: int
    flags: int = 0
    iterations: int = 1
    parameters: bytes = b""
    command: ClassVar[Command] = Command.STMT_EXECUTE

    def build(self) -> bytes:
        """Build the COM_STMT_EXECUTE payload."""
        head = struct.pack("<BIBI", self.command, self.statement_id, self.flags, self.iterations)
        return head + self.parameters

    def split_parameters(self, count: int) -> BoundParameters:
        """Split the parameter block into NULL bitmap, types and values, given `count` parameters.

        Raises:
            RemoteProtocolError: the packet is too short for `count` parameters.
        """
        if not count:
            return BoundParameters()
        buffer = PacketBuffer(self.parameters)
        nulls = buffer.take((count + 7) // 8)
        types = buffer.take(2 * count) if buffer.uint8() == 1 else None
        return BoundParameters(nulls=nulls, types=types, values=buffer.rest())


@dataclass(frozen=True, slots=True, kw_only=True)
class BoundParameters:
    """The parameter block of COM_STMT_EXECUTE consists of a NULL bitmap, types and values.

    Attributes:
        nulls: the bitmap of NULLs.
        types: two bytes for each parameter (type, 0x80 = unsigned); None when the client relies on the types
            of an earlier execution. They must be sent again if the statement moves to another connection.
        values: the values that are neither NULL nor were sent as long data.
    """

    nulls: bytes = b""
    types: bytes | None = None
    values: bytes = b""

    def build(self) -> bytes:
        """Build the parameter block that follows the fixed header of COM_STMT_EXECUTE."""
        if not self.nulls:
            return b""
        bound = b"\0" if self.types is None else b"\1" + self.types
        return self.nulls + bound + self.values


@dataclass(frozen=True, slots=True)
class StatementSendLongData:
    """COM_STMT_SEND_LONG_DATA sends a piece of a parameter's value, and has no response."""

    statement_id: int
    parameter: int
    data: bytes
    command: ClassVar[Command] = Command.STMT_SEND_LONG_DATA

    def build(self) -> bytes:
        """Build the COM_STMT_SEND_LONG_DATA payload."""
        return struct.pack("<BIH", self.command, self.statement_id, self.parameter) + self.data


@dataclass(frozen=True, slots=True)
class StatementClose:
    """COM_STMT_CLOSE deallocates a prepared statement, and has no response."""

    statement_id: int
    command: ClassVar[Command] = Command.STMT_CLOSE

    def build(self) -> bytes:
        """Build the COM_STMT_CLOSE payload."""
        return struct.pack("<BI", self.command, self.statement_id)


@dataclass(frozen=True, slots=True)
class StatementReset:
    """COM_STMT_RESET drops a prepared statement's long data and cursor."""

    statement_id: int
    command: ClassVar[Command] = Command.STMT_RESET

    def build(self) -> bytes:
        """Build the COM_STMT_RESET payload."""
        return struct.pack("<BI", self.command, self.statement_id)


@dataclass(frozen=True, slots=True)
class StatementFetch:
    """COM_STMT_FETCH fetches rows from a cursor."""

    statement_id: int
    rows: int
    command: ClassVar[Command] = Command.STMT_FETCH

    def build(self) -> bytes:
        """Build the COM_STMT_FETCH payload."""
        return struct.pack("<BII", self.command, self.statement_id, self.rows)


@dataclass(frozen=True, slots=True)
class StatementBulkExecute:
    """COM_STMT_BULK_EXECUTE executes one prepared statement with many rows of parameters.

    Attributes:
        flags: the bulk flags; `BULK_SEND_TYPES` if types come first, 64 to ask for each row's generated id.
        parameters: the types and the rows, as they were sent.
    """

    statement_id: int
    flags: int
    parameters: bytes = b""
    command: ClassVar[Command] = Command.STMT_BULK_EXECUTE

    def build(self) -> bytes:
        """Build the COM_STMT_BULK_EXECUTE payload."""
        return struct.pack("<BIH", self.command, self.statement_id, self.flags) + self.parameters


def statement_id(payload: bytes | memoryview) -> int:
    """Return the statement id in an EXECUTE, FETCH, RESET, CLOSE, SEND_LONG_DATA or BULK_EXECUTE payload.

    Raises:
        RemoteProtocolError: the payload is too short to hold a statement id.
    """
    if len(payload) < 5:
        raise RemoteProtocolError("a prepared statement's command without a statement id")
    return int.from_bytes(payload[1:5], "little")


def opens_cursor(payload: bytes | memoryview) -> bool:
    """Return whether a command is a COM_STMT_EXECUTE that asks for a cursor."""
    return len(payload) > 5 and payload[0] == Command.STMT_EXECUTE and payload[5] != 0


def with_statement_id(payload: bytes, number: int) -> bytes:
    """Replace the statement id in a command, since the statement has another id on another connection."""
    return payload[:1] + number.to_bytes(4, "little") + payload[5:]
