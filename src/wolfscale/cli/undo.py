"""`wolfscale undo` finds a wrong transaction, and takes it back on the live cluster."""

import math
import shlex
import sys
import time
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Final

import trio
import typer

from wolfscale.app.undo import open_cluster
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.confirmation import confirm
from wolfscale.cli.common.default_command import DefaultCommandGroup
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.searching import FoundLines, unix_time
from wolfscale.cli.common.transfer import Progress, printable
from wolfscale.config import Config
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid, parse_gtid_position
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.reports.wording import counted
from wolfscale.undo.errors import Conflicts, Inexact, NotInLog
from wolfscale.undo.search import Search, Wanted
from wolfscale.undo.spool import open_spool
from wolfscale.undo.undo import Undo, Work

RECENT_SECONDS: Final = 3600
SHOWN_CONFLICTS: Final = 20
_VERBS: Final = {
    EventType.WRITE_ROWS: "insert",
    EventType.UPDATE_ROWS: "update",
    EventType.DELETE_ROWS: "delete",
}
_LEAVE: Final = "correct these rows and run the command again, or add --leave-conflicts to undo all others"


class _UndoGroup(DefaultCommandGroup):
    default = "run"


command = typer.Typer(
    cls=_UndoGroup,
    help="Find a wrong transaction, and take it back. `wolfscale undo GTID` is short for "
    "`wolfscale undo run GTID`.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)


@command.command("find", short_help="Find transactions by time, table and number of rows.")
def find(
    since: Annotated[
        str | None,
        typer.Option("--since", metavar="TIME", help="Begin at this time. Default: an hour before the end."),
    ] = None,
    until: Annotated[
        str | None, typer.Option("--until", metavar="TIME", help="End before this time.")
    ] = None,
    table: Annotated[
        str,
        typer.Option("--table", metavar="NAME", help="Show only this table, with or without its database."),
    ] = "",
    min_rows: Annotated[
        int, typer.Option("--min-rows", metavar="N", min=0, help="Show only changes of at least N rows.")
    ] = 0,
    config: ConfigOption = None,
) -> None:
    """Print time, GTID and changes of the transactions in the log, the oldest first.

    What is older than the log comes from the store of backups, if there is one. DDL on tables is shown
    whatever --min-rows says. Exits with 1 when nothing matches.
    """
    last = math.inf if until is None else unix_time(until)
    first = min(last, time.time()) - RECENT_SECONDS if since is None else unix_time(since)
    settings, lines = read_with_secret(config), FoundLines()
    wanted = Wanted(table=table, min_rows=min_rows)
    search = Search(
        lambda found: lines.show(found) if wanted.has(found) else None,
        since=first,
        until=last,
        is_wanted=wanted.has_table,
    )

    async def work() -> None:
        async with open_cluster(settings) as cluster:
            await cluster.log.read_since(first, search.visit)

    try:
        run_as_owner(work)
    finally:
        search.end()
    if search.first_time > first:
        typer.echo(f"the log begins at {shown_time(search.first_time)}", err=True)
    if not lines.count:
        raise CommandError(
            f"no transaction since {shown_time(first)} matches", next_step="try an earlier time with --since"
        )


@command.command("run", short_help="Show what transactions have changed, and take it back.")
def run(
    gtids: Annotated[list[str], typer.Argument(metavar="GTID...", help="The transactions, in any order.")],
    leave_conflicts: Annotated[
        bool, typer.Option("--leave-conflicts", help="Leave the rows that are in conflict, and list them.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    config: ConfigOption = None,
) -> None:
    """Show the rows that transactions have changed, ask, and change them back; later changes stay.

    Run it on any node's machine, as the node's user. After an interruption, run it again.
    """
    try:
        parsed = {gtid for text in gtids for gtid in parse_gtid_position(text) or [parse_gtid(text)]}
    except BinlogError as error:
        raise CommandError(
            str(error), exit_code=Exit.USAGE, next_step="find the GTID with `wolfscale undo find`"
        ) from error
    run_as_owner(partial(_run, read_with_secret(config), parsed, leaves=leave_conflicts, yes=yes))


async def _run(settings: Config, gtids: set[Gtid], *, leaves: bool, yes: bool) -> None:
    progress = Progress("undo")
    with open_spool() as spool:
        async with open_cluster(settings) as cluster:
            undo = Undo(cluster, gtids, spool, lambda line: progress.show(printable(line)))
            try:
                await _ask_and_undo(undo, progress, leaves=leaves, yes=yes)
            except ServerError as error:
                raise CommandError(
                    printable(f"the undo has stopped at error {error}"),
                    next_step="remove the cause, and run the command again",
                ) from error
            except (Inexact, Conflicts) as error:
                state = "the undo is partly done" if undo.pieces else "nothing was changed"
                raise CommandError(
                    f"{state}: {printable(str(error))}", next_step=_advice(error, undo, gtids)
                ) from error
            finally:
                progress.end()
                if undo.pieces:
                    typer.echo(f"To take the undo back: wolfscale undo {' '.join(undo.pieces)}")


async def _ask_and_undo(undo: Undo, progress: Progress, *, leaves: bool, yes: bool) -> None:
    works = await undo.preview()
    progress.end()
    if not works:
        typer.echo(
            "All changes are already undone."
            if undo.pieces
            else "No rows of your tables were changed, so there is nothing to undo."
        )
        return
    _show(undo, works)
    await _list_conflicts(undo, "In conflict", SHOWN_CONFLICTS)
    if undo.conflicts and not leaves:
        raise Conflicts
    if not yes:
        await trio.to_thread.run_sync(confirm, "Undo it?", abandon_on_cancel=True)
    try:
        await undo.run(leaves_conflicts=leaves)
    except Conflicts:
        progress.end()
        await _list_conflicts(undo, "Now in conflict", SHOWN_CONFLICTS)
        raise
    progress.end()
    await _list_conflicts(undo, "Left as they are", sys.maxsize)
    typer.echo(f"Undone, except for {counted(undo.conflicts, 'row')}." if undo.conflicts else "Undone.")


def _show(undo: Undo, works: Sequence[Work]) -> None:
    for gtid, began in undo.history.times.items():
        typer.echo(f"Transaction {gtid} of {shown_time(began)}")
    if undo.pieces:
        typer.echo("Some changes are already undone.")
    for work in works:
        typer.echo(printable(f"{work.table}: {counted(work.rows, 'row')} to {_VERBS[work.type]}"))
        for sample in (*work.samples, *["..."] * (work.rows > len(work.samples))):
            typer.echo(f"  {printable(sample)}")
    if not undo.conflicts:
        typer.echo("No row is in conflict.")


async def _list_conflicts(undo: Undo, heading: str, limit: int) -> None:
    def show(table: TableName, row: str, reason: str) -> None:
        typer.echo(printable(f"  {table} ({row}) {reason}"))

    if count := undo.conflicts:
        typer.echo(
            f"{heading}: {counted(count, 'row')}"
            + f", of which these are the first {limit}" * (count > limit)
        )
        await undo.list_conflicts(show, limit)


def _advice(error: Exception, undo: Undo, gtids: set[Gtid]) -> str:
    if isinstance(error, Conflicts):
        return _LEAVE
    tables = (
        shlex.join(str(each) for each in undo.history.table_maps if each.schema != SCHEMA) or "DATABASE.TABLE"
    )
    first = min(gtids, key=lambda gtid: gtid.sequence)
    restore = printable(
        f"take the rows from a backup: wolfscale restore-tables {tables} --until {first} --into NEW_DATABASE"
    )
    return (
        f"check the GTID with `wolfscale undo find`, or {restore}" if isinstance(error, NotInLog) else restore
    )
