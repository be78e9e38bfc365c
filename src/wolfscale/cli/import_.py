"""`wolfscale import` moves databases in from a running server or a dump; it runs on any node's machine."""

import sys
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Annotated

import typer

from wolfscale.api.findings.wording import duration, printable
from wolfscale.app.importing.commands import open_cluster
from wolfscale.cli.common.as_owner import read_with_secret, run_as_owner
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.exits import CommandError, Exit, expected_errors
from wolfscale.cli.common.passwords import PasswordOption, read_password
from wolfscale.cli.common.scratch import DIRECTORY, BufferPoolOption, DirectoryOption
from wolfscale.cli.common.transfer import Progress
from wolfscale.cli.import_dump import loaded, mend, opened, until_checked
from wolfscale.cli.import_source import (
    AtFinishOption,
    AuthorityOption,
    DatabasesArgument,
    SourceArgument,
    TlsOption,
    UnverifiedOption,
    WithoutRowsOption,
    choices_of,
    distinct,
    source_of,
)
from wolfscale.cli.import_status import show_losses, show_status
from wolfscale.common.reports.wording import counted
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError
from wolfscale.importing.check.dump import choices_for, databases_of
from wolfscale.importing.commands import controls
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.commands.copying import copy
from wolfscale.importing.commands.finish import finish
from wolfscale.importing.commands.start import findings, start
from wolfscale.importing.commands.without_source import finish_without_source
from wolfscale.importing.errors import DUMP_AGAIN, ImportFailed
from wolfscale.importing.records import NO_CHOICES, Choices, Copying, Phase, Plan
from wolfscale.importing.source import Source

JOBS = 4

JobsOption = Annotated[
    int,
    typer.Option("--jobs", metavar="N", min=1, max=64, help="Read and load with this many sessions each."),
]

command = typer.Typer(
    help="Move databases in from a running MariaDB, Galera or MySQL, or a dump; run it on a node's machine.",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
)


@command.command("check")
def check_command(
    source: SourceArgument,
    databases: DatabasesArgument,
    password_file: PasswordOption = None,
    tls: TlsOption = False,
    authority: AuthorityOption = None,
    unverified: UnverifiedOption = False,
    without_rows: WithoutRowsOption = None,
    at_finish: AtFinishOption = None,
    config: ConfigOption = None,
) -> None:
    """Name everything that is in the way of an import, and change nothing."""
    settings = read_with_secret(config)
    choices = choices_of(databases, without_rows, at_finish)
    server = source_of(source, password_file, tls=tls, authority=authority, unverified=unverified)
    _run(settings, lambda cluster: _check(cluster, server, distinct(databases), choices))
    typer.echo("nothing is in the way\n  next: `wolfscale import start`, with the same arguments")


@command.command("start")
def start_command(
    source: SourceArgument,
    databases: DatabasesArgument,
    password_file: PasswordOption = None,
    tls: TlsOption = False,
    authority: AuthorityOption = None,
    unverified: UnverifiedOption = False,
    without_rows: WithoutRowsOption = None,
    at_finish: AtFinishOption = None,
    jobs: JobsOption = JOBS,
    config: ConfigOption = None,
) -> None:
    """Check the source and copy its databases; then the cluster follows the source by itself."""
    settings = read_with_secret(config)
    choices = choices_of(databases, without_rows, at_finish)
    server = source_of(source, password_file, tls=tls, authority=authority, unverified=unverified)
    names = distinct(databases)

    async def work(cluster: Cluster) -> None:
        await _check(cluster, server, names, choices)
        await _copy(cluster, await start(cluster, server, names, choices), jobs)

    _run(settings, work)


