"""`wolfscale status` shows the cluster as one node sees it."""

import time
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Annotated

import trio
import typer
from rich.console import Group
from rich.live import Live
from rich.text import Text

from wolfscale.api.client import Access, Diagnosis, fetch_diagnosis, fetch_status
from wolfscale.api.dashboard_models import Severity
from wolfscale.api.errors import ApiError
from wolfscale.api.findings.imports import import_lines
from wolfscale.api.findings.wording import duration, schema_progress, schema_tables
from wolfscale.api.health import cluster_summary, health, spare_voters
from wolfscale.api.models import NodeStatus
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    no_response,
    target,
)
from wolfscale.cli.common.exits import Exit, is_interrupt
from wolfscale.cli.common.tables import member_table, wide_console
from wolfscale.cli.common.transfer import shown_duration, shown_size

_WATCH_SECONDS = 1.0
_STYLES = {Severity.ERROR: "bold red", Severity.WARNING: "yellow", Severity.INFO: ""}


def command(
    endpoint: EndpointOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print what the node answers as JSON.")] = False,
    watch: Annotated[
        bool,
        typer.Option(
            "--watch", "-w", help="Show it again each second until Ctrl-C; with --json, one line each time."
        ),
    ] = False,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Show the cluster's members: role, state, term, log, commit, applied, lag and MariaDB's state.

    Below them it says how long a failover would take, how far each member is with a running schema change,
    to which times the cluster can be restored, what is wrong, if anything, and what to do.

    Exits with 0 when the node that answers can serve clients, 1 when it cannot, 3 when none answers, 4 when
    it wants a token.
    """
    url, credentials = target(endpoint, config, token_file, ca_file)
    if watch:
        try:
            trio.run(_watch_json if as_json else _watch, url, credentials)
        except (KeyboardInterrupt, BaseExceptionGroup) as error:
            if not is_interrupt(error):
                raise
            raise typer.Exit(int(Exit.OK)) from None
    try:
        if as_json:
            status = trio.run(_fetch, url, credentials)
            typer.echo(status.model_dump_json(indent=2))
        else:
            diagnosis = trio.run(_diagnose, url, credentials)
            status = diagnosis.status
            wide_console().print(_shown(diagnosis))
    except ApiError as error:
        raise no_response(error) from error
    raise typer.Exit(int(Exit.OK if health(status).healthy else Exit.FAILED))


async def _fetch(endpoint: str, credentials: Access) -> NodeStatus:
    return await fetch_status(endpoint, access=credentials)


async def _diagnose(endpoint: str, credentials: Access) -> Diagnosis:
    return await fetch_diagnosis(endpoint, access=credentials)


def _shown(diagnosis: Diagnosis) -> Group:
    lines = [
        line
        for finding in diagnosis.findings
        for line in (
            Text(f"{finding.severity.value}: {finding.what}", style=_STYLES[finding.severity]),
            Text(f"  next: {finding.next_step}"),
        )
    ]
    status = diagnosis.status
    importing = map(Text, import_lines(status.importing) if status.importing else ())
    return Group(member_table(status), Text(_summary(status)), *_schema_changes(status), *importing, *lines)


def _schema_changes(status: NodeStatus) -> Iterator[Text]:
    for change in status.schema_changes:
        yield Text(f"schema change of {schema_tables(change)}", style="bold")
        for member in change.members:
            yield Text(f"  {member.name}: {schema_progress(member)}")


def _summary(status: NodeStatus) -> str:
    result = health(status)
    leader = f"leader {status.leader.name}" if status.leader else "no leader"
    verdict = "can serve clients" if result.healthy else f"cannot serve clients: {result.reason}"
    rest = _failover(status) + _verification(status) + _backup(status)
    return f"{status.name} answers: term {status.term}, {leader}; it {verdict}{rest}"


def _verification(status: NodeStatus) -> str:
    found = status.verification
    if found is None or len(status.members) < 2:
        return ""
    if found.equal_at is None:
        return "\nthe members' data has not been found equal yet"
    return f"\nall data was last found equal {duration(max(0.0, time.time() - found.equal_at))} ago"


def _backup(status: NodeStatus) -> str:
    backup = status.backup
    if backup is None:
        return ""
    line = "no restorable time is known yet"
    if backup.restorable_from is not None and backup.restorable_to is not None:
        times = f"from {shown_time(backup.restorable_from)} to {shown_time(backup.restorable_to)}"
        line = f"restorable {times}, in {backup.place}"
    work = f"{backup.keeper or 'no member'} uploads"
    if backup.copied_bytes is not None:
        work = f"{backup.keeper} is taking a backup, {shown_size(backup.copied_bytes)} so far"
    proof = "no restore has been proven yet: `wolfscale backup drill`"
    if (drill := backup.proof) is not None:
        compared = "" if drill.outcome == "compared" else ", without a comparison of all data"
        ago = duration(max(0.0, time.time() - drill.at))
        proof = f"a restore was last proven {ago} ago{compared}, and took {shown_duration(drill.seconds)}"
    return f"\n{line}; {work}\n{proof}"


def _failover(status: NodeStatus) -> str:
    """Return the status line about failover, which is empty without a leader or from an older release."""
    failover = status.failover
    if failover is None:
        return ""
    if failover.seconds is None:
        return "\nno failover is possible now"
    may_fail = min(spare_voters(cluster_summary(status)), failover.spare_leaders)
    about = duration(failover.seconds) if failover.seconds >= 10 else f"{max(1, failover.seconds):.0f} s"
    return f"\na failover would take about {about} now, to {failover.successor}; {may_fail} more may fail"


async def _watch(endpoint: str, credentials: Access) -> None:
    console = wide_console()
    with Live(console=console, auto_refresh=False) if console.is_terminal else nullcontext() as live:
        while True:
            try:
                shown = _shown(await _diagnose(endpoint, credentials))
            except ApiError as error:
                shown = Group(Text(_unless_final(error), style="red"))
            if live is None:  # Output to a pipe or a file cannot be redrawn.
                console.print(shown)
            else:
                live.update(shown, refresh=True)
            await trio.sleep(_WATCH_SECONDS)


async def _watch_json(endpoint: str, credentials: Access) -> None:
    while True:
        try:
            typer.echo((await _fetch(endpoint, credentials)).model_dump_json())
        except ApiError as error:
            typer.echo(_unless_final(error), err=True)
        await trio.sleep(_WATCH_SECONDS)


def _unless_final(error: ApiError) -> str:
    """Return the message to show while a node is unreachable; raise for a refused token, as retries fail."""
    ended = no_response(error)
    if ended.exit_code is Exit.REFUSED:
        raise ended from error
    return str(error)
