"""The commands that search the log take times and print transactions alike."""

import typer

from wolfscale.backup.times import shown_time
from wolfscale.backup.undo.search import Found, shown_statement
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.store import read_time
from wolfscale.cli.common.transfer import printable


def unix_time(text: str) -> float:
    """Return the time that an option names, in seconds since 1970.

    Raises:
        CommandError: the text is no time.
    """
    if (moment := read_time(text)) is None:
        raise CommandError(
            f"{text!r} is not a valid time",
            exit_code=Exit.USAGE,
            next_step='write "2026-12-21 14:03", "14:03" or "10 minutes ago"',
        )
    return moment.timestamp()


class FoundLines:
    """This object prints what a search has found, and counts the lines."""

    def __init__(self) -> None:
        self.count = 0

    def show(self, found: Found) -> None:
        """Print one line."""
        self.count += 1
        text = found.text if found.statement is None else shown_statement(found.text)
        text += f" ({', '.join(found.columns)})" * bool(found.columns)
        text += f"  {shown_statement(found.sql)}" * bool(found.sql)
        typer.echo(f"{shown_time(found.began)}  {found.gtid:<16} {printable(text)}")
