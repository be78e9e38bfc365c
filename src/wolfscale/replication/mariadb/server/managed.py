"""A managed MariaDB server is a child process that the node itself creates, starts, watches and kills."""

import hashlib
import os
import re
import shutil
import signal
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.host.children import (
    Child,
    Owner,
    in_own_thread,
    kill_servers_on,
    run_to_end,
    server_owner,
    spawn,
)
from wolfscale.host.system_calls import memfd_create
from wolfscale.replication.mariadb.schema import own_account_statements, schema_statements
from wolfscale.replication.mariadb.server.changed_password import (
    set_present_passwords,
    start_with_present_password,
)
from wolfscale.replication.mariadb.server.data_directory import (
    create_data_directory,
    password_hash,
    run_statements,
)
from wolfscale.replication.mariadb.server.data_owner import claim_data
from wolfscale.replication.mariadb.server.process import (
    MAX_SOCKET_PATH,
    Account,
    LogTail,
    fits_socket_path,
    run_once,
    wait_until_open,
)
from wolfscale.replication.mariadb.server.start_failures import start_failure
from wolfscale.replication.mariadb.settings import (
    Boot,
    ServerOptions,
    boot_arguments,
    check_version,
    managed_arguments,
)
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.server_errors import (
    DataDirectoryUnusable,
    ServerHindered,
    ServerStartFailed,
    ServerUnsupported,
)

log = logs.logger("wolfscale.replication.managed")

START_SECONDS = 600.0
"""A server has this long to start, as crash recovery can take minutes; an early exit is noticed at once."""
STOP_SECONDS = 300.0
"""InnoDB has this long to flush its buffer pool at shutdown; the kill that follows loses no data."""

DATA_NAME = "mysql"
"""The server's data directory has this name in the node's."""
RUN_NAME = "server"
"""This directory beside it has the server's socket, its error logs and the directory `TEMPORARY_NAME`."""
TEMPORARY_NAME = "tmp"

_PLACES = ("/usr/sbin", "/usr/local/sbin", "/usr/bin", "/usr/local/bin", "/usr/libexec")
_PACKAGES = {
    "mariadb-backup": "mariadb-backup",
    "mbstream": "mariadb-backup",
    "mariadb-upgrade": "mariadb-client",
}
_ACCOUNT_NAME = "mysql"
_OF_DATA = re.compile(r"--(loose-)?(innodb|lower.case.table.names|plugin.dir|.*key.management)")
"""A server needs the options that match this pattern to open the data, such as a key management plugin's."""


def find_program(name: str, beside: Path | None = None) -> Path:
    """Find a MariaDB program beside another one, in `PATH`, or in the usual system directories.

    Raises:
        ServerUnsupported: the program is not installed.
    """
    directories = [str(beside.parent), str(beside.parent.parent / "bin")] if beside else []
    path = os.pathsep.join([*directories, os.environ.get("PATH", os.defpath), *_PLACES])
    found = shutil.which(name, path=path)
    if found is None:
        package = _PACKAGES.get(name, "mariadb-server")
        raise ServerUnsupported(
            f"{name} is not installed (looked in PATH and {', '.join(_PLACES)}). Install {package}, or set "
            "`[database] mariadbd` to its path."
        )
    return Path(found)


