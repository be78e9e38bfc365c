"""These functions compute and verify the auth responses of mysql_native_password.

With P = SHA1(password) and H = SHA1(P), the server stores H ("the double hash", `*` and 40 hexadecimal digits
in mysql.global_priv) and checks that SHA1(response XOR SHA1(salt + H)) = H. So anybody who knows H and sees
an auth response knows P, and P is enough for any later login as that user.
Source: MariaDB sql/password.c, plugin native_password_authenticate in sql/sql_acl.cc.
"""

import hmac
import secrets
from hashlib import sha1, sha256

from wolfscale.mysql.constants import SALT_BYTES
from wolfscale.mysql.errors import LocalProtocolError

AUTH_RESPONSE_BYTES = 20
_SALT_ALPHABET = bytes(byte % 94 + 33 if byte % 94 + 33 != 0x24 else 0x25 for byte in range(256))


def new_salt() -> bytes:
    """Return a salt of 20 random bytes without NUL and `$`, like MariaDB's create_random_string."""
    return secrets.token_bytes(SALT_BYTES).translate(_SALT_ALPHABET)


def sha1_of_password(password: str) -> bytes:
    """Return SHA1(password), which is enough to log in and so is as secret as the password itself."""
    return sha1(password.encode()).digest()


def double_sha1(sha1_password: bytes) -> bytes:
    """Return SHA1(SHA1(password)), the hash that the server stores."""
    return sha1(sha1_password).digest()


def sha2_scramble(password: str, salt: bytes) -> bytes:
    """Compute the auth response of MySQL's caching_sha2_password."""
    once = sha256(password.encode()).digest()
    return _xor(once, sha256(sha256(once).digest() + salt).digest())


def scramble(sha1_password: bytes, salt: bytes) -> bytes:
    """Compute the auth response to a challenge from SHA1(password) alone.

    Raises:
        LocalProtocolError: the hash or the salt is not 20 bytes long.
    """
    if len(sha1_password) != AUTH_RESPONSE_BYTES or len(salt) != SALT_BYTES:
        raise LocalProtocolError("a native password proof needs a SHA1 and a salt of 20 bytes each")
    return _xor(sha1_password, sha1(salt + double_sha1(sha1_password)).digest())


def sha1_from_response(auth_response: bytes, salt: bytes, double_hash: bytes) -> bytes | None:
    """Return SHA1(password) if an auth response matches the stored double hash, else None.

    An empty auth response (no password) never matches. Wrong lengths give None and raise no exception.
    """
    if (
        len(auth_response) != AUTH_RESPONSE_BYTES
        or len(double_hash) != AUTH_RESPONSE_BYTES
        or len(salt) != SALT_BYTES
    ):
        return None
    sha1_password = _xor(auth_response, sha1(salt + double_hash).digest())
    return sha1_password if hmac.compare_digest(double_sha1(sha1_password), double_hash) else None


def parse_stored_hash(text: str) -> bytes | None:
    """Parse a stored password hash (`*` and 40 hexadecimal digits); return None for any other string."""
    if len(text) != 2 * AUTH_RESPONSE_BYTES + 1 or text[0] != "*":
        return None
    try:
        double_hash = bytes.fromhex(text[1:])
    except ValueError:
        return None
    return double_hash if len(double_hash) == AUTH_RESPONSE_BYTES else None


def stored_hash(double_hash: bytes) -> str:
    """Format a double hash as MariaDB's PASSWORD() does."""
    return "*" + double_hash.hex().upper()


def certificate_proof(password_hash: bytes, challenge: bytes, fingerprint: bytes) -> bytes:
    """Build the hash that a server sends in a login's OK packet to make the client trust its certificate.

    Clients since 11.4 verify a server's certificate by default. They accept a certificate that none of their
    CAs has signed if the server knows the account's password. The server hashes the password together with
    the certificate, so that a man in the middle cannot forward the hash. Source: MariaDB Connector/C,
    plugins/auth/my_auth.c.

    Args:
        password_hash: the hash that the account's plugin computes from the password on both sides.
        challenge: the latest mysql_native_password challenge that the client was sent, 20 bytes.
        fingerprint: the SHA-256 of the certificate that the client was shown.
    """
    return b"\1" + sha256(password_hash + challenge + fingerprint).hexdigest().upper().encode()


def _xor(left: bytes, right: bytes) -> bytes:
    return (int.from_bytes(left, "little") ^ int.from_bytes(right, "little")).to_bytes(len(left), "little")
