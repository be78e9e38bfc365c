"""Nodes authenticate each other with mutual TLS 1.3, using certificates derived from the cluster secret.

The secret determines the Ed25519 key of a CA, which is the same on every node. At startup each process issues
itself a certificate under that CA, so a valid certificate shows knowledge of the secret. The certificates
never expire (a wrong clock must not split a cluster) and are never written to disk. The operator can provide
certificates instead.

The secret is stretched with scrypt (RFC 7914). A server presents its certificate to any client, so a weak
secret could otherwise be guessed offline.
"""

import datetime
import functools
import hashlib
import os
import ssl
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from wolfscale.common import logs
from wolfscale.host.security.certificates import no_password, why_unusable
from wolfscale.host.security.watched_files import WatchedFiles
from wolfscale.host.system_calls import memfd_create
from wolfscale.node.errors import NodeError

log = logs.logger("wolfscale.node.tls")

HOSTNAME = "node.wolfscale.internal"
"""Every node's certificate carries this name, since it authenticates cluster membership, not an address."""

_NOT_BEFORE = datetime.datetime(2000, 1, 1)
_NOT_AFTER = datetime.datetime(9999, 12, 31)
_SALT = b"wolfscale peer authority 1"


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateFiles:
    """The operator provides these PEM files instead of the certificates derived from the secret."""

    certificate: Path
    key: Path
    authority: Path


@dataclass(frozen=True, slots=True)
class _Contexts:
    client: ssl.SSLContext
    server: ssl.SSLContext


class Credentials:
    """Credentials hold the client and server TLS contexts with which nodes authenticate each other."""

    def __init__(self, contexts: _Contexts, files: WatchedFiles[_Contexts] | None = None) -> None:
        """Wrap existing TLS contexts; callers use `from_secret` or `from_files` instead."""
        self._contexts = contexts
        self._files = files

    @property
    def client(self) -> ssl.SSLContext:
        """Return the TLS context for the next outgoing connection."""
        return self._contexts.client

    @property
    def server(self) -> ssl.SSLContext:
        """Return the TLS context for the next incoming connection."""
        return self._contexts.server

    @classmethod
    def from_secret(cls, secret: bytes, name: str) -> Credentials:
        """Issue a certificate for this process under the CA that the secret determines.

        The first use of a secret in a process takes about 50 ms of CPU.

        Args:
            secret: the cluster's secret.
            name: the certificate's common name, which helps when inspecting the traffic.
        """
        ca_key = _ca_key(secret)
        authority = _ca_certificate(ca_key)
        key = Ed25519PrivateKey.generate()
        certificate = _node_certificate(key, ca_key, authority, name)
        chain = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ) + certificate.public_bytes(serialization.Encoding.PEM)
        trusted = authority.public_bytes(serialization.Encoding.PEM).decode()
        # `ssl` loads a key only from a path; this file lives in memory and never has a name on disk.
        descriptor = memfd_create("wolfscale-node-key")
        try:
            os.write(descriptor, chain)
            file = f"/proc/self/fd/{descriptor}"
            return cls(_Contexts(_client_context(file, None, trusted), _server_context(file, None, trusted)))
        finally:
            os.close(descriptor)

    @classmethod
    def from_files(cls, files: CertificateFiles) -> Credentials:
        """Load the operator's certificates; any certificate under their CA counts as a cluster node.

        `refresh` reloads the files when one of them has changed.

        Raises:
            NodeError: a file cannot be read or does not match the other files.
        """
        # A change builds new contexts: a CA that was removed from its file must no longer be trusted.
        watched = WatchedFiles((files.certificate, files.key, files.authority), lambda: _contexts_from(files))
        return cls(watched.content, watched)

    @classmethod
    def load(cls, files: CertificateFiles | None, secret: bytes, name: str) -> Credentials:
        """Load the operator's certificates if there are any, and otherwise derive them from the secret.

        Raises:
            NodeError: the operator's files cannot be used.
        """
        return cls.from_files(files) if files is not None else cls.from_secret(secret, name)

    async def refresh(self) -> None:
        """Take up the operator's certificates if they were renewed; call this before each connection."""
        try:
            if self._files is not None and await self._files.refresh():
                self._contexts = self._files.content
                log.info("reloaded the renewed certificates for peer connections", path=self._files.paths[0])
        except NodeError as error:
            log.warning(
                "the new peer certificates cannot be loaded, so the previous ones stay in use: "
                "correct their files",
                reason=str(error),
            )


def _contexts_from(files: CertificateFiles) -> _Contexts:
    try:
        chain, key, trusted = str(files.certificate), str(files.key), files.authority
        return _Contexts(_client_context(chain, key, trusted), _server_context(chain, key, trusted))
    except (OSError, ValueError) as error:
        raise NodeError(
            f"the peer certificates cannot be used ({why_unusable(error)}): check {files.certificate}, "
            f"{files.key} and {files.authority}"
        ) from error


@functools.lru_cache(maxsize=4)
def _ca_key(secret: bytes) -> Ed25519PrivateKey:
    stretched = hashlib.scrypt(secret, salt=_SALT, n=2**14, r=8, p=1, dklen=32)
    seed = HKDF(algorithm=hashes.SHA256(), length=32, salt=_SALT, info=b"ed25519").derive(stretched)
    return Ed25519PrivateKey.from_private_bytes(seed)


def _ca_certificate(key: Ed25519PrivateKey) -> x509.Certificate:
    # Every field is fixed and Ed25519 signs deterministically (RFC 8032), so all nodes get the same bytes.
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "WolfScale cluster")])
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(authority=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, None)
    )


def _node_certificate(
    key: Ed25519PrivateKey, ca_key: Ed25519PrivateKey, authority: x509.Certificate, name: str
) -> x509.Certificate:
    issuer = ca_key.public_key()
    usages = [ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]
    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])]))
        .issuer_name(authority.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(authority=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(HOSTNAME)]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer), critical=False)
        .sign(ca_key, None)
    )


def _key_usage(*, authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not authority,
        key_cert_sign=authority,
        crl_sign=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _client_context(chain: str, key: str | None, trusted: str | Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    return _restricted(context, chain, key, trusted)


def _server_context(chain: str, key: str | None, trusted: str | Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0  # sessions are never resumed, and a ticket would be unread data at close
    return _restricted(context, chain, key, trusted)


def _restricted(context: ssl.SSLContext, chain: str, key: str | None, trusted: str | Path) -> ssl.SSLContext:
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    if isinstance(trusted, Path):
        # OpenSSL reads the file itself, since it may have a byte-order mark or non-ASCII comments.
        context.load_verify_locations(cafile=trusted)
    else:
        context.load_verify_locations(cadata=trusted)
    context.load_cert_chain(chain, key, password=no_password)
    return context
