"""This module logs in to a server outside the cluster, which may want TLS or MySQL's default plugin."""

import socket
import ssl

import trio

from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import UTF8MB4_GENERAL_CI, Capability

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
"""MySQL and MariaDB both have these capabilities, and mean the same by them."""

_KEEPALIVE = {socket.TCP_KEEPIDLE: 10, socket.TCP_KEEPINTVL: 5, socket.TCP_KEEPCNT: 4}


async def log_in(
    host: str,
    port: int,
    user: str,
    password: str,
    tls: ssl.SSLContext | None,
    collation: int = UTF8MB4_GENERAL_CI,
) -> Connection:
    """Connect to a MariaDB or MySQL server, and log in; a host that begins with a slash is a unix socket.

    Raises:
        OSError, ConnectionLost: the server cannot be reached, or TLS has failed.
        ServerError: the server refused the login.
        LocalProtocolError: the server lacks TLS, or the account's plugin cannot be used.
        RemoteProtocolError: another kind of server listens there.
    """
    if host.startswith("/"):
        return await Connection.connect(
            user=user, password=password, socket_path=host, capabilities=CAPABILITIES, collation=collation
        )
    stream = await trio.open_tcp_stream(host, port)
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE.items():
        stream.setsockopt(socket.IPPROTO_TCP, option, value)
    return await Connection.connect(
        user=user,
        password=password,
        host=host,
        capabilities=CAPABILITIES,
        stream=stream,
        tls=tls,
        collation=collation,
    )
