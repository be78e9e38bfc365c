"""These functions log in on a session's further connections, with the credentials of its client."""

import contextlib
import functools

import trio

from wolfscale.mysql.auth import scramble
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, UTF8MB4_GENERAL_CI, Capability, Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.handshake import (
    AuthSwitch,
    HandshakeResponse,
    build_handshake_response,
    parse_auth_switch,
    parse_greeting,
)
from wolfscale.mysql.proxy_protocol import build_v1
from wolfscale.mysql.results import EOF_HEADER
from wolfscale.mysql.session_reset import expect_ok, queue_change_user, read_change_user
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES, BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.pool import PooledConnection
from wolfscale.proxy.backend.server_tls import begin_tls

CLEAR_TEXT = frozenset({"dialog", "mysql_clear_password"})
"""These client plugins send the password itself, terminated by a NUL byte."""

_LAST_OF_LOGIN = 0xFF
"""The handshake response has one byte for the collation id, so higher ids need COM_CHANGE_USER."""
_FROM_LOOPBACK = build_v1(("127.0.0.1", 1))
_ABANDON_SECONDS = 0.1


async def abandon_login(packets: PacketStream) -> None:
    """Close a server's connection in the middle of a login, without blaming the client's host.

    MariaDB counts a broken handshake towards the host's `max_connect_errors`, and a wrong auth response
    towards the account's `max_password_errors`. But it takes another PROXY header in place of any packet of
    a login, and counts nothing for 127.0.0.1. No packet may follow, since it would come from that address.
    """
    with trio.move_on_after(_ABANDON_SECONDS, shield=True), contextlib.suppress(ConnectionLost):
        await packets.send_raw(_FROM_LOOPBACK)
    await packets.aclose_forcefully()


async def log_in(
    stream: trio.abc.Stream, credentials: Credentials, *, leader: bool, term: int
) -> BackendConnection:
    """Log in as the client's user on a stream whose PROXY header has been sent.

    Raises:
        ServerError: the server refused, because the account or its password has changed meanwhile.
        ConnectionLost: the server went away.
        RemoteProtocolError: the server speaks another protocol, or wants another plugin.
    """
    packets = PacketStream(stream, receive_bytes=RECEIVE_BYTES)
    try:
        greeting = parse_greeting(await packets.read())
        response = credentials.response
        # Without one of the client's capabilities, this server would send packets in another format.
        missing = response.capabilities & ~greeting.capabilities & ~int(Capability.MYSQL)
        if missing & ~int(Capability.CONNECT_WITH_DB | Capability.CONNECT_ATTRS):
            raise RemoteProtocolError(f"the server {greeting.server_version} lacks capabilities {missing:#x}")
        sha1 = credentials.sha1_password
        auth_response = scramble(sha1, greeting.salt) if sha1 else b""
        encrypted = await begin_tls(packets, greeting, response) if credentials.tls else 0
        is_named_later = response.collation > _LAST_OF_LOGIN
        handshake_response = HandshakeResponse(
            capabilities=response.capabilities | encrypted,
            user=response.user,
            auth_response=auth_response,
            database=b"",
            plugin=NATIVE_PASSWORD.encode(),
            max_packet_bytes=response.max_packet_bytes,
            collation=UTF8MB4_GENERAL_CI if is_named_later else response.collation,
            attributes=response.attributes,
        )
        # A server that rejects the client's host has already sent its error and stopped reading.
        with contextlib.suppress(ConnectionLost):
            await packets.write(build_handshake_response(handshake_response))
        await _finish(packets, credentials)
    except BaseException:
        await abandon_login(packets)
        raise
    try:
        if is_named_later:
            await _change_user(packets, credentials)
        connection = BackendConnection(
            packets,
            capabilities=response.capabilities,
            status=2,
            connection_id=greeting.connection_id,
            term=term,
            leader=leader,
            server_version=greeting.server_version,
        )
        await connection.setup(_of_login(response.capabilities) if is_named_later else ())
    except BaseException:
        await packets.aclose_forcefully()
        raise
    return connection


