"""This module streams a running server's files with `mariadb-backup`, and unpacks and prepares the stream."""

import contextlib
import errno
import fcntl
import os
import re
import subprocess
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO

import trio

from wolfscale.common.tasks.threads import in_thread
from wolfscale.host.children import Owner, in_own_thread, run_to_end, spawn
from wolfscale.host.system_calls import F_SETPIPE_SZ
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.mariadb.server.process import Account, excerpt, open_connection
from wolfscale.replication.recovery.backup_aria import AriaLock
from wolfscale.replication.recovery.backup_ddl import DdlLog
from wolfscale.replication.recovery.backup_flow import PIPE_BYTES, Flow, log_interval_seconds
from wolfscale.replication.recovery.backup_messages import Messages
from wolfscale.replication.recovery.backup_replica import ReplicaHold, is_replica
from wolfscale.replication.recovery.backup_spool import Spool
from wolfscale.replication.recovery.backup_stages import joined_stages
from wolfscale.replication.recovery.clone_files import BACKUP_OPTIONS, private_options_file
from wolfscale.replication.server_errors import CloneFailed

CHUNK_BYTES = 256 * 1024
_POSITION = re.compile(r"GTID of the last change '([^']*)'")
DDL_SECONDS = 1.0
"""A backup reads the server's `ddl.log` this often, so that it does not fail only at its end."""
OPEN_FILES = 1_000_000
"""mariadb-backup keeps each table open that it copies, or that it applies the redo log to."""
_MORE_FILES = "\nRaise the hard limit on open files: LimitNOFILE= in a unit, or `ulimit -Hn` in a shell"
TURN_SECONDS = 0.1
"""A backup that waits for another one checks this often whether that has ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningServer:
    """These values describe a running server whose files `mariadb-backup` is to copy.

    Attributes:
        socket_path: the server's unix socket.
        account: a MariaDB account that has all privileges.
        data_directory: the server's data directory.
        owner: the system user that may read the files; None for this process's own user.
        program: the server's mariadbd, beside which the backup program is looked for; with None, only the
            usual program directories are searched.
        record: the file of the node record.
    """

    socket_path: str
    account: Account
    data_directory: Path
    owner: Owner | None
    program: Path | None = None
    record: Path


class _Pause:
    """The relay's thread pauses for a coroutine that runs in a task of the backup, and so ends with it."""

    def __init__(self, step: Callable[[], Awaitable[None]]) -> None:
        self._step = step
        self._token = trio.lowlevel.current_trio_token()
        self._reached = trio.Event()
        self._over = threading.Event()

    def wait(self) -> None:
        """Have the coroutine run, and block until it has ended or the backup has."""
        with contextlib.suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._reached.set)
            self._over.wait()

    async def serve(self) -> None:
        """Run the coroutine when the thread asks for it."""
        try:
            await self._reached.wait()
            await self._step()
        finally:
            self._over.set()


class _Stages:
    """This class acts on the stages of a backup: it hurries the flow, follows DDL, and holds back writes.

    Attributes:
        tasks: the coroutines that must run while the backup does.
    """

    def __init__(self, ddl: DdlLog, flow: Flow, hold: AriaLock | ReplicaHold) -> None:
        self._before, self._after = _Pause(hold.acquire), _Pause(hold.wait_committed)
        self.tasks = (self._watch, self._before.serve, self._after.serve)
        self._is_replica = isinstance(hold, ReplicaHold)
        self._ddl = ddl
        self._flow = flow
        self._token = trio.lowlevel.current_trio_token()
        self._is_own_log = self._has_opened_table = False

    def started(self) -> None:
        """Note that `ddl.log` is no longer that of an earlier backup."""
        self._ddl.begin()
        self._is_own_log = True

    def opening_table(self) -> None:
        """Note the Aria tables anew before the first is read, since InnoDB's files may have taken hours."""
        if not self._has_opened_table:
            self._has_opened_table = True
            self._ddl.begin()

    def locking(self) -> None:
        """Hurry the flow, and read `ddl.log`; before the last stage it is complete, since DDL is blocked."""
        if self._is_replica:
            self._before.wait()  # a group that has begun may need what the stage blocks
        with contextlib.suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._flow.hurry)
        self._ddl.find_files_at_risk()

    def blocking_commits(self) -> None:
        """Wait until the writes are held back that commit apart from the position."""
        self._before.wait()

    def commits_blocked(self) -> None:
        """Wait for the last commits, and check Aria's tables."""
        self._after.wait()
        self._ddl.find_refilled_tables()

    async def _watch(self) -> None:
        """Read and check the log until cancelled."""
        while True:
            await trio.sleep(DDL_SECONDS)
            if self._is_own_log:
                await trio.to_thread.run_sync(self._ddl.read)
            self._ddl.check()


