"""This module restores a backup into a MariaDB that runs as its own service, and undoes a failed restore."""

import os
import shlex
import tempfile
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import trio

from wolfscale.backup.errors import RestoreRefused
from wolfscale.backup.restore import Observer, Plan, Restored, restore
from wolfscale.host.children import server_owner, servers_on
from wolfscale.replication.errors import ReplicationError
from wolfscale.replication.mariadb.data_files import is_data, move_entries, remove_data
from wolfscale.replication.mariadb.server.external import ExternalServer
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.server.service import run_command
from wolfscale.replication.mariadb.settings import ServerOptions
from wolfscale.replication.recovery.clone_files import (
    ASIDE,
    CLONE_DIRECTORY,
    databases_in,
    discard,
    move_aside,
)
from wolfscale.replication.recovery.node_record import DataState, RecordStore
from wolfscale.replication.server_errors import AccountRefused

_FILES_OF_DATA = ("innodb_page_size", "innodb_data_file_path", "innodb_undo_tablespaces")
_PLACES_OF_DATA = ("innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory")


async def restore_into_service(
    plan: Plan, server: ExternalServer, records: RecordStore, observer: Observer
) -> tuple[Restored, Path | None]:
    """Put a backup's data into a server's data directory; afterwards the server runs if it ran before.

    If anything fails, the server gets its old data back, and is restarted if it was running.

    Args:
        plan: what is restored.
        server: the server, which may hold the system tables of a new installation, but no databases.
        records: the store of the node's record.
        observer: follows the steps.

    Returns:
        What the data holds, and the directory with the old data (None if there was none).

    Raises:
        RestoreRefused: the server has databases, or keeps data files outside its data directory.
        ServerCommandFailed, ServerStartFailed: the service fails to stop or to start.
        ServerFilesRefused: the server's option files cannot be used.
        OSError: the disk failed.
        WolfScaleError: `restore` failed.
    """
    directory = server.data_directory
    files = await trio.to_thread.run_sync(partial(read_server_files, server.program, server.options))
    _check_places(directory, files.values)
    await trio.to_thread.run_sync(_check_no_databases, server)
    runs = bool(await trio.to_thread.run_sync(servers_on, directory))
    if runs:
        observer.step(f"stopping the MariaDB server on {directory}")
        await _stop(server)
    aside: Path | None = None
    is_cleared = False
    try:
        aside = await trio.to_thread.run_sync(_clear_data_directory, directory)
        is_cleared = True
        with tempfile.TemporaryDirectory(prefix="wolfscale-restore-") as scratch:
            offline = offline_server(server, Path(scratch), files.values)
            restored = await restore(plan, offline, observer, into=directory)
        if runs:
            observer.step("starting the MariaDB server with the restored data")
            async with await server.start_service():
                pass
        await records.update(data=DataState.RESTORED)
    except BaseException:
        with trio.CancelScope(shield=True):
            if is_cleared:
                await _put_back(server, aside)
            if runs:
                observer.step("starting the MariaDB server as it was")
                await _start_as_it_was(server, observer)
        raise
    return restored, aside


def _check_places(directory: Path, values: Mapping[str, str]) -> None:
    """Check that the server keeps all its data in its data directory, where a backup is restored."""
    elsewhere = [
        f"{name} = {values[name]}"
        for name in _PLACES_OF_DATA
        if values.get(name) and (directory / values[name]).resolve() != directory.resolve()
    ]
    if elsewhere:
        raise RestoreRefused(
            f"the server's option files keep a part of its data outside {directory}, and a backup is "
            f"restored into that directory alone: remove {', '.join(elsewhere)}"
        )


def _check_no_databases(server: ExternalServer) -> None:
    directory = server.data_directory
    found = databases_in(directory) if directory.exists() else []
    if found:
        here, old = shlex.quote(str(directory)), shlex.quote(f"{directory}.old")
        move = f"{shlex.join(server.commands.stop)} && mkdir -m 700 {old} && mv {here}/* {old}"
        raise RestoreRefused(
            f"the MariaDB server on {directory} has databases ({', '.join(found)}), and a backup is restored "
            f"into one without any. If this is the right machine, move them away: {move}"
        )


async def _stop(server: ExternalServer) -> None:
    await run_command(server.commands.stop, server.waits)
    if await trio.to_thread.run_sync(servers_on, server.data_directory):
        raise RestoreRefused(
            f"{shlex.join(server.commands.stop)} does not stop the MariaDB server on "
            f"{server.data_directory}: stop it, and try again"
        )


def _clear_data_directory(directory: Path) -> Path | None:
    """Leave a data directory without data, and return where any old data was moved. The call blocks."""
    if not directory.exists():
        directory.mkdir()
        directory.chmod(0o755)
        if owner := server_owner():
            os.chown(directory, owner.uid, owner.gid)
        return None
    if not any(is_data(path) for path in directory.iterdir() if path.name != CLONE_DIRECTORY):
        return None
    try:
        return move_aside(directory)
    except OSError as error:
        raise RestoreRefused(
            f"the data of the new server on {directory} cannot be moved to {directory}{ASIDE} "
            f"({error.strerror}): see whether anything there is needed, and remove it, or empty {directory}"
        ) from error


def offline_server(server: ExternalServer, scratch: Path, values: Mapping[str, str]) -> ManagedServer:
    """Return a server without networking that opens the data as the service's own server does."""
    options = ServerOptions(
        buffer_pool_mb=int(values["innodb_buffer_pool_size"]) >> 20, extra=options_of_data(values)
    )
    return ManagedServer(
        scratch, account=server.account, options=options, program=server.program, owner=server.owner
    )


def options_of_data(values: Mapping[str, str]) -> tuple[str, ...]:
    """Return the options that open a server's data, given all of its variables; none names a shared file."""
    # The variables of key management plugins have such names, and exist only if the plugin is loaded.
    keys = [name for name in values if "key_management" in name]
    plugins = [f"--plugin-load-add={name}" for name in keys if name.endswith("key_management")]
    names = (*_FILES_OF_DATA, "lower_case_table_names", "plugin_dir", *keys)
    return (*plugins, *(f"--{name}={values[name]}" for name in names if values.get(name)))


async def _put_back(server: ExternalServer, aside: Path | None) -> None:
    directory = server.data_directory
    if await trio.to_thread.run_sync(servers_on, directory):
        await server.stop()
    await trio.to_thread.run_sync(_move_back, directory, aside)


async def _start_as_it_was(server: ExternalServer, observer: Observer) -> None:
    """Start the server on its old data and wait for it, without hiding why the restore failed."""
    try:
        async with await server.start_service():
            pass
    except AccountRefused:
        return  # the old data never had the node's account
    except ReplicationError as error:
        observer.step(f"it does not start: {error}")


def _move_back(directory: Path, aside: Path | None) -> None:
    discard(directory / CLONE_DIRECTORY)
    remove_data(directory)
    if aside is not None:
        move_entries(aside, directory)
