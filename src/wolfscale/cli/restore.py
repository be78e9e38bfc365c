"""`wolfscale restore` restores a backup as the first node of a new cluster."""

import logging
import os
import pwd
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import trio
import typer

from wolfscale.app.node.database import build_external_server
from wolfscale.backup import places
from wolfscale.backup.archive import open_archive
from wolfscale.backup.errors import BackupUnreadable
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.restore import UNFINISHED, Log, Plan, Restored, restore
from wolfscale.backup.selection import Until, files_after
from wolfscale.backup.service import restore_into_service
from wolfscale.backup.store.catalog import size_of
from wolfscale.backup.store.choice import Choice, choose
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.backup.times import shown_time
from wolfscale.backup.uploader.spool import SPOOL, emptied
from wolfscale.cli.common.configuration import ConfigOption, locate, read
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.store import BackupNameOption, is_store, only_cluster, open_store, read_time
from wolfscale.cli.common.transfer import Steps, headed, printable, shown_size
from wolfscale.cluster.command_log import FILE_PREFIX
from wolfscale.cluster.identity import lock_data_directory, node_account
from wolfscale.common import logs
from wolfscale.config import Config, DatabaseMode, secret_path
from wolfscale.config.sizes import sizes_of
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.mariadb.settings import ServerOptions
from wolfscale.replication.recovery.node_record import RECORD_FILE, DataState, RecordStore

_HARMLESS: Final = frozenset({"lock", "lost+found", "server", SPOOL, UNFINISHED})
"""A data directory with only these entries, from a mount point or an earlier attempt, counts as empty."""

ArchiveOption = Annotated[
    Path | None,
    typer.Option("--archive", metavar="DIR", help="Apply this archive's log after the backup."),
]
UntilOption = Annotated[
    str | None,
    typer.Option(
        "--until",
        metavar="TIME|GTID",
        help='Stop before a time such as "2026-12-21 14:03" or "2026-12-21 14:03+01:00", or before a '
        "transaction: 0-3-4711.",
    ),
]


def command(
    backup: Annotated[
        str,
        typer.Argument(
            metavar="BACKUP",
            help='The target of automatic backups, or one backup: its directory, its file, or "-" for '
            "standard input.",
        ),
    ],
    archive: ArchiveOption = None,
    until: UntilOption = None,
    name: BackupNameOption = None,
    disables_events: Annotated[
        bool,
        typer.Option("--disable-events", help="Disable all scheduled events, so that a test copy runs none."),
    ] = False,
    config: ConfigOption = None,
) -> None:
    """Put a backup into this node's empty data directory, as the beginning of a new cluster.

    Afterwards start the node with --bootstrap: it makes the cluster, with all databases and accounts of the
    backup. The other nodes then join with empty data directories. Run it as root or as the node's user.

    From a target it takes the newest backup before --until and the log after it; without --until, all.

    A MariaDB with a service of its own must have no databases yet. It is stopped for the restore, and runs
    again afterwards.

    Exits with 1 when the directory is in use or not empty, or the backup is damaged. Exits with 5 when the
    data is in place, but ends at a gap or damage in the log, or is suspect.
    """
    from_store = is_store(backup, backup_name=name)
    check_options(from_store=from_store, has_archive=archive is not None, has_until=until is not None)
    stop = parse_until(until)
    path = locate(config)
    settings = read(path)
    if settings.database_mode is DatabaseMode.NONE:
        raise CommandError(
            f"{settings.node.id} is a witness and has no MariaDB that a backup could be restored into",
            exit_code=Exit.USAGE,
            next_step="restore on another node; the witness can join it",
        )
    if from_store:
        store = open_store(backup, path)
        _claim(settings, path)
        flaws = _restore_from(store, name, settings, stop, disables_events=disables_events)
    else:
        # Open the backup and the archive before switching to a user who may not be able to read them.
        with plan_of_files(backup, archive, stop, settings) as plan:
            _claim(settings, path)
            flaws = _restore(replace(plan, disables_events=disables_events), settings).flaws
    typer.echo(f"next: make the new cluster with `wolfscale start --bootstrap --config {path}`")
    typer.echo("      or, as a service, with `wolfscale-setup node --bootstrap`")
    if flaws:
        raise CommandError(
            headed("the data is in place, but may not be what the cluster had:", flaws),
            exit_code=Exit.INEXACT,
            next_step="start the node and check that, or empty its directory and restore to another time",
        )


@contextmanager
def plan_of_files(backup: str, archive: Path | None, until: Until, settings: Config) -> Iterator[Plan]:
    """Open a backup that was made by hand, and its archive if there is one."""
    with places.existing(backup) as file, ExitStack() as stack:
        files = stack.enter_context(open_archive(archive)) if archive else []
        yield Plan(
            reader=BackupReader(file, places.shown(backup)),
            size=os.fstat(file.fileno()).st_size,
            log_after=partial(_log_in, files) if files else None,
            until=until,
            apply_threads=settings.database.apply_threads,
        )


def _claim(settings: Config, config: Path) -> None:
    """Take the node's data directory for this process, which continues as the directory's owner."""
    become_owner(settings.data_dir)
    lock_data_directory(settings.data_dir)
    _check_empty(settings, config)


