"""A node passes the TLS options for MySQL clients to its proxy workers, and each worker loads them.

The node checks the certificate at startup (`prepare`), and each worker loads it separately (`client_tls`).
This module does not import the configuration, so that a worker imports little; see `tls_settings`.
"""

from pathlib import Path

import msgspec

from wolfscale.common import logs
from wolfscale.host.security.certificates import GivenCertificate, ServerCertificate
from wolfscale.proxy.login.client_tls import ClientTls

log = logs.logger("wolfscale.app.client_tls")


class TlsOptions(msgspec.Struct, frozen=True, kw_only=True):
    """These options determine the TLS that the proxy offers to MySQL clients.

    Attributes:
        certificate: the operator's certificate file; None if the cluster generates a certificate.
        key: the private key of the operator's certificate.
        node: the name of the node for which a certificate is generated.
        names: the host names and addresses of a generated certificate.
    """

    certificate: Path | None
    key: Path | None
    node: str
    names: tuple[str, ...]


def prepare(options: TlsOptions, secret: bytes, data_dir: Path | None, previous: bytes | None = None) -> None:
    """Check that the proxy's certificate is usable, and write a generated CA to the data directory.

    Raises:
        CertificateUnusable: the operator's certificate cannot be used.
        OSError: the data directory cannot be written.
    """
    if options.certificate is not None and options.key is not None:
        GivenCertificate(options.certificate, options.key)
        log.info("taking MySQL clients with TLS", certificate=options.certificate)
        return
    certificate = ServerCertificate.from_secret(secret, options.node, options.names, previous)
    trust = certificate.write_authority(data_dir) if data_dir is not None else "tls-authority.pem of any node"
    log.info(
        "taking MySQL clients with TLS and the cluster's own certificate",
        trust=trust,
        names=" ".join(certificate.names),
    )


def client_tls(options: TlsOptions | None, secret: bytes, previous: bytes | None = None) -> ClientTls | None:
    """Load the certificate and TLS context for MySQL clients; return None if TLS is off.

    Raises:
        CertificateUnusable: the operator's certificate cannot be used, or no longer can.
    """
    if options is None:
        return None
    if options.certificate is not None and options.key is not None:
        given = GivenCertificate(options.certificate, options.key)
        return ClientTls(context=given.context, given=given, fingerprint=lambda: given.fingerprint)
    certificate = ServerCertificate.from_secret(secret, options.node, options.names, previous)
    return ClientTls(context=certificate.context(), fingerprint=lambda: certificate.fingerprint)
