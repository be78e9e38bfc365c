"""The proxy uses TLS towards MariaDB for accounts that require it, since MariaDB checks its own side."""

import ssl

import trio

from wolfscale.host.net.streams import NonblockingStream, start_tls
from wolfscale.host.net.tls import TlsSocket
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.handshake import Greeting, HandshakeResponse, build_tls_request
from wolfscale.mysql.transport import PacketStream


def _unverified() -> ssl.SSLContext:
    """Return a TLS context that verifies nothing: the path is a unix socket or an authenticated link."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def begin_tls(packets: PacketStream, greeting: Greeting, response: HandshakeResponse) -> int:
    """Switch a server connection to TLS if the server supports it, for an account that requires TLS.

    Returns:
        The capability flag to add to the handshake response, or 0 without TLS.

    Raises:
        ConnectionLost: the server is gone, or the TLS handshake failed.
    """
    if not greeting.capabilities & Capability.SSL:
        return 0
    await packets.write(
        build_tls_request(response.capabilities, response.max_packet_bytes, response.collation)
    )
    stream = packets.stream
    if isinstance(stream, NonblockingStream) and not isinstance(stream.socket, TlsSocket):
        try:
            packets.stream = await start_tls(stream, _unverified(), server_side=False)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise ConnectionLost(f"MariaDB's TLS handshake failed: {error}") from error
    else:
        await packets.start_tls(_unverified(), server_side=False)
    return int(Capability.SSL)
