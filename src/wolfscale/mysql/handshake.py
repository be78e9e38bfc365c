"""This module parses and builds login packets: greeting, handshake response, TLS request and auth switch.

Layouts: MariaDB documentation, "Connecting"; sql/sql_acl.cc (send_server_handshake_packet,
parse_client_handshake_packet). A client's bytes are untrusted until it has logged in: lengths are limited by
the packet, and connection attributes by `MAX_ATTRIBUTES_BYTES`.
"""

import functools
import struct
from collections.abc import Mapping

import msgspec

from wolfscale.mysql.buffer import PacketBuffer, lenenc_bytes, lenenc_int
from wolfscale.mysql.character_sets import codec_of_collation
from wolfscale.mysql.constants import NATIVE_PASSWORD, SALT_BYTES, UTF8MB4_GENERAL_CI, Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.results import parse_error

MAX_ATTRIBUTES_BYTES = 1 << 16
"""MariaDB ignores connection attributes longer than this (performance_schema's limit is far lower)."""

PROTOCOL_VERSION = 10
_RESPONSE_HEAD = struct.Struct("<IIB19sI")
_GREETING_MIDDLE = struct.Struct("<I8sxHBHHB6xI12sx")
"""These fields of the greeting run from the connection id to the end of the challenge."""
_CLIENTS = 16
"""The connection attributes of this many clients are cached; each may take `MAX_ATTRIBUTES_BYTES`."""


class Greeting(msgspec.Struct, frozen=True, kw_only=True):
    """The greeting is the first packet that a server sends on a new connection.

    Attributes:
        server_version: the version string, e.g. "10.11.19-MariaDB-log"; MariaDB's prefix "5.5.5-" is kept.
        connection_id: the server's thread id.
        salt: the challenge, 20 bytes.
        capabilities: all capability flags of the server, including MariaDB's extended flags.
        collation: the low byte of the default collation's id.
        status: the server status flags.
        plugin: the authentication plugin that the challenge is meant for.
    """

    server_version: str
    connection_id: int
    salt: bytes
    capabilities: int
    collation: int = UTF8MB4_GENERAL_CI
    status: int = 2
    plugin: str = NATIVE_PASSWORD


def build_greeting(greeting: Greeting) -> bytes:
    """Build the payload of a server's greeting, which is sent with sequence number 0."""
    if len(greeting.salt) != SALT_BYTES:
        raise LocalProtocolError(f"a salt has {SALT_BYTES} bytes, not {len(greeting.salt)}")
    capabilities = greeting.capabilities
    extended = capabilities >> 32 if not capabilities & Capability.MYSQL else 0
    middle = _GREETING_MIDDLE.pack(
        greeting.connection_id & 0xFFFFFFFF,
        greeting.salt[:8],
        capabilities & 0xFFFF,
        greeting.collation & 0xFF,
        greeting.status,
        capabilities >> 16 & 0xFFFF,
        SALT_BYTES + 1,
        extended,
        greeting.salt[8:],
    )
    version, plugin = greeting.server_version.encode(), greeting.plugin.encode()
    return b"%c%b\0%b%b\0" % (PROTOCOL_VERSION, version, middle, plugin)


def parse_greeting(payload: bytes) -> Greeting:
    """Parse a server's greeting.

    Raises:
        ServerError: the server refused the connection instead (too many connections, host not allowed).
        RemoteProtocolError: the peer is not a MariaDB or MySQL server of this protocol version.
    """
    buffer = PacketBuffer(payload)
    version = buffer.uint8()
    if version == 0xFF:
        raise parse_error(payload)
    if version != PROTOCOL_VERSION:
        raise RemoteProtocolError(f"the server speaks protocol version {version}, not {PROTOCOL_VERSION}")
    server_version = buffer.null_terminated().decode(errors="replace")
    connection_id = buffer.uint32()
    salt = buffer.take(8)
    buffer.take(1)
    capabilities = buffer.uint16()
    collation = buffer.uint8()
    status = buffer.uint16()
    capabilities |= buffer.uint16() << 16
    buffer.take(1)
    buffer.take(6)
    extended = buffer.uint32()
    if not capabilities & Capability.MYSQL:
        capabilities |= extended << 32
    if not capabilities & Capability.SECURE_CONNECTION:
        raise RemoteProtocolError("the server knows only the login of MySQL 4.0")
    salt += buffer.take(SALT_BYTES - 8)
    buffer.take(1)
    plugin = NATIVE_PASSWORD
    if capabilities & Capability.PLUGIN_AUTH:
        plugin = buffer.null_terminated_or_rest().decode(errors="replace")
    return Greeting(
        server_version=server_version,
        connection_id=connection_id,
        salt=salt,
        capabilities=capabilities,
        collation=collation,
        status=status,
        plugin=plugin,
    )


