"""`wolfscale backup drill` proves that the automatic backups can be restored."""

import logging
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import Annotated, Final

import trio
import typer

from wolfscale.backup.drill.drill import CUT_SHORT, DrillRun, Result, record
from wolfscale.backup.drill.leader import reaching_leader
from wolfscale.backup.drill.leader_comparison import OpenLeader
from wolfscale.backup.drill.scratch import scratch_in
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.selection import Until
from wolfscale.backup.store.choice import choose
from wolfscale.backup.store.names import Manifest
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.backup.store.suspects import undecided
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.exits import CommandError
from wolfscale.cli.common.scratch import (
    DIRECTORY,
    BufferPoolOption,
    DirectoryOption,
    interrupt_on_signals,
    scratch_options,
)
from wolfscale.cli.common.store import (
    BackupNameOption,
    TargetArgument,
    only_cluster,
    open_target,
    read_if_any,
)
from wolfscale.cli.common.transfer import Steps, headed, printable, shown_duration
from wolfscale.cli.restore import become_owner
from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.identity import peer_dialer
from wolfscale.common import logs
from wolfscale.config import Config, ConfigError, find_secret
from wolfscale.config.models import BackupConfig, DatabaseConfig
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account

NAME: Final = "drill"


def command(
    target: TargetArgument = None,
    directory: DirectoryOption = DIRECTORY,
    buffer_pool_mb: BufferPoolOption = None,
    no_compare: Annotated[
        bool,
        typer.Option("--no-compare", help="Do not ask the leader, as when the backup's cluster is gone."),
    ] = False,
    name: BackupNameOption = None,
    config: ConfigOption = None,
) -> None:
    """Restore the newest state into a scratch directory, check and compare its tables, and remove it.

    No scheduled event runs. With a node's configuration, the store must have what the leader has committed,
    and the copy must equal the leader's data. The outcome is left in the target, and `wolfscale status` shows
    it. Exits with 1 when the drill has failed.
    """
    settings, store = read_if_any(config), open_target(target, config)
    database = settings.database if settings is not None else DatabaseConfig()
    options = scratch_options(settings, buffer_pool_mb)
    cluster = only_cluster(store)
    choice = choose(cluster.catalog, Until(), name)
    leader = _leader(settings, no_compare=no_compare, has_log=cluster.catalog.has_log(choice.backup))
    # The uploader must be able to read the report, and the server the keys of encrypted tables.
    if store.is_directory or settings is not None:
        become_owner(
            Path(cluster.directory.path) if settings is None or store.is_directory else settings.data_dir
        )
    typer.echo(str(cluster), err=True)
    logs.configure(level=logging.WARNING)
    interrupt_on_signals()

    async def run(server: ManagedServer, steps: Steps) -> Result:
        async with leader as open_leader:
            drill = DrillRun(
                cluster=cluster,
                choice=choice,
                server=server,
                apply_threads=database.apply_threads,
                open_leader=open_leader,
                archive_seconds=(settings.backup if settings else BackupConfig()).archive_every_seconds,
                observer=steps,
            )
            return await drill.run()

    with scratch_in(directory) as scratch, Steps() as steps:
        server = ManagedServer(
            scratch, account=Account(password=""), options=options, program=database.mariadbd
        )
        result = trio.run(run, server, steps)
    for line in result.facts:
        typer.echo(printable(line))
    is_recorded = True
    try:
        record(cluster, result)
    except StoreFailed as error:
        is_recorded = False
        typer.echo(
            f"warning: status will not show this drill, since the target cannot be written: {error}", err=True
        )
    if result.failures:
        raise CommandError(
            headed("the drill has failed:", result.failures),
            next_step=_advice(result, cluster, choice.backup, is_recorded=is_recorded),
        )
    limit = "" if result.is_compared else "; not all data was compared"
    typer.echo(f"the drill has passed: a restore takes {shown_duration(result.seconds)} here{limit}")


def _advice(result: Result, cluster: StoredCluster, backup: Manifest, *, is_recorded: bool) -> str:
    if result.suspicions and not is_recorded:
        return (
            "neither the cluster nor a restore knows of this: run `wolfscale verify`, and then the drill "
            "with the right to write to the target"
        )
    contested = [each for each in (*undecided(cluster.catalog), *result.suspicions) if each.request]
    if contested and len(backup.members) == 1:
        return (
            "a single node has no other member to ask, so check these tables: the right rows may be those of "
            f"the backup {max(contested[0].backups, default=backup.name)}. New backups are suspect until you "
            "run `wolfscale accept-data`"
        )
    if contested:
        return (
            "the cluster compares its members, and a sound one takes a new backup; do what "
            "`wolfscale status` then says, and run the drill again"
        )
    if result.suspicions:
        return "the cluster takes a new backup; run `wolfscale verify`, and then the drill again"
    if any(each.startswith(CUT_SHORT) for each in result.failures):
        return "run the drill again; add --no-compare if the backup's cluster is gone, or is not this one"
    return "fix that, and run the drill again; `wolfscale status` shows whether uploads fail"


def _leader(
    settings: Config | None, *, no_compare: bool, has_log: bool
) -> AbstractAsyncContextManager[OpenLeader | str]:
    """Yield the way to the leader, or the reason why the copy is not compared."""
    if no_compare:
        return nullcontext("--no-compare was given")
    if not has_log:
        return nullcontext("the log after this backup has expired")
    if settings is None:
        return nullcontext("this machine has no configuration of the cluster")
    try:
        return reaching_leader(peer_dialer(settings, find_secret(settings), NAME), known_addresses(settings))
    except ConfigError as error:
        return nullcontext(str(error))