@command.command("dump")
def dump_command(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="The dump, which may be compressed; - for standard input.")
    ],
    databases: Annotated[
        list[str] | None, typer.Argument(metavar="[DATABASE]...", help="What to import. Default: all.")
    ] = None,
    database: Annotated[
        str | None,
        typer.Option("--database", metavar="NAME", help="Load a dump without CREATE DATABASE into this one."),
    ] = None,
    character_set: Annotated[
        str | None,
        typer.Option(
            "--default-character-set",
            metavar="NAME",
            help="That of a dump without SET NAMES. Default: utf8mb4.",
        ),
    ] = None,
    directory: DirectoryOption = DIRECTORY,
    buffer_pool_mb: BufferPoolOption = None,
    execute: Annotated[
        list[str] | None,
        typer.Option("--execute", metavar="SQL", help="Run this on the loaded dump first; repeatable."),
    ] = None,
    jobs: JobsOption = JOBS,
    config: ConfigOption = None,
) -> None:
    """Import the databases and accounts in a file of SQL, such as one of mariadb-dump."""
    settings = read_with_secret(config)

    async def work(cluster: Cluster) -> None:
        async with loaded(cluster, dump, like, database, character_set) as (source, server):
            session = server.session

            async def chosen() -> list[str]:
                if names := distinct(databases or await databases_of(session)):
                    return names
                raise ImportFailed(f"{dump.name} has only system schemas, so there is nothing to import")

            async def check() -> None:
                await _check(cluster, source, await chosen(), NO_CHOICES)

            for statement in execute or ():
                await mend(server.operator, statement)
            await until_checked(server.operator, check)
            # A transaction or a lock of the operator's would hide changes from the copy, or hold it up.
            await server.operator.query("COMMIT")
            await server.operator.query("UNLOCK TABLES")
            names = await chosen()
            await _copy(cluster, await start(cluster, source, names, await choices_for(session, names)), jobs)
            await finish(cluster, ignore_comparison=True, say=typer.echo)
        await show_status(cluster, settings)

    with opened(file, directory, settings, buffer_pool_mb) as (dump, like):
        _run(settings, work)


@command.command("status")
def status_command(config: ConfigOption = None) -> None:
    """Show the import, and the statement at which it has stopped; exit with 0 if it is ready or finished."""
    settings = read_with_secret(config)
    _run(settings, lambda cluster: show_status(cluster, settings))


@command.command("resume")
def resume_command(
    skip: Annotated[bool, typer.Option("--skip", help="Skip the statement that stopped the import.")] = False,
    instead: Annotated[
        str | None,
        typer.Option("--instead", metavar="SQL", help="Run this DDL in place of the stopped statement."),
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option("--password-file", metavar="FILE", help="The source's new password.")
    ] = None,
    same_server: Annotated[
        bool, typer.Option("--same-server", help="The source has a new host name, and the same binary log.")
    ] = False,
    jobs: JobsOption = JOBS,
    config: ConfigOption = None,
) -> None:
    """Continue a copy that has ended early, or an import that has stopped."""
    if instead is not None and (skip or not instead.strip()):
        raise CommandError("give --skip, or --instead with a statement", exit_code=Exit.USAGE)
    settings = read_with_secret(config)
    password = None if password_file is None else read_password(password_file)
    replacement = "" if skip else instead

    async def work(cluster: Cluster) -> None:
        plan = await controls.resume(cluster, instead=replacement, password=password, same_server=same_server)
        if plan.phase is Phase.COPYING:
            await _copy(cluster, plan, jobs)
        else:
            typer.echo("resumed\n  next: `wolfscale import status`")

    _run(settings, work)


@command.command("compare")
def compare_command(config: ConfigOption = None) -> None:
    """Compare all rows with the source's once more."""
    _run(read_with_secret(config), controls.compare_again)
    typer.echo("the cluster compares the rows again\n  next: `wolfscale import status`")


