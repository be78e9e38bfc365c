"""This module parses a client's commands from untrusted bytes, and builds them.

Statements and names stay bytes, in the connection's character set.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar

from wolfscale.mysql.buffer import PacketBuffer, lenenc_bytes
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.handshake import build_attributes, parse_attributes
from wolfscale.mysql.prepared_commands import (
    StatementBulkExecute,
    StatementClose,
    StatementExecute,
    StatementFetch,
    StatementPrepare,
    StatementReset,
    StatementSendLongData,
)


@dataclass(frozen=True, slots=True)
class Simple:
    """A simple command is a command byte alone, like PING, QUIT, STATISTICS or RESET_CONNECTION."""

    command: Command

    def build(self) -> bytes:
        """Build the one-byte payload of the command."""
        return bytes((self.command,))


@dataclass(frozen=True, slots=True)
class Query:
    """COM_QUERY runs SQL in the text protocol."""

    sql: bytes
    command: ClassVar[Command] = Command.QUERY

    def build(self) -> bytes:
        """Build the COM_QUERY payload."""
        return bytes((self.command,)) + self.sql


@dataclass(frozen=True, slots=True)
class InitDatabase:
    """COM_INIT_DB changes the default schema."""

    schema: bytes
    command: ClassVar[Command] = Command.INIT_DB

    def build(self) -> bytes:
        """Build the COM_INIT_DB payload."""
        return bytes((self.command,)) + self.schema


@dataclass(frozen=True, slots=True)
class FieldList:
    """COM_FIELD_LIST lists the columns of a table whose names match a pattern."""

    table: bytes
    wildcard: bytes = b""
    command: ClassVar[Command] = Command.FIELD_LIST

    def build(self) -> bytes:
        """Build the COM_FIELD_LIST payload."""
        return bytes((self.command,)) + self.table + b"\0" + self.wildcard


@dataclass(frozen=True, slots=True)
class ProcessKill:
    """COM_PROCESS_KILL ends a connection."""

    connection_id: int
    command: ClassVar[Command] = Command.PROCESS_KILL

    def build(self) -> bytes:
        """Build the COM_PROCESS_KILL payload."""
        return struct.pack("<BI", self.command, self.connection_id)


@dataclass(frozen=True, slots=True)
class SetOption:
    """COM_SET_OPTION turns multi-statements on (option 0) or off (option 1)."""

    option: int
    command: ClassVar[Command] = Command.SET_OPTION

    def build(self) -> bytes:
        """Build the COM_SET_OPTION payload."""
        return struct.pack("<BH", self.command, self.option)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeUser:
    """COM_CHANGE_USER logs in again on the same connection; this is its `SECURE_CONNECTION` layout.

    Attributes:
        auth_response: the auth response to the greeting's challenge, or to the server's latest challenge.
        collation: the collation id, two bytes in this packet; 0 if the packet ends before it.
    """

    user: bytes
    auth_response: bytes = b""
    database: bytes = b""
    collation: int = 0
    plugin: bytes = b""
    attributes: Mapping[bytes, bytes] = field(default_factory=dict)
    command: ClassVar[Command] = Command.CHANGE_USER

    def build(self) -> bytes:
        """Build the COM_CHANGE_USER payload, with the plugin and the attributes if there are any.

        A server with CONNECT_ATTRS requires an attribute list after the plugin, even an empty one (otherwise
        it returns error 1047). A server without CONNECT_ATTRS does not read that far.
        """
        if len(self.auth_response) > 255:
            raise LocalProtocolError("the answer in COM_CHANGE_USER has at most 255 bytes")
        parts = [
            bytes((self.command,)),
            self.user + b"\0",
            bytes((len(self.auth_response),)) + self.auth_response,
            self.database + b"\0",
            struct.pack("<H", self.collation),
        ]
        if self.plugin or self.attributes:
            parts.append(self.plugin + b"\0" + build_attributes(self.attributes))
        return b"".join(parts)


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisterSlave:
    """COM_REGISTER_SLAVE introduces a replica to its primary."""

    server_id: int
    host: bytes = b""
    user: bytes = b""
    password: bytes = b""
    port: int = 0
    rank: int = 0
    master_id: int = 0
    command: ClassVar[Command] = Command.REGISTER_SLAVE

    def build(self) -> bytes:
        """Build the COM_REGISTER_SLAVE payload."""
        return (
            struct.pack("<BI", self.command, self.server_id)
            + lenenc_bytes(self.host)
            + lenenc_bytes(self.user)
            + lenenc_bytes(self.password)
            + struct.pack("<HII", self.port, self.rank, self.master_id)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class BinlogDump:
    """COM_BINLOG_DUMP asks the server to start streaming binlog events.

    Attributes:
        position: the offset in the file, at least 4; ignored when the session has `@slave_connect_state`.
        flags: the dump flags; `NON_BLOCKING` ends the dump instead of waiting for more events.
        server_id: the replica's server id.
        file: the name of the binlog file; empty for the first file.
    """

    server_id: int
    position: int = 4
    flags: int = 0
    file: bytes = b""
    command: ClassVar[Command] = Command.BINLOG_DUMP
    NON_BLOCKING: ClassVar[int] = 1
    SEND_ANNOTATE_ROWS: ClassVar[int] = 2

    @classmethod
    def parse(cls, payload: bytes) -> BinlogDump:
        """Parse the COM_BINLOG_DUMP payload; a truncated one raises `RemoteProtocolError`."""
        body = PacketBuffer(payload, 1)
        return cls(position=body.uint32(), flags=body.uint16(), server_id=body.uint32(), file=body.rest())

    def build(self) -> bytes:
        """Build the COM_BINLOG_DUMP payload."""
        return struct.pack("<BIHI", self.command, self.position, self.flags, self.server_id) + self.file


type AnyCommand = (
    Simple
    | Query
    | InitDatabase
    | FieldList
    | ProcessKill
    | SetOption
    | StatementPrepare
    | StatementExecute
    | StatementSendLongData
    | StatementClose
    | StatementReset
    | StatementFetch
    | StatementBulkExecute
    | ChangeUser
    | RegisterSlave
    | BinlogDump
)

_SIMPLE = frozenset(
    (
        Command.QUIT,
        Command.STATISTICS,
        Command.PROCESS_INFO,
        Command.DEBUG,
        Command.PING,
        Command.RESET_CONNECTION,
    )
)


def parse_command(payload: bytes, capabilities: int) -> AnyCommand:
    """Parse a client's command packet.

    Args:
        payload: the whole logical payload.
        capabilities: the capability flags negotiated for the connection.

    Raises:
        RemoteProtocolError: the packet is malformed (1835), or the command is unknown (1047).
    """
    buffer = PacketBuffer(payload)
    number = buffer.uint8()
    match number:
        case Command.QUERY:
            return Query(buffer.rest())
        case Command.STMT_EXECUTE:
            return StatementExecute(buffer.uint32(), buffer.uint8(), buffer.uint32(), buffer.rest())
        case Command.STMT_PREPARE:
            return StatementPrepare(buffer.rest())
        case Command.STMT_CLOSE:
            return StatementClose(buffer.uint32())
        case Command.STMT_RESET:
            return StatementReset(buffer.uint32())
        case Command.STMT_FETCH:
            return StatementFetch(buffer.uint32(), buffer.uint32())
        case Command.STMT_SEND_LONG_DATA:
            return StatementSendLongData(buffer.uint32(), buffer.uint16(), buffer.rest())
        case Command.STMT_BULK_EXECUTE:
            return StatementBulkExecute(buffer.uint32(), buffer.uint16(), buffer.rest())
        case Command.INIT_DB:
            return InitDatabase(buffer.rest())
        case Command.FIELD_LIST:
            return FieldList(buffer.null_terminated(), buffer.rest())
        case Command.PROCESS_KILL:
            return ProcessKill(buffer.uint32())
        case Command.SET_OPTION:
            return SetOption(buffer.uint16())
        case Command.CHANGE_USER:
            return _parse_change_user(buffer, capabilities)
        case Command.REGISTER_SLAVE:
            return _parse_register_slave(buffer)
        case Command.BINLOG_DUMP:
            return BinlogDump.parse(payload)
        case _ if number in _SIMPLE:
            return Simple(Command(number))
        case _:
            raise RemoteProtocolError(
                f"unknown command 0x{number:02x}", errno=Errno.UNKNOWN_COM_ERROR, sqlstate="08S01"
            )


def _parse_change_user(buffer: PacketBuffer, capabilities: int) -> ChangeUser:
    user = buffer.null_terminated()
    auth_data = buffer.take(buffer.uint8())
    database = buffer.null_terminated()
    collation = buffer.uint16() if buffer.remaining >= 2 else 0
    plugin = b""
    attributes: dict[bytes, bytes] = {}
    if capabilities & Capability.PLUGIN_AUTH and buffer.remaining:
        plugin = buffer.null_terminated_or_rest()
    if capabilities & Capability.CONNECT_ATTRS and buffer.remaining:
        attributes = parse_attributes(buffer)
    return ChangeUser(
        user=user,
        auth_response=auth_data,
        database=database,
        collation=collation,
        plugin=plugin,
        attributes=attributes,
    )


def _parse_register_slave(buffer: PacketBuffer) -> RegisterSlave:
    server_id = buffer.uint32()
    host, user, password = (buffer.take(buffer.uint8()) for _ in range(3))
    port, rank, master_id = buffer.uint16(), buffer.uint32(), buffer.uint32()
    return RegisterSlave(
        server_id=server_id,
        host=host,
        user=user,
        password=password,
        port=port,
        rank=rank,
        master_id=master_id,
    )
