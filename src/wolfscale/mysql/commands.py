"""This module builds the commands that change the user or start a replica, and parses a client's.

Names stay bytes, in the connection's character set.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar

from wolfscale.mysql.buffer import PacketBuffer, lenenc_bytes
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import LocalProtocolError
from wolfscale.mysql.handshake import build_attributes, parse_attributes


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

    @classmethod
    def parse(cls, payload: bytes, capabilities: int) -> ChangeUser:
        """Parse the COM_CHANGE_USER payload; a malformed one raises `RemoteProtocolError`."""
        buffer = PacketBuffer(payload, 1)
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
        return cls(
            user=user,
            auth_response=auth_data,
            database=database,
            collation=collation,
            plugin=plugin,
            attributes=attributes,
        )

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