async def log_in_again(
    pooled: PooledConnection, credentials: Credentials, *, database: bytes = b""
) -> tuple[BackendConnection, bytes]:
    """Log in on a pooled connection with COM_CHANGE_USER.

    Args:
        pooled: a pooled connection that fits the client.
        credentials: the client's credentials.
        database: the default schema, in the client's character set; empty for none.

    Returns:
        The connection, and the OK packet that ended the login.

    Raises: as `log_in`, and `ConnectionLost` if the connection differs from a new one. It is closed then.
    """
    packets, challenge, sha1 = (
        pooled.connection.packets,
        pooled.connection.challenge,
        credentials.sha1_password,
    )
    again = pooled.connection.for_next_session()
    ok = b""

    async def read_login() -> None:
        nonlocal ok
        ok = ok or await read_change_user(packets, challenge)
        if database:
            ok = expect_ok(await packets.read())

    try:
        if challenge and sha1:
            # The server repeats its challenge, so everything can go at once, which saves two round trips.
            queue_change_user(packets, _change_of_user(credentials), sha1, challenge)
        else:
            ok, again.challenge = await _change_user(packets, credentials)
        if database:
            # The schema is not sent in COM_CHANGE_USER, after whose failure the server sleeps for a second.
            packets.queue(bytes((Command.INIT_DB,)) + database, sequence=0)
        settings = _of_login(credentials.response.capabilities)
        await again.setup(settings, log_in=read_login, identity=pooled.identity)
    except BaseException:
        await packets.aclose_forcefully()
        raise
    return again, ok


@functools.lru_cache(maxsize=16)
def _of_login(capabilities: int) -> tuple[bytes, ...]:
    """Build the SETs for client options that a server applies at login but not at COM_CHANGE_USER."""
    options = (
        (Capability.IGNORE_SPACE, b"sql_mode=CONCAT(@@sql_mode,',IGNORE_SPACE')"),
        (Capability.INTERACTIVE, b"wait_timeout=@@interactive_timeout"),
    )
    return tuple(
        b"%cSET SESSION %b" % (Command.QUERY, setting) for option, setting in options if capabilities & option
    )


def _change_of_user(credentials: Credentials) -> ChangeUser:
    """Build a COM_CHANGE_USER without an auth response, so that the server sends its challenge."""
    response = credentials.response
    return ChangeUser(
        user=response.user,
        collation=response.collation,
        plugin=NATIVE_PASSWORD.encode(),
        attributes=response.attributes,
    )


async def _change_user(packets: PacketStream, credentials: Credentials) -> tuple[bytes, bytes]:
    """Log in as the client's user with COM_CHANGE_USER, and return the result of `_finish`."""
    await packets.command(_change_of_user(credentials).build())
    return await _finish(packets, credentials)


async def _finish(packets: PacketStream, credentials: Credentials) -> tuple[bytes, bytes]:
    """Respond to the server's auth switch, if it sends one, and read the OK packet.

    Returns:
        The OK packet, and the mysql_native_password challenge if the server sent one.
    """
    payload = await packets.read()
    challenge = b""
    if payload[:1] == bytes((EOF_HEADER,)):
        switch = parse_auth_switch(payload)
        challenge = switch.salt if switch.plugin == NATIVE_PASSWORD else b""
        await packets.write(_auth_response_to(switch, credentials))
        payload = await packets.read()
    return expect_ok(payload), challenge


def _auth_response_to(switch: AuthSwitch, credentials: Credentials) -> bytes:
    if switch.plugin == NATIVE_PASSWORD:
        sha1 = credentials.sha1_password
        return scramble(sha1, switch.salt) if sha1 else b""
    if switch.plugin in CLEAR_TEXT and credentials.clear_password is not None:
        return credentials.clear_password + b"\0"
    raise RemoteProtocolError(f"the server now asks for the authentication plugin {switch.plugin}")
