"""This module spawns child processes that never outlive the node, and kills servers left by an earlier run.

It works on Linux only, because it uses the parent-death signal and process descriptors (`pidfd`).
"""

import contextlib
import ctypes
import os
import pwd
import select
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import trio

from wolfscale.host.process import allow_open_files, sees_same_paths
from wolfscale.host.system_calls import pidfd_open, pidfd_send_signal

_PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None, use_errno=True)

_SERVER_NAMES = frozenset({"mariadbd", "mysqld"})

LEFTOVER_EXIT_SECONDS = 60.0
"""The node waits this long for a killed server to exit; a stalled disk can hold a process in the kernel."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """The owner is the system account that owns the data directory and runs the server."""

    name: str
    uid: int
    gid: int


def server_owner(account: str = "mysql") -> Owner | None:
    """Return the system account that runs servers, or None if the node is not root and runs them itself.

    Raises:
        KeyError: the node is root and the account does not exist.
    """
    if os.geteuid() != 0:
        return None
    entry = pwd.getpwnam(account)
    return Owner(name=account, uid=entry.pw_uid, gid=entry.pw_gid)


def data_owner(data_directory: Path) -> Owner | None:
    """Return the system account that owns a server's data, or None if no change of user is needed."""
    if os.geteuid() != 0:
        return None
    status = data_directory.stat()
    if status.st_uid == 0:
        return None
    try:
        name = pwd.getpwuid(status.st_uid).pw_name
    except KeyError:
        name = str(status.st_uid)
    return Owner(name=name, uid=status.st_uid, gid=status.st_gid)


def die_with_parent(parent: int) -> Callable[[], None]:
    """Return the function with which a new child has itself killed when the thread that forked it ends."""

    def prepare() -> None:
        # This runs after the change of user, which clears the signal. It uses SIGKILL, since SIGTERM would
        # make a primary commit the transactions that wait for an acknowledgement.
        _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:
            os._exit(1)

    return prepare


class Child:
    """A child process dies with the node, and can be awaited without a thread."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self._descriptor = pidfd_open(process.pid)
        self.pid = process.pid
        self.stdout = process.stdout
        self.stderr = process.stderr
        self.stdin = process.stdin

    @property
    def exit_code(self) -> int | None:
        """Return the process's exit code, negative for a signal, or None while it runs."""
        return self._process.poll()

    def send_signal(self, number: int) -> None:
        """Send a signal to the process, unless it has already ended."""
        self._process.send_signal(number)

    def kill_group(self) -> None:
        """Kill the process and its children; it must have been spawned in its own process group."""
        if self._process.poll() is None:
            os.killpg(self.pid, signal.SIGKILL)

    async def wait(self) -> int:
        """Wait until the process has ended and return its exit code; cancelling leaves it running.

        Several tasks may wait. Each uses its own descriptor, since a descriptor can have only one reader.
        """
        await trio.lowlevel.checkpoint()
        if self._process.poll() is None:
            descriptor = os.dup(self._descriptor)
            try:
                while self._process.poll() is None:
                    await trio.lowlevel.wait_readable(descriptor)
            finally:
                os.close(descriptor)
        return self._process.returncode

    async def end(self) -> int:
        """Kill the process if it is running, and wait for its exit, shielded from cancellation."""
        with trio.CancelScope(shield=True):
            self._process.kill()
            code = await self.wait()
        self.close()
        return code

    def close(self) -> None:
        """Close the process's descriptor and pipes; call this once the process has ended."""
        if self._descriptor >= 0:
            trio.lowlevel.notify_closing(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1
        for pipe in (self.stdin, self.stdout, self.stderr):
            if pipe is not None:
                pipe.close()


def spawn(
    arguments: Sequence[str],
    *,
    owner: Owner | None = None,
    stdin: int | IO[bytes] = subprocess.DEVNULL,
    stdout: int | IO[bytes] = subprocess.DEVNULL,
    stderr: int | IO[bytes] | None = subprocess.DEVNULL,
    own_group: bool = False,
    working_directory: str | None = None,
    pass_descriptors: Sequence[int] = (),
    variables: Mapping[str, str] | None = None,
    open_files: int = 0,
) -> Child:
    """Start a child process that is killed when the calling thread ends.

    The parent-death signal is tied to the *thread* that forks, so this must not run in one of trio's worker
    threads, which end when they are idle. It blocks until the program is loaded; see `in_own_thread`.
    The child's limit on open files is raised towards `open_files`.

    Raises:
        OSError: the program cannot be started.
    """
    tie = die_with_parent(os.getpid())

    def prepare() -> None:
        tie()
        allow_open_files(open_files)

    process = subprocess.Popen(
        list(arguments),
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        start_new_session=own_group,
        cwd=working_directory,
        pass_fds=tuple(pass_descriptors),
        env={**os.environ, **variables} if variables else None,
        user=owner.uid if owner else None,
        group=owner.gid if owner else None,
        extra_groups=[] if owner else None,
        preexec_fn=prepare,  # noqa: PLW1509 - a few system calls, no lock is taken
    )
    return Child(process)


async def in_own_thread[**Arguments](
    start: Callable[Arguments, Child], *values: Arguments.args, **named: Arguments.kwargs
) -> Child:
    """Call a function that spawns a child, in a thread that lasts as long as the child.

    The call cannot be cancelled, so the caller always gets the child that it must end.

    Raises:
        OSError: the program or the thread cannot be started.
    """
    token, started = trio.lowlevel.current_trio_token(), trio.Event()
    result: Future[Child] = Future()

    def run() -> None:
        try:
            result.set_result(child := start(*values, **named))
        except BaseException as error:
            result.set_exception(error)
            return
        finally:
            token.run_sync_soon(started.set)
        # WNOWAIT leaves the exit code to `Child`, which may also have taken it already.
        with contextlib.suppress(ChildProcessError):
            os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)

    try:
        threading.Thread(target=run, name="child process", daemon=True).start()
    except RuntimeError as error:
        raise OSError(str(error)) from error
    with trio.CancelScope(shield=True):
        await started.wait()
    return result.result()