@command.command("finish")
def finish_command(
    ignore_comparison: Annotated[
        bool, typer.Option("--ignore-comparison", help="Finish even if rows differ or are not compared.")
    ] = False,
    ignore_source_lag: Annotated[
        bool, typer.Option("--ignore-source-lag", help="Finish even if the source lags behind its primary.")
    ] = False,
    without_source: Annotated[
        bool, typer.Option("--without-source", help="The source is lost: show what may be missing, and ask.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask.")] = False,
    config: ConfigOption = None,
) -> None:
    """Once the source's writers have stopped: catch up, open for writes, and print the way back."""
    settings, plans = read_with_secret(config), list[Plan]()

    async def find(cluster: Cluster) -> None:
        plans.append(await show_losses(cluster))

    async def work(cluster: Cluster) -> None:
        if without_source:
            await finish_without_source(cluster, plans[0], typer.echo)
        else:
            await finish(
                cluster,
                ignore_comparison=ignore_comparison,
                ignore_source_lag=ignore_source_lag,
                say=typer.echo,
            )
        await show_status(cluster, settings)

    if without_source:
        _run(settings, find)
        if plans[0].sealed and not yes and not (sys.stdin.isatty() and typer.confirm("Finish all the same?")):
            raise CommandError("nothing was changed", exit_code=Exit.USAGE, next_step="add --yes to finish")
    _run(settings, work)


@command.command("cancel")
def cancel_command(
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask.")] = False, config: ConfigOption = None
) -> None:
    """End an unfinished import, and drop its databases and accounts from the cluster."""
    settings, plans = read_with_secret(config), list[Plan]()

    async def find(cluster: Cluster) -> None:
        plans.append(await controls.cancellable(cluster))

    _run(settings, find)
    [plan] = plans
    what = f"{', '.join(plan.databases)} and {counted(len(plan.accounts), 'imported account')}"
    if not yes and not (sys.stdin.isatty() and typer.confirm(f"Drop {what} from the cluster?")):
        raise CommandError(
            f"{what} were not dropped", exit_code=Exit.USAGE, next_step="add --yes to drop them"
        )
    _run(settings, lambda cluster: controls.cancel(cluster, plan))
    typer.echo(f"dropped {what}; the source is unchanged")


def _run(settings: Config, work: Callable[[Cluster], Awaitable[None]]) -> None:
    async def main() -> None:
        async with open_cluster(settings) as cluster:
            await work(cluster)

    run_as_owner(main)


async def _copy(cluster: Cluster, plan: Plan, jobs: int) -> None:
    progress = Progress("copied")

    def report(copying: Copying) -> None:
        left = "" if copying.seconds_left is None else f", {duration(copying.seconds_left)} left"
        progress.tell(copying.loaded_bytes, f": {copying.share:.0%}{left}")

    def say(text: str) -> None:
        progress.end()
        typer.echo(printable(text))

    say(f"copying {', '.join(plan.databases)} from {plan.address}")
    try:
        await copy(cluster, plan, jobs=jobs, report=report, say=say)
    except (WolfScaleError, ExceptionGroup) as error:
        if not (expected := expected_errors(error)):
            raise
        raise CommandError(
            f"the copy has stopped: {expected[0]}",
            next_step=DUMP_AGAIN
            if plan.is_dump
            else "see `wolfscale import status`; `wolfscale import resume` keeps the copied tables",
        ) from error
    finally:
        progress.end()
    if not plan.is_dump:
        typer.echo("copied; the cluster now follows the source, and compares the rows")
        typer.echo("  next: `wolfscale import status`, until it says that the import is ready")


async def _check(cluster: Cluster, source: Source, databases: Sequence[str], choices: Choices) -> None:
    found = await findings(cluster, source, databases, choices)
    for finding in sorted(found, key=lambda each: each.blocks):
        typer.echo(f"{'in the way' if finding.blocks else 'note'}: {finding.problem}\n  {finding.remedy}")
    if count := sum(finding.blocks for finding in found):
        raise CommandError(
            f"{counted(count, 'problem is', 'problems are')} in the way",
            next_step="fix what is listed above, and run the command again",
        )
