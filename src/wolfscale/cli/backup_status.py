"""`wolfscale backup status` shows the part of the cluster's status that concerns the automatic backups."""

import time
from functools import partial

import typer
from rich.console import Console, Group

from wolfscale.api.client import fetch_status
from wolfscale.api.dashboard_models import History, Severity
from wolfscale.api.findings.checks import BACKUP_CHECKS
from wolfscale.api.findings.seen import Seen
from wolfscale.api.health import cluster_summary
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.backup_lines import backup_lines
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.paragraphs import Paragraph, finding_paragraphs
from wolfscale.cli.common.requests import run_request


def command(
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
    config: ConfigOption = None,
) -> None:
    """Show to which times the cluster can be restored, and what is wrong with its automatic backups.

    Exits with 1 when there are no automatic backups, or they have an error.
    """
    url, credentials = target(endpoint, config, token_file, ca_file)
    status = run_request(partial(fetch_status, url, access=credentials))
    if status.backup is None:
        raise CommandError(
            "no member that is up takes automatic backups",
            next_step="set target in [backup] on all members, or take one backup with `wolfscale backup DIR`",
        )
    now = time.time()
    seen = Seen(status=status, cluster=cluster_summary(status), history=History(end_time=now), events=())
    found = tuple(each for check in BACKUP_CHECKS for each in check(seen))
    lines = list(backup_lines(status.backup))
    if status.backup.backup_at is not None:
        lines.insert(0, f"the newest backup ended at {shown_time(status.backup.backup_at)}")
    Console(highlight=False).print(Group(*map(Paragraph, lines), *finding_paragraphs(found)))
    if any(finding.severity is Severity.ERROR for finding in found):
        raise typer.Exit(int(Exit.FAILED))
