"""`wolfscale backup drill` proves that the automatic backups can be restored."""

import logging
import signal
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import Annotated, Final, NoReturn

import trio
import typer

from wolfscale import logs
from wolfscale.app.commands.as_owner import known_addresses
from wolfscale.app.commands.drill import reaching_leader
from wolfscale.app.node.identity import peer_dialer
from wolfscale.backup.drill.drill import DrillRun, Result, record
from wolfscale.backup.drill.leader_comparison import NoCluster, OpenLeader
from wolfscale.backup.drill.scratch import scratch_in
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.selection import Until
from wolfscale.backup.service import options_of_data
from wolfscale.backup.store.choice import choose
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.exits import CommandError
from wolfscale.cli.common.store import (
    BackupNameOption,
    TargetArgument,
    only_cluster,
    open_target,
    read_if_any,
)
from wolfscale.cli.common.transfer import Steps, headed, printable, shown_duration
from wolfscale.cli.restore import become_owner
from wolfscale.cli.validate import server_variables
from wolfscale.config import Config, ConfigError, find_secret
from wolfscale.config.models import DatabaseConfig
from wolfscale.host.resources import own_resources
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.mariadb.settings import ServerOptions, variable_of

NAME: Final = "drill"
_MEMORY_SHARE: Final = 16
"""A node leaves about a quarter of the memory free, of which a drill beside it takes a quarter."""
_LEAST_POOL_MB: Final = 128


def command(
    target: TargetArgument = None,
    directory: Annotated[
        Path, typer.Option("--directory", metavar="DIR", help="Where there is room for a copy of the data.")
    ] = Path("/var/tmp"),
    buffer_pool_mb: Annotated[
        int | None,
        typer.Option(
            "--buffer-pool-mb", min=16, help="The copy's buffer pool. Default: a 16th of the memory."
        ),
    ] = None,
    name: BackupNameOption = None,
    config: ConfigOption = None,
) -> None:
    """Restore the newest state into a scratch directory, check and compare its tables, and remove it.

    No scheduled event runs. With a node's configuration, the copy is compared with the leader's data. The
    outcome is left in the target, and `wolfscale status` shows it. Exits with 1 when the drill has failed.
    """
    settings, store = read_if_any(config), open_target(target, config)
    database = settings.database if settings is not None else DatabaseConfig()
    # Other options may name files of the node's own server, and DATA DIRECTORY may name its tables' place.
    plugins = [option for option in database.options if variable_of(option).startswith("plugin_load")]
    extra = (
        *plugins,
        *options_of_data(server_variables(settings) if settings else {}),
        "--skip-symbolic-links",
    )
    pool_mb = buffer_pool_mb or max(_LEAST_POOL_MB, own_resources().memory_mb // _MEMORY_SHARE)
    leader, cluster = _leader(settings), only_cluster(store)
    # The keeper must be able to read the report, and the server the keys of encrypted tables.
    if store.is_directory or settings is not None:
        become_owner(
            Path(cluster.directory.path) if settings is None or store.is_directory else settings.data_dir
        )
    choice = choose(cluster.catalog, Until(), name)
    typer.echo(str(cluster), err=True)
    logs.configure(level=logging.WARNING)
    # The copy must be removed, also where a shell has made SIGINT ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))

    async def run(server: ManagedServer, steps: Steps) -> Result:
        async with leader as open_leader:
            drill = DrillRun(
                cluster=cluster,
                choice=choice,
                server=server,
                apply_threads=database.apply_threads,
                open_leader=open_leader,
                observer=steps,
            )
            return await drill.run()

    with scratch_in(directory) as scratch, Steps() as steps:
        options = ServerOptions(buffer_pool_mb=pool_mb, extra=extra)
        server = ManagedServer(
            scratch, account=Account(password=""), options=options, program=database.mariadbd
        )
        result = trio.run(run, server, steps)
    for line in result.facts:
        typer.echo(printable(line))
    try:
        record(cluster, result)
    except StoreFailed as error:
        typer.echo(
            f"warning: status will not show this drill, since the target cannot be written: {error}", err=True
        )
    if result.failures:
        advice = (
            "the cluster takes a new backup; run `wolfscale verify`, and then"
            if result.suspicions
            else "mend that, and run"
        )
        raise CommandError(
            headed("the drill has failed:", result.failures), next_step=f"{advice} the drill again"
        )
    typer.echo(f"the drill has passed: a restore takes {shown_duration(result.seconds)} here")


def _leader(settings: Config | None) -> AbstractAsyncContextManager[OpenLeader]:
    reason = "this machine has no configuration of the cluster"

    async def refuse(_kind: str, _header: bytes) -> NoReturn:
        raise NoCluster(reason)

    if settings is not None:
        try:
            return reaching_leader(
                peer_dialer(settings, find_secret(settings), NAME), known_addresses(settings)
            )
        except ConfigError as error:
            reason = str(error)
    return nullcontext(refuse)
