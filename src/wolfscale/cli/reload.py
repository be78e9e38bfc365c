"""`wolfscale reload` has the running node or proxy read its configuration again."""

import typer

from wolfscale.cli.common.configuration import ConfigOption, locate
from wolfscale.cli.common.exits import CommandError, Exit, leave
from wolfscale.cli.common.transfer import printable
from wolfscale.config.reload_socket import Outcome, request_reloads

TIMEOUT_SECONDS = 45.0
"""This is longer than a process waits for its file and then for its proxy workers."""


def command(config: ConfigOption = None) -> None:
    """Apply the changed configuration to the running node or proxy.

    It names the keys that it has applied, and those that need a restart. A wrong file changes nothing. SIGHUP
    and `systemctl reload` do the same. Run it on each machine whose file has changed.
    """
    path = locate(config)
    outcomes = list(request_reloads(path, TIMEOUT_SECONDS))
    if not outcomes:
        raise CommandError(
            f"no node or proxy on this machine runs with {path}",
            exit_code=Exit.UNREACHABLE,
            next_step="give --config the file that it was started with",
        )
    errors = [error for outcome in outcomes if (error := _show(outcome)) is not None]
    if errors:
        leave(*errors)


def _show(outcome: Outcome) -> CommandError | None:
    """Print what a process has changed, and return the error if its reload has failed."""
    process = printable(outcome.process)
    if outcome.problems:
        return CommandError(
            "\n".join(
                [
                    f"{process} has changed nothing, since the file is wrong:",
                    *map(printable, outcome.problems),
                ]
            ),
            exit_code=Exit.USAGE,
            next_step="correct the file, and reload again; the process could not restart with it",
        )
    if outcome.applied:
        typer.echo(printable(f"{process} has applied {', '.join(outcome.applied)}"))
    elif not outcome.failure:
        typer.echo(f"{process} has found nothing to apply")
    if outcome.need_restart:
        typer.echo(printable(f"{process} needs a restart for {', '.join(outcome.need_restart)}"))
    if outcome.failure:
        return CommandError(
            printable(f"the reload of {process} has failed: {outcome.failure}"),
            next_step="see its log, and reload again as root",
        )
    return None
