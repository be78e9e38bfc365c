"""`wolfscale accept-skipped` clears the error about the changes that a forced recovery has skipped."""

import typer

from wolfscale.api.verify_client import VerifyClient
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.requests import run_request
from wolfscale.cli.common.transfer import printable


def command(
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Clear the error about what a forced recovery has skipped, once you have checked those tables.

    Afterwards repairs and clones may replace the other members' copies again. So choose the right copy first,
    with `wolfscale verify --repair --from MEMBER`.
    """
    client = VerifyClient(*target(endpoint, config, token_file, ca_file, right="admin"))
    accepted = run_request(client.accept_skipped)
    for line in [f"accepted: {each}" for each in accepted] or ["there is nothing to accept"]:
        typer.echo(printable(line))
