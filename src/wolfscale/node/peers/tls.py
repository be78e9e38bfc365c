"""Nodes authenticate each other with mutual TLS 1.3, using certificates derived from the cluster secret.

The secret determines the Ed25519 key of a CA, which is the same on every node. At startup each process issues
itself a certificate under that CA, so a valid certificate shows knowledge of the secret. The certificates
never expire (a wrong clock must not split a cluster) and are never written to disk. The operator can provide
certificates instead.

While the secret changes, a process trusts the CAs of both secrets. It shows a certificate of the new CA, and
with it the new CA's key signed by the previous one, so that a peer needs only one of the secrets. That
certificate has its issuer's name, and so does not count against the path length (RFC 5280, 4.2.1.9). The new
CA never signs the previous one, whose key may have leaked.

The secret is stretched with scrypt (RFC 7914). A server presents its certificate to any client, so a weak
secret could otherwise be guessed offline.
"""

import datetime
import functools
import hashlib
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID

from wolfscale.common import logs
from wolfscale.host.security.authority import Authority, private_pem
from wolfscale.host.security.expiry import Loaded, described
from wolfscale.host.security.handshakes import ANY_TIME, in_memory, load_chain, shake_hands, why_unusable
from wolfscale.host.security.watched_files import WatchedFiles
from wolfscale.node.errors import NodeError

log = logs.logger("wolfscale.node.tls")

HOSTNAME = "node.wolfscale.internal"
"""Every node's certificate carries this name, since it authenticates cluster membership, not an address."""

_NOT_AFTER = datetime.datetime(9999, 12, 31)
_SALT = b"wolfscale peer authority 1"


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateFiles:
    """The operator provides these PEM files instead of the certificates derived from the secret."""

    certificate: Path
    key: Path
    authority: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class _Contexts:
    client: ssl.SSLContext
    server: ssl.SSLContext
    chain: bytes
    trusted: bytes


class Credentials:
    """Credentials hold the client and server TLS contexts with which nodes authenticate each other."""

    def __init__(
        self, contexts: _Contexts, files: WatchedFiles[_Contexts] | None = None, previous_ca: bytes = b""
    ) -> None:
        """Wrap existing TLS contexts; callers use `from_secret` or `from_files` instead."""
        self._contexts = contexts
        self._files = files
        self._previous_ca = previous_ca

    @property
    def client(self) -> ssl.SSLContext:
        """Return the TLS context for the next outgoing connection."""
        return self._contexts.client

    @property
    def server(self) -> ssl.SSLContext:
        """Return the TLS context for the next incoming connection."""
        return self._contexts.server

    @property
    def loaded(self) -> tuple[Loaded, ...]:
        """Describe the operator's certificate and CA that are in use."""
        if self._files is None:
            return ()
        certificate, _, authority = self._files.paths
        return (
            described(certificate, self._contexts.chain, self._files.refusal),
            described(authority, self._contexts.trusted),
        )

    @classmethod
    def from_secret(cls, secret: bytes, name: str, previous: bytes | None = None) -> Credentials:
        """Issue a certificate for this process under the CA that the secret determines.

        The first use of a secret in a process takes about 50 ms of CPU.

        Args:
            secret: the cluster's secret.
            name: the certificate's common name, by which status names a peer that needs the previous secret.
            previous: the secret that is being replaced; a peer then needs only one of the two.
        """
        authority, key = _authority(secret), Ed25519PrivateKey.generate()
        usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH])
        hostname = x509.SubjectAlternativeName([x509.DNSName(HOSTNAME)])
        trusted = [authority.issue(authority.key, serial=1)]
        chain = [authority.issue(key, x509.random_serial_number(), usage, hostname, node=name)]
        previous_ca = b""
        if previous is not None:
            replaced = _authority(previous)
            trusted.append(replaced.issue(replaced.key, serial=1))
            chain.append(replaced.issue(authority.key, x509.random_serial_number()))
            previous_ca = trusted[-1].public_bytes(serialization.Encoding.DER)
        return cls(_contexts(_pem(chain), private_pem(key), _pem(trusted)), previous_ca=previous_ca)

    @classmethod
    def from_files(cls, files: CertificateFiles) -> Credentials:
        """Load the operator's certificates; any certificate under their CA counts as a cluster node.

        `refresh` reloads the files when one of them has changed.

        Raises:
            NodeError: a file cannot be read, or two nodes with these files could not connect.
        """
        # A change builds new contexts: a CA that was removed from its file must no longer be trusted.
        paths = files.certificate, files.key, files.authority
        watched = WatchedFiles(paths, functools.partial(_proven_contexts, files))
        return cls(watched.content, watched)

    @classmethod
    def load(
        cls, files: CertificateFiles | None, secret: bytes, name: str, previous: bytes | None = None
    ) -> Credentials:
        """Load the operator's certificates if there are any, and otherwise derive them from the secret.

        Raises:
            NodeError: the operator's files cannot be used.
        """
        return cls.from_files(files) if files is not None else cls.from_secret(secret, name, previous)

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

    def name_if_outdated(self, connection: ssl.SSLSocket) -> str | None:
        """Return the name of an authenticated peer that has only the previous secret, and else None."""
        if not self._previous_ca or (chain := connection.get_verified_chain())[-1] != self._previous_ca:
            return None
        return x509.load_der_x509_certificate(chain[0]).subject.rfc4514_string().removeprefix("CN=")


def _proven_contexts(files: CertificateFiles, is_renewal: bool) -> _Contexts:
    """Return the contexts for an operator's files, if they can both open and accept a connection.

    Only a renewal must be valid now. At a start there is nothing better, and the clock may not be set yet.
    """
    try:
        content = files.certificate.read_bytes(), files.key.read_bytes(), files.authority.read_bytes()
        trial = _contexts(*content)
        for context in (trial.client, trial.server):
            context.verify_flags |= 0 if is_renewal else ANY_TIME
        shake_hands(trial.client, trial.server)
        return _contexts(*content)
    except (OSError, ValueError) as error:
        raise NodeError(
            f"the peer certificates cannot be used ({why_unusable(error)}): check {files.certificate}, "
            f"{files.key} and {files.authority}. The certificate must be valid, come from that authority, "
            "and allow both serverAuth and clientAuth"
        ) from error


def _pem(certificates: Iterable[x509.Certificate]) -> bytes:
    return b"".join(each.public_bytes(serialization.Encoding.PEM) for each in certificates)


@functools.lru_cache(maxsize=4)
def _authority(secret: bytes) -> Authority:
    stretched = hashlib.scrypt(secret, salt=_SALT, n=2**14, r=8, p=1, dklen=32)
    seed = HKDF(algorithm=hashes.SHA256(), length=32, salt=_SALT, info=b"ed25519").derive(stretched)
    key = Ed25519PrivateKey.from_private_bytes(seed)
    return Authority(name="WolfScale cluster", key=key, not_after=_NOT_AFTER, signs_crls=False)


def _contexts(chain: bytes, key: bytes, trusted: bytes) -> _Contexts:
    client, server = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    client.check_hostname = False
    server.num_tickets = 0  # sessions are never resumed, and a ticket would be unread data at close
    for context in (client, server):
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.verify_mode = ssl.CERT_REQUIRED
        # Only as a file may the text have a byte-order mark, or comments that are not ASCII.
        with in_memory(trusted) as path:
            context.load_verify_locations(cafile=path)
        load_chain(context, chain, key)
    return _Contexts(client=client, server=server, chain=chain, trusted=trusted)
