"""`wolfscale move-votes` makes some members the voters, such as those of another site."""

import sys
from functools import partial
from typing import Annotated

import typer

from wolfscale.cli.common.as_owner import read_with_secret
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.exits import CommandError
from wolfscale.cli.common.members import on_members
from wolfscale.cluster.sites.move_votes import move_votes, plan_move


def command(
    nodes: Annotated[list[str], typer.Argument(metavar="NODE...", help="The new voters.")],
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Do not ask, even if fewer voters may fail afterwards.")
    ] = False,
    config: ConfigOption = None,
) -> None:
    """Give these members a vote, and take it from all others but witnesses."""
    settings, plan = read_with_secret(config), partial(plan_move, list(dict.fromkeys(nodes)))
    move = on_members(settings, plan)
    if move.warning:
        typer.echo(f"warning: {move.warning}", err=True)
        if not yes and _has_terminal():
            if not typer.confirm("Move the votes anyway?"):
                raise CommandError("nothing was changed")
            # A member may have failed, or another may lead, by the time of the answer.
            confirmed, move = move, on_members(settings, plan)
            if move.membership != confirmed.membership:
                raise CommandError(
                    "the members have changed meanwhile; nothing was done", next_step="run the command again"
                )
    on_members(settings, lambda rpc, _: move_votes(move, typer.echo, rpc))


def _has_terminal() -> bool:
    """Return whether somebody can see a question and answer it; a script must not wait for that."""
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))