class HandshakeResponse(msgspec.Struct, frozen=True, kw_only=True):
    """A client sends the handshake response after the server's greeting, to log in.

    Names are bytes in the client's character set; `text` decodes them.

    Attributes:
        capabilities: the capability flags that the client requests, including MariaDB's extended flags.
        max_packet_bytes: the longest packet that the client accepts.
        collation: the id of the client's collation; one byte is sent, and MariaDB reads no more at a login.
        user: the user name.
        auth_response: the auth response to the greeting's challenge; empty means no password.
        database: the default schema; empty means none.
        plugin: the plugin that computed the auth response; empty if the client names none.
        attributes: the connection attributes, in the order in which they were sent.
    """

    capabilities: int
    user: bytes
    auth_response: bytes = b""
    database: bytes = b""
    plugin: bytes = NATIVE_PASSWORD.encode()
    max_packet_bytes: int = 1 << 30
    collation: int = UTF8MB4_GENERAL_CI
    attributes: Mapping[bytes, bytes] = msgspec.field(default_factory=dict)

    def text(self, name: bytes) -> str:
        """Decode a name from the client's character set."""
        return name.decode(codec_of_collation(self.collation), "replace")

    @property
    def user_name(self) -> str:
        """Return the user name, decoded from the client's character set."""
        return self.text(self.user)


def build_handshake_response(response: HandshakeResponse) -> bytes:
    """Build the payload of a client's handshake response.

    Raises:
        LocalProtocolError: a field cannot be encoded with the given capabilities.
    """
    capabilities = response.capabilities
    parts = [_response_head(capabilities, response.max_packet_bytes, response.collation)]
    parts.append(response.user + b"\0")
    if capabilities & Capability.PLUGIN_AUTH_LENENC_CLIENT_DATA:
        parts.append(lenenc_bytes(response.auth_response))
    elif len(response.auth_response) < 256:
        parts.append(bytes((len(response.auth_response),)) + response.auth_response)
    else:
        raise LocalProtocolError("an answer of 256 bytes or more needs PLUGIN_AUTH_LENENC_CLIENT_DATA")
    if capabilities & Capability.CONNECT_WITH_DB:
        parts.append(response.database + b"\0")
    if capabilities & Capability.PLUGIN_AUTH:
        parts.append(response.plugin + b"\0")
    if capabilities & Capability.CONNECT_ATTRS:
        parts.append(build_attributes(response.attributes))
    return b"".join(parts)


def build_tls_request(capabilities: int, max_packet_bytes: int = 1 << 30, collation: int = 45) -> bytes:
    """Build the short SSL request packet after which a client starts TLS."""
    return _response_head(capabilities | Capability.SSL, max_packet_bytes, collation)


def _response_head(capabilities: int, max_packet_bytes: int, collation: int) -> bytes:
    extended = capabilities >> 32 if not capabilities & Capability.MYSQL else 0
    return _RESPONSE_HEAD.pack(
        capabilities & 0xFFFFFFFF, max_packet_bytes, collation & 0xFF, bytes(19), extended
    )


def is_tls_request(payload: bytes) -> bool:
    """Return whether a client's first packet is a request for TLS rather than a login."""
    return len(payload) >= 4 and len(payload) <= _RESPONSE_HEAD.size and bool(payload[1] & 0x08)


def parse_handshake_response(payload: bytes) -> HandshakeResponse:
    """Parse a client's handshake response.

    Raises:
        RemoteProtocolError: the packet is malformed, or the client predates MySQL 4.1 (1043, as in MariaDB).
    """
    try:
        return _parse_handshake_response(PacketBuffer(payload))
    except RemoteProtocolError as error:
        raise RemoteProtocolError(
            f"bad handshake: {error}", errno=Errno.HANDSHAKE_ERROR, sqlstate="08S01"
        ) from error


