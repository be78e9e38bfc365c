"""MariaDB's plugin ed25519 stores the public key whose secret is the password (plugin/auth_ed25519).

The library `cryptography` takes only secrets of 32 bytes. The arithmetic is that of RFC 8032, section 5.1.
"""

import base64
from hashlib import sha512

_PRIME = 2**255 - 19
_D = -121665 * pow(121666, -1, _PRIME) % _PRIME
_BASE = (
    15112221349535400772501151409588531511454012693041857206046113283949847762202,
    4 * pow(5, -1, _PRIME) % _PRIME,
    1,
)
_KEY_BYTES = 32

_Point = tuple[int, int, int]
"""A point of the curve has projective coordinates, so that a sum needs no division."""


def ed25519_hash(password: bytes) -> str:
    """Return the authentication string that the plugin stores for a password."""
    secret = int.from_bytes(sha512(password).digest()[:_KEY_BYTES], "little") & (2**254 - 8) | 2**254
    point = (0, 1, 1)
    for bit in f"{secret:b}":
        point = _sum(point, point)
        point = (point, _sum(point, _BASE))[int(bit)]
    x, y, _ = (each * pow(point[2], -1, _PRIME) % _PRIME for each in point)
    return base64.b64encode((y | (x & 1) << 255).to_bytes(_KEY_BYTES, "little")).decode().rstrip("=")


def _sum(one: _Point, other: _Point) -> _Point:
    (x1, y1, z1), (x2, y2, z2) = one, other
    z, xs, ys = z1 * z2 % _PRIME, x1 * x2 % _PRIME, y1 * y2 % _PRIME
    below, above = z * z - _D * xs * ys, z * z + _D * xs * ys
    return z * below * (x1 * y2 + y1 * x2) % _PRIME, z * above * (xs + ys) % _PRIME, below * above % _PRIME
