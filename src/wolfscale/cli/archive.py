"""`wolfscale archive` saves the committed log as binlog files, for a point-in-time restore."""

import itertools
import signal
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import msgspec
import trio
import typer

from wolfscale.backup.archive import SERVER_ID, ArchiveWriter, events_of, open_archive, reading
from wolfscale.backup.errors import ArchiveUnusable
from wolfscale.backup.undo.search import UNKNOWN_CHANGES, Found, Search
from wolfscale.cli.common.configuration import ConfigOption, read
from wolfscale.cli.common.default_command import DefaultCommandGroup
from wolfscale.cli.common.exits import CommandError
from wolfscale.cli.common.searching import FoundLines, unix_time
from wolfscale.cli.common.store import is_store, only_cluster, open_store, require_local
from wolfscale.cluster.identity import peer_dialer
from wolfscale.cluster.links.leader_session import open_log
from wolfscale.common import logs
from wolfscale.config import Config, ConfigError, find_secret
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.errors import ServerError
from wolfscale.node.peers.dialer import Dialer

log = logs.logger("wolfscale.cli.archive")

NAME: Final = "archive"
SYNC_SECONDS: Final = 1.0
RETRY_SECONDS: Final = 1.0


class _ArchiveGroup(DefaultCommandGroup):
    default = "run"
    directory = "directory"


command = typer.Typer(
    cls=_ArchiveGroup,
    help="Keep the committed log as files, or find a transaction in them. `wolfscale archive DIR` is short "
    "for `wolfscale archive run DIR`.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)


@command.command("run", short_help="Keep the committed log as files, until stopped.")
def run(
    directory: Annotated[
        str, typer.Argument(metavar="DIR", help="The directory of a new or an existing archive.")
    ],
    config: ConfigOption = None,
) -> None:
    """Write all that the cluster commits into files of MariaDB's binary log, until Ctrl-C or SIGTERM.

    With a backup that was taken meanwhile, `wolfscale restore BACKUP --archive DIR --until WHEN` brings back
    any moment after it. A new archive begins where the node's log does. When the node is away, another member
    is read.
    """
    require_local(directory, "with [backup] target, the cluster uploads its log by itself")
    settings = read(config)
    logs.configure()
    trio.run(_run, settings, Path(directory), lambda: _dialer(read(config)))


def _dialer(settings: Config) -> Dialer:
    return peer_dialer(settings, find_secret(settings), NAME)


async def _run(settings: Config, directory: Path, dial_anew: Callable[[], Dialer]) -> None:
    dialer = _dialer(settings)
    addresses = [settings.advertised_address(), *settings.cluster.peers]
    writer = await trio.to_thread.run_sync(ArchiveWriter, directory)
    refusals: list[CommandError] = []
    try:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as received:
            async with trio.open_nursery() as nursery:

                async def follow() -> None:
                    refusals.append(await _follow(dialer, dial_anew, addresses, writer))
                    nursery.cancel_scope.cancel()

                nursery.start_soon(follow)
                async for _ in received:
                    break
                nursery.cancel_scope.cancel()
    finally:
        writer.close()
    if refusals:
        raise refusals[0]
    upto = f"archived up to transaction {writer.position}" if writer.position else "nothing was archived yet"
    typer.echo(upto, err=True)


async def _follow(
    dialer: Dialer, dial_anew: Callable[[], Dialer], addresses: list[str], writer: ArchiveWriter
) -> CommandError:
    """Archive from each node in turn, and return an error once the log no longer has the next transaction."""
    resume = writer.resume
    for address in itertools.cycle(addresses):
        request = LogRequest(
            server_id=SERVER_ID,
            position=str(resume or writer.position or ""),
            oldest=writer.position is None,
            heartbeat_seconds=SYNC_SECONDS,
            non_blocking=False,
        )
        try:
            stream = await open_log(dialer, address, msgspec.msgpack.encode(request))
            async with stream:
                log.info("archiving", node=address, position=writer.position)
                writer.begin_dump()
                await _receive(stream, writer)
        except (OSError, trio.BrokenResourceError, BinlogError) as error:
            log.warning(
                "cannot read the log from a node; trying the next node", node=address, reason=str(error)
            )
            # The cluster secret may have been changed.
            with suppress(CommandError, ConfigError):
                dialer = dial_anew()
        except (ServerError, ArchiveUnusable) as error:
            if isinstance(error, ServerError) and resume is not None:
                # The log may just have purged the resume position, and still have everything after it.
                resume = None
                continue
            reason = error.message if isinstance(error, ServerError) else str(error)
            return CommandError(
                f"the archive cannot continue after {writer.position}: {reason}",
                next_step="begin a new archive in another directory, and take a new backup",
            )
        resume = writer.resume
        await trio.sleep(RETRY_SECONDS)
    raise AssertionError("there is always a next address")


async def _receive(stream: trio.abc.Stream, writer: ArchiveWriter) -> None:
    decoder, synced = DumpDecoder(semi_sync=False), trio.current_time()
    async for data in stream:
        for part in decoder.feed(data):
            writer.receive(part)
        # An idle log sends heartbeats at the same interval, so this check still runs.
        if trio.current_time() - synced >= SYNC_SECONDS:
            await trio.to_thread.run_sync(writer.sync)
            synced = trio.current_time()


@command.command("find", short_help="Find transactions by their text.")
def find(
    place: Annotated[
        str,
        typer.Argument(metavar="DIR", help="The archive's directory, or the target of automatic backups."),
    ],
    text: Annotated[
        str,
        typer.Argument(metavar="TEXT", help="Show statements that contain this, in any case."),
    ] = "",
    since: Annotated[
        str | None,
        typer.Option("--since", metavar="TIME", help="Begin at this time, and download nothing older."),
    ] = None,
    config: ConfigOption = None,
) -> None:
    """Print time, GTID and statement of the archive's transactions, the oldest first.

    Row changes are shown as the table and the number of rows.

    `wolfscale restore --until` takes the printed time or GTID. Exits with 1 when nothing matches.
    """
    first, lines = unix_time(since) if since is not None else 0.0, FoundLines()

    def show(found: Found) -> None:
        if text.lower() in found.text.lower() or found.text == UNKNOWN_CHANGES:
            lines.show(found)

    search = Search(show, since=first)
    with closing(_files(place, first, config)) as files:
        for file in files:
            with reading(file) as events:
                for event in events_of(events):
                    search.visit(event)
            search.end()
    if not lines.count:
        raise CommandError(f"no transaction in {place} has {text!r} in it")


def _files(place: str, first_time: float, config: Path | None) -> Generator[BinaryIO]:
    if not is_store(place):
        with open_archive(Path(place)) as files:
            yield from files
        return
    cluster = only_cluster(open_store(place, config))
    stored = (file for span in cluster.catalog.spans() for file in span.files)
    with cluster.log([file for file in stored if file.time >= first_time], None) as found:
        yield from found.files
