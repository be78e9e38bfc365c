"""`wolfscale remove` removes a member from the cluster."""

from functools import partial
from typing import Annotated

import typer

from wolfscale.api.calls import Access
from wolfscale.api.client import fetch_status, remove_member
from wolfscale.api.health import member_role
from wolfscale.api.models import DatabaseState, NodeStatus, RaftRole
from wolfscale.api.removal import MemberRemoved
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.confirmation import confirm, is_interactive
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.requests import run_request

TIMEOUT_SECONDS = 180.0
"""A removal request times out after this long, more than a switchover and two membership changes take."""

YesOption = Annotated[bool, typer.Option("--yes", help="Do not ask before removing a member that is up.")]


def command(
    node: Annotated[str, typer.Argument(metavar="NODE", help="The member to remove.")],
    yes: YesOption = False,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Remove a member for good, running or not; its node stops by itself.

    Any node can be asked. On a terminal, the command asks before it removes a member that is up. A leader
    transfers leadership first. Exits with 1, and removes nothing, if the others could take no writes without
    the member.
    """
    url, credentials = target(endpoint, config, token_file, ca_file, right="admin")
    if not yes and is_interactive():
        confirm_if_up(node_status(url, credentials), node)
    report(ask_removal(url, node, credentials))


def node_status(url: str, credentials: Access) -> NodeStatus:
    """Return the status of the node that is to get the request.

    Raises:
        CommandError: the node does not respond.
    """
    return run_request(partial(fetch_status, url, access=credentials))


def confirm_if_up(status: NodeStatus, wanted: str) -> None:
    """Ask on the terminal whether to remove the member with this name or id, unless it is down or has failed.

    Raises:
        CommandError: the answer is no.
    """
    member = next((one for one in status.members if wanted in (one.name, one.id)), None)
    if member is None or not member.alive or member.database.state is DatabaseState.FAILED:
        return
    leads = " and leads" if member_role(member, status) is RaftRole.LEADER else ""
    clone = "" if member.suffrage == "witness" else ", with a clone of all data"
    typer.echo(f"{member.name} is up{leads}. Once removed, it can only join as a new member{clone}.")
    confirm(f"Remove {member.name} from the cluster?")


def ask_removal(url: str, member: str, credentials: Access) -> MemberRemoved:
    """Ask a node over HTTP to remove a member from the cluster.

    Raises:
        CommandError: the member still belongs to the cluster, or the outcome is unknown.
    """

    async def ask() -> MemberRemoved:
        return await remove_member(url, member, access=credentials, timeout_seconds=TIMEOUT_SECONDS)

    return run_request(ask)


def report(done: MemberRemoved) -> None:
    """Print the removed member, the remaining members, and how many voters must be up for writes."""
    may_fail = (done.voters - 1) // 2
    typer.echo(f"{done.removed} is removed; left: {', '.join(done.members)}")
    up = {1: "it is", 2: "both are"}.get(done.voters, f"{done.voters - may_fail} of them are")
    typer.echo(f"{done.voters} can vote: writes go on while {up} up")
