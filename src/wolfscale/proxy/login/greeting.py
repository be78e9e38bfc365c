"""Greeting a client, up to what it answers."""

from msgspec.structs import replace

from wolfscale.mysql.constants import Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.handshake import (
    Greeting,
    HandshakeResponse,
    build_greeting,
    is_tls_request,
    parse_handshake_response,
)
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.client_tls import ClientTls, InsecureTransport, secure


async def greet(
    client: PacketStream, greeting: Greeting, offered: int, tls: ClientTls | None
) -> tuple[HandshakeResponse, bytes]:
    """Greet, change to TLS if the client asks for it, and read what it answers.

    Returns:
        That, and the fingerprint of the certificate that it was shown; empty: none.
    """
    fingerprint = b""
    if tls is not None:
        offered |= Capability.SSL
    await client.write(build_greeting(replace(greeting, capabilities=offered)), sequence=0)
    payload = await client.read()
    if is_tls_request(payload):
        if tls is None:
            raise ProxyError(
                Errno.HANDSHAKE_ERROR,
                "08S01",
                "This proxy does not take TLS ([proxy] tls = false): connect without it (mariadb --skip-ssl)",
                fatal=True,
            )
        fingerprint = await secure(client, tls)
        payload = await client.read()
    elif tls is not None and tls.required:
        raise InsecureTransport
    return parse_handshake_response(payload), fingerprint