async def send_files(server: RunningServer, send: Callable[[bytes], Awaitable[None]]) -> str:
    """Stream a consistent backup of a running server's files as an xbstream archive.

    The server keeps working, however long `send` takes. Its DDL and commits wait only while mariadb-backup
    reads the last files and the position. The backup begins when the server's earlier ones have read theirs.
    Cancelling ends the program.

    Args:
        server: the server to back up.
        send: receives each chunk of the archive; an exception from it ends the backup. It is cancelled when
            the backup fails.

    Returns:
        The GTID of the last change in the backup as the server reported it, on primaries and replicas alike;
            empty if mariadb-backup recorded none.

    Raises:
        FileCorrupt: an InnoDB file has a corrupt page.
        CloneFailed: mariadb-backup failed or would have lost rows silently, the server is gone, or its disk
            has no room for what `send` has yet to take.
        ServerUnsupported: mariadb-backup is not installed.
        OSError: mariadb-backup cannot be started.
    """
    program = await trio.to_thread.run_sync(find_program, "mariadb-backup", server.program)
    position = ""
    async with Spool(server.data_directory, CHUNK_BYTES) as spool:
        flow = Flow(spool)

        async def back_up() -> None:
            nonlocal position
            async with (
                _turn(server.data_directory),
                _session(server) as connection,
                _session(server) as locker,
            ):
                hold = (
                    ReplicaHold(locker, server.account, server.record)
                    if await is_replica(locker)
                    else AriaLock(locker, server.data_directory)
                )
                position = await _run(program, server, connection, flow, hold)
                await hold.release()
            flow.complete()

        async with beside(back_up, flow.watch_disk):
            await flow.deliver(send)
    return position


