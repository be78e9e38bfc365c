"""`wolfscale backup now` has the uploader take a backup into the store, and waits until it is restorable."""

import time
from functools import partial
from typing import Annotated, Final

import trio
import typer

from wolfscale.api.backups import TRANSIENT, BackupFailed, BackupReport
from wolfscale.api.calls import Access
from wolfscale.api.client import fetch_backup_report, start_backup
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.requests import run_request
from wolfscale.cli.common.transfer import Progress, printable, shown_size

PATIENCE_SECONDS: Final = 60.0
"""The command waits this long for an uploader that may take a backup, as after a failover."""
_POLL_SECONDS: Final = 0.5


def command(
    is_full: Annotated[
        bool, typer.Option("--full", help="Take a full backup, even if a differential one is possible.")
    ] = False,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Take a backup into [backup] target, as before a migration, and return when it can be restored.

    It has all that was committed before the command began. The member that uploads takes it, and goes on if
    the command is interrupted. Exits with 1 when the backup has failed, and with 5 when it is suspect.
    """
    url, access = target(endpoint, config, token_file, ca_file, right="admin")
    progress = Progress("copied")
    try:
        report = run_request(partial(_back_up, url, access, progress, is_full=is_full))
    finally:
        progress.end()
    if report.problem:
        raise CommandError(
            printable(f"the backup on {report.member} has failed: {report.problem}"),
            next_step="remove the cause, and run it again",
        )
    kind = f"a differential backup on {report.base}" if report.base else "a full backup"
    typer.echo(printable(f"{report.name} is restorable: {kind}, {shown_size(report.stored_bytes)}"))
    if report.suspect:
        raise CommandError(
            printable(f"the backup is suspect: {report.suspect}"),
            exit_code=Exit.INEXACT,
            next_step="do what `wolfscale backup status` says, and run it again",
        )


async def _back_up(url: str, access: Access, progress: Progress, *, is_full: bool) -> BackupReport:
    """Follow a backup to its end, and ask again if the uploader changes."""
    job, unhindered_at = "", time.monotonic()
    while True:
        try:
            if job:
                report = await fetch_backup_report(url, job, access=access)
            else:
                report = await start_backup(url, access=access, is_full=is_full)
                progress.end()
                typer.echo(printable(f"{report.member} takes the backup"), err=True)
        except BackupFailed as error:
            if error.word != TRANSIENT:
                raise
            job, obstacle = "", str(error)
        else:
            if report.has_ended:
                return report
            job, obstacle = report.id, report.obstacle and f"{report.member} may take none: {report.obstacle}"
            if report.copied_bytes is not None:
                progress.tell(report.copied_bytes)
        if not obstacle:
            unhindered_at = time.monotonic()
        elif time.monotonic() > unhindered_at + PATIENCE_SECONDS:
            raise CommandError(
                printable(f"there is no new backup yet, since {obstacle}"), next_step="see `wolfscale status`"
            )
        await trio.sleep(_POLL_SECONDS)
