"""This module makes the certificates that clients see: a CA from the cluster's secret, and one per node.

An operator either has the company's own certificates or has none. In the latter case every node issues itself
a certificate under a CA that all nodes share. A client that trusts this CA (one file, copied once) can verify
each node by each of its names, including nodes that are added later. Nothing expires. Everything in the
certificates is derived, so a node has the very same certificate after a restart, a lost disk or a clone, and
no private key is stored on disk. Clients are browsers, drivers and tools of any age, so the keys use P-256,
which all of them support.

The links between nodes use a different CA (`wolfscale.node.peers.tls`), so trusting this CA does not make a
client a member of the cluster.
"""

import contextlib
import datetime
import hashlib
import ipaddress
import re
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.host.security.authority import Authority, Key, private_pem
from wolfscale.host.security.expiry import Loaded, described
from wolfscale.host.security.handshakes import ANY_TIME, in_memory, load_chain, shake_hands, why_unusable
from wolfscale.host.security.keys import derived_key
from wolfscale.host.security.watched_files import WatchedFiles

log = logs.logger("wolfscale.app.client_tls")

AUTHORITY_FILE = "tls-authority.pem"
"""This file in a node's data directory holds the CA that clients must trust; it is the same on every node."""

_NOT_AFTER = datetime.datetime(9999, 12, 31, 23, 59, 59)
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_DNS_NAME = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9_-]{1,63}(?<!-))*")
_CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20"


class CertificateUnusable(WolfScaleError):
    """A certificate that the operator gave cannot be used.

    Attributes:
        certificate: the certificate's file.
        key: the private key's file.
    """

    def __init__(self, certificate: Path, key: Path, why: str) -> None:
        self.certificate = certificate
        self.key = key
        super().__init__(
            f"the certificate {certificate} with the key {key} cannot be used: {why}. Give a valid PEM "
            "certificate for servers, and its unencrypted PEM key"
        )


@dataclass(frozen=True, slots=True)
class ServerCertificate:
    """This record holds a node's certificate, issued by the cluster's CA, and its private key.

    Attributes:
        chain_pem: the certificate and its private key, to be kept in memory.
        authority_pem: the certificate of the CA that has issued it.
        trusted_pem: the CA certificates that clients must trust: also the next one, while the secret changes.
        names: the host names and addresses that the certificate is valid for.
        fingerprint: the SHA-256 of the certificate.
    """

    chain_pem: bytes
    authority_pem: bytes
    trusted_pem: bytes
    names: tuple[str, ...]
    fingerprint: bytes

    @classmethod
    def from_secret(
        cls, secret: bytes, node: str, names: Iterable[str], previous: bytes | None = None
    ) -> ServerCertificate:
        """Derive a node's certificate from the cluster's secret; equal arguments give the same certificate.

        Args:
            secret: the cluster's secret.
            node: the node's name.
            names: the host names and addresses by which clients reach the node. Names that a certificate
                cannot hold are left out.
            previous: the secret that is being replaced. Its CA issues the certificate, since some clients do
                not know the next one yet.
        """
        authority = _authority(previous or secret)
        authority_pem = _ca_pem(authority)
        next_pem = _ca_pem(_authority(secret)) if previous else b""
        wanted = tuple(dict.fromkeys(name.lower().rstrip(".") for name in names))
        usable = [(name, general) for name in wanted if (general := _general_name(name)) is not None]
        purpose = "\0".join(("wolfscale node certificate", node))
        key = _key(derived_key(previous or secret, purpose))
        certificate = _leaf(key, authority, node, [general for _, general in usable])
        return cls(
            private_pem(key) + certificate.public_bytes(serialization.Encoding.PEM),
            authority_pem,
            authority_pem + next_pem,
            tuple(name for name, _ in usable),
            certificate.fingerprint(hashes.SHA256()),
        )

    def context(self) -> ssl.SSLContext:
        """Create a TLS server context with this certificate."""
        # The CA is sent too, so that a client can distinguish an untrusted certificate from an incomplete
        # chain. It accepts the former from a server that authenticates itself by the password.
        return load_chain(_server_context(), self.chain_pem + self.authority_pem, self.chain_pem)

    def write_authority(self, data_dir: Path) -> Path:
        """Write the CA certificates into the data directory for people to copy, and return its path.

        Raises:
            OSError: the file cannot be written.
        """
        path = data_dir / AUTHORITY_FILE
        with contextlib.suppress(FileNotFoundError):
            if path.read_bytes() == self.trusted_pem:
                return path
        draft = path.with_name(f".{path.name}.new")
        draft.write_bytes(self.trusted_pem)
        draft.chmod(0o644)
        draft.rename(path)
        return path


