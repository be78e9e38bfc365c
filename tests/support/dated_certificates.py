"""Certificates as an operator may give them, for tests."""

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

ENDS = datetime.datetime(2130, 5, 1, tzinfo=datetime.UTC)
_EARLIEST = datetime.datetime(2000, 1, 1, tzinfo=datetime.UTC)
LONG_AGO = datetime.datetime(2001, 1, 1, tzinfo=datetime.UTC)
CLIENT_AUTH, SERVER_AUTH = x509.ExtendedKeyUsageOID.CLIENT_AUTH, x509.ExtendedKeyUsageOID.SERVER_AUTH


def certificate(
    path: Path, *, ends: datetime.datetime = ENDS, days: int = 45_000, purposes=(CLIENT_AUTH, SERVER_AUTH)
) -> Path:
    """Write one that begins so many days before its end and signs itself, and its key; returns their file."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "node-1")])
    made = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(max(ends - datetime.timedelta(days=days), _EARLIEST))
        .not_valid_after(ends)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, unencrypted = serialization.Encoding.PEM, serialization.NoEncryption()
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, unencrypted)
    path.write_bytes(made.public_bytes(pem) + private)
    return path
