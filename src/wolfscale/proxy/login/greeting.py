"""Greeting a client, up to what it answers."""

from msgspec.structs import replace

from wolfscale.mysql.constants import Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.handshake import (
    Greeting,
    is_tls_request,
)
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.client_tls import ClientTls, InsecureTransport, secure


def shown_greeting(greeting: Greeting, offered: int, tls: ClientTls | None, session_id: int) -> Greeting:
    """A server's greeting as the client gets it."""
    capabilities = offered | Capability.COMPRESS | (0 if tls is None else Capability.SSL)
    return replace(greeting, capabilities=capabilities, connection_id=session_id)


async def hear(client: PacketStream, tls: ClientTls | None) -> tuple[bytes, bytes]:
    """Change to TLS if a client that was greeted asks for it, and read what it answers.

    Returns:
        That, and the fingerprint of the certificate that it was shown; empty: none.
    """
    fingerprint = b""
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
    return payload, fingerprint
