"""A CA whose key is derived from the cluster's secret issues certificates, for clients or for peers.

Clients have copied their CA's certificate, and may have pinned a node's, so no field may change.
"""

import datetime
from dataclasses import dataclass

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

type Key = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

# A wrong clock must lock nobody out. Some systems refuse certificates that are valid for long only when they
# begin after 2019.
_NOT_BEFORE = datetime.datetime(2000, 1, 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Authority:
    """A CA signs deterministically (RFC 6979 and 8032), so equal arguments give the same certificate."""

    name: str
    key: Key
    not_after: datetime.datetime
    signs_crls: bool

    def issue(
        self, key: Key, serial: int, *extensions: x509.ExtensionType, node: str | None = None
    ) -> x509.Certificate:
        """Certify a key as a node's, or without `node` as that of a CA with this one's name."""
        public, issuer, is_ca = key.public_key(), self.key.public_key(), node is None
        usage = x509.KeyUsage(
            digital_signature=not is_ca,
            key_cert_sign=is_ca,
            crl_sign=is_ca and self.signs_crls,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            encipher_only=False,
            decipher_only=False,
        )
        builder = (
            x509.CertificateBuilder()
            .subject_name(_common_name(self.name if node is None else node))
            .issuer_name(_common_name(self.name))
            .public_key(public)
            .serial_number(serial)
            .not_valid_before(_NOT_BEFORE)
            .not_valid_after(self.not_after)
            .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
            .add_extension(usage, critical=True)
        )
        extensions += (x509.SubjectKeyIdentifier.from_public_key(public),)
        if public != issuer:
            extensions += (x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer),)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        if isinstance(self.key, ed25519.Ed25519PrivateKey):
            return builder.sign(self.key, None)
        return builder.sign(self.key, hashes.SHA256(), ecdsa_deterministic=True)


def private_pem(key: Key) -> bytes:
    """Return a private key as unencrypted PEM, which must stay in memory."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text[:64])])
