"""`wolfscale remove` removes a member from the cluster."""

from typing import Annotated

import typer

from wolfscale.api.client import Access, remove_member
from wolfscale.api.removal import MemberRemoved
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    ask_for_change,
    target,
)

TIMEOUT_SECONDS = 180.0
"""A removal request times out after this long, more than a switchover and two membership changes take."""


def command(
    node: Annotated[str, typer.Argument(metavar="NODE", help="The member to remove.")],
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Remove a member for good, running or not; its node stops by itself.

    Any node can be asked. A member that leads hands leadership on first. Exits with 1, and removes nothing,
    if the others could take no writes without it.
    """
    url, credentials = target(endpoint, config, token_file, ca_file, right="admin")
    report(ask_removal(url, node, credentials))


def ask_removal(url: str, member: str, credentials: Access) -> MemberRemoved:
    """Ask a node over HTTP to remove a member from the cluster.

    Raises:
        CommandError: the member still belongs to the cluster, or the outcome is unknown.
    """

    async def ask() -> MemberRemoved:
        return await remove_member(url, member, access=credentials, timeout_seconds=TIMEOUT_SECONDS)

    return ask_for_change(ask)


def report(done: MemberRemoved) -> None:
    """Print the removed member, the remaining members, and how many voters must be up for writes."""
    may_fail = (done.voters - 1) // 2
    typer.echo(f"{done.removed} is removed; left: {', '.join(done.members)}")
    up = {1: "it is", 2: "both are"}.get(done.voters, f"{done.voters - may_fail} of them are")
    typer.echo(f"{done.voters} can vote: writes go on while {up} up")
