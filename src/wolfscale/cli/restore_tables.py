"""`wolfscale restore-tables` brings tables as they were into a new database of the running cluster."""

import logging
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import trio
import typer

from wolfscale.api import member_guard
from wolfscale.api.client import fetch_status
from wolfscale.backup.drill.scratch import require_room, scratch_in
from wolfscale.backup.restore import Restored
from wolfscale.backup.restored_tables import Request, TablesRestore, checked_request
from wolfscale.backup.selection import Until
from wolfscale.backup.store.clusters import read_catalog
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.cli.common.as_owner import read_with_secret
from wolfscale.cli.common.configuration import ConfigOption
from wolfscale.cli.common.endpoint import AuthorityOption, EndpointOption, TokenFileOption, target
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.cli.common.requests import run_request
from wolfscale.cli.common.scratch import (
    DIRECTORY,
    BufferPoolOption,
    DirectoryOption,
    interrupt_on_signals,
    scratch_options,
)
from wolfscale.cli.common.store import BackupNameOption, is_store, only_cluster, open_target
from wolfscale.cli.common.table_names import not_a_name, parse_name
from wolfscale.cli.common.transfer import Steps, headed, printable
from wolfscale.cli.restore import (
    ArchiveOption,
    UntilOption,
    announced_choice,
    become_owner,
    check_options,
    parse_until,
    plan_of_files,
)
from wolfscale.common import logs
from wolfscale.common.reports.wording import counted
from wolfscale.config import Config
from wolfscale.importing.tables.contents import Contents
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case
from wolfscale.mysql.privileges import SHIELDED
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account

_SYSTEM: Final = (*SHIELDED, "information_schema", "performance_schema")
_UPLOAD_SECONDS: Final = 60.0
"""An upload of the log may take this long after it was due."""
_POLL_SECONDS: Final = 2.0


class _NoTable(CommandError):
    """The restored copy has none of the wanted tables."""


def command(
    names: Annotated[
        list[str], typer.Argument(metavar="DATABASE[.TABLE]...", help="The tables, or whole databases.")
    ],
    into: Annotated[
        str, typer.Option("--into", metavar="DATABASE", help="The database to create for the tables.")
    ],
    until: UntilOption = None,
    backup: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="BACKUP",
            help="A target or one backup, as `wolfscale restore` takes it. Default: [backup] target.",
        ),
    ] = None,
    archive: ArchiveOption = None,
    name: BackupNameOption = None,
    directory: DirectoryOption = DIRECTORY,
    buffer_pool_mb: BufferPoolOption = None,
    config: ConfigOption = None,
    endpoint: EndpointOption = None,
    token_file: TokenFileOption = None,
    ca_file: AuthorityOption = None,
) -> None:
    """Bring tables as they were, and those that their cascades reach, into a new database of the cluster.

    Run it on a node's machine, as root or as the node's user. It restores all data into a scratch directory,
    copies the tables from there, and changes no other table. Triggers, foreign keys, views, sequences and
    stored programs are left out, and written to a script.

    Exits with 5 when the tables are in place, but one is missing, or the restore is short or suspect.
    """
    wanted, new, stop = [_parsed(each) for each in names], _parsed(into), parse_until(until)
    from_store = backup is None or is_store(backup, backup_name=name)
    check_options(from_store=from_store, has_archive=archive is not None, has_until=until is not None)
    settings = read_with_secret(config)
    _check_usage(wanted, new, has_backup=bool(backup or settings.backup.target))
    url, access = target(endpoint, config, token_file, ca_file)
    fetch = partial(fetch_status, url, access=access)
    logs.configure(level=logging.WARNING)
    status = run_request(fetch)
    request = trio.run(checked_request, settings, wanted, new.schema)
    size = sum(filter(None, request.sizes.values()))
    member_guard.require_room(status, size)
    for absent in (each for each, found in request.sizes.items() if found is None):
        typer.echo(printable(f"note: the cluster has no {absent} now"), err=True)
    options = scratch_options(settings, buffer_pool_mb)
    interrupt_on_signals()
    with ExitStack() as stack:
        flaws: Callable[[Restored], list[str]]
        if backup is None or from_store:
            cluster = _once_uploaded(only_cluster(open_target(backup, config)), stop, request, settings)
            choice = announced_choice(cluster, stop, name)
            data_bytes = choice.backup.data_bytes or choice.backup.stored_bytes
            scratch = stack.enter_context(_scratch(directory, settings, data_bytes, size))
            threads = settings.database.apply_threads
            plan = stack.enter_context(cluster.plan(choice, scratch, apply_threads=threads))
            flaws = partial(cluster.flaws, choice)
        else:
            plan = stack.enter_context(plan_of_files(backup, archive, stop, settings))
            scratch = stack.enter_context(_scratch(directory, settings, plan.size, size))
            flaws = partial(_flaws_of_archive, stop)
        steps, script = stack.enter_context(Steps()), stack.enter_context(_script_in(directory))
        restore = TablesRestore(
            config=settings,
            request=request,
            server=ManagedServer(
                scratch, account=Account(password=""), options=options, program=settings.database.mariadbd
            ),
            guard=member_guard.MemberGuard(fetch, steps.step),
            observer=steps,
            accept=partial(_accept, script, flaws),
        )
        # Ctrl-C must spare the tasks that follow the leader, which the clean-up needs.
        restored, contents, rows = trio.run(
            restore.run, plan, restrict_keyboard_interrupt_to_checkpoints=True
        )
    for line in _report(request.into, restored, contents, rows, script):
        typer.echo(printable(line))
    if found := [*contents.missing, *flaws(restored)]:
        raise CommandError(
            headed("the tables are in place, but may not be what you asked for:", found),
            exit_code=Exit.INEXACT,
            next_step=f"check that, or drop {request.into} and restore to another time",
        )


