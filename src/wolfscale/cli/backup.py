"""`wolfscale backup` backs up the cluster's data from this machine's node, or verifies a backup."""

import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Annotated, BinaryIO

import trio
import typer

from wolfscale.backup import places
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.take import Taken, take
from wolfscale.backup.writer import BackupWriter
from wolfscale.cli.backup_source import Source, find_server
from wolfscale.cli.configuration import ConfigOption, read
from wolfscale.cli.default_command import DefaultCommandGroup
from wolfscale.cli.exits import CommandError, Exit
from wolfscale.cli.transfer import Progress, shown_size
from wolfscale.host.process import allow_open_files

_OPEN_FILES = 1_000_000
"""The open file limit is raised to this value, because mariadb-backup keeps every table open."""


class _BackupGroup(DefaultCommandGroup):
    default = "create"


command = typer.Typer(
    cls=_BackupGroup,
    help="Back up all of the cluster's data, or verify a backup. `wolfscale backup DIR` is short for "
    "`wolfscale backup create DIR`.",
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
        typer.Option("--leader", help="Take it here even if this node leads; clients' commits may wait."),
    ] = False,
    config: ConfigOption = None,
) -> None:
    """Back up all of the cluster's data, from the node on this machine, while applications go on.

    `create` can be left out. Run it as root or as the node's user; it needs no account. Progress, the last
    transaction in the backup and its SHA-256 are written to standard error.

    Exits with 1 when there is no whole backup, 3 when no node runs here.
    """
    settings = read(config)
    if destination == places.STREAM and sys.stdout.isatty():
        raise CommandError(
            "standard output is a terminal",
            exit_code=Exit.USAGE,
            next_step="name a new directory, or pass the backup on: wolfscale backup - > FILE",
        )
    source = find_server(settings, config, leader=leader)
    allow_open_files(_OPEN_FILES)
    with places.new(destination) as file:
        taken = _take(source, file, settings.node.id)
    _tell(f"backed up {settings.node.id}{f' up to transaction {taken.gtid}' if taken.gtid else ''}")
    _tell(f"{shown_size(taken.data_bytes)} of data, {shown_size(taken.stored_bytes)} compressed")
    _tell(f"SHA-256 {taken.checksum}")


def _take(source: Source, file: BinaryIO, node: str) -> Taken:
    progress = Progress("copied")

    def on_progress(writer: BackupWriter) -> None:
        progress.tell(writer.data_bytes)

    async def run() -> Taken:
        return await take(
            source.server,
            file,
            node=node,
            knows_position=source.knows_position,
            on_progress=on_progress,
        )

    try:
        return trio.run(run)
    finally:
        progress.end()


def _tell(line: str) -> None:
    typer.echo(line, err=True)


@command.command("verify", short_help="Say whether a backup is whole, and what is in it.")
def verify(
    backup: Annotated[
        str,
        typer.Argument(
            metavar="DIR|-", help='The backup: its directory, its file, or "-" for standard input.'
        ),
    ],
) -> None:
    """Read a whole backup and say whether it is complete and undamaged, and what is in it; needs no server.

    Exits with 1 when it is not; the message names the cause.
    """
    progress = Progress("read")
    try:
        with places.existing(backup) as file:
            reader = BackupReader(file, places.shown(backup))
            for _ in reader.pieces():
                progress.tell(reader.stored_bytes)
    finally:
        progress.end()
    for name, value in _described(reader):
        typer.echo(f"{name:<18}{value}")


def _described(reader: BackupReader) -> Iterator[tuple[str, str]]:
    header, end = reader.header, reader.end
    assert end is not None
    yield "backup", "whole"
    yield "format", str(reader.version)
    yield "last transaction", end.gtid or "unknown: its cluster had lost its majority"
    yield "taken", f"{datetime.fromtimestamp(end.ended_at, UTC):%Y-%m-%d %H:%M:%S} UTC"
    yield "from", f"{header.node}, WolfScale {header.wolfscale_version}"
    yield "MariaDB", header.server_version
    yield "size", f"{shown_size(end.data_bytes)}, {shown_size(reader.stored_bytes)} compressed"
    yield "SHA-256", reader.checksum
