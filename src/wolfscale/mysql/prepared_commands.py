"""This module defines the COM_STMT_* commands of prepared statements.

Bound values stay undecoded, because decoding needs their types, which a client sends only with the first
execution.
"""

import struct
from dataclasses import dataclass
from typing import ClassVar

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
        parameters: the rest of the packet, with the NULL bitmap, the types and the values.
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


@dataclass(frozen=True, slots=True)
class StatementClose:
    """COM_STMT_CLOSE deallocates a prepared statement, and has no response."""

    statement_id: int
    command: ClassVar[Command] = Command.STMT_CLOSE

    def build(self) -> bytes:
        """Build the COM_STMT_CLOSE payload."""
        return struct.pack("<BI", self.command, self.statement_id)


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
