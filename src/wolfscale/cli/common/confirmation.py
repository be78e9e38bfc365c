"""A command asks before it changes what the operator has only just been shown."""

import sys
from contextlib import suppress

import typer

from wolfscale.cli.common.exits import CommandError, Exit


def is_interactive() -> bool:
    """Return whether a person could see a question and answer it."""
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stdout))


def confirm(question: str) -> None:
    """Ask on the terminal, and return if the answer is yes.

    Raises:
        CommandError: there is no terminal, or the answer is another.
    """
    if not sys.stdin.isatty():
        raise CommandError(
            "nothing was changed", exit_code=Exit.USAGE, next_step="confirm on a terminal, or add --yes"
        )
    with suppress(typer.Abort):
        if typer.confirm(question):
            return
    raise CommandError("nothing was changed")
