"""An external MariaDB server has its own service on this machine, and the node controls it by commands.

Only the node may start the server, since a server that boots by itself after a crash commits transactions
that were never acknowledged. The settings that change at each start (above all the binlog's name) go into a
small file that the server's configuration includes. The node leaves the server alone until it has taken it
over (see `adoption`).
"""

import itertools
import os
import shlex
from functools import partial
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.errors import InvariantError
from wolfscale.host.children import Owner, data_owner, kill_servers_on, servers_on
from wolfscale.host.system_calls import pidfd_open
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.log.file_names import BINLOG_BASE
from wolfscale.replication.mariadb.binlog_files import REPLICATION_FILES, delete_files
from wolfscale.replication.mariadb.scheduled_events import SCHEDULER, scheduler_setting
from wolfscale.replication.mariadb.schema import schema_statements
from wolfscale.replication.mariadb.server.adoption import (
    KEEP_SETTINGS,
    Candidate,
    Obstacle,
    obstacles,
    runs_events,
)
from wolfscale.replication.mariadb.server.changed_password import start_with_present_password
from wolfscale.replication.mariadb.server.data_directory import run_statements
from wolfscale.replication.mariadb.server.managed import STOP_SECONDS, find_program
from wolfscale.replication.mariadb.server.process import (
    ACCESS_DENIED,
    POLL_SECONDS,
    PROXY_HEADER,
    Account,
    LogTail,
    access_denied,
    last_line,
    open_connection,
    run_once,
)
from wolfscale.replication.mariadb.server.running_servers import socket_elsewhere
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.server.service import (
    ServiceCommands,
    check_unit,
    journal,
    order_shutdown,
    run_command,
)
from wolfscale.replication.mariadb.server.start_failures import start_failure
from wolfscale.replication.mariadb.settings import (
    Boot,
    Durability,
    boot_arguments,
    boot_file,
    check_version,
    missing_include,
    statements_for,
)
from wolfscale.replication.mariadb.waits import Wait, Waits
from wolfscale.replication.server_errors import (
    DataDirectoryUnusable,
    ServerCommandFailed,
    ServerElsewhere,
    ServerFilesRefused,
    ServerStartFailed,
    SettingsRefused,
)

log = logs.logger("wolfscale.replication.external")

START_SECONDS = 600.0
RESPONSE_SECONDS = 2.0
"""A server has this long to send its greeting; one that waits for a PROXY header never sends it."""
ABSENT_SECONDS = 10.0
"""A start has failed if no server process is seen for this long after the start command."""
GRACE_SECONDS = 1.0
"""The node looks for the server's socket elsewhere if the configured one does not work after this long."""
RETRY_SECONDS = 1.0
BOOT_FILE = "wolfscale-boot.cnf"
"""The boot file is in the data directory, where the server can read it however its service is sandboxed."""
RECOVERY_LOG = "wolfscale-recovery.err"


