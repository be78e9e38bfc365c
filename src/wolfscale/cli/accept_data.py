"""`wolfscale accept-data` lets a single node's backups count again, after a drill has found a difference."""

from pathlib import Path

import typer

from wolfscale.backup.store.suspects import undecided
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.store import TargetArgument, only_cluster, open_target
from wolfscale.cli.common.transfer import printable
from wolfscale.cli.restore import become_owner


def command(target: TargetArgument = None, config: ConfigOption = None) -> None:
    """Accept a single node's present data as right, once you have checked the tables that a drill has named.

    No other member can confirm that data, so all new backups are suspect until then. Where several members
    have data, they are compared, and this command has no effect.
    """
    store = open_target(target, config)
    cluster = only_cluster(store)
    if store.is_directory:
        become_owner(Path(cluster.directory.path))
    if not (found := undecided(cluster.catalog)):
        typer.echo("there is nothing to accept")
        return
    for suspicion in found:
        cluster.directory.put_bytes(b"\n", suspicion.acceptance)
        typer.echo(printable(f"accepted: {', '.join(suspicion.tables) or 'all data'}"))
    if len(cluster.catalog.backups[-1].members) > 1:
        typer.echo("this counts only if no other member has data; otherwise a comparison decides")
    else:
        typer.echo("the node begins a new backup within a few minutes")