def become_owner(directory: Path) -> None:
    """Switch from root to a directory's owner, since the service could not use files owned by root."""
    if os.geteuid() != 0 or not directory.exists():
        return
    status = directory.stat()
    if status.st_uid == 0:
        return
    try:
        os.initgroups(pwd.getpwuid(status.st_uid).pw_name, status.st_gid)
    except KeyError:
        os.setgroups([])
    os.setgid(status.st_gid)
    os.setuid(status.st_uid)


def _check_empty(settings: Config, config: Path) -> None:
    harmless = _HARMLESS | {secret_path(settings).name, config.name}
    names = {path.name for path in settings.data_dir.iterdir()}
    found = sorted(name for name in names - harmless if not name.startswith(FILE_PREFIX))
    if found:
        some = ", ".join([*found[:5], *(["..."] if len(found) > 5 else [])])
        raise CommandError(
            f"{settings.data_dir} is not empty ({some}): a backup is restored into an empty directory only",
            next_step="name a configuration with another [node] data_dir, or move its contents away",
        )


def check_options(*, from_store: bool, has_archive: bool, has_until: bool) -> None:
    """Raise `CommandError` if `--archive` or `--until` does not fit the kind of backup."""
    if from_store and has_archive:
        raise CommandError(
            "a target of automatic backups has its own archive",
            exit_code=Exit.USAGE,
            next_step="leave --archive out",
        )
    if has_until and not (from_store or has_archive):
        raise CommandError(
            "--until needs --archive: a backup alone holds only one point in time",
            exit_code=Exit.USAGE,
            next_step="name the directory that `wolfscale archive` writes to, or restore from a target",
        )


def parse_until(until: str | None) -> Until:
    """Parse `--until` into the time or GTID at which a restore stops.

    Raises:
        CommandError: the value is neither a time nor a GTID.
    """
    if until is None:
        return Until()
    with suppress(BinlogError):
        return Until(gtid=parse_gtid(until))
    if (moment := read_time(until)) is None:
        raise CommandError(
            f"{until!r} is neither a time nor a transaction",
            exit_code=Exit.USAGE,
            next_step='write "2026-12-21 14:03", or a GTID as `wolfscale archive find` shows it',
        )
    return Until(moment=moment)


def _restore(plan: Plan, settings: Config) -> Restored:
    records = RecordStore.open(settings.data_dir / RECORD_FILE)

    async def run(steps: Steps) -> tuple[Restored, Path, Path | None]:
        if settings.database_mode is DatabaseMode.EXTERNAL:
            service = build_external_server(settings, node_account(settings, b""))
            restored, aside = await restore_into_service(plan, service, records, steps)
            return restored, service.data_directory, aside
        server = ManagedServer(
            settings.data_dir,
            # The node creates its account at startup, with a password from the new cluster's secret.
            account=Account(user=settings.database.user, password=""),
            options=ServerOptions(
                buffer_pool_mb=sizes_of(settings).buffer_pool_mb, extra=settings.database.options
            ),
            program=settings.database.mariadbd,
        )
        restored = await restore(plan, server, steps)
        await records.update(data=DataState.RESTORED)
        return restored, settings.data_dir, None

    logs.configure(level=logging.WARNING)
    with Steps() as steps:
        restored, directory, aside = trio.run(run, steps)
    if plan.until != Until() and not (restored.stopped or restored.broken):
        typer.echo(f"the archive ends with {restored.last}, before the point that --until names", err=True)
    typer.echo(f"restored{f' up to transaction {restored.last}' if restored.last else ''} into {directory}")
    if aside is not None:
        typer.echo(f"what the server had before is in {aside}: delete it if you do not need it")
    for note in restored.notes:
        typer.echo(f"note: {note}")
    return restored


def _restore_from(
    store: Remote, name: str | None, settings: Config, until: Until, *, disables_events: bool
) -> list[str]:
    """Restore from a target, and return the flaws of the data."""
    cluster = only_cluster(store)
    chosen = announced_choice(cluster, until, name)
    try:
        with (
            emptied(settings.data_dir / SPOOL) as spool,
            cluster.plan(chosen, spool, apply_threads=settings.database.apply_threads) as plan,
        ):
            return cluster.flaws(chosen, _restore(replace(plan, disables_events=disables_events), settings))
    except BackupUnreadable as error:
        advice = f"name an earlier backup than {error.name} with --backup; `wolfscale backup list` shows them"
        raise CommandError(str(error), next_step=advice) from error


def announced_choice(cluster: StoredCluster, until: Until, name: str | None) -> Choice:
    """Choose a backup and the log after it, and name them and their known flaws on standard error."""
    chosen = choose(cluster.catalog, until, name)
    backup, log = chosen.backup, f"and {shown_size(size_of(chosen.files))} of log"
    if not cluster.catalog.has_log(backup):
        log = f"which is kept without a log, and has the data of {shown_time(backup.ended_at)}"
    base = f" on its base {backup.base}" if backup.base else ""
    typer.echo(f"{cluster}\nrestoring {backup.name}{base}, {log}", err=True)
    if chosen.instead_of is not None:
        typer.echo(f"{chosen.instead_of.name} is newer but suspect; --backup selects it anyway", err=True)
    for flaw in cluster.flaws(chosen, Restored(last=chosen.last, stopped=until != Until())):
        typer.echo(f"warning: {printable(flaw)}", err=True)
    return chosen


def _log_in(archive: Sequence[BinaryIO], after: Gtid) -> Log:
    files = files_after(archive, after)
    return Log(files=files, size=sum(os.fstat(file.fileno()).st_size for file in files))