class ExternalServer:
    """An external server implements `Server` by running the commands of MariaDB's own service."""

    def __init__(
        self,
        *,
        data_directory: Path,
        socket_path: str,
        account: Account,
        commands: ServiceCommands,
        durability: Durability = Durability.WAL,
        snapshot_isolation: bool | None = None,
        program: Path | None = None,
        options: tuple[str, ...] = (),
        port: int | None = None,
        error_log: Path | None = None,
        follow_socket: bool = False,
    ) -> None:
        """Store the external server's configuration without touching the server.

        Args:
            data_directory: the server's data directory.
            socket_path: the server's unix socket.
            account: the node's account on the server, which the server's owner creates.
            commands: the commands that start, stop and kill the server.
            durability: the logs that MariaDB syncs at each commit.
            snapshot_isolation: the value for `innodb_snapshot_isolation`; None if it is not configured.
            program: the server's mariadbd; searched for unless given.
            options: the options that the service passes to the server, above all `--defaults-file` if its
                files are not in the usual places.
            port: the TCP port by which the configuration identifies the server; None if none is configured.
            error_log: the server's error log; None for the unit's journal.
            follow_socket: whether to use the socket at which the server actually listens, if that differs.

        Raises:
            ServerUnsupported: mariadbd is not found.
        """
        self.data_directory = data_directory
        self.socket_path = socket_path
        self._follow_socket = follow_socket
        self.account = account
        self.commands = commands
        self.durability = durability
        self.snapshot_isolation = snapshot_isolation
        self.program = program or find_program("mariadbd")
        self.options = options
        self.port = port
        self.error_log = error_log
        self.waits = Waits()
        self.process_id = 0
        self._is_somebody_elses = False
        self._ran_events: bool | None = None

    @property
    def owner(self) -> Owner | None:
        """Return the system account that owns the data, or None if no change of user is needed."""
        return data_owner(self.data_directory)

    def data_exists(self) -> bool:
        """Return whether the data directory holds a server's data."""
        return (self.data_directory / "ibdata1").exists()

    async def start(self, boot: Boot) -> None:
        """Start the service and check the server; see `Server.start`.

        The node's account gets the configured password if that has changed.

        Raises:
            ServerStartFailed: the command failed, or the server does not respond or refuses the account.
            SettingsRefused: the server's or its unit's configuration lacks lines; it was stopped again.
            ServerUnsupported: the server is not MariaDB, or is too old.
        """
        if self.commands.unit is not None:
            await check_unit(self.commands.unit)
            await order_shutdown(self.commands.unit)
        await trio.to_thread.run_sync(self._write_boot_file, boot)
        edit = partial(
            run_statements,
            self.data_directory,
            program=self.program,
            options=("--skip-log-bin", "--skip-strict-password-validation"),
            owner=await trio.to_thread.run_sync(lambda: self.owner),
            option_files=self.options,
        )
        await start_with_present_password(
            self._start, edit, account=self.account, data_directory=self.data_directory
        )

    async def _start(self) -> None:
        try:
            async with await self.start_service() as connection:
                self.process_id = await self._find_process()
                await self._adjust(connection)
        except BaseException:
            with trio.CancelScope(shield=True):
                await self.stop()
            raise
        log.info("external MariaDB started", pid=self.process_id)

    async def start_service(self) -> Connection:
        """Start the service with its current option files, and return a connection once login succeeds.

        Raises:
            ServerStartFailed: the command failed, or the server does not respond or refuses the account.
        """
        tail = await trio.to_thread.run_sync(LogTail, self.error_log) if self.error_log else None
        newest = tail.last_line if tail else lambda: last_line(journal(self.commands.unit or ""))
        try:
            await run_command(self.commands.start, self.waits, newest)
        except ServerCommandFailed as error:
            unit = self.commands.unit
            what = str(error) if unit is None else f"systemd could not start {unit}"
            raise await self._start_failed(what, tail) from error
        connection: Connection | None = None
        with trio.move_on_after(START_SECONDS), self.waits.on(look=newest) as wait:
            connection = await self._wait_until_open(wait, tail)
        if connection is None:
            raise await self._start_failed(
                f"the MariaDB server did not respond at {self.socket_path} within {START_SECONDS:.0f} s of "
                f"{shlex.join(self.commands.start)}",
                tail,
            )
        return connection

    async def start_once(self, boot: Boot, argument: str, *, keep_log: bool) -> str:
        """Run the server's program directly with its own option files; see `Server.start_once`."""
        recovery_log = self.data_directory / RECOVERY_LOG
        owner = await trio.to_thread.run_sync(lambda: self.owner)
        arguments = [
            str(self.program),
            *self.options,
            f"--datadir={self.data_directory}",
            f"--socket={self.socket_path}",
            f"--log-error={recovery_log}",
            *([f"--user={owner.name}"] if owner else []),
            *boot_arguments(boot),
            argument,
        ]
        return await run_once(arguments, owner=owner, log=recovery_log, keep_log=keep_log, waits=self.waits)

    async def stop(self) -> bool:
        """Stop the service, and kill the server if it keeps running."""
        running = await trio.to_thread.run_sync(servers_on, self.data_directory)
        try:
            await run_command(self.commands.stop, self.waits)
        except ServerCommandFailed as error:
            log.warning(
                "the command that stops MariaDB's service failed, so the node kills the server",
                reason=str(error),
            )
            await self.kill()
            return False
        # The command may only have asked the server to stop.
        with trio.move_on_after(STOP_SECONDS), self.waits.on("MariaDB is shutting down"):
            while await trio.to_thread.run_sync(servers_on, self.data_directory):
                await trio.sleep(POLL_SECONDS)
        left = await trio.to_thread.run_sync(kill_servers_on, self.data_directory)
        self.process_id = 0
        return bool(running) and not left

    async def kill(self) -> None:
        """Kill the service and any other server on the data directory, shielded from cancellation.

        A server that the node has not taken over yet is left alone.

        Raises:
            DataDirectoryUnusable: a server on the data directory cannot be killed.
        """
        if self._is_somebody_elses:
            await trio.lowlevel.checkpoint()
            return
        with trio.CancelScope(shield=True):
            try:
                await run_command(self.commands.kill, self.waits)
            except ServerCommandFailed as error:
                log.debug("the kill command failed, probably since nothing ran", reason=str(error))
            try:
                await trio.to_thread.run_sync(kill_servers_on, self.data_directory)
            except (PermissionError, TimeoutError) as error:
                raise DataDirectoryUnusable(
                    f"a server that runs on {self.data_directory} cannot be stopped ({error}): stop it by "
                    "hand"
                ) from error
            self.process_id = 0

    async def wait_exit(self) -> None:
        """Wait until the server's process has ended."""
        await trio.lowlevel.checkpoint()
        if not self.process_id:
            return
        try:
            descriptor = pidfd_open(self.process_id)
        except ProcessLookupError:
            return
        try:
            await trio.lowlevel.wait_readable(descriptor)
        finally:
            os.close(descriptor)

    @property
    def _candidate(self) -> Candidate:
        return Candidate(
            data_directory=self.data_directory,
            socket_path=self.socket_path,
            port=self.port,
            account=self.account,
            program=self.program,
            options=self.options,
            unit=self.commands.unit,
            boot_file=self.data_directory / BOOT_FILE,
        )

    async def obstacles(self, *, adopts: bool) -> list[Obstacle]:
        """Return the problems that keep the node from taking the server over; see `adoption`."""
        return await obstacles(self._candidate, adopts=adopts)

    async def take_over(self, *, adopts: bool) -> None:
        """Wait until no obstacle to the takeover remains, then stop the server; see `Server.take_over`."""
        self._is_somebody_elses = True
        with self.waits.on() as wait:
            while found := await self.obstacles(adopts=adopts):
                wait.say(
                    f"the server on {self.data_directory} is not taken over yet, and serves as before: "
                    f"{'; '.join(obstacle.what for obstacle in found)}. `wolfscale validate` shows what to do"
                )
                await trio.sleep(RETRY_SECONDS)
        self._is_somebody_elses = False
        if await trio.to_thread.run_sync(servers_on, self.data_directory):
            log.info("taking the MariaDB server over", data_directory=self.data_directory)
            if adopts:
                self._ran_events = await runs_events(self._candidate)
            # If it were killed, the server could lose rows of non-InnoDB tables.
            await self.stop()

    async def create_data(self, *, restored: bool = False) -> None:
        """Bootstrap the cluster from the server's data: reset its replication state and add the schema.

        The server's settings become the cluster's, unless the data was restored from a backup and so includes
        the old cluster's settings.

        Raises:
            DataDirectoryUnusable: the server has no data.
            ServerStartFailed, SettingsRefused, ServerUnsupported: as for `start`.
        """
        if not await trio.to_thread.run_sync(self.data_exists):
            raise DataDirectoryUnusable(
                f"{self.data_directory} holds no MariaDB data: run mariadb-install-db, and create the node's "
                f"account '{self.account.user}'@'localhost' with all privileges"
            )
        await self.take_over(adopts=True)
        # A former replica may fail to start when its relay logs get another name.
        await trio.to_thread.run_sync(delete_files, self.data_directory, REPLICATION_FILES)
        kept = [] if restored else [KEEP_SETTINGS, scheduler_setting("my.cnf", on=await self._runs_events())]
        await self.start(Boot())
        async with await open_connection(self.socket_path, self.account) as connection:
            for statement in ("RESET MASTER", "SET GLOBAL gtid_slave_pos=''"):
                await connection.query(statement)
            # Override any session defaults that the server's owner has configured.
            await connection.query("SET SESSION sql_log_bin=0, autocommit=1, completion_type=0, sql_mode=''")
            for statement in (*schema_statements(), *kept):
                await connection.query(statement)
        if not await self.stop():
            raise DataDirectoryUnusable(f"the server on {self.data_directory} did not shut down cleanly")

    async def _runs_events(self) -> bool:
        """Return whether the adopted server ran events; its options say that if it was found stopped."""
        if self._ran_events is None:
            # The file that an earlier attempt has written switches the scheduler off.
            await trio.Path(self.data_directory / BOOT_FILE).write_text("")
            files = await trio.to_thread.run_sync(read_server_files, self.program, self.options)
            self._ran_events = files.values.get(SCHEDULER) == "ON"
        return self._ran_events

    async def _wait_until_open(self, wait: Wait, tail: LogTail | None) -> Connection:
        started = seen = trio.current_time()
        for header in itertools.cycle((PROXY_HEADER, b"")):
            why = "it sends no greeting"
            try:
                # Only the server's response shows whether it expects the PROXY protocol.
                with trio.move_on_after(RESPONSE_SECONDS):
                    return await open_connection(
                        self.socket_path, self.account, proxy_header=header, check_expiry=True
                    )
            except ConnectionLost as error:
                why = str(error)
            except ServerError as error:
                if error.errno in ACCESS_DENIED:
                    raise access_denied(self.socket_path, self.account, error) from error
                why = str(error)
            wait.say(f"the MariaDB server refuses the node's login at {self.socket_path} ({why})")
            if await trio.to_thread.run_sync(servers_on, self.data_directory):
                seen = trio.current_time()
                if seen > started + GRACE_SECONDS:
                    await trio.to_thread.run_sync(self._check_socket)
            elif trio.current_time() > seen + ABSENT_SECONDS:
                raise await self._start_failed(
                    f"no MariaDB server runs on {self.data_directory} after "
                    f"{shlex.join(self.commands.start)}",
                    tail,
                )
            await trio.sleep(POLL_SECONDS)
        raise InvariantError("an endless loop ended")

    async def _start_failed(
        self, what: str, tail: LogTail | None
    ) -> ServerStartFailed | ServerFilesRefused | ServerCommandFailed:
        """Return the error for a server that did not start, with an excerpt of its error log."""
        try:
            await trio.to_thread.run_sync(partial(read_server_files, self.program, self.options))
        except ServerFilesRefused as error:
            return error
        unit, text = self.commands.unit, ""
        if tail is not None:
            text = await trio.to_thread.run_sync(tail.read)
        elif unit is not None:
            text = await trio.to_thread.run_sync(journal, unit)
        if not text:
            return ServerStartFailed(f"{what}: see its error log")
        where = self.error_log if tail is not None else f"journalctl --unit {unit}"
        return start_failure(f"{what}; its error log ({where}) says:", text)

    def _check_socket(self) -> None:
        """Check that the server listens at the expected socket; follow it or raise an error otherwise."""
        found = socket_elsewhere(self.data_directory, self.socket_path)
        if found is None:
            return
        if not self._follow_socket:
            raise ServerElsewhere(
                f"the MariaDB server on {self.data_directory} listens at {found}, and `[database] socket` "
                f"says {self.socket_path}: correct it"
            )
        log.info(
            "MariaDB listens on another socket than expected, and the node uses that one",
            socket=found,
            expected=self.socket_path,
        )
        self.socket_path = found

    async def _find_process(self) -> int:
        found = await trio.to_thread.run_sync(servers_on, self.data_directory)
        if not found:
            raise ServerElsewhere(
                f"a server responds at {self.socket_path}, but none runs on {self.data_directory}: "
                "`[database] data_dir` and `socket` must belong to the same server"
            )
        return found[0]

    async def _adjust(self, connection: Connection) -> None:
        check_version(connection.server_version, f"the server at {self.socket_path}")
        rows = (await connection.query("SHOW GLOBAL VARIABLES")).rows
        variables = {(name or "").lower(): value or "" for name, value in rows}
        base = Path(variables.get("log_bin_basename", ""))
        missing: list[tuple[str, str]] = []
        if base.name != BINLOG_BASE or not await trio.to_thread.run_sync(self._is_data, base.parent):
            missing += missing_include(str(self.data_directory / BOOT_FILE))
        statements: list[str] = []
        try:
            statements = statements_for(variables, self.durability, self.snapshot_isolation)
        except SettingsRefused as error:
            missing += error.missing
        if missing:
            raise SettingsRefused(missing)
        for statement in statements:
            await connection.query(statement)
        status = (await connection.query("SHOW MASTER STATUS")).mappings()
        filters = [name for name in ("Binlog_Do_DB", "Binlog_Ignore_DB") if status and status[0].get(name)]
        if filters:
            raise SettingsRefused(
                [
                    (f"# without {name.lower()}", "what is not in the binlog is not replicated")
                    for name in filters
                ]
            )

    def _is_data(self, directory: Path) -> bool:
        return directory.exists() and directory.samefile(self.data_directory)

    def _write_boot_file(self, boot: Boot) -> None:
        path = self.data_directory / BOOT_FILE
        path.write_text(boot_file(boot))
        path.chmod(0o644)