async def run_to_end(
    arguments: Sequence[str],
    *,
    owner: Owner | None = None,
    stdin: int | IO[bytes] = subprocess.DEVNULL,
    working_directory: str | None = None,
    variables: Mapping[str, str] | None = None,
    open_files: int = 0,
) -> tuple[int, str]:
    """Run a program to completion and return its exit code and output; cancelling kills it.

    Args:
        arguments: the program and its arguments, which every user of the machine can read.
        owner: the system account to run as.
        stdin: the program's standard input.
        working_directory: the program's working directory.
        variables: additional environment variables, which only the program's own user can read.
        open_files: the number of files that the program may open, as far as the hard limit allows.

    Raises:
        OSError: the program cannot be started.
    """
    child = await in_own_thread(
        spawn,
        arguments,
        owner=owner,
        stdin=stdin,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        own_group=True,
        working_directory=working_directory,
        variables=variables,
        open_files=open_files,
    )
    assert child.stdout is not None
    output = bytearray()
    try:
        async with trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as stream:
            while chunk := await stream.receive_some(65536):
                output += chunk
        await child.wait()
    finally:
        child.kill_group()
        code = await child.end()
    return code, output.decode(errors="replace")


def servers_on(directory: Path) -> list[int]:
    """Return the process ids of the MariaDB servers that run on a data directory. Blocks briefly.

    A server changes into its data directory, so it is found however it was started, even before it has opened
    its socket. Only root sees other users' servers. Directories are compared by device and inode, not by
    path, because in a container on this machine the same path names another directory.
    """
    wanted = _identity(directory)
    path = str(directory.resolve())
    found = []
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        try:
            if (entry / "comm").read_text().strip() in _SERVER_NAMES and _runs_on(entry, wanted, path):
                found.append(int(entry.name))
        except OSError:
            continue  # the process has just ended, or is another user's
    return found


def _runs_on(process: Path, wanted: tuple[int, int] | None, path: str) -> bool:
    identity = _identity(process / "cwd")
    if identity is not None and identity == wanted:
        return True
    # A path counts only if both processes see the same mounts. It then identifies a directory that was
    # removed under its server, and must suffice when a failing disk cannot report the inode.
    link = os.readlink(process / "cwd")
    unknown = identity is None or wanted is None
    return (link == f"{path} (deleted)" or (unknown and link == path)) and sees_same_paths(int(process.name))


def _identity(directory: Path) -> tuple[int, int] | None:
    try:
        status = directory.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino


def kill_servers_on(directory: Path) -> list[int]:
    """Kill the MariaDB servers that run on a data directory and wait until they are gone. Blocks.

    Returns:
        The process ids of the killed servers.

    Raises:
        TimeoutError: a server did not exit.
        PermissionError: a server belongs to another user.
    """
    return [pid for pid in servers_on(directory) if _kill_server(pid, directory)]


def _kill_server(pid: int, directory: Path) -> bool:
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return False
    try:
        # The pid may have been reused since it was found; a process descriptor cannot be.
        if pid not in servers_on(directory):
            return False
        pidfd_send_signal(descriptor, signal.SIGKILL)
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        if not poll.poll(LEFTOVER_EXIT_SECONDS * 1000):
            raise TimeoutError(f"process {pid} was killed and does not end: its disk may hang")
    except ProcessLookupError:
        return False
    finally:
        os.close(descriptor)
    return True
