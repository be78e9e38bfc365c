"""Managed and external MariaDB servers share this interface, and these helpers for logins and error logs."""

import os
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Protocol

import trio

from wolfscale.host.children import Owner, in_own_thread, run_to_end, spawn
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.redaction import redact_log
from wolfscale.replication.mariadb.settings import Boot
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.server_errors import AccountRefused, ServerHindered, ServerStartFailed

MAX_SOCKET_PATH = 107
"""`sun_path` of a unix socket address holds 108 bytes with its final NUL (unix(7))."""

PROXY_HEADER = b"PROXY UNKNOWN\r\n"
"""A server waits for this header before it greets a client from proxy_protocol_networks.

It closes a connection from any other network that sends the header.
"""

POLL_SECONDS = 0.01
ONCE_SECONDS = 600.0
"""A one-off recovery run counts as hung after this long; normally InnoDB takes as long as its log needs."""
ACCESS_DENIED = frozenset(
    {
        Errno.DBACCESS_DENIED_ERROR,
        Errno.ACCESS_DENIED_ERROR,
        Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
        Errno.MUST_CHANGE_PASSWORD,
        Errno.MUST_CHANGE_PASSWORD_LOGIN,
    }
)
_LOG_EXCERPT_LINES = 12
_PLANNED_EXIT = (
    "[Note] Please restart without --tc-heuristic-recover",
    "[ERROR] Can't init tc log",
    "[ERROR] Aborting",
)
"""MariaDB ends even a successful heuristic recovery with these lines (sql/log.cc, sql/mysqld.cc)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The node has its own account on the server, which is the same on every node because data is cloned.

    Attributes:
        user: the account's user name, at localhost.
        password: the account's password, which is never shown.
        previous: the password from the secret that is being replaced, which is valid too.
    """

    user: str = "wolfscale"
    password: str = field(repr=False)
    previous: str | None = field(default=None, repr=False)

    @property
    def passwords(self) -> tuple[str, ...]:
        """Return the valid passwords, beginning with the one that stays."""
        return (self.password,) if self.previous is None else (self.password, self.previous)

    async def log_in[Result](self, connect: Callable[[Account], Awaitable[Result]]) -> Result:
        """Call `connect`, and again with the previous password if the server lacks the new one."""
        try:
            return await connect(self)
        except ServerError as error:
            if self.previous is None or error.errno != Errno.ACCESS_DENIED_ERROR:
                raise
        return await connect(Account(user=self.user, password=self.previous))


class Server(Protocol):
    """The node controls a local MariaDB process through this interface.

    One task owns the server; other tasks may await `wait_exit`.
    """

    @property
    def waits(self) -> Waits:
        """Return the registry of what the server and its users are waiting for."""

    @property
    def data_directory(self) -> Path:
        """Return the server's data directory."""

    @property
    def socket_path(self) -> str:
        """Return the path of the server's unix socket."""

    @property
    def owner(self) -> Owner | None:
        """Return the system account that must own the data, or None for the node's own."""

    @property
    def account(self) -> Account:
        """Return the node's account on the server."""

    @property
    def program(self) -> Path:
        """Return the path of the server's mariadbd; the matching tools are beside it."""

    @property
    def process_id(self) -> int:
        """Return the server's process id, or 0 when it is not running or the id is unknown."""

    async def start(self, boot: Boot) -> None:
        """Start the server and wait until the node's account can log in.

        If the start fails or is cancelled, no server is left running.

        Raises:
            ServerStartFailed: the server exited or refused the account; the error carries its error log.
        """

    async def start_once(self, boot: Boot, argument: str, *, keep_log: bool) -> str:
        """Run the server's program with an argument that makes it exit by itself; return its error log.

        Args:
            boot: the boot settings, as for `start`.
            argument: the command-line argument that makes the server exit.
            keep_log: whether to include the output of earlier calls, which an interrupted recovery needs.

        Raises:
            ServerStartFailed: the program could not be started or did not end in time.
        """

    async def stop(self) -> bool:
        """Shut the server down cleanly; return False if it had to be killed or was already dead."""

    async def kill(self) -> None:
        """Kill every server on the data directory with SIGKILL, whoever started it."""

    async def wait_exit(self) -> None:
        """Wait until the server's process has ended, or return at once if none is running."""

    async def take_over(self, *, adopts: bool) -> None:
        """Make sure that the node may start and kill the server; call this before the server's first use.

        While an operator still has to fix something, the call waits and reports the reason.

        Args:
            adopts: whether the server's current data becomes the cluster's.
        """

    async def create_data(self, *, restored: bool = False) -> None:
        """Create a data directory with the node's account and schema.

        Args:
            restored: whether to keep the data that a restore left there; otherwise leftovers are replaced.

        Raises:
            DataDirectoryUnusable: the directory cannot be created.
        """

    def data_exists(self) -> bool:
        """Return whether the data directory holds a server's data."""


