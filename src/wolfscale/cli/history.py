"""`wolfscale history` lists the changes of leader."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Annotated

import typer
from rich.console import Console, Group

from wolfscale.api.client import fetch_leader_changes
from wolfscale.api.leader_changes import LeaderChange
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.paragraphs import Paragraph
from wolfscale.cli.common.requests import run_request


def command(
    endpoint: EndpointOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the changes as JSON.")] = False,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """List the last 200 changes of leader with their times and causes, oldest first.

    Any node can be asked, even while there is no leader. A time after "by" is when another member first knew
    of that leader, whose own record is missing.
    """
    url, access = target(endpoint, config, token_file, ca_file)
    found = run_request(partial(fetch_leader_changes, url, access=access))
    if as_json:
        typer.echo(found.model_dump_json(indent=2))
    elif found.changes:
        Console(highlight=False).print(Group(*_lines(found.changes)))
    else:
        typer.echo("this node has not known a leader yet")


def _lines(changes: Sequence[LeaderChange]) -> Iterator[Paragraph]:
    rows = [("time", "term", "leader", "cause")]
    for change in changes:
        time = shown_time(change.time)
        rows.append(
            (time if change.time_is_exact else f"by {time}", str(change.term), change.leader, change.cause)
        )
    widths = [max(len(row[column]) for row in rows) for column in range(3)]
    for number, (time, term, leader, cause) in enumerate(rows):
        start = f"{time:{widths[0]}}  {term:>{widths[1]}}  {leader:{widths[2]}}  "
        yield Paragraph(start + cause, hang=len(start), style="" if number else "bold")
