"""`wolfscale undo` tells the operator what it will do, what it leaves, and what remains after a refusal."""

import shlex
import tempfile
from collections.abc import Sequence
from typing import Final

import typer

from wolfscale.backup.times import shown_time
from wolfscale.backup.undo.display import SETTINGS
from wolfscale.backup.undo.errors import Inexact, NotInLog, Unlogged
from wolfscale.backup.undo.selection import Selection
from wolfscale.backup.undo.spool import spool_directory
from wolfscale.backup.undo.undo import Undo, Work
from wolfscale.cli.common.searching import FoundLines
from wolfscale.cli.common.transfer import printable
from wolfscale.common.reports.wording import counted
from wolfscale.config import Config
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.mariadb.schema import SCHEMA

SHOWN_LINES: Final = 20
_VERBS: Final = {
    EventType.WRITE_ROWS: "insert",
    EventType.UPDATE_ROWS: "update",
    EventType.DELETE_ROWS: "delete",
}
_FILE_HEAD: Final = f"""\
-- An undo has left these rows as they are. Each statement takes one change back, the newest first.
-- Do not run this file as it is: it would overwrite later changes, and could give rows to the wrong parent.
{SETTINGS}
"""


def show_preview(undo: Undo, works: Sequence[Work], selection: Selection) -> None:
    """Print the transactions, the changes that would take them back, and what cannot be."""
    history = undo.history
    times = list(history.times.items())
    if selection.wanted is None and len(times) <= SHOWN_LINES:
        for gtid, began in times:
            typer.echo(f"Transaction {gtid} of {shown_time(began)}")
    else:
        (first, since), (last, until) = times[0], times[-1]
        count = counted(len(times), "transaction")
        typer.echo(f"{count} in {first}..{last}, from {shown_time(since)} to {shown_time(until)}")
    if undo.pieces:
        typer.echo("Some changes are already undone.")
    for work in works:
        typer.echo(printable(f"{work.table}: {counted(work.rows, 'row')} to {_VERBS[work.type]}"))
        for sample in (*work.samples, *["..."] * (work.rows > len(work.samples))):
            typer.echo(f"  {printable(sample)}")
    if history.statements:
        typer.echo(f"DDL is not undone: {counted(len(history.statements), 'statement')}")
        for found in history.statements[:SHOWN_LINES]:
            FoundLines().show(found)
    if undo.kept_tables:
        typer.echo(
            f"{min(history.mixed)} may also have written to {_other_engines(undo)}. MariaDB logs such rows "
            "under earlier GTIDs, which `wolfscale undo find` shows, and they stay."
        )
    if not undo.conflicts:
        typer.echo("No row is in conflict.")


async def list_conflicts(undo: Undo, heading: str, limit: int) -> None:
    """Print the first rows in conflict, if there are any."""

    def show(table: TableName, row: str, reason: str) -> None:
        typer.echo(printable(f"  {table} ({row}) {reason}"))

    if count := undo.conflicts:
        typer.echo(
            f"{heading}: {counted(count, 'row')}"
            + f", of which these are the first {limit}" * (count > limit)
        )
        await undo.list_conflicts(show, limit)


async def write_left_out(undo: Undo) -> str:
    """Write the rows in conflict to a new file that only this user can read, and return its path."""
    with tempfile.NamedTemporaryFile(
        "wb", prefix="left-out-", suffix=".sql", dir=spool_directory(), delete=False
    ) as file:
        file.write(_FILE_HEAD.encode())
        async for statements in undo.left_out():
            file.writelines(f"{each}\n".encode() for each in statements)
    return file.name


async def left_out(undo: Undo) -> str:
    """Return what an undo that has run to its end has left as it is, if anything."""
    left = []
    if statements := undo.history.statements:
        left.append(counted(len(statements), "DDL statement"))
    if undo.kept_tables:
        left.append(f"any rows in {_other_engines(undo)}")
    if undo.conflicts:
        left.append(f"{counted(undo.conflicts, 'row')}, written to {await write_left_out(undo)}")
    return ", and for ".join(left)


def remedies(error: Inexact, undo: Undo, selection: Selection, settings: Config) -> str:
    """Return what the operator can still do after a refusal, with and without a backup."""
    gtids = sorted({*selection.gtids, *map(parse_gtid, undo.history.times)}, key=lambda gtid: gtid.sequence)
    if not gtids:
        return "select fewer transactions"
    tables = shlex.join(str(each) for each in undo.history.table_maps if each.schema != SCHEMA)
    restore = f"wolfscale restore-tables {tables or 'DATABASE.TABLE'} --until {gtids[0]} --into NEW_DATABASE"
    steps = [
        f"take the rows from a backup: {restore}"
        if settings.backup.target
        else f"take the rows from a backup made by hand, if you have one: {restore} --from DIRECTORY"
    ]
    read = "mariadb-binlog --read-from-remote-server -h HOST -P PORT -u SUPERUSER -p --verbose --to-last-log"
    if isinstance(error, NotInLog):
        steps.insert(0, "check the GTID with `wolfscale undo find`")
        steps.append("look for the rows in a dump, or in the binary log of a replica outside the cluster")
    elif isinstance(error, Unlogged):
        steps.append(f"save the log now, which has the rows that were written lately: {read} oldest")
    else:
        before = Gtid(domain=gtids[0].domain, server_id=gtids[0].server_id, sequence=gtids[0].sequence - 1)
        steps.append(
            f"read the old values in the log, and write them back: {read} --start-position={before} log"
        )
    return "\n    or: ".join(map(printable, steps))


def _other_engines(undo: Undo) -> str:
    tables = undo.kept_tables
    names = ", ".join(map(str, tables[:SHOWN_LINES])) + " and others" * (len(tables) > SHOWN_LINES)
    return printable(f"{names} (not InnoDB)")