async def open_connection(
    socket_path: str, account: Account, *, proxy_header: bytes = PROXY_HEADER, check_expiry: bool = False
) -> Connection:
    """Connect to the server's unix socket and log in as the node's account.

    Args:
        socket_path: the server's socket.
        account: the node's account.
        proxy_header: the bytes to send first; empty for a server that does not expect the PROXY protocol
            (yet).
        check_expiry: whether to fail if the password has expired, which neither a login nor a SET shows.

    Raises:
        ConnectionLost, ServerError: as for `Connection.connect`.
    """
    connection = await Connection.connect(
        user=account.user,
        password=account.password,
        socket_path=socket_path,
        proxy_header=proxy_header,
    )
    try:
        # A max_join_size in the server's own files is meant for its clients.
        await connection.query("SET SESSION sql_big_selects=1")
        if check_expiry:
            await connection.query("DO 0")
    except BaseException:
        await connection.aclose()
        raise
    return connection


async def wait_until_open(
    socket_path: str,
    account: Account,
    log: LogTail,
    first: Callable[[Connection, Account], Awaitable[None]] | None = None,
) -> str:
    """Retry the login until the server accepts it, run `first` there, and return the server's version string.

    Raises:
        ServerStartFailed: the server refuses the account.
    """
    while True:
        try:
            async with await account.log_in(
                partial(open_connection, socket_path, check_expiry=True)
            ) as connection:
                if first is not None:
                    await first(connection, account)
                return connection.server_version
        except ConnectionLost:
            pass
        except ServerError as error:
            if error.errno in ACCESS_DENIED:
                text = await trio.to_thread.run_sync(log.read)
                raise access_denied(socket_path, account, error, text) from error
        await trio.sleep(POLL_SECONDS)


async def program_version(program: Path) -> str:
    """Return the version string that a server program prints, or "" if it prints none.

    Raises:
        ServerStartFailed: the program cannot be run.
    """
    try:
        _, output = await run_to_end([str(program), "--no-defaults", "--version"])
    except OSError as error:
        raise ServerHindered(f"cannot run {program}: {error}") from error
    found = re.search(r"\bVer (\S+)", output)
    return found[1] if found else ""


async def run_once(
    arguments: Sequence[str], *, owner: Owner | None, log: Path, keep_log: bool, waits: Waits
) -> str:
    """Run a server program that exits by itself, and return its error log.

    Args:
        arguments: the program and its arguments, which name `log` as the error log.
        owner: the system account to run as.
        log: the error log, used only for such runs.
        keep_log: whether to append to an existing log.
        waits: the registry in which the wait is reported.

    Raises:
        ServerStartFailed: the program cannot be started, or did not exit in time.
    """
    if not keep_log:
        await trio.to_thread.run_sync(partial(log.unlink, missing_ok=True))
    tail = await trio.to_thread.run_sync(LogTail, log)
    try:
        child = await in_own_thread(spawn, arguments, owner=owner, working_directory="/")
    except OSError as error:
        raise ServerHindered(f"cannot start {arguments[0]}: {error}") from error
    try:
        with (
            trio.move_on_after(ONCE_SECONDS) as limit,
            waits.on(
                "MariaDB recovers its data before it is started",
                lambda: last_line(without_planned_exit(tail.read())),
            ),
        ):
            await child.wait()
    finally:
        await child.end()
    text = await trio.to_thread.run_sync(lambda: LogTail(log, whole=True).read())
    if limit.cancelled_caught:
        why = excerpt(without_planned_exit(text))
        raise ServerStartFailed(
            f"{arguments[0]} {arguments[-1]} did not end within {ONCE_SECONDS:.0f} s:\n{why}", text
        )
    return text