@asynccontextmanager
async def beside(*tasks: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
    """Run tasks while the block runs; the first error ends them all, and is raised without a group."""
    try:
        async with trio.open_nursery() as nursery:
            for task in tasks:
                nursery.start_soon(task)
            yield
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        errors = [error for error in group.exceptions if not isinstance(error, trio.Cancelled)]
        first = (errors or group.exceptions)[0]
        raise first from first.__cause__


@asynccontextmanager
async def _turn(data_directory: Path) -> AsyncIterator[None]:
    """Wait until no other process or task of WolfScale backs up a server, and keep those waiting.

    MariaDB also runs one backup at a time, but one that waits there blocks all DDL. A lock on the directory
    ends with its process, and clients cannot take it.
    """
    descriptor = await trio.to_thread.run_sync(os.open, data_directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        while True:
            try:
                await trio.to_thread.run_sync(fcntl.flock, descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                await trio.sleep(TURN_SECONDS)
                continue
            except OSError:
                pass  # on a file system without locks, MariaDB orders the backups
            break
        yield
    finally:
        os.close(descriptor)


@asynccontextmanager
async def _session(server: RunningServer) -> AsyncIterator[Connection]:
    """Yield a session whose loss fails the backup; mariadb-backup notices only after InnoDB's files."""
    try:
        async with await open_connection(server.socket_path, server.account) as connection:
            await connection.query("SET SESSION wait_timeout = 2147483, max_statement_time = 0")
            yield connection
    except (ConnectionLost, ServerError) as error:
        raise CloneFailed(f"MariaDB stopped, or refused the backup's session: {error}") from error


async def _run(
    program: Path, server: RunningServer, connection: Connection, flow: Flow, hold: AriaLock | ReplicaHold
) -> str:
    """Run mariadb-backup to its end, with its output going into a flow; return the backup's GTID."""
    [(size,)] = (await connection.query("SELECT @@innodb_log_file_size")).rows
    log_bytes = int(size or 0)
    ddl = DdlLog(server.data_directory)
    stages = _Stages(ddl, flow, hold)
    async with (
        in_thread(lambda: private_options_file(server.account.user, server.owner)) as (options, socket),
        in_thread(lambda: joined_stages(server.socket_path, socket, server.owner, stages)),
    ):
        child = await in_own_thread(
            spawn,
            [
                str(program),
                f"--defaults-file={options}",
                "--backup",
                "--stream=xbstream",
                "--verbose",
                f"--log-copy-interval={round(log_interval_seconds(log_bytes) * 1000)}",
                f"--datadir={server.data_directory}",
                f"--target-dir={options.parent}",
                f"--tmpdir={options.parent}",
                f"--extra-lsndir={options.parent}",
            ],
            owner=server.owner,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            own_group=True,
            working_directory="/",
            # Other users can see arguments, and a file would outlast a process that is killed.
            variables={"MYSQL_PWD": server.account.password},
            open_files=OPEN_FILES,
        )
        try:
            assert child.stdout is not None
            assert child.stderr is not None
            _enlarge(child.stdout)
            _enlarge(child.stderr)
            messages = Messages(child.stderr.fileno())
            watch_log = partial(flow.watch_log, messages, connection, log_bytes)
            async with (
                trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as source,
                beside(partial(flow.follow, messages), watch_log, *stages.tasks),
            ):
                await flow.read(source)
                code = await child.wait()
        finally:
            await child.end()
        ddl.finish()
        ddl.check()
        if code != 0:
            raise messages.failure(code, server.data_directory)
        return await trio.to_thread.run_sync(_reported_position, options.parent)


def _enlarge(pipe: IO[bytes]) -> None:
    """Enlarge a pipe, so that the child keeps working while this process is busy; 64 KiB fill quickly."""
    # An unprivileged user with many open pipes may be refused.
    with contextlib.suppress(OSError):
        fcntl.fcntl(pipe, F_SETPIPE_SZ, PIPE_BYTES)


def _reported_position(directory: Path) -> str:
    """Return the backup's GTID from `xtrabackup_info`, or `mariadb_backup_info` in later versions."""
    for path in directory.glob("*backup_info"):
        if found := _POSITION.search(path.read_text(errors="replace")):
            return found[1]
    return ""


@asynccontextmanager
async def unpacking(program: Path, target: Path) -> AsyncIterator[trio.abc.SendStream]:
    """Yield a stream that unpacks an xbstream archive; the files are complete when the block ends.

    Args:
        program: the path of mbstream.
        target: the existing directory into which the files are unpacked.

    Raises:
        CloneFailed: mbstream failed. If a send fails because mbstream has ended, the caller should raise
            `cannot_unpack`.
        OSError: mbstream cannot be started.
    """
    child = await in_own_thread(
        spawn,
        [str(program), "-x", "-C", str(target)],
        stdin=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        own_group=True,
        working_directory="/",
    )
    assert child.stdin is not None
    _enlarge(child.stdin)
    try:
        async with trio.lowlevel.FdStream(os.dup(child.stdin.fileno())) as sink:
            child.stdin.close()
            yield sink
        if await child.wait() != 0:
            raise cannot_unpack(target)
    finally:
        await child.end()


def cannot_unpack(target: Path) -> CloneFailed:
    """Return the error for an mbstream process that ended early, which itself gives no useful reason."""
    return CloneFailed(f"mbstream could not unpack the data into {target}: check whether the disk is full")


async def prepare_copy(program: Path, target: Path, *, memory_mb: int = 128) -> None:
    """Make the unpacked files of a backup consistent, so that a server can start on them.

    Args:
        program: the path of mariadb-backup.
        target: the directory that holds the files.
        memory_mb: the size of the program's buffer pool in MiB.

    Raises:
        CloneFailed: mariadb-backup failed.
        OSError: mariadb-backup cannot be started.
    """
    # mariadb-backup finds this file itself, but loads the encryption plugin only if the file is named.
    options = f"--defaults-file={target / BACKUP_OPTIONS}"
    code, output = await run_to_end(
        [str(program), options, "--prepare", f"--use-memory={memory_mb}M", f"--target-dir={target}"],
        open_files=OPEN_FILES,
    )
    if code != 0:
        advice = _MORE_FILES if f"error number {errno.EMFILE} " in output else ""
        raise CloneFailed(f"mariadb-backup --prepare failed (exit code {code}):\n{excerpt(output)}{advice}")
