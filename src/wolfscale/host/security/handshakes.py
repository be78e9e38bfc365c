"""An operator's certificate is proven by a handshake in memory, before a connection depends on it."""

import contextlib
import os
import ssl
from collections.abc import Iterator

from wolfscale.host.system_calls import memfd_create

ANY_TIME = ssl.VerifyFlags(0x200000)
"""X509_V_FLAG_NO_CHECK_TIME (OpenSSL's x509_vfy.h) accepts a certificate outside its validity period."""

_ROUNDS = 3
"""In this many rounds both ends of TLS 1.2 or 1.3 have seen each other's certificate, and any alert."""


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> None:
    """Run a handshake between two contexts, of which the client's must not check host names.

    Raises:
        ssl.SSLError: one end does not accept the other; the error is that of the end which found the fault.
    """
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(to_client, to_server), server.wrap_bio(to_server, to_client, server_side=True)
    for end in ends * _ROUNDS:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()


@contextlib.contextmanager
def in_memory(content: bytes) -> Iterator[str]:
    """Yield the path of a file that has no name on any disk, since `ssl` loads a key only from a path."""
    descriptor = memfd_create("wolfscale-key")
    try:
        os.write(descriptor, content)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


def load_chain(context: ssl.SSLContext, chain: bytes, key: bytes) -> ssl.SSLContext:
    """Give a context its certificates and their key, both as PEM, and return it.

    Raises:
        ssl.SSLError: they are not PEM, or do not belong together.
        ValueError: the key is encrypted.
    """
    with in_memory(chain) as chain_path, in_memory(key) as key_path:
        context.load_cert_chain(chain_path, key_path, password=_no_password)
    return context


def _no_password() -> str:
    """Refuse an encrypted key, for which OpenSSL would otherwise prompt on the terminal."""
    raise ValueError("the key is encrypted")


def why_unusable(error: OSError | ValueError) -> str:
    """Explain why `ssl` refused a certificate file or a key file."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message
    if isinstance(error, ssl.SSLError):
        if error.reason == "KEY_VALUES_MISMATCH":
            return "the key belongs to another certificate"
        return error.reason or "they are not PEM files, or do not belong together"
    return error.strerror if isinstance(error, OSError) and error.strerror else str(error)