def without_planned_exit(log: str) -> str:
    """Return an error log without the lines that end every heuristic recovery, and look like a failure.

    They are left out only in their own order, so a server that aborts for another reason still shows it.
    """
    kept, matched = [], 0
    for line in log.splitlines():
        if line.endswith(_PLANNED_EXIT[matched]):
            matched = (matched + 1) % len(_PLANNED_EXIT)
        else:
            kept.append(line)
    return "\n".join(kept)


def access_denied(socket_path: str, account: Account, error: ServerError, log: str = "") -> AccountRefused:
    """Return the error for a server that does not know the node's account or its password."""
    return AccountRefused(
        f"the MariaDB server at {socket_path} refuses the node's account '{account.user}'@'localhost' "
        f"({error}): it must exist with all privileges, and have the same password on every node",
        log,
    )


def rotated(error_log: Path) -> Path:
    """Return the path that an error log has after its rotation."""
    return error_log.with_suffix(".old.err")


class LogTail:
    """A log tail reads the lines that a server appends to its error log from now on."""

    def __init__(self, path: Path, *, whole: bool = False) -> None:
        """Remember the current end of the error log.

        Args:
            path: the error log, which need not exist yet.
            whole: whether to read from the beginning of the file instead.
        """
        self._path = path
        self._inode: int | None = None
        self._offset = 0
        with suppress(FileNotFoundError):
            status = path.stat()
            self._inode, self._offset = status.st_ino, 0 if whole else status.st_size

    def read(self) -> str:
        """Return the text appended to the error log, also across a rotation. Blocks."""
        data = b""
        for path in (rotated(self._path), self._path):
            with suppress(FileNotFoundError), path.open("rb") as file:
                if os.fstat(file.fileno()).st_ino == self._inode:
                    file.seek(self._offset)
                elif path != self._path:
                    continue
                data += file.read()
        return data.decode(errors="replace")

    def last_line(self) -> str:
        """Return the newest appended line without its timestamp, or "" if there is none. Blocks."""
        return last_line(self.read())


def last_line(log: str) -> str:
    """Return the last line of an error log without its timestamp, statements and values, or ""."""
    lines = redact_log(log)
    return re.sub(r"^\d{4}-\d\d-\d\d +[\d:]+ \d+ ", "", lines[-1]) if lines else ""


UPGRADE_AFTER_CRASH = "Upgrade after a crash is not supported"
"""InnoDB gives this message for a redo log that a killed server older than 10.8 left behind."""


_SAYS_WHY = re.compile(r"^\S*(mariadbd|mysqld): |\[ERROR\]|Assertion|signal")
"""The pattern matches error lines, including early ones that have the program's name instead of a level."""


def excerpt(log: str) -> str:
    """Return the lines of an error log that explain a failure, newest last, with the remedy if known."""
    lines = redact_log(log)
    errors = [line for line in lines if _SAYS_WHY.search(line)]
    chosen = (errors or lines)[-_LOG_EXCERPT_LINES:]
    text = "\n".join(re.sub(r"^(\S+ +\S+) \d+ ", r"\1 ", line) for line in chosen)
    if UPGRADE_AFTER_CRASH in text:
        text += (
            "\nA clone of another member's data replaces it. If no member can be the donor, install the "
            "older packages again, start the node until its MariaDB is a replica, stop it, and upgrade then."
        )
    return text


def fits_socket_path(path: str) -> bool:
    """Return whether a path is short enough to be a unix socket's address."""
    return len(os.fsencode(path)) <= MAX_SOCKET_PATH
