"""This module implements the server's side of a login, for tests that respond to clients themselves."""

import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from wolfscale.mysql.auth import new_salt, sha1_from_response
from wolfscale.mysql.constants import NATIVE_PASSWORD, UTF8MB4_GENERAL_CI, Capability, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.framing import DEFAULT_MAX_PAYLOAD_BYTES
from wolfscale.mysql.handshake import (
    Greeting,
    build_auth_switch,
    build_greeting,
    is_tls_request,
    parse_handshake_response,
)
from wolfscale.mysql.results import Ok, build_error, build_ok
from wolfscale.mysql.transport import PacketStream

LOGIN_PAYLOAD_BYTES = 1 << 17
"""An unauthenticated client may send a packet of at most this size, connection attributes included."""

SERVER_CAPABILITIES = int(
    Capability.MYSQL
    | Capability.FOUND_ROWS
    | Capability.LONG_FLAG
    | Capability.CONNECT_WITH_DB
    | Capability.IGNORE_SPACE
    | Capability.PROTOCOL_41
    | Capability.INTERACTIVE
    | Capability.TRANSACTIONS
    | Capability.SECURE_CONNECTION
    | Capability.MULTI_RESULTS
    | Capability.PS_MULTI_RESULTS
    | Capability.PLUGIN_AUTH
    | Capability.CONNECT_ATTRS
    | Capability.PLUGIN_AUTH_LENENC_CLIENT_DATA
    | Capability.DEPRECATE_EOF
)
"""A server can announce these capabilities if `wolfscale.mysql` builds all its responses."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedIn:
    """This record describes a client that has authenticated.

    Attributes:
        capabilities: the capability flags that both sides have.
        sha1_password: SHA1(password), which opens further connections as that user; None for an account
            without a password.
        attributes: the client's connection attributes.
    """

    user: bytes
    database: bytes
    capabilities: int
    collation: int
    sha1_password: bytes | None
    attributes: Mapping[bytes, bytes]


async def accept_login(
    packets: PacketStream,
    *,
    double_hashes: Callable[[bytes], Awaitable[Sequence[bytes]]],
    server_version: str,
    connection_id: int,
    capabilities: int = SERVER_CAPABILITIES,
    tls: ssl.SSLContext | None = None,
) -> LoggedIn:
    """Greet a client, check its password, and respond with OK.

    A client that uses another plugin is asked to switch to mysql_native_password. The caller must apply a
    timeout to the login, and close the stream if this function raises.

    Args:
        packets: a stream on which nothing was sent or read yet.
        double_hashes: a function that returns SHA1(SHA1(password)) for each account with a user name. It
            gives b"" for an account without a password, and no hashes for an unknown name.
        server_version: the version that the client sees; MariaDB itself greets with the prefix "5.5.5-".
        connection_id: the connection id that the client sees.
        capabilities: the capability flags to announce; SSL is added if `tls` is given.
        tls: the context with which TLS is offered; None offers no TLS.

    Raises:
        RemoteProtocolError: the login was refused, and the client was sent the error: 1043 for a bad
            handshake, 1045 for a wrong password.
        ConnectionLost: the client went away.
    """
    if tls is not None:
        capabilities |= Capability.SSL
    packets.max_payload_bytes = LOGIN_PAYLOAD_BYTES
    salt = new_salt()
    greeting = Greeting(
        server_version=server_version,
        connection_id=connection_id,
        salt=salt,
        capabilities=capabilities,
        collation=UTF8MB4_GENERAL_CI,
        status=int(Status.AUTOCOMMIT),
    )
    try:
        await packets.write(build_greeting(greeting), sequence=0)
        payload = await packets.read()
        if is_tls_request(payload):
            if tls is None:
                raise RemoteProtocolError(
                    "bad handshake: TLS was not offered", errno=Errno.HANDSHAKE_ERROR, sqlstate="08S01"
                )
            await packets.start_tls(tls, server_side=True)
            payload = await packets.read()
        response = parse_handshake_response(payload)
        auth_data = response.auth_response
        if response.capabilities & Capability.PLUGIN_AUTH and response.plugin != NATIVE_PASSWORD.encode():
            await packets.write(build_auth_switch(NATIVE_PASSWORD, salt))
            auth_data = await packets.read()
        sha1_password = _sha1_password(auth_data, salt, await double_hashes(response.user), response.user)
    except RemoteProtocolError as error:
        await packets.write(build_error(error.errno, error.sqlstate, str(error)))
        raise
    shared = response.capabilities & capabilities
    await packets.write(build_ok(Ok(), shared))
    packets.max_payload_bytes = DEFAULT_MAX_PAYLOAD_BYTES
    return LoggedIn(
        user=response.user,
        database=response.database,
        capabilities=shared,
        collation=response.collation,
        sha1_password=sha1_password,
        attributes=response.attributes,
    )


def _sha1_password(
    auth_data: bytes, salt: bytes, double_hashes: Sequence[bytes], user: bytes
) -> bytes | None:
    auth_data = (
        auth_data.rstrip(b"\0") if len(auth_data) == 1 else auth_data
    )  # some clients send a NUL for no password
    for double_hash in double_hashes:
        if not double_hash and not auth_data:
            return None
        sha1_password = sha1_from_response(auth_data, salt, double_hash)
        if sha1_password is not None:
            return sha1_password
    using = "YES" if auth_data else "NO"
    raise RemoteProtocolError(
        f"Access denied for user '{user.decode(errors='replace')}' (using password: {using})",
        errno=Errno.ACCESS_DENIED_ERROR,
        sqlstate="28000",
    )
