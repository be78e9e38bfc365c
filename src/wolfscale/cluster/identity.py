"""Before anything runs, a node locks its data directory and derives its secret, account and certificates."""

import fcntl
import hashlib
import hmac
import os
from pathlib import Path

from wolfscale.config import Config, find_secret, make_secret, previous_secret, secret_path
from wolfscale.config.models import ApiConfig, ProxyConfig
from wolfscale.errors import WolfScaleError
from wolfscale.host.security.certificates import GivenCertificate
from wolfscale.node.membership.identity import ClusterSecret
from wolfscale.node.peers.dialer import Dialer
from wolfscale.node.peers.tls import CertificateFiles, Credentials
from wolfscale.replication.mariadb.server.process import Account

_ACCOUNT_PURPOSE = b"wolfscale node account"


class DataDirectoryInUse(WolfScaleError):
    """Another process runs on the same data directory."""

    def __init__(self, path: Path) -> None:
        super().__init__(
            f"another wolfscale process uses {path}: stop it first, or give this node a data_dir of its own"
        )


def lock_data_directory(path: Path) -> int:
    """Create the data directory (mode 0700), lock it for this process, and return the lock's descriptor.

    Raises:
        DataDirectoryInUse: another process holds the lock.
        OSError: the directory cannot be created.
    """
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise DataDirectoryInUse(path) from error
    return descriptor


def cluster_secret(config: Config, *, bootstrap: bool) -> ClusterSecret:
    """Find the cluster secret, or create it if this node bootstraps the cluster.

    Raises:
        SecretMissingError: no secret exists, and this node may not create one.
        OSError: the secret cannot be written.
    """
    path = secret_path(config)
    may_create = bootstrap and not path.exists()
    value = make_secret(config) if bootstrap else find_secret(config)
    created = may_create and path.exists()
    return ClusterSecret(
        value=value, previous=previous_secret(config, value), path=path if created else None, created=created
    )


def node_account(config: Config, secret: bytes) -> Account:
    """Return the node's MariaDB account, with the configured password or one derived from the secret.

    A derived password is the same on every node, as it must be, because accounts are cloned with the data.
    """
    user, configured = config.database.user, config.database.password
    if configured is not None:
        return Account(user=user, password=configured.get_secret_value())
    return derived_account(user, _ACCOUNT_PURPOSE, secret, previous_secret(config, secret))


def derived_account(user: str, purpose: bytes, secret: bytes, previous: bytes | None) -> Account:
    """Return one of the cluster's own accounts, which has a password for each valid secret."""

    def password(key: bytes) -> str:
        return hmac.new(key, purpose, hashlib.sha256).hexdigest()

    return Account(user=user, password=password(secret), previous=password(previous) if previous else None)


def peer_dialer(config: Config, secret: bytes, name: str) -> Dialer:
    """Return a dialer with which a process that is not a node connects to the cluster's nodes.

    Args:
        config: the configuration, which may name certificates.
        secret: the cluster secret.
        name: the name by which the nodes know the caller.
    """
    return Dialer(Credentials.load(certificate_files(config), secret, name, previous_secret(config, secret)))


def certificate_files(config: Config) -> CertificateFiles | None:
    """Return the operator's certificate files for peer links, or None if the cluster generates its own."""
    cluster = config.cluster
    if cluster.tls_cert is None or cluster.tls_key is None or cluster.tls_ca is None:
        return None
    return CertificateFiles(certificate=cluster.tls_cert, key=cluster.tls_key, authority=cluster.tls_ca)


def given_to_clients(*sections: ProxyConfig | ApiConfig) -> list[GivenCertificate]:
    """Load the operator's certificates that these sections name for their clients.

    Raises:
        CertificateUnusable: one cannot be used.
    """
    return [
        GivenCertificate(section.tls_cert, section.tls_key)
        for section in sections
        if section.enabled and section.tls_cert is not None and section.tls_key is not None
    ]
