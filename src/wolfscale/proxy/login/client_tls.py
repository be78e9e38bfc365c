"""The proxy terminates its clients' TLS: it offers or requires TLS, and switches to it during a login."""

import ssl
from collections.abc import Callable
from dataclasses import dataclass

import trio

from wolfscale.host.net.streams import NonblockingStream, start_tls
from wolfscale.host.security.expiry import Renewable
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.compression import CompressedStream


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientTls:
    """The proxy offers TLS to clients with these settings.

    Attributes:
        context: the server-side context with the certificate.
        required: clients that do not ask for TLS are turned away.
        given: the operator's certificate, which is refreshed before each handshake.
        fingerprint: a function that returns the current certificate's SHA-256, or b"" if it is unknown.
    """

    context: ssl.SSLContext
    required: bool = False
    given: Renewable | None = None
    fingerprint: Callable[[], bytes] = bytes


class InsecureTransport(ProxyError):
    """The client did not ask for TLS, which this proxy or MariaDB requires (3159)."""

    def __init__(self, *, offered: bool = True) -> None:
        remedy = (
            "Connect with TLS (mariadb --ssl; [proxy] require_tls)"
            if offered
            else "This proxy offers no TLS: set tls = true in its [proxy]"
        )
        super().__init__(
            Errno.SECURE_TRANSPORT_REQUIRED,
            "08004",
            "Connections using insecure transport are prohibited while --require_secure_transport=ON. "
            + remedy,
            fatal=True,
        )


async def secure(client: PacketStream, tls: ClientTls, *, tls_1_3_only: bool) -> bytes:
    """Run the TLS handshake with a client that has asked for TLS.

    All bytes after the client's request go to TLS. So a packet that an attacker injects before the handshake
    breaks the handshake, and is never read as the client's.

    Returns:
        The fingerprint of the certificate that the client was shown.

    Raises:
        ConnectionLost: the handshake failed.
    """
    if tls.given is not None:
        await tls.given.refresh()
    tls.context.minimum_version = ssl.TLSVersion.TLSv1_3 if tls_1_3_only else ssl.TLSVersion.TLSv1_2
    stream, fingerprint = client.stream, tls.fingerprint()
    if not isinstance(stream, NonblockingStream):
        await client.start_tls(tls.context, server_side=True)
        return fingerprint
    try:
        client.stream = await start_tls(stream, tls.context, server_side=True, first=client.take_buffered())
    except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
        raise ConnectionLost(f"the TLS handshake failed: {error}") from error
    return fingerprint


def is_secure(client: PacketStream) -> bool:
    """Return whether the connection between client and proxy is encrypted."""
    stream = client.stream
    if isinstance(stream, CompressedStream):
        stream = stream.inner
    if isinstance(stream, NonblockingStream):
        return stream.socket is not stream.plain_socket or isinstance(stream.socket, ssl.SSLSocket)
    return isinstance(stream, trio.SSLStream)
