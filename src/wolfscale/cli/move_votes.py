"""`wolfscale move-votes` makes some members the voters, such as those of another site."""

from functools import partial
from typing import Annotated

import typer

from wolfscale.app.sites.move_votes import move_votes
from wolfscale.cli.as_owner import read_with_secret
from wolfscale.cli.configuration import ConfigOption
from wolfscale.cli.members import on_members


def command(
    nodes: Annotated[list[str], typer.Argument(metavar="NODE...", help="The new voters.")],
    config: ConfigOption = None,
) -> None:
    """Give these members a vote, and take it from all others but witnesses."""
    on_members(read_with_secret(config), partial(move_votes, list(dict.fromkeys(nodes)), typer.echo))
