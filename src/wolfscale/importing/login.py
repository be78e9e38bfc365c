"""This module logs in to a server outside the cluster, which may want TLS or MySQL's default plugin."""

import hashlib
import socket
import ssl

import trio

from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.client import ATTRIBUTES, Connection
from wolfscale.mysql.constants import NATIVE_PASSWORD, Capability
from wolfscale.mysql.errors import LocalProtocolError
from wolfscale.mysql.handshake import (
    HandshakeResponse,
    build_handshake_response,
    build_tls_request,
    parse_auth_switch,
    parse_greeting,
)
from wolfscale.mysql.results import EOF_HEADER, ERROR_HEADER, OK_HEADER, parse_error
from wolfscale.mysql.transport import PacketStream

CAPABILITIES = int(
    Capability.MYSQL
    | Capability.LONG_FLAG
    | Capability.PROTOCOL_41
    | Capability.TRANSACTIONS
    | Capability.SECURE_CONNECTION
    | Capability.MULTI_RESULTS
    | Capability.PLUGIN_AUTH
    | Capability.CONNECT_ATTRS
)
"""Every client program has these capabilities, so one can take the connection over."""

_SHA2 = "caching_sha2_password"
_SEND_PASSWORD = b"\x01\x04"
_KEEPALIVE = {socket.TCP_KEEPIDLE: 10, socket.TCP_KEEPINTVL: 5, socket.TCP_KEEPCNT: 4}


async def log_in(host: str, port: int, user: str, password: str, tls: ssl.SSLContext | None) -> Connection:
    """Connect to a MariaDB or MySQL server, and log in.

    Raises:
        OSError, ConnectionLost: the server cannot be reached, or TLS has failed.
        ServerError: the server refused the login.
        LocalProtocolError: the server lacks TLS, or the account's plugin cannot be used.
        RemoteProtocolError: another kind of server listens there.
    """
    stream = await trio.open_tcp_stream(host, port)
    packets = PacketStream(stream)
    try:
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _KEEPALIVE.items():
            stream.setsockopt(socket.IPPROTO_TCP, option, value)
        greeting = parse_greeting(await packets.read())
        capabilities = CAPABILITIES & (greeting.capabilities | Capability.MYSQL)
        if tls is not None:
            if not greeting.capabilities & Capability.SSL:
                raise LocalProtocolError("it offers no TLS")
            capabilities |= Capability.SSL
            await packets.write(build_tls_request(capabilities))
            await packets.start_tls(tls, server_side=False, server_hostname=host)
        response = HandshakeResponse(
            capabilities=capabilities,
            user=user.encode(),
            answer=_auth_response(NATIVE_PASSWORD, password, greeting.salt),
            attributes=ATTRIBUTES,
        )
        await packets.write(build_handshake_response(response))
        await _authenticate(packets, password, has_tls=tls is not None)
    except BaseException:
        await packets.aclose_forcefully()
        raise
    return Connection(packets, greeting, int(capabilities))


async def _authenticate(packets: PacketStream, password: str, *, has_tls: bool) -> None:
    while (payload := await packets.read())[:1] != bytes((OK_HEADER,)):
        if payload[:1] == bytes((ERROR_HEADER,)):
            raise parse_error(payload)
        if payload[:1] == bytes((EOF_HEADER,)):
            switch = parse_auth_switch(payload)
            # Without TLS this plugin works only from the server's cache, which a restart empties.
            if switch.plugin == _SHA2 and not has_tls:
                raise LocalProtocolError(f"the account has the plugin {_SHA2}, which needs --tls")
            await packets.write(_auth_response(switch.plugin, password, switch.salt))
        elif payload == _SEND_PASSWORD and has_tls:
            await packets.write(password.encode() + b"\0")


def _auth_response(plugin: str, password: str, salt: bytes) -> bytes:
    if plugin not in (NATIVE_PASSWORD, _SHA2):
        raise LocalProtocolError(f"the account has the plugin {plugin}; use one with {NATIVE_PASSWORD}")
    if not password:
        return b""
    if plugin == NATIVE_PASSWORD:
        return scramble(sha1_of_password(password), salt)
    once = hashlib.sha256(password.encode()).digest()
    mask = hashlib.sha256(hashlib.sha256(once).digest() + salt).digest()
    return bytes(left ^ right for left, right in zip(once, mask, strict=True))