def _parsed(text: str) -> TableName:
    name = parse_name(text)
    if not TableName(name.schema, name.name or name.schema).is_valid:
        raise not_a_name(text)
    if name.schema.lower() in _SYSTEM:
        raise CommandError(
            f"{name.schema} is a system schema",
            exit_code=Exit.USAGE,
            next_step="name a database of an application; `wolfscale restore` brings back accounts",
        )
    return name


def _check_usage(wanted: Sequence[TableName], new: TableName, *, has_backup: bool) -> None:
    # Applications would begin to write to a dropped database that came back without its triggers.
    if new.name or lower_case(new.schema) in {lower_case(each.schema) for each in wanted}:
        raise CommandError(
            f"--into needs a name for a new database, and {new} cannot be one",
            exit_code=Exit.USAGE,
            next_step="choose one such as before_mistake; RENAME TABLE can move the tables from there",
        )
    if not has_backup:
        raise CommandError(
            "the configuration has no [backup] target",
            exit_code=Exit.USAGE,
            next_step="name a backup with --from",
        )


def _once_uploaded(cluster: StoredCluster, until: Until, request: Request, settings: Config) -> StoredCluster:
    """Wait for the next upload of the log, if the cluster has passed a point that the store lacks."""

    def is_due() -> bool:
        return not any(until.is_reached(file.last, file.time) for file in cluster.catalog.files)

    has_passed = (until.gtid is not None and until.gtid.sequence <= request.sequence) or (
        until.moment is not None and until.moment.timestamp() <= time.time()
    )
    if has_passed and is_due():
        typer.echo("waiting until the store has that part of the log", err=True)
        give_up = time.monotonic() + settings.backup.archive_every_seconds + _UPLOAD_SECONDS
        while is_due():
            if time.monotonic() > give_up:
                raise CommandError(
                    f"the log up to that point has not arrived in {cluster}",
                    next_step=(
                        "`wolfscale status` shows whether uploads fail; run it again after the next upload"
                    ),
                )
            time.sleep(_POLL_SECONDS)
            cluster = replace(cluster, catalog=read_catalog(cluster.directory))
    return cluster


@contextmanager
def _scratch(directory: Path, settings: Config, data_bytes: int, table_bytes: int) -> Iterator[Path]:
    """Become the node's user, and yield a directory with room for the data beside the node's new tables."""
    become_owner(settings.data_dir)
    with scratch_in(directory) as scratch:
        is_shared = settings.data_dir.exists() and scratch.stat().st_dev == settings.data_dir.stat().st_dev
        require_room(scratch, data_bytes + table_bytes * is_shared)
        yield scratch


@contextmanager
def _script_in(directory: Path) -> Iterator[Path]:
    """Yield a new file that only this user can read, and keep it only if the output names it."""
    with tempfile.NamedTemporaryFile(prefix="left-out-", suffix=".sql", dir=directory, delete=False) as file:
        path = Path(file.name)
    is_named = False
    try:
        yield path
        is_named = True
    except* _NoTable:
        is_named = True
        raise
    finally:
        if not (is_named and path.stat().st_size):
            path.unlink()


def _accept(
    script: Path, flaws: Callable[[Restored], list[str]], restored: Restored, contents: Contents
) -> None:
    if contents.left_out.descriptions:
        script.write_bytes(contents.left_out.script())
    if not contents.tables:
        raise _NoTable(
            headed(
                "there is no table to restore:",
                [*contents.missing, *flaws(restored), *_left_out(contents, script)],
            ),
            next_step="check the names and --until",
        )


def _flaws_of_archive(until: Until, restored: Restored) -> list[str]:
    last = restored.last
    is_next = until.gtid is not None and last is not None and last.sequence + 1 == until.gtid.sequence
    if until == Until() or restored.stopped or restored.broken or is_next:
        return restored.flaws
    return [*restored.flaws, f"the archive ends with {last}, before the point that --until names"]


def _report(
    into: str, restored: Restored, contents: Contents, rows: Mapping[str, int], script: Path
) -> Iterator[str]:
    yield f"restored{f' up to transaction {restored.last}' if restored.last else ''} into {into}"
    for table in sorted(contents.tables, key=lambda each: not each.is_named):
        count, why = rows[table.name], "" if table.is_named else ", which a cascade reaches"
        yield f"  {table.name}: {counted(count, 'row')} of {table.source.table}{why}"
    yield from _left_out(contents, script)


def _left_out(contents: Contents, script: Path) -> Iterator[str]:
    if descriptions := contents.left_out.descriptions:
        yield f"left out, and written to {script}:"
        yield from (f"  {each}" for each in descriptions)
