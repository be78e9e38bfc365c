"""`wolfscale status` shows the cluster as one node sees it."""

import time
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Annotated

import typer
from rich.console import Console, Group
from rich.live import Live

from wolfscale.api.blocking_client import fetch_diagnosis, fetch_status
from wolfscale.api.calls import Access, Diagnosis
from wolfscale.api.errors import ApiError
from wolfscale.api.findings.imports import import_lines
from wolfscale.api.findings.wording import duration, schema_progress, schema_tables
from wolfscale.api.findings.writes import tolerated_failures, why_writes_wait
from wolfscale.api.health import health
from wolfscale.api.models import NodeStatus
from wolfscale.cli.common.backup_lines import backup_lines
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import (
    AuthorityOption,
    EndpointOption,
    TokenFileOption,
    no_response,
    target,
)
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.paragraphs import Paragraph, finding_paragraphs
from wolfscale.cli.common.tables import member_table
from wolfscale.cli.status_check import CheckCommand, run_check
from wolfscale.common.reports.wording import shown_time

_WATCH_SECONDS = 1.0

command = typer.Typer(add_completion=False, rich_markup_mode=None)


@command.command(cls=CheckCommand, context_settings={"help_option_names": ["-h", "--help"]})
def show(
    endpoint: EndpointOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print what the node answers as JSON.")] = False,
    watch: Annotated[
        bool,
        typer.Option(
            "--watch", "-w", help="Show it again each second until Ctrl-C; with --json, one line each time."
        ),
    ] = False,
    check: Annotated[
        bool,
        typer.Option("--check", help="Print one line and the alerts, and exit as monitoring plugins do."),
    ] = False,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Show the cluster's members: role, state, MariaDB's state, lag, and the address for clients.

    Below them it says how long a failover would take, how far each member is with a running schema change,
    to which times the cluster can be restored, what is wrong, if anything, and what to do.

    Exits with 0 when the node that answers can serve clients, 1 when it cannot, 3 when none answers, 4 when
    it wants a token.

    With --check it exits with 0 (OK), 1 (WARNING) for a warning or a node that should get no clients, 2
    (CRITICAL) for an error, a cluster without writes or a node that does not respond, and 3 (UNKNOWN) if the
    check itself fails, as with a wrong option or token.
    """
    if check:

        def diagnose() -> Diagnosis:
            if watch or as_json:
                raise CommandError("--check cannot be combined with --watch or --json")
            url, credentials = target(endpoint, config, token_file, ca_file)
            return fetch_diagnosis(url, access=credentials)

        run_check(diagnose)
    url, credentials = target(endpoint, config, token_file, ca_file)
    if watch:
        try:
            (_watch_json if as_json else _watch)(url, credentials)
        except KeyboardInterrupt:
            raise typer.Exit(int(Exit.OK)) from None
    try:
        if as_json:
            status = fetch_status(url, access=credentials)
            typer.echo(status.model_dump_json(indent=2))
        else:
            diagnosis = fetch_diagnosis(url, access=credentials)
            status = diagnosis.status
            Console(highlight=False).print(_shown(diagnosis))
    except ApiError as error:
        raise no_response(error) from error
    raise typer.Exit(int(Exit.OK if health(status).healthy else Exit.FAILED))


def _shown(diagnosis: Diagnosis) -> Group:
    status = diagnosis.status
    lines = (
        _summary(status),
        _failover(status),
        _verification(status),
        *_certificate_lines(status),
        *(backup_lines(status.backup) if status.backup else ()),
    )
    importing = import_lines(status.importing) if status.importing else ()
    return Group(
        member_table(status),
        "",
        *map(Paragraph, lines),
        *_schema_changes(status),
        *map(Paragraph, importing),
        *finding_paragraphs(diagnosis.findings),
    )


def _certificate_lines(status: NodeStatus) -> Iterator[str]:
    """Describe the operator's certificates that each member has loaded."""
    for member in status.members:
        for each in member.host.certificates if member.alive else ():
            what = f"{each.subject}, serial {each.serial}, until {shown_time(each.ends)}" if each.ends else ""
            yield f"{member.name} has loaded {each.file}: {what or 'its format is not known'}"


def _schema_changes(status: NodeStatus) -> Iterator[Paragraph]:
    for change in status.schema_changes:
        yield Paragraph(f"schema change of {schema_tables(change)}", style="bold")
        for member in change.members:
            yield Paragraph(f"{member.name}: {schema_progress(member)}", indent=2)


def _summary(status: NodeStatus) -> str:
    result = health(status)
    leader = f"leader {status.leader.name}" if status.leader else "no leader"
    verdict = "can serve clients" if result.healthy else f"cannot serve clients: {result.reason}"
    if result.healthy and (reason := why_writes_wait(status)):
        verdict += f", but writes wait: {reason}"
    return f"{status.name} answers: term {status.term}, {leader}; it {verdict}"


def _verification(status: NodeStatus) -> str:
    found = status.verification
    if found is None or len(status.members) < 2:
        return ""
    if found.equal_at is None:
        return "no comparison has confirmed yet that the members hold the same data"
    return f"all data was last found equal {duration(max(0.0, time.time() - found.equal_at))} ago"


def _failover(status: NodeStatus) -> str:
    """Return the status line about failover, which is empty without a leader."""
    failover = status.failover
    if failover is None:
        return ""
    if failover.seconds is None:
        return "no failover is possible now"
    may_fail = tolerated_failures(status)
    about = duration(failover.seconds) if failover.seconds >= 10 else f"{max(1, failover.seconds):.0f} s"
    return f"a failover would take about {about} now, to {failover.successor}; {may_fail} more may fail"


def _watch(endpoint: str, credentials: Access) -> None:
    console = Console(highlight=False)
    with Live(console=console, auto_refresh=False) if console.is_terminal else nullcontext() as live:
        while True:
            try:
                shown = _shown(fetch_diagnosis(endpoint, access=credentials))
            except ApiError as error:
                shown = Group(Paragraph(_unless_final(error), style="red"))
            if live is None:  # Output to a pipe or a file cannot be redrawn.
                console.print(shown)
            else:
                live.update(shown, refresh=True)
            time.sleep(_WATCH_SECONDS)


def _watch_json(endpoint: str, credentials: Access) -> None:
    while True:
        try:
            typer.echo(fetch_status(endpoint, access=credentials).model_dump_json())
        except ApiError as error:
            typer.echo(_unless_final(error), err=True)
        time.sleep(_WATCH_SECONDS)


def _unless_final(error: ApiError) -> str:
    """Return the message to show while a node is unreachable; raise for a refused token, as retries fail."""
    ended = no_response(error)
    if ended.exit_code is Exit.REFUSED:
        raise ended from error
    return str(error)
