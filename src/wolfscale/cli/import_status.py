"""`wolfscale import status` and `finish` print the state of an import, and the operator's next step."""

import time
from collections.abc import Iterable
from functools import partial

import typer

from wolfscale.api.findings.imports import RESUME_COPY, import_lines
from wolfscale.api.findings.wording import duration, printable
from wolfscale.cli.common.exits import CommandError
from wolfscale.cluster.client.target import on_leader
from wolfscale.config import Config, parse_address
from wolfscale.importing.commands import way_back
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.commands.finish import IF_LAGGING, IF_LOST, finishable
from wolfscale.importing.commands.without_source import possible_losses
from wolfscale.importing.errors import DUMP_AGAIN, SourceUnavailable
from wolfscale.importing.events import event_notes
from wolfscale.importing.keys import unsealed
from wolfscale.importing.node.status import import_status
from wolfscale.importing.records import Phase, Plan, State
from wolfscale.importing.upstream import own_lag

READY_SECONDS = 5.0
"""An import that lags more than this is not ready, since `finish` would wait for it without writers."""

_NOT_READY = "the import is not ready"
_READY = """\
the import is ready
  next: stop the source's writers, and run `wolfscale import finish`
  to stop them, stop the applications; then, on each old server that takes writes:
    SET GLOBAL event_scheduler = OFF;
    SET GLOBAL {read_only} = ON;
  this holds for all of its databases{exception}
  lock no accounts and disable no events: that would be imported"""


async def show_status(cluster: Cluster, settings: Config) -> None:
    """Print the state of the cluster's import.

    Raises:
        CommandError: the import is neither ready nor finished.
    """
    state = await cluster.state()
    if state is None:
        raise CommandError("there is no import", next_step="begin one with `wolfscale import start`")
    if state.plan.phase is Phase.FINISHED:
        await _show_finished(cluster, state, settings)
        return
    _show_open(state)
    try:
        lag = await own_lag(unsealed(state.plan.sealed, cluster.secret))
    except SourceUnavailable as error:
        raise CommandError(f"{_NOT_READY}: {error}", next_step=f"fix the cause; {IF_LOST}") from error
    _show(lag.reasons + lag.notes, "  ")
    if lag.reasons:
        raise CommandError(_NOT_READY, next_step=IF_LAGGING)
    if state.plan.is_mysql:
        typer.echo(_READY.format(read_only="super_read_only", exception=""))
    else:
        exception = ", but not for accounts with READ_ONLY ADMIN, such as root"
        typer.echo(_READY.format(read_only="read_only", exception=exception))


async def show_losses(cluster: Cluster) -> Plan:
    """Print what a finish without the source may lack, and return the import's plan."""
    state = finishable(await cluster.state())
    if state.plan.sealed:
        typer.echo(f"without the source {state.plan.address}:")
        _show(await possible_losses(cluster, state, duration), "  ")
    return state.plan


def _show(lines: Iterable[str], indent: str = "") -> None:
    for line in lines:
        typer.echo(indent + printable(line))


def _show_open(state: State) -> None:
    """Print an unfinished import, and raise `CommandError` unless the cluster's side of it is ready."""
    status = import_status(state, time.time())
    _show(import_lines(status))
    if state.plan.is_dump:
        next_step = f"if its command has ended, {DUMP_AGAIN}"
    elif state.trouble is not None and state.trouble.statement:
        typer.echo(f"  at {state.trouble.position}:")
        _show(state.trouble.statement.splitlines(), "    ")
        next_step = "`wolfscale import resume` to try again, with --skip or --instead SQL if that cannot work"
    elif status.stopped:
        next_step = "fix the cause and run `wolfscale import resume`, or `wolfscale import cancel`"
    elif state.plan.phase is Phase.COPYING:
        next_step = f"{'mend the cause' if status.problem else 'wait for the copy'}; {RESUME_COPY}"
    elif state.plan.phase is Phase.OPENING:
        next_step = "`wolfscale import finish`"
    elif status.differing:
        next_step = "`wolfscale import compare`; if it stays, `wolfscale import cancel` and start again"
    elif status.compared_seconds_ago is None or status.problem or (status.lag_seconds or 0) > READY_SECONDS:
        next_step = "wait"
    else:
        return
    if status.problem and state.plan.phase is Phase.FOLLOWING:
        next_step += f"; {IF_LOST}"
    raise CommandError(_NOT_READY, next_step=next_step)


async def _show_finished(cluster: Cluster, state: State, settings: Config) -> None:
    plan = state.plan
    typer.echo(f"the import of {', '.join(plan.databases)} from {plan.address} is finished")
    if plan.sealed:
        next_step = f"run `wolfscale import finish` again; {IF_LOST}"
        raise CommandError("its events are not enabled yet", next_step=next_step)
    notes = partial(event_notes, databases=plan.databases, record=state.events, is_dump=plan.is_dump)
    _show(await on_leader(cluster.owner, notes))
    if plan.is_dump:
        return
    if plan.is_mysql or not plan.way_back:
        why = "MySQL cannot replicate from MariaDB" if plan.is_mysql else "it was finished without the source"
        typer.echo(f"there is no way back: {why}")
        return
    address = parse_address(settings.mysql_address() or settings.proxy.bind_address)
    typer.echo("the way back: to keep the old server current, make an account here,")
    typer.echo(f"    wolfscale account create {way_back.ACCOUNT} --replica")
    typer.echo("run this on the old server, with that account's password,")
    _show(way_back.statements(plan, address.host, address.port, tls=settings.proxy.tls), "    ")
    typer.echo(
        "and put the settings above gtid_slave_pos into its my.cnf; note their old values for a return"
    )
