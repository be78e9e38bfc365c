"""Before anything runs, a node locks its data directory and derives its secret, account and certificates."""

import fcntl
import hashlib
import hmac
import os
from pathlib import Path

from wolfscale.config import Config, find_secret, make_secret, secret_path
from wolfscale.errors import WolfScaleError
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
    if not bootstrap:
        return ClusterSecret(value=find_secret(config))
    path = secret_path(config)
    existed = path.exists()
    value = make_secret(config)
    created = path.exists() and not existed
    return ClusterSecret(value=value, path=path if created else None, created=created)


def node_account(config: Config, secret: bytes) -> Account:
    """Return the node's MariaDB account, with the configured password or one derived from the secret.

    A derived password is the same on every node, as it must be, because accounts are cloned with the data.
    """
    configured = config.database.password
    if configured is not None:
        password = configured.get_secret_value()
    else:
        password = hmac.new(secret, _ACCOUNT_PURPOSE, hashlib.sha256).hexdigest()
    return Account(user=config.database.user, password=password)


def peer_dialer(config: Config, secret: bytes, name: str) -> Dialer:
    """Return a dialer with which a process that is not a node connects to the cluster's nodes.

    Args:
        config: the configuration, which may name certificates.
        secret: the cluster secret.
        name: the name by which the nodes know the caller.
    """
    return Dialer(Credentials.load(certificate_files(config), secret, name))


def certificate_files(config: Config) -> CertificateFiles | None:
    """Return the operator's certificate files for peer links, or None if the cluster generates its own."""
    cluster = config.cluster
    if cluster.tls_cert is None or cluster.tls_key is None or cluster.tls_ca is None:
        return None
    return CertificateFiles(certificate=cluster.tls_cert, key=cluster.tls_key, authority=cluster.tls_ca)


def given_certificates(config: Config) -> list[Path]:
    """Return the operator's certificate files for all enabled services, so that expiry can be checked."""
    cluster, proxy, api = config.cluster, config.proxy, config.api
    given = (
        cluster.tls_cert,
        cluster.tls_ca,
        proxy.tls_cert if proxy.enabled else None,
        api.tls_cert if api.enabled else None,
    )
    return [path for path in given if path is not None]
