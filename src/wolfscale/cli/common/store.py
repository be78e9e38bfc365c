"""Commands that read a store of automatic backups find the cluster's directory in it here."""

import os
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.names import CLUSTER_PREFIX, term_marks
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.backup.times import AmbiguousTime, parse_time
from wolfscale.cli.common.configuration import read
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.config import Config, is_remote

BackupNameOption = Annotated[
    str | None,
    typer.Option("--backup", metavar="NAME", help="Of a target's backups, use this one and not the newest."),
]
TargetArgument = Annotated[
    str | None,
    typer.Argument(metavar="TARGET", help="A directory or a remote of rclone. Default: [backup] target."),
]


def is_store(name: str, *, backup_name: str | None = None) -> bool:
    """Return whether an argument names a store, and not a single backup or the files of an archive.

    Raises:
        CommandError: it may name a remote or a directory.
    """
    if _names_remote(name) or backup_name is not None:
        return True
    with suppress(NotADirectoryError, FileNotFoundError):
        entries = [path.name for path in Path(name).iterdir()]
        return bool(term_marks(entries)) or any(entry.startswith(CLUSTER_PREFIX) for entry in entries)
    return False


def _names_remote(name: str) -> bool:
    if is_remote(name) and os.path.exists(name):
        raise CommandError(
            f"{name} looks like a remote of rclone, but the working directory has that name too",
            exit_code=Exit.USAGE,
            next_step=f"write ./{name} for the local one, or run the command in another directory",
        )
    return is_remote(name)


def require_local(name: str, instead: str) -> None:
    """Refuse to make a directory whose name the user has probably meant as a remote or a URL.

    Raises:
        CommandError: the name has that form; its next step begins with `instead`.
    """
    if ":" in name.partition("/")[0] and not os.path.isdir(name):
        raise CommandError(
            f"{name} looks like a remote, but this command writes only to a directory, without encryption",
            exit_code=Exit.USAGE,
            next_step=f"{instead}; for a directory of that name, write ./{name}",
        )


def open_store(name: str, config: Path | None) -> Remote:
    """Return the store that an argument names; a node's configuration, if any, may name rclone's.

    Raises:
        CommandError: it may name a remote or a directory.
    """
    if not _names_remote(name):
        return Remote(target=os.path.abspath(name))
    settings = read_if_any(config)
    return Remote(target=name, config=settings.backup.rclone_config if settings is not None else None)


def open_target(target: str | None, config: Path | None) -> Remote:
    """Return the store that an argument names, or else the configuration's.

    Raises:
        CommandError: neither names one.
    """
    if (target := target or read(config).backup.target) is None:
        raise CommandError(
            "the configuration has no [backup] target", exit_code=Exit.USAGE, next_step="name a TARGET"
        )
    return open_store(target, config)


def read_if_any(config: Path | None) -> Config | None:
    """Load the named configuration, or else the default one if it can be used.

    Raises:
        CommandError: the named configuration cannot be used.
    """
    try:
        return read(config)
    except CommandError:
        if config is not None:
            raise
        return None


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


def read_time(text: str) -> datetime | None:
    """Parse a time, which is local unless it has a UTC offset; return None for any other text.

    Raises:
        CommandError: the local time does not name one moment.
    """
    try:
        return parse_time(text)
    except AmbiguousTime as error:
        raise CommandError(str(error), exit_code=Exit.USAGE) from error
