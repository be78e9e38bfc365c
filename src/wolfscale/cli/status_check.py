"""`wolfscale status --check` reports the cluster's state as a monitoring plugin does.

Nagios, Icinga and their kin read the exit code and the first line of standard output. Exit codes 1 and 2 mean
something else for the other commands, so no failure of the check itself may end with them.
"""

import traceback
from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import Any, NoReturn

import typer
import typer.core

from wolfscale.api.calls import Diagnosis
from wolfscale.api.dashboard_models import Severity
from wolfscale.api.errors import ApiError, NodeUnreachableError
from wolfscale.api.findings.wording import printable
from wolfscale.api.findings.writes import why_writes_wait
from wolfscale.api.health import cluster_summary, health, takes_writes
from wolfscale.api.models import RaftRole
from wolfscale.cli.common.endpoint import no_response
from wolfscale.cli.common.exits import CommandError, expected_errors


class State(IntEnum):
    """A monitoring plugin exits with one of these codes."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


_STATES = {Severity.ERROR: State.CRITICAL, Severity.WARNING: State.WARNING, Severity.INFO: State.OK}


class CheckCommand(typer.core.TyperCommand):
    """This command reports a wrong command line as UNKNOWN if that has `--check`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments."""
        is_check = "--check" in args
        try:
            return super().parse_args(ctx, args)
        except Exception as error:
            # The class of usage errors is click's or typer's own, depending on typer's version.
            if is_check and hasattr(error, "format_message"):
                _report(State.UNKNOWN, [error.format_message()])
            raise


def run_check(diagnose: Callable[[], Diagnosis]) -> NoReturn:
    """Fetch a node's status and findings with a function, print the result, and exit with its state."""
    try:
        state, lines = _result(diagnose())
    except Exception as error:
        state, lines = _failure(error)
    _report(state, lines)


def _result(diagnosis: Diagnosis) -> tuple[State, list[str]]:
    status, cluster = diagnosis.status, cluster_summary(diagnosis.status)
    problems = [(_STATES[finding.severity], finding.what) for finding in diagnosis.findings]
    if not (writers := [member.name for member in status.members if takes_writes(member, status)]):
        problems.append((State.CRITICAL, f"{status.name} knows no member that takes writes"))
    if reason := why_writes_wait(status):
        problems.append((State.WARNING, f"writes wait: {reason}"))
    # A witness never serves clients.
    if not (result := health(status)).healthy and status.role is not RaftRole.WITNESS:
        problems.append((State.WARNING, f"{status.name} cannot serve clients: {result.reason}"))
    state, first = max(problems, key=lambda problem: problem[0], default=(State.OK, ""))
    if state is State.OK:
        first = f"{writers[0]} takes writes; voters up: {cluster.alive_voters} of {cluster.voters}"
    return state, [first, *(f"{finding.severity.value}: {finding.what}" for finding in diagnosis.findings)]


def _failure(error: Exception) -> tuple[State, list[str]]:
    # The subclasses stand for a wrong endpoint or an untrusted certificate, which say nothing of the node.
    state = State.CRITICAL if type(error) is NodeUnreachableError else State.UNKNOWN
    expected = expected_errors(no_response(error) if isinstance(error, ApiError) else error)
    if not expected:
        traceback.print_exception(error)
        return state, [f"the check has failed with {type(error).__name__}"]
    steps = [f"next: {one.next_step}" for one in expected if isinstance(one, CommandError) and one.next_step]
    return state, [*map(str, expected), *steps]


def _report(state: State, lines: Sequence[str]) -> NoReturn:
    first, *rest = lines
    for line in (f"WOLFSCALE {state.name} - {first}", *rest):
        # After a vertical bar, a plugin's output is read as performance data.
        typer.echo(printable(" ".join(line.split())).replace("|", "/"))
    raise typer.Exit(int(state))
