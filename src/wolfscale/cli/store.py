"""Commands that read a store of automatic backups find the cluster's directory in it here."""

import os
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Annotated, BinaryIO

import typer

from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.download import joined
from wolfscale.backup.store.names import CLUSTER_PREFIX, Manifest, term_marks
from wolfscale.backup.store.rclone import Remote
from wolfscale.cli.configuration import read
from wolfscale.cli.exits import CommandError, Exit
from wolfscale.config import is_remote

BackupNameOption = Annotated[
    str | None,
    typer.Option("--backup", metavar="NAME", help="Of a target's backups, use this one and not the newest."),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredCluster:
    """A cluster has at least one complete backup in this directory of a store."""

    directory: Remote
    catalog: Catalog

    def __str__(self) -> str:
        members = ", ".join(self.catalog.backups[-1].members)
        return f"{self.directory.path} ({members}): restorable {self.catalog.shown_times()}"

    def open(self, backup: Manifest, scratch: Path | None) -> AbstractContextManager[BinaryIO]:
        """Open one of the cluster's backups as a file, whose parts are downloaded to `scratch` in turn."""
        return joined(self.directory, {name: self.catalog.sizes[name] for name in backup.part_names}, scratch)


def is_store(name: str, *, backup_name: str | None = None) -> bool:
    """Return whether an argument names a store, and not a single backup or the files of an archive."""
    if backup_name is not None:
        return True
    if not os.path.exists(name):
        return is_remote(name)
    with suppress(NotADirectoryError):
        entries = [path.name for path in Path(name).iterdir()]
        return bool(term_marks(entries)) or any(entry.startswith(CLUSTER_PREFIX) for entry in entries)
    return False


def open_store(name: str, config: Path | None) -> Remote:
    """Return the store that an argument names; a node's configuration, if any, may name rclone's."""
    if os.path.exists(name) or not is_remote(name):
        return Remote(target=os.path.abspath(name))
    try:
        return Remote(target=name, config=read(config).backup.rclone_config)
    except CommandError:
        if config is not None:
            raise
        return Remote(target=name)


def stored_clusters(store: Remote) -> list[StoredCluster]:
    """Return the clusters that have a backup in a store, the most recent last.

    Raises:
        CommandError: there is none.
        StoreFailed: the store cannot be read.
    """
    found = [StoredCluster(directory=each, catalog=read_catalog(each)) for each in cluster_directories(store)]
    if not (complete := [cluster for cluster in found if cluster.catalog.backups]):
        raise CommandError(
            f"{store.path} has no complete backup",
            next_step="check the path; a crypt remote with a wrong password looks empty too",
        )
    return sorted(complete, key=lambda cluster: cluster.catalog.spans()[-1].times[1])


def only_cluster(store: Remote) -> StoredCluster:
    """Return the one cluster in a store.

    Raises:
        CommandError: the store has none, or several.
        StoreFailed: the store cannot be read.
    """
    clusters = stored_clusters(store)
    if len(clusters) > 1:
        raise CommandError(
            "\n  ".join([f"{store.path} has the backups of {len(clusters)} clusters:", *map(str, clusters)]),
            exit_code=Exit.USAGE,
            next_step="name the directory of one of them",
        )
    return clusters[0]


def parse_time(text: str) -> datetime | None:
    """Parse a time, which is local unless it names a zone; return None for any other text."""
    try:
        moment = datetime.fromisoformat(text.strip())
        moment.timestamp()
    except (ValueError, OverflowError):
        return None
    return moment
