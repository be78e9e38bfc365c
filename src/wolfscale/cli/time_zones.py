"""`wolfscale time-zones` loads the tables that MariaDB needs for named time zones."""

from pathlib import Path
from typing import Annotated

import typer

from wolfscale.cli.common.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.zone_tables import load, read_zones
from wolfscale.common.reports.wording import counted


def command(
    directory: Annotated[
        Path, typer.Option("--directory", metavar="DIR", help="The files of the time zones.")
    ] = Path("/usr/share/zoneinfo"),
    config: ConfigOption = None,
) -> None:
    """Load this machine's time zones into MariaDB, so that statements can name them: 'Europe/Berlin'.

    Run it on any node's machine, as the node's user, and again when the rules have changed.
    """
    settings = read_with_secret(config)
    zones = read_zones(directory)
    run_as_owner(lambda: load(settings, zones))
    typer.echo(
        f"loaded {counted(len(zones), 'time zone')}; a server that has used one keeps its former rules "
        "until it restarts"
    )
