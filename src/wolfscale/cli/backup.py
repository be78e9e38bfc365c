"""`wolfscale backup` backs up the cluster's data from this machine's node, or lists or verifies backups."""

import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, BinaryIO

import trio
import typer

from wolfscale.backup import places
from wolfscale.backup.errors import BackupUnreadable, LogBroken
from wolfscale.backup.joining import JoinedReader
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.restore import Restored, may_differ
from wolfscale.backup.selection import Selection, Until
from wolfscale.backup.store.catalog import Catalog, size_of
from wolfscale.backup.store.choice import Choice, choose
from wolfscale.backup.store.names import Manifest
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.backup.store.suspects import of_data, suspect_ranges
from wolfscale.backup.take import Taken, take
from wolfscale.backup.times import shown_time
from wolfscale.backup.writer import BackupWriter
from wolfscale.cli import backup_now, backup_status, drill
from wolfscale.cli.backup_source import Source, find_server
from wolfscale.cli.common.configuration import ConfigOption, read
from wolfscale.cli.common.default_command import DefaultCommandGroup
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.scratch import DIRECTORY
from wolfscale.cli.common.store import (
    BackupNameOption,
    TargetArgument,
    is_store,
    only_cluster,
    open_store,
    open_target,
    require_local,
    stored_clusters,
)
from wolfscale.cli.common.transfer import Progress, Steps, headed, printable, shown_size
from wolfscale.cluster.identity import peer_dialer
from wolfscale.cluster.links.leader_session import open_log
from wolfscale.config import Config, find_secret


class _BackupGroup(DefaultCommandGroup):
    default = "create"
    directory = "destination"