def _parse_handshake_response(buffer: PacketBuffer) -> HandshakeResponse:
    capabilities = buffer.uint32()
    if not capabilities & Capability.PROTOCOL_41 or not capabilities & Capability.SECURE_CONNECTION:
        raise RemoteProtocolError("the client knows only the protocol before MySQL 4.1")
    max_packet_bytes = buffer.uint32()
    collation = buffer.uint8()
    buffer.take(19)
    extended = buffer.uint32()
    if not capabilities & Capability.MYSQL:
        capabilities |= extended << 32
    user = buffer.null_terminated()
    if capabilities & Capability.PLUGIN_AUTH_LENENC_CLIENT_DATA:
        auth_data = buffer.lenenc_bytes()
    else:
        auth_data = buffer.take(buffer.uint8())
    # Clients set these bits and then leave the fields out (PyMySQL does for the database), so the end of
    # the packet is the end of the list: MariaDB is as lenient.
    database = plugin = b""
    attributes: dict[bytes, bytes] = {}
    if capabilities & Capability.CONNECT_WITH_DB and buffer.remaining:
        database = buffer.null_terminated_or_rest()
    if capabilities & Capability.PLUGIN_AUTH and buffer.remaining:
        plugin = buffer.null_terminated_or_rest()
    if capabilities & Capability.CONNECT_ATTRS and buffer.remaining:
        attributes = parse_attributes(buffer)
    return HandshakeResponse(
        capabilities=capabilities,
        user=user,
        auth_response=auth_data,
        database=database,
        plugin=plugin,
        max_packet_bytes=max_packet_bytes,
        collation=collation,
        attributes=attributes,
    )


def parse_attributes(buffer: PacketBuffer) -> dict[bytes, bytes]:
    """Parse connection attributes, which are a length in bytes followed by pairs of strings."""
    length = buffer.lenenc_int()
    if length > MAX_ATTRIBUTES_BYTES:
        raise RemoteProtocolError(f"{length} bytes of connection attributes, at most {MAX_ATTRIBUTES_BYTES}")
    return dict(_read_pairs(buffer.take(length)))


# A client that connects for each request sends the same attributes each time.
@functools.lru_cache(maxsize=_CLIENTS)
def _read_pairs(data: bytes) -> Mapping[bytes, bytes]:
    pairs = PacketBuffer(data)
    attributes = {}
    while pairs.remaining:
        name = pairs.lenenc_bytes()
        attributes[name] = pairs.lenenc_bytes()
    return attributes


def build_attributes(attributes: Mapping[bytes, bytes]) -> bytes:
    """Encode connection attributes, preceded by their total length."""
    return _build_pairs(tuple(attributes.items()))


@functools.lru_cache(maxsize=_CLIENTS)
def _build_pairs(items: tuple[tuple[bytes, bytes], ...]) -> bytes:
    pairs = b"".join(lenenc_bytes(name) + lenenc_bytes(value) for name, value in items)
    return lenenc_int(len(pairs)) + pairs


class AuthSwitch(msgspec.Struct, frozen=True, kw_only=True):
    """An auth switch request asks the client to use another plugin, and carries that plugin's challenge."""

    plugin: str
    data: bytes

    @property
    def salt(self) -> bytes:
        """Return the challenge without its terminating NUL byte."""
        return self.data[:SALT_BYTES]


def build_auth_switch(plugin: str, salt: bytes) -> bytes:
    """Build the payload of an auth switch request, to which the client replies with a bare auth response."""
    return b"\xfe" + plugin.encode() + b"\0" + salt + b"\0"


def parse_auth_switch(payload: bytes) -> AuthSwitch:
    """Parse an auth switch request.

    Raises:
        RemoteProtocolError: the packet is malformed, or asks for a MySQL 4.0 password (a lone 0xFE).
    """
    buffer = PacketBuffer(payload)
    if buffer.uint8() != 0xFE:
        raise RemoteProtocolError("not an authentication switch request")
    if not buffer.remaining:
        raise RemoteProtocolError("the server asks for a password of MySQL 4.0; give the account a new one")
    plugin = buffer.null_terminated().decode(errors="replace")
    return AuthSwitch(plugin=plugin, data=buffer.rest())
