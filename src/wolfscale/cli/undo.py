"""`wolfscale undo` finds a wrong transaction, and takes it back on the live cluster."""

import math
import sys
import time
from functools import partial
from typing import Annotated, Final

import trio
import typer

from wolfscale.app.undo import open_cluster
from wolfscale.backup.times import shown_time
from wolfscale.backup.undo.errors import Conflicts, Inexact
from wolfscale.backup.undo.search import ColumnNames, Search, Wanted, column_names
from wolfscale.backup.undo.selection import Selection
from wolfscale.backup.undo.spool import open_spool
from wolfscale.backup.undo.undo import Cluster, Task, Undo
from wolfscale.cli import undo_report as report
from wolfscale.cli.common.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.confirmation import confirm
from wolfscale.cli.common.default_command import DefaultCommandGroup
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.searching import FoundLines, unix_time
from wolfscale.cli.common.transfer import Progress, printable
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import parse_gtid, parse_gtid_position
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.errors import ServerError

RECENT_SECONDS: Final = 3600
_LEADER_SECONDS: Final = 5
_FIND: Final = "find the GTID with `wolfscale undo find`"
_TEXT_MISSES: Final = (
    "--text can miss changes, since the log may have only a statement's beginning, or a trigger's statement "
    "in its place. Search with --table and --column to see them all."
)

_Until = Annotated[str | None, typer.Option("--until", metavar="TIME", help="End before this time.")]
_Table = Annotated[
    str, typer.Option("--table", metavar="NAME", help="Only this table, with or without its database.")
]
_Columns = Annotated[
    list[str] | None,
    typer.Option("--column", metavar="NAME", help="Only updates that change this column. May be repeated."),
]
_MinRows = Annotated[
    int, typer.Option("--min-rows", metavar="N", min=0, help="Only changes of at least N rows.")
]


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


@command.command("find", short_help="Find transactions by time, table, column and statement.")
def find(
    since: Annotated[
        str | None,
        typer.Option("--since", metavar="TIME", help="Begin at this time. Default: an hour before the end."),
    ] = None,
    until: _Until = None,
    table: _Table = "",
    columns: _Columns = None,
    text: Annotated[
        str,
        typer.Option(
            "--text", metavar="TEXT", help="Only statements whose logged text contains this, in any case."
        ),
    ] = "",
    min_rows: _MinRows = 0,
    config: ConfigOption = None,
) -> None:
    """Print time, GTID, changes and statement of the transactions in the log, the oldest first.

    A time is written like "2026-12-21 14:03", "14:03" or "10 minutes ago". What is older than the log comes
    from the store of backups, if there is one. DDL on tables is shown whatever --column and --min-rows say.
    Exits with 1 when nothing matches.

    --text can miss changes: by default the log has a statement only up to its first value, and it may have a
    trigger's statement in place of the client's. Rows without a statement, as in the store, are always shown.
    """
    last = math.inf if until is None else unix_time(until)
    first = min(last, time.time()) - RECENT_SECONDS if since is None else unix_time(since)
    settings, lines = read_with_secret(config), FoundLines()
    wanted = Wanted(table=table, min_rows=min_rows, columns=columns or (), text=text)
    if text:
        typer.echo(_TEXT_MISSES, err=True)

    async def work() -> None:
        async with open_cluster(settings) as cluster:
            search = Search(
                lambda found: lines.show(found) if wanted.has(found) else None,
                since=first,
                until=last,
                wanted=wanted,
                names=await _names(cluster, wanted),
            )
            try:
                await cluster.log.read_since(first, search.visit)
            finally:
                search.end()
        if search.first_time > first:
            typer.echo(f"the log begins at {shown_time(search.first_time)}", err=True)

    run_as_owner(work)
    if not lines.count:
        raise CommandError(
            f"no transaction since {shown_time(first)} matches", next_step="try an earlier time with --since"
        )


async def _names(cluster: Cluster, wanted: Wanted) -> ColumnNames:
    """Return the columns' names. Unless these select, a search goes on without a leader."""
    patience = trio.move_on_after(math.inf if wanted.columns else _LEADER_SECONDS)
    try:
        with patience:
            async with await cluster.target.connect() as session:
                patience.deadline = math.inf
                return await column_names(Catalog(session.query), wanted)
    except WolfScaleError:
        if wanted.columns:
            raise
    return {}


