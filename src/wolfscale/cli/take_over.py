"""`wolfscale take-over` makes the survivors a cluster in place, after a majority is lost for good."""

from functools import partial
from typing import Annotated

import typer
from rich import box
from rich.table import Table
from rich.text import Text

from wolfscale.backup.times import shown_time
from wolfscale.cli.common.as_owner import read_with_secret
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.confirmation import confirm
from wolfscale.cli.common.members import on_members
from wolfscale.cli.common.tables import wide_console
from wolfscale.cluster.sites.survey import Survey
from wolfscale.cluster.sites.take_over import take_over, wait_for_members
from wolfscale.cluster.sites.takeover_plan import Plan, plan_takeover


def command(
    wait: Annotated[
        float,
        typer.Option(
            "--wait", metavar="SECONDS", min=0, help="How long to wait for members that do not respond."
        ),
    ] = 10,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    config: ConfigOption = None,
) -> None:
    """Make the survivors a cluster, after a majority is lost for good; commits may be lost."""
    settings, say = read_with_secret(config), partial(typer.echo, err=True)
    survey = on_members(settings, partial(wait_for_members, wait, say))
    plan = plan_takeover(survey)
    _show(plan, survey)
    if not yes:
        confirm("Are the others gone for good, and should the survivors take over?")
    leader = on_members(settings, partial(take_over, plan, say))
    names = sorted(one.name for one in plan.survivors)
    typer.echo(
        f"{leader.name} is the leader and accepts writes (term {leader.term}); members: {', '.join(names)}"
    )
    if len(names) < 3:
        typer.echo("  with fewer than three members, writes stop when one is lost: add nodes soon")
    typer.echo("  next: point clients here, and keep them away from the old members")


def _show(plan: Plan, survey: Survey) -> None:
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True)
    for heading in ("member", "MariaDB", "last transaction", "begun at", "will be"):
        table.add_column(heading, overflow="fold")
    for one in (plan.source, *plan.others, *plan.left_out):
        fate = "left out: its log does not match" if one in plan.left_out else "a voter"
        begun_at = shown_time(one.newest_at) if one.newest_at else ""
        table.add_row(one.name, one.state, one.newest, begun_at, fate)
    for member in plan.lost:
        why = survey.unresponsive.get(member.address, "another node has its address")
        table.add_row(member.name, Text(why), "", "", "left out")
    wide_console().print(table)
    source = plan.source
    end = f"after {source.newest}" if source.newest else "beyond that log"
    typer.echo(f"The cluster continues with the log of {source.name}. Any commit {end} is lost,")
    typer.echo("even if it was acknowledged. Members that are left out keep their data, and cannot rejoin.")