class GivenCertificate:
    """This class serves an operator's certificate from its files, so it can be renewed without a restart.

    Attributes:
        context: the TLS server context; the object stays the same when its certificate changes.
        fingerprint: the SHA-256 of the current certificate; empty if it cannot be determined.
    """

    def __init__(self, certificate: Path, key: Path) -> None:
        """Load the certificate and its key from their files.

        Raises:
            CertificateUnusable: the files cannot be used.
        """
        self._files = WatchedFiles((certificate, key), partial(_read, certificate, key))
        self.context = _server_context()
        self._serve(*self._files.content)

    @property
    def loaded(self) -> tuple[Loaded, ...]:
        """Describe the certificate that is served."""
        return (described(self._files.paths[0], self._files.content[0], self._files.refusal),)

    async def refresh(self) -> None:
        """Serve the files' certificate if they have changed and are usable, and log the outcome."""
        try:
            if await self._files.refresh():
                self._serve(*self._files.content)
                log.info("serving clients with the certificate that was renewed", path=self._files.paths[0])
        except CertificateUnusable as error:
            log.warning(
                "the new certificate cannot be loaded, so the previous one stays in use: correct its files",
                reason=str(error),
            )

    def _serve(self, chain: bytes, key: bytes) -> None:
        # Only the thread that runs the handshakes may change their context.
        load_chain(self.context, chain, key)
        self.fingerprint = _fingerprint(chain)


def _fingerprint(chain: bytes) -> bytes:
    """Return the SHA-256 of the first certificate in a file, which is the server's own certificate."""
    try:
        return x509.load_pem_x509_certificates(chain)[0].fingerprint(hashes.SHA256())
    except ValueError:
        return b""


def _read(certificate: Path, key: Path, is_renewal: bool) -> tuple[bytes, bytes]:
    """Return the content of an operator's certificate and key files, if a client that trusts them accepts it.

    Only a renewal must be valid now. At a start there is nothing better, and the clock may not be set yet.

    Raises:
        CertificateUnusable: a file cannot be read, the key does not match, or the handshake fails.
    """
    try:
        content = certificate.read_bytes(), key.read_bytes()
        # A certificate with the wrong key would leave the context that is in use with neither.
        server = load_chain(_server_context(), *content)
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.check_hostname = False
        # Only the clients know the root, so each certificate of the file may stand for it.
        client.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | (0 if is_renewal else ANY_TIME)
        with in_memory(content[0]) as path:
            client.load_verify_locations(path)
        shake_hands(client, server)
    except (OSError, ValueError) as error:
        raise CertificateUnusable(certificate, key, why_unusable(error)) from error
    return content


def _server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(_CIPHERS)
    context.options |= ssl.OP_NO_COMPRESSION | ssl.OP_NO_RENEGOTIATION
    return context


def _authority(secret: bytes) -> Authority:
    key = _key(derived_key(secret, "wolfscale client authority"))
    return Authority(name="WolfScale cluster, for clients", key=key, not_after=_NOT_AFTER, signs_crls=True)


def _key(seed: bytes) -> ec.EllipticCurvePrivateKey:
    # This maps 256 bits onto 1..order-1; the modulo bias is below 2**-32 and cannot be exploited.
    return ec.derive_private_key(int.from_bytes(seed) % (_P256_ORDER - 1) + 1, ec.SECP256R1())


def _ca_pem(authority: Authority) -> bytes:
    certificate = authority.issue(authority.key, _serial(authority.key, b"authority"))
    return certificate.public_bytes(serialization.Encoding.PEM)


def _leaf(key: Key, authority: Authority, node: str, names: list[x509.GeneralName]) -> x509.Certificate:
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    # RFC 5280 forbids the extension without a name.
    alternative = [x509.SubjectAlternativeName(names)] if names else []
    # Two certificates of one issuer must not share a serial number, and a certificate changes with its names.
    serial = _serial(key, b"".join(each.public_bytes() for each in alternative))
    return authority.issue(key, serial, usage, *alternative, node=node)


def _serial(key: Key, content: bytes) -> int:
    public = key.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    # Positive and at most 20 octets (RFC 5280, 4.1.2.2).
    return int.from_bytes(hashlib.sha256(public + content).digest()[:16]) | 1


def _general_name(name: str) -> x509.GeneralName | None:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name) if len(name) <= 253 and _DNS_NAME.fullmatch(name) else None
