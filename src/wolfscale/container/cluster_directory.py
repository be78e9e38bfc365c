"""The nodes on one machine share a directory, to agree on one secret and to record the cluster's bootstrap.

The directory is only a convenience. Each node keeps a copy of the secret in its own data directory, so the
next node to start refills a lost directory, and nodes that have been members do not need it.
"""

import contextlib
import os
import secrets
import sys
import time
from pathlib import Path

from wolfscale.cluster.bootstrap import begins_empty, note_path
from wolfscale.config import Config, secret_path
from wolfscale.container.errors import ContainerError
from wolfscale.host.durability import create_file, replace_file
from wolfscale.node.membership.identity import IDENTITY_FILE

SECRET_FILE = "secret"
_POLL_SECONDS = 0.2


class ClusterDirectory:
    """This class gives one node access to the directory that the containers of a cluster share.

    Args:
        path: the directory's mount point.
    """

    def __init__(self, path: Path) -> None:
        self._path = path

    def configuration_path(self, node: str) -> Path:
        """Return a node's configuration path, where the bootstrap note beside it outlives the node's data."""
        return self._path / f"{node}.toml"

    def bring_secret(self, config: Config, *, bootstraps: bool) -> None:
        """Put the cluster's secret into the node's data directory, waiting for it if another node creates it.

        Args:
            config: the node's configuration; a secret that it contains is kept.
            bootstraps: whether this node bootstraps the cluster, and so may create the secret.

        Raises:
            ContainerError: a directory cannot be used.
        """
        if config.cluster.secret is not None:
            return
        own, shared = secret_path(config), self._path / SECRET_FILE
        try:
            if own.exists():
                self._offer(own.read_bytes())
                return
            if bootstraps and not has_state(config):
                self._offer(secrets.token_hex(32).encode() + b"\n")
            self._wait_for(shared)
            own.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(own, shared.read_bytes(), mode=0o600)
        except OSError as error:
            raise unusable(Path(error.filename or self._path), error) from error

    def _offer(self, secret: bytes) -> None:
        """Store a secret in the shared directory unless it has one; if several nodes try, the first wins."""
        shared = self._path / SECRET_FILE
        if not shared.exists():
            with contextlib.suppress(FileExistsError):
                create_file(shared, secret, mode=0o600)

    def _wait_for(self, shared: Path) -> None:
        if not shared.exists():
            print(
                f"waiting for {shared}: the node with WOLFSCALE_BOOTSTRAP=true makes it at its first start",
                file=sys.stderr,
                flush=True,
            )
        while not shared.exists():
            time.sleep(_POLL_SECONDS)


def has_state(config: Config) -> bool:
    """Return whether the node's data directory shows that the node has been started before."""
    return (config.data_dir / IDENTITY_FILE).exists()


def may_found(config: Config, configuration: Path) -> bool:
    """Return whether `--bootstrap` still applies to the node that is configured to start the cluster.

    It no longer applies once the cluster is known to have existed. A node without data then comes back as a
    new member, as any other node would.
    """
    return not begins_empty(config.data_dir) or not note_path(configuration).exists()


def unusable(path: Path, error: OSError) -> ContainerError:
    """Build the error for an unusable directory, with advice on correcting its owner."""
    return ContainerError(
        f"{path} cannot be used: {error.strerror}. The container runs as uid {os.geteuid()}: what is mounted "
        f"there must be that user's (`chown -R {os.geteuid()}:{os.getegid()}`), and not read-only"
    )
