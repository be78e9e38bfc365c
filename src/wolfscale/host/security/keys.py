"""Each purpose gets its own key from the cluster's secret; all nodes agree on it, and it reveals no other.

The secret is first stretched with scrypt (RFC 7914). Tokens and certificates made from these keys reach
people who do not know the secret, and must not let them guess a weak secret offline.
"""

import functools
import hashlib
import hmac

_SALT = b"wolfscale keys 1"


def derived_key(secret: bytes, purpose: str) -> bytes:
    """Derive a 32-byte key for one purpose, which only holders of the cluster's secret can compute.

    The first call with a secret in a process takes about 50 ms and 16 MiB.

    Args:
        secret: the cluster's secret.
        purpose: the name of the key's purpose; another purpose gives an unrelated key.
    """
    return hmac.new(_stretched(secret), purpose.encode(), hashlib.sha256).digest()


def fingerprint(secret: bytes) -> str:
    """Return a short name by which members compare their secrets, and which does not reveal the secret."""
    return derived_key(secret, "fingerprint")[:4].hex()


@functools.lru_cache(maxsize=2)
def _stretched(secret: bytes) -> bytes:
    return hashlib.scrypt(secret, salt=_SALT, n=2**14, r=8, p=1, dklen=32)