class ManagedServer:
    """A managed server implements `Server` by running mariadbd as a child process of the node.

    The node's directory holds `mysql/` (the data), `server/` (error log, pid file and, where the path is
    short enough, the socket). As root, the server runs as the user `mysql`, which owns both.
    """

    def __init__(
        self,
        directory: Path,
        *,
        account: Account,
        options: ServerOptions | None = None,
        program: Path | None = None,
        tls_pem: bytes | None = None,
        owner: Owner | None = None,
        data_directory: Path | None = None,
        log_name: str = "mysql.err",
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Store the managed server's configuration without touching any file.

        Args:
            directory: the node's data directory, which must exist when the server is first used.
            account: the node's account on the server.
            options: the configured server options.
            program: mariadbd; searched for unless given.
            tls_pem: a private key and its certificate, with which the server offers TLS, as accounts with
                REQUIRE SSL need. They stay in memory and are never written to disk.
            owner: the system account that runs the server when the node is root; None for `mysql`.
            data_directory: the server's data, unless it is in its usual place.
            log_name: the name of the server's error log.
            variables: additional environment variables of the running server.

        Raises:
            ServerUnsupported: there is no mariadbd, or the node is root and the user `mysql` is missing.
        """
        self.directory = directory
        self.account = account
        self.options = options or ServerOptions()
        self.program = program or find_program("mariadbd")
        try:
            self.owner: Owner | None = owner or server_owner(_ACCOUNT_NAME)
        except KeyError as error:
            raise ServerUnsupported(
                f"the node runs as root, MariaDB must not, and the user {_ACCOUNT_NAME!r} that would run it "
                "does not exist. Install mariadb-server, or run the node as another user."
            ) from error
        self.data_directory = data_directory or directory / DATA_NAME
        self.run_directory = directory / RUN_NAME
        self.error_log = self.run_directory / log_name
        self.recovery_log = self.run_directory / "recovery.err"
        self.temporary_directory = self.run_directory / TEMPORARY_NAME
        self.socket_path = _socket_path(self.run_directory)
        self.version = ""
        self._is_supported = False
        self.waits = Waits()
        self._child: Child | None = None
        self._tls_pem = tls_pem
        self._variables = variables

    @property
    def process_id(self) -> int:
        """Return the server's process id, or 0 when it is not running."""
        return self._child.pid if self._child and self._child.exit_code is None else 0

    def data_exists(self) -> bool:
        """Return whether the data directory holds a server's data."""
        return (self.data_directory / "ibdata1").exists()

    async def start(self, boot: Boot) -> None:
        """Start the server and wait until the node's account can log in; see `Server.start`.

        The account's password is reset if it has changed, with the configuration or with the cluster's
        secret, since the data was created.

        Raises:
            ServerStartFailed: the server exited early, refused the account or took too long.
            ServerUnsupported: the program is not MariaDB of a supported series.
            DataDirectoryUnusable: the directories cannot be created or reached.
        """
        await self._prepare()
        await start_with_present_password(
            partial(self._start, boot),
            partial(self.edit_data, self.data_directory),
            account=self.account,
            data_directory=self.data_directory,
        )

    async def _start(self, boot: Boot) -> None:
        tail = await trio.to_thread.run_sync(LogTail, self.error_log, abandon_on_cancel=True)
        child = await in_own_thread(self._spawn, boot_arguments(boot))
        try:
            version = await self._wait_until_open(child, tail)
            if version is None or child.exit_code is not None:
                raise await self._start_failed(child, tail)
            self.version = version
        except BaseException:
            await child.end()
            raise
        self._child = child
        log.info("MariaDB started", pid=child.pid, version=self.version)

    async def start_once(self, boot: Boot, argument: str, *, keep_log: bool) -> str:
        """Run the server with an argument that makes it exit by itself; see `Server.start_once`.

        Raises:
            ServerStartFailed: the server did not exit in time.
        """
        await self._prepare()
        return await run_once(
            [str(self.program), *self._arguments(self.recovery_log), *boot_arguments(boot), argument],
            owner=self.owner,
            log=self.recovery_log,
            keep_log=keep_log,
            waits=self.waits,
        )

    async def stop(self) -> bool:
        """Shut the server down cleanly; no commit may be waiting for an ACK, as SIGTERM would commit it."""
        child = self._child
        if child is None or child.exit_code is not None:
            await self.kill()
            return False
        tail = await trio.to_thread.run_sync(LogTail, self.error_log, abandon_on_cancel=True)
        child.send_signal(signal.SIGTERM)
        with trio.move_on_after(STOP_SECONDS), self.waits.on("MariaDB is shutting down", tail.last_line):
            await child.wait()
        orderly = child.exit_code == 0
        await child.end()
        self._child = None
        log.info("MariaDB stopped", orderly=orderly)
        return orderly

    async def kill(self) -> None:
        """Kill the server and any that an earlier run left on its data, shielded from cancellation.

        Raises:
            DataDirectoryUnusable: a server on the data directory is another user's, or does not exit.
        """
        with trio.CancelScope(shield=True):
            if self._child is not None:
                await self._child.end()
                self._child = None
            try:
                with self.waits.on("a MariaDB server that was killed has not ended: its disk may hang"):
                    killed = await trio.to_thread.run_sync(kill_servers_on, self.data_directory)
            except (PermissionError, TimeoutError) as error:
                raise DataDirectoryUnusable(
                    f"a server left running on {self.data_directory} cannot be stopped ({error}): stop it "
                    "by hand"
                ) from error
        if killed:
            log.warning("killed a MariaDB server that an earlier run left behind", pids=killed)

    async def wait_exit(self) -> None:
        """Wait until the server's process has ended."""
        if self._child is None:
            await trio.lowlevel.checkpoint()
            return
        await self._child.wait()

    async def take_over(self, *, adopts: bool) -> None:
        """Do nothing, because a managed server always belongs to the node."""
        await trio.lowlevel.checkpoint()

    async def create_data(self, *, restored: bool = False) -> None:
        """Create a data directory with the node's account and schema; see `Server.create_data`.

        Any old data is replaced, but no log. The next call removes the leftovers of a cancelled one.

        Raises:
            DataDirectoryUnusable: the directory cannot be created.
            ServerUnsupported: mariadb-install-db is missing.
        """
        await self._prepare()
        await self.kill()
        if restored:
            own_account = own_account_statements(self.account.user, password_hash(self.account))
            await self.edit_data(self.data_directory, [*own_account, *schema_statements()])
            return
        await create_data_directory(
            self.data_directory,
            installer=await trio.to_thread.run_sync(find_program, "mariadb-install-db", self.program),
            program=self.program,
            options=self._given_options_of_data(),
            temporary_directory=self.temporary_directory,
            owner=self.owner,
            account=self.account,
        )
        log.info("created MariaDB's data directory", path=self.data_directory)

    async def edit_data(self, directory: Path, statements: Sequence[str]) -> None:
        """Run statements in bootstrap mode on a data directory that no server uses, without a binlog.

        Args:
            directory: the server's own data directory, or one beside it.
            statements: the statements, each a single line that ends with a semicolon.

        Raises:
            DataDirectoryUnusable: the server does not start on the data, or refuses a statement.
        """
        await self._prepare()
        await run_statements(
            directory,
            statements,
            program=self.program,
            options=self.options_of_data(),
            owner=self.owner,
        )

    def options_of_data(self) -> list[str]:
        """Return only the options that any server needs to open this data."""
        return [f"--tmpdir={self.temporary_directory}", *self._given_options_of_data()]

    def _given_options_of_data(self) -> list[str]:
        return [option for option in self.options.extra if _OF_DATA.match(option)]

    def _spawn(self, arguments: list[str]) -> Child:
        descriptors = []
        try:
            # Output from before the server opens its error log belongs there too: it often says why the start
            # failed.
            early = os.open(self.error_log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o640)
            descriptors.append(early)
            if self.owner:
                os.fchown(early, self.owner.uid, self.owner.gid)
            tls = []
            if self._tls_pem is not None:
                # The server keeps the file open while it runs, so that FLUSH SSL can read it again.
                descriptors.append(memfd_create("mariadb-tls"))
                os.write(descriptors[-1], self._tls_pem)
                path = f"/proc/self/fd/{descriptors[-1]}"
                tls = [f"--ssl-cert={path}", f"--ssl-key={path}"]
            return spawn(
                [str(self.program), *self._arguments(self.error_log, tls), *arguments],
                owner=self.owner,
                stderr=early,
                working_directory="/",
                pass_descriptors=descriptors[1:],
                variables=self._variables,
            )
        except OSError as error:
            raise ServerHindered(f"cannot start {self.program}: {error}") from error
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    async def _wait_until_open(self, child: Child, tail: LogTail) -> str | None:
        version: str | None = None
        refused: ServerStartFailed | None = None
        with (
            trio.move_on_after(START_SECONDS),
            self.waits.on(f"MariaDB accepts no logins at {self.socket_path} yet", tail.last_line),
        ):
            async with trio.open_nursery() as nursery:

                async def watch() -> None:
                    await child.wait()
                    nursery.cancel_scope.cancel()

                nursery.start_soon(watch)
                try:
                    version = await wait_until_open(
                        self.socket_path, self.account, tail, set_present_passwords
                    )
                except ServerStartFailed as error:
                    refused = error  # not raised here, where the nursery would wrap it
                nursery.cancel_scope.cancel()
        if refused is not None:
            raise refused
        return version

    def _arguments(self, error_log: Path, more: Sequence[str] = ()) -> list[str]:
        return [
            "--no-defaults",
            f"--datadir={self.data_directory}",
            f"--socket={self.socket_path}",
            f"--pid-file={self.run_directory / 'mysql.pid'}",
            f"--log-error={error_log}",
            # A server that starts removes every temporary table in its tmpdir, other servers' too.
            f"--tmpdir={self.temporary_directory}",
            *more,
            *managed_arguments(self.options),
        ]

    async def _start_failed(self, child: Child, tail: LogTail) -> ServerStartFailed:
        text = await trio.to_thread.run_sync(tail.read)
        how = (
            f"did not respond within {START_SECONDS:.0f} s"
            if child.exit_code is None
            else f"ended at once (exit code {child.exit_code})"
        )
        return start_failure(
            f"MariaDB in {self.data_directory} {how}; its error log {self.error_log} says:",
            text,
            child.exit_code,
        )

    async def _prepare(self) -> None:
        if not self._is_supported:
            try:
                _, output = await run_to_end([str(self.program), "--no-defaults", "--version"])
            except OSError as error:
                raise ServerUnsupported(f"cannot run {self.program}: {error}") from error
            check_version(output, str(self.program))
            self._is_supported = True
        try:
            await trio.to_thread.run_sync(self._prepare_directories)
        except OSError as error:
            raise DataDirectoryUnusable(f"cannot prepare {self.directory} for MariaDB: {error}") from error

    def _prepare_directories(self) -> None:
        for directory in (self.run_directory, self.temporary_directory):
            directory.mkdir(mode=0o700, exist_ok=True)
            if self.owner:
                os.chown(directory, self.owner.uid, self.owner.gid)
        if self.owner:
            # The user mysql must be able to walk through the node's directory, not to list it.
            self.directory.chmod(self.directory.stat().st_mode | 0o011)
            for parent in self.directory.resolve().parents:
                if not parent.stat().st_mode & 0o001:
                    raise DataDirectoryUnusable(
                        f"the user {self.owner.name!r}, which runs MariaDB, cannot reach {self.directory}: "
                        f"it has no permission to enter {parent}. Move `[node] data_dir`, or `chmod o+x "
                        f"{parent}`."
                    )
        claim_data(self.data_directory, self.owner)
        socket = Path(self.socket_path)
        if socket.parent != self.run_directory:
            _make_socket_directory(socket.parent, self.owner)
        if not fits_socket_path(self.socket_path):
            raise DataDirectoryUnusable(
                f"the socket path {self.socket_path} is longer than {MAX_SOCKET_PATH} bytes: use a "
                "shorter `[node] data_dir` or TMPDIR"
            )


def _socket_path(run_directory: Path) -> str:
    near = run_directory / "mysql.sock"
    if fits_socket_path(str(near)):
        return str(near)
    digest = hashlib.sha256(os.fsencode(run_directory)).hexdigest()[:12]
    base = Path("/run") if os.geteuid() == 0 else Path(tempfile.gettempdir())
    return str(base / f"wolfscale-{os.geteuid()}-{digest}" / "mysql.sock")


def _make_socket_directory(path: Path, owner: Owner | None) -> None:
    path.mkdir(mode=0o700, exist_ok=True)
    status = path.lstat()
    expected = {os.geteuid()} | ({owner.uid} if owner else set())
    if not path.is_dir() or path.is_symlink() or status.st_uid not in expected:
        raise DataDirectoryUnusable(f"{path} was created by another user: remove it")
    if owner:
        os.chown(path, owner.uid, owner.gid)
