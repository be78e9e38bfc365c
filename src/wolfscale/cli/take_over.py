"""`wolfscale take-over` makes the survivors a cluster in place, after a majority is lost for good."""

import contextlib
import sys
from functools import partial
from typing import Annotated

import msgspec
import trio
import typer
from rich import box
from rich.table import Table
from rich.text import Text

from wolfscale.app.node.sites import TAKE_OVER, TakeOverCall
from wolfscale.app.node.survey import Report, Survey, SurveyFailed, take_survey
from wolfscale.app.node.takeover_plan import Plan, check_no_majority, plan_takeover
from wolfscale.backup.times import shown_time
from wolfscale.cli.as_owner import read_with_secret
from wolfscale.cli.configuration import ConfigOption
from wolfscale.cli.exits import CommandError, Exit
from wolfscale.cli.members import on_members
from wolfscale.cli.tables import wide_console
from wolfscale.node.errors import RpcError
from wolfscale.node.peers.rpc import RpcClient

POLL_SECONDS = 0.2
ORDER_SECONDS = 10.0
WRITABLE_SECONDS = 180.0
"""The command waits this long for the survivors to restart, and for one of them to take writes."""


def command(
    wait: Annotated[
        float, typer.Option("--wait", metavar="SECONDS", min=0, help="How long to wait for silent members.")
    ] = 10,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    config: ConfigOption = None,
) -> None:
    """Make the survivors a cluster, after a majority is lost for good; commits may be lost."""
    settings = read_with_secret(config)
    survey = on_members(settings, partial(_wait_for_members, wait))
    plan = plan_takeover(survey)
    _show(plan, survey)
    if not yes:
        if not sys.stdin.isatty():
            raise CommandError(
                "nothing was changed", exit_code=Exit.USAGE, next_step="confirm on a terminal, or add --yes"
            )
        if not typer.confirm("Are the others gone for good, and shall the survivors take over?"):
            raise CommandError("nothing was changed")
    leader = on_members(settings, partial(_take_over, plan))
    names = sorted(one.name for one in plan.survivors)
    typer.echo(f"{leader.name} leads and takes writes (term {leader.term}); members: {', '.join(names)}")
    if len(names) < 3:
        typer.echo("  with fewer than three members, writes stop when one is lost: add nodes soon")
    typer.echo("  next: point clients here, and keep them away from the old members")


async def _wait_for_members(seconds: float, rpc: RpcClient, address: str) -> Survey:
    """Repeat the survey for some time, since a member may be starting."""
    deadline = trio.current_time() + seconds
    survey = await take_survey(rpc, address)
    check_no_majority(survey)
    typer.echo(f"no majority responds; waiting {seconds:g} s for more members", err=True)
    while trio.current_time() < deadline:
        await trio.sleep(POLL_SECONDS)
        survey = await take_survey(rpc, address)
        check_no_majority(survey)
    return survey


def _show(plan: Plan, survey: Survey) -> None:
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True)
    for heading in ("member", "MariaDB", "last transaction", "begun at", "will be"):
        table.add_column(heading, overflow="fold")
    for one in (plan.source, *plan.others, *plan.left_out):
        fate = "left out: its log does not fit" if one in plan.left_out else "a voter"
        begun_at = shown_time(one.newest_at) if one.newest_at else ""
        table.add_row(one.name, one.state, one.newest, begun_at, fate)
    for member in plan.lost:
        why = survey.silent.get(member.address, "another node has its address")
        table.add_row(member.name, Text(why), "", "", "left out")
    wide_console().print(table)
    source = plan.source
    end = f"after {source.newest}" if source.newest else "beyond that log"
    typer.echo(f"The cluster continues with the log of {source.name}. Any commit {end} is lost,")
    typer.echo("even if it was acknowledged. Members that are left out keep their data, and cannot rejoin.")


async def _take_over(plan: Plan, rpc: RpcClient, address: str) -> Report:
    """Give the survivors their orders, and return the report of the new leader once it takes writes."""
    again = "run `wolfscale take-over` again"
    if _basis(plan_takeover(await take_survey(rpc, address))) != _basis(plan):
        raise CommandError("the members have changed meanwhile; nothing was done", next_step=again)
    orders = plan.orders()
    # The source comes last: no new cluster exists before its order, and all others are ready by then.
    for survivor, order in zip(plan.survivors, orders, strict=True):
        call = TakeOverCall(order=order, last_index=survivor.last_index)
        try:
            await rpc.call(survivor.address, TAKE_OVER, msgspec.msgpack.encode(call), timeout=ORDER_SECONDS)
        except RpcError as error:
            raise CommandError(f"{survivor.name} did not confirm: {error}", next_step=again) from error
    typer.echo("the survivors are restarting", err=True)
    ids = {order.id for order in orders}
    with trio.move_on_after(WRITABLE_SECONDS):
        while True:
            await trio.sleep(POLL_SECONDS)
            with contextlib.suppress(SurveyFailed):
                for report in (await take_survey(rpc, plan.source.address)).reports:
                    if report.writable and report.id in ids:
                        return report
    raise CommandError(
        f"the survivors have their orders, but none has taken writes for {WRITABLE_SECONDS:g} s",
        next_step=f"see `wolfscale status`: they may still apply the log. If one is lost, {again}",
    )


def _basis(plan: Plan) -> list[tuple[str, int]]:
    return [(one.id, one.last_index) for one in plan.survivors]