@command.command("run", short_help="Show what transactions have changed, and take it back.")
def run(
    gtids: Annotated[
        list[str] | None,
        typer.Argument(metavar="[GTID]...", help="The transactions, in any order, or one range FIRST..LAST."),
    ] = None,
    since: Annotated[
        str | None, typer.Option("--since", metavar="TIME", help="Select transactions from this time on.")
    ] = None,
    until: _Until = None,
    table: _Table = "",
    columns: _Columns = None,
    min_rows: _MinRows = 0,
    kept: Annotated[
        list[str] | None,
        typer.Option(
            "--keep",
            metavar="COLUMN",
            help="A later value of COLUMN or TABLE.COLUMN stays, and is no conflict. May be repeated.",
        ),
    ] = None,
    leave_conflicts: Annotated[
        bool, typer.Option("--leave-conflicts", help="Leave the rows that are in conflict, and list them.")
    ] = False,
    corrected: Annotated[
        bool,
        typer.Option(
            "--corrected",
            help="After you have corrected conflicts by hand, judge rows by their present values alone.",
        ),
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    config: ConfigOption = None,
) -> None:
    """Show the rows that transactions have changed, ask, and change them back; later changes stay.

    Name the transactions, or give a range or --since. Then --table, --column and --min-rows select among
    those, and each transaction that `undo find` would print with them is undone as a whole.

    Run it on any node's machine, as the node's user. After an interruption, run it again.
    """
    wanted = Wanted(table=table, min_rows=min_rows, columns=columns or ())
    task = Task(
        selection=_selection(gtids or [], since, until, wanted), kept=kept or (), is_corrected=corrected
    )
    run_as_owner(partial(_run, read_with_secret(config), task, leaves=leave_conflicts, yes=yes))


def _selection(texts: list[str], since: str | None, until: str | None, wanted: Wanted) -> Selection:
    is_range = len(texts) == 1 and ".." in texts[0]
    texts = texts[0].split("..", 1) if is_range else texts
    try:
        gtids = [gtid for text in texts for gtid in parse_gtid_position(text) or [parse_gtid(text)]]
    except BinlogError as error:
        raise CommandError(str(error), exit_code=Exit.USAGE, next_step=_FIND) from error
    if gtids and not is_range:
        if (since, until, wanted) != (None, None, Wanted()):
            problem = "options select among a range or a period, and not among single GTIDs"
            raise CommandError(problem, exit_code=Exit.USAGE, next_step="write FIRST..LAST, or give no GTID")
        return Selection(gtids=frozenset(gtids))
    if not gtids and since is None:
        raise CommandError(
            "no transaction is named", exit_code=Exit.USAGE, next_step=f"give --since, or {_FIND}"
        )
    return Selection(
        gtids=frozenset(gtids),
        wanted=wanted,
        since=0 if since is None else unix_time(since),
        until=math.inf if until is None else unix_time(until),
    )


async def _run(settings: Config, task: Task, *, leaves: bool, yes: bool) -> None:
    progress = Progress("undo")
    with open_spool() as spool:
        async with (
            open_cluster(settings) as cluster,
            Undo(cluster, task, spool, lambda line: progress.show(printable(line))) as undo,
        ):
            try:
                done = await _ask_and_undo(undo, task.selection, progress, leaves=leaves, yes=yes)
                if not (left := await report.left_out(undo)):
                    typer.echo(f"{done}.")
            except ServerError as error:
                raise CommandError(
                    printable(f"the undo has stopped at error {error}"),
                    next_step="remove the cause, and run the command again",
                ) from error
            except Inexact as error:
                raise CommandError(
                    f"{_state(undo)}: {printable(str(error))}",
                    next_step=report.remedies(error, undo, task.selection, settings),
                ) from error
            finally:
                progress.end()
                if undo.pieces:
                    typer.echo(f"To take the undo back: wolfscale undo {' '.join(undo.pieces)}")
    if left:
        typer.echo(f"{done}, except for {left}")


async def _ask_and_undo(
    undo: Undo, selection: Selection, progress: Progress, *, leaves: bool, yes: bool
) -> str:
    """Return what has become of the transactions."""
    works = await undo.preview()
    progress.end()
    if not undo.history.times:
        raise CommandError(
            "no transaction with changes of rows matches", next_step="see them with `wolfscale undo find`"
        )
    if not works:
        return (
            "All changes are already undone"
            if undo.pieces
            else "No rows of your tables were changed, so there is nothing to undo"
        )
    report.show_preview(undo, works, selection)
    await report.list_conflicts(undo, "In conflict", report.SHOWN_LINES)
    if (undo.conflicts or undo.kept_tables) and not leaves:
        raise await _stop(undo)
    if not yes:
        await trio.to_thread.run_sync(confirm, "Undo it?", abandon_on_cancel=True)
    try:
        await undo.run(leaves_conflicts=leaves)
    except Conflicts as error:
        progress.end()
        await report.list_conflicts(undo, "Now in conflict", report.SHOWN_LINES)
        raise await _stop(undo) from error
    progress.end()
    await report.list_conflicts(undo, "Left as they are", sys.maxsize)
    return "Undone"


async def _stop(undo: Undo) -> CommandError:
    if not undo.conflicts:
        return CommandError(
            f"{_state(undo)}: rows in tables of other engines would stay",
            next_step="add --leave-conflicts to undo all others, and correct those by hand",
        )
    path = await report.write_left_out(undo)
    return CommandError(
        f"{_state(undo)}: rows conflict with later changes, and are written to {path}",
        next_step="add --leave-conflicts to undo all others, name columns such as updated_at with --keep, or "
        "correct these rows and run the command again with --corrected",
    )


def _state(undo: Undo) -> str:
    return "the undo is partly done" if undo.pieces else "nothing was changed"