command = typer.Typer(
    cls=_BackupGroup,
    help="Back up all of the cluster's data; start, show or list the automatic backups; verify one, or try a "
    "restore. `wolfscale backup DIR` is short for `wolfscale backup create DIR`.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)


@command.command("create", short_help="Back up all of the cluster's data.")
def create(
    destination: Annotated[
        str,
        typer.Argument(
            metavar="DIR|-",
            help='A new directory, or "-" for standard output: one compressed stream for any other program.',
        ),
    ],
    leader: Annotated[
        bool,
        typer.Option("--leader", help="Back up even if this node leads; clients' commits may wait."),
    ] = False,
    config: ConfigOption = None,
) -> None:
    """Back up all of the cluster's data, from the node on this machine, while applications go on.

    `create` can be left out. Run it as root or as the node's user; it needs no account. Progress, the last
    transaction in the backup and its SHA-256 are written to standard error.

    Exits with 1 when there is no whole backup, 3 when no node runs here.
    """
    require_local(destination, "`wolfscale backup now` takes a backup into [backup] target")
    settings = read(config)
    if destination == places.STREAM and sys.stdout.isatty():
        raise CommandError(
            "standard output is a terminal",
            exit_code=Exit.USAGE,
            next_step="name a new directory, or pass the backup on: wolfscale backup - > FILE",
        )
    source = find_server(settings, config, leader=leader)
    with places.new(destination) as file:
        taken = _take(source, file, settings)
    _tell(f"backed up {settings.node.id}{f' up to transaction {taken.gtid}' if taken.gtid else ''}")
    _tell(f"{shown_size(taken.data_bytes)} of data, {shown_size(taken.stored_bytes)} compressed")
    _tell(f"SHA-256 {taken.checksum}")


def _take(source: Source, file: BinaryIO, settings: Config) -> Taken:
    progress = Progress("copied")

    def on_progress(writer: BackupWriter) -> None:
        progress.tell(writer.data_bytes)

    async def open_own_log(request: bytes) -> trio.abc.Stream:
        dialer = peer_dialer(settings, find_secret(settings), "backup")
        return await open_log(dialer, settings.advertised_address(), request)

    async def run() -> Taken:
        return await take(
            source.server,
            file,
            node=settings.node.id,
            open_log=open_own_log,
            knows_position=source.knows_position,
            on_progress=on_progress,
        )

    try:
        return trio.run(run)
    finally:
        progress.end()


def _tell(line: str) -> None:
    typer.echo(line, err=True)


command.command("now", short_help="Take a backup into the target of the automatic backups.")(
    backup_now.command
)
command.command("status", short_help="Show the status of the automatic backups.")(backup_status.command)


@command.command("list", short_help="List the automatic backups, and the restorable times.")
def list_backups(target: TargetArgument = None, config: ConfigOption = None) -> None:
    """List each cluster's complete backups in a target, and the times to which it can be restored.

    It needs no running node. Exits with 1 when there is no backup.
    """
    for cluster in stored_clusters(open_target(target, config)):
        typer.echo(str(cluster))
        for backup in cluster.catalog.backups:
            typer.echo(printable(f"  {backup.name}  {_listed(cluster.catalog, backup)}"))
        typer.echo(f"  {shown_size(size_of(cluster.catalog.files))} of log")
        for each in suspect_ranges(cluster.catalog):
            first, last = map(shown_time, each.times)
            typer.echo(printable(f"  from {first} to {last}, {may_differ(each.tables, each.reason)}"))


def _listed(catalog: Catalog, backup: Manifest) -> str:
    kind = f"differential on {backup.base}" if backup.base else "full"
    size, ended = shown_size(backup.stored_bytes), shown_time(backup.ended_at)
    words = f"ended {ended}, up to transaction {backup.last}, {size}, {kind}"
    if catalog.has_log(backup):
        return words
    suspect = (may_differ(each.tables, each.reason) for each in of_data(catalog, backup))
    return "; ".join([words, "restores only that moment, with --backup", *suspect])


command.command("drill", short_help="Prove that the automatic backups can be restored.")(drill.command)


@command.command("verify", short_help="Say whether a backup is whole, and what is in it.")
def verify(
    backup: Annotated[
        str,
        typer.Argument(
            metavar="DIR|-",
            help='The backup: its directory, its file, "-" for standard input, or the target of automatic '
            "backups.",
        ),
    ],
    name: BackupNameOption = None,
    directory: Annotated[
        Path | None,
        typer.Option(
            "--directory", metavar="DIR", help=f"Where a differential backup has room. Default: {DIRECTORY}."
        ),
    ] = None,
    config: ConfigOption = None,
) -> None:
    """Read a whole backup and say whether it is complete and undamaged, and what is in it; needs no server.

    Of a target it also reads the base of a differential backup, and the log after the backup. Exits with 1
    when one of them is not whole, or a restore would be suspect; the message names the cause.
    """
    with Steps() as steps:
        if not is_store(backup, backup_name=name):
            with places.existing(backup) as file:
                facts = _read_backup(BackupReader(file, places.shown(backup)), 0, steps)
        else:
            cluster = only_cluster(open_store(backup, config))
            chosen = choose(cluster.catalog, Until(), name)
            # The temporary directory may be in memory, which suffices only for a few parts at a time.
            scratch = directory or (DIRECTORY if chosen.backup.base else None)
            try:
                with cluster.reader(chosen.backup, scratch) as reader:
                    facts = _read_backup(reader, cluster.read_bytes(chosen.backup), steps)
            except BackupUnreadable as error:
                raise CommandError(
                    str(error),
                    next_step="run `wolfscale backup now --full`, so that no later backup needs it",
                ) from error
            facts.append(("log", _read_log(cluster, chosen, steps)))
    for what, value in facts:
        typer.echo(f"{what:<18}{value}")


def _read_backup(reader: BackupReader | JoinedReader, size: int, steps: Steps) -> list[tuple[str, str]]:
    for _ in reader.pieces():
        steps.progress(reader.stored_bytes, size)
    return list(_described(reader))


def _read_log(cluster: StoredCluster, chosen: Choice, steps: Steps) -> str:
    """Read the log after a backup as a restore does, and describe it.

    Raises:
        CommandError: the log is damaged or has a gap, or a restore would be suspect.
    """
    steps.step(f"reading the log after {chosen.backup.last}")
    selection, broken = Selection(chosen.backup.last, Until()), ""
    with cluster.log(chosen.files, None) as log:
        try:
            for _ in log.batches(selection):
                steps.progress(selection.read_bytes, log.size)
        except LogBroken as error:
            broken = str(error)
    restored = Restored(last=selection.last, broken=broken, has_incident=selection.has_incident)
    if flaws := cluster.flaws(chosen, restored):
        raise CommandError(
            headed(f"{chosen.backup.name} is whole, but not all that follows:", flaws),
            next_step="delete a damaged file: within an hour a running cluster uploads its transactions "
            "again, or takes a new backup",
        )
    if not cluster.catalog.has_log(chosen.backup):
        return "none: it has expired"
    return f"whole up to {selection.last}, {shown_size(size_of(chosen.files))}"


def _described(reader: BackupReader | JoinedReader) -> Iterator[tuple[str, str]]:
    header, end = reader.header, reader.end
    assert end is not None
    yield "backup", "whole"
    yield "format", str(reader.version)
    if header.base is not None:
        yield "base", f"{header.base.name}, whole, and counted in the compressed size"
    yield "last transaction", end.gtid or "unknown: its cluster had lost its majority"
    yield "taken", f"{datetime.fromtimestamp(end.ended_at, UTC):%Y-%m-%d %H:%M:%S} UTC"
    yield "from", f"{header.node}, WolfScale {header.wolfscale_version}"
    yield "MariaDB", header.server_version
    yield "size", f"{shown_size(end.data_bytes)}, {shown_size(reader.stored_bytes)} compressed"
    yield "SHA-256", reader.checksum
