"""The rest of replication uses the node's MariaDB through these small typed operations.

Each operation runs on a connection of the node's account over the unix socket; a few idle connections are
pooled. The `Server` is responsible for starting and killing the process.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.mariadb_versions import (
    can_alter_in_two_phases,
    can_apply_in_parallel,
    is_untested,
    tested_series,
)
from wolfscale.mysql.time_zones import QUERY as TIME_ZONE
from wolfscale.mysql.time_zones import time_zone
from wolfscale.replication.log.file_names import BINLOG_PREFIX
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.binlog_server_lock import BinlogServerLock
from wolfscale.replication.mariadb.client_sessions import ClientSessions, make_room
from wolfscale.replication.mariadb.directory_sync import make_synchronous
from wolfscale.replication.mariadb.filesystem import check_room_for_ddl
from wolfscale.replication.mariadb.replica.applier import Applier
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaThreads, Source
from wolfscale.replication.mariadb.scheduled_events import ScheduledEvents
from wolfscale.replication.mariadb.schema import MARKER_TABLE, POSITION_TABLE, SCHEMA
from wolfscale.replication.mariadb.server.password_rules import exempt_from_expiry
from wolfscale.replication.mariadb.server.process import Account, Server, open_connection, program_version
from wolfscale.replication.mariadb.settings import Boot
from wolfscale.replication.mariadb.waits import Waits

log = logs.logger("wolfscale.replication.database")

KEPT_CONNECTIONS = 3
UNBOUNDED_TIMEOUT_MS = 18446744073709551615
"""With this largest value of rpl_semi_sync_master_timeout, a commit waits as long as there is no quorum."""

LOCK_WAIT_SECONDS = 1
"""A pending read_only can deadlock with a statement that it blocks, until this lock wait timeout expires."""

FULL_SECONDS = 5.0
"""The node keeps trying for this long to connect to a server that has too many connections.

Otherwise a new leader would restart its server, which would end all clients' sessions.
"""

DAMAGE_ERRNOS = frozenset(
    {Errno.GET_ERRNO, Errno.NO_SUCH_TABLE, Errno.NO_SUCH_TABLE_IN_ENGINE, Errno.TABLE_CORRUPT}
)
"""A table that a crash or a disk has damaged gives one of these errors."""

_LOCK_RETRY_SECONDS = 0.02
_FULL_RETRY_SECONDS = 0.01
_WAITING_FOR_GTID = "Waiting in MASTER_GTID_WAIT"
"""The process list shows this state during a GTID wait (`stage_master_gtid_wait*` in sql/mysqld.cc)."""

_SESSION = (
    "SET SESSION sql_mode='STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', wait_timeout=31536000, "
    "max_statement_time=0, character_set_client=utf8mb4, character_set_results=utf8mb4, "
    "collation_connection=utf8mb4_general_ci, time_zone='+00:00', autocommit=1, completion_type=0, "
    "sql_safe_updates=0, sql_select_limit=18446744073709551615"
)


class Database:
    """The node runs its operations on one MariaDB server through this object, from any number of tasks.

    Operations raise `ServerError` when the server returns an error and `ConnectionLost` when it is
    unreachable. A cancelled operation may or may not have taken effect.
    """

    def __init__(self, server: Server, *, apply_threads: int = 8, two_phase_alter: bool = True) -> None:
        self.server = server
        self.apply_threads = apply_threads
        """A lagging replica applies transactions with this many worker threads."""
        self.version = ""
        """The version is that of the running server or of its program; it is empty when unknown."""
        self.time_zone = ""
        """The global time zone is kept in a form that is equal for equal zones; it is empty when unknown."""
        self.time_zone_name = ""
        self.time_zone_changes = Changes()
        self.unsynced_file_system = ""
        """This is the type of the data's file system, if that may lose renames in a power cut."""
        self.sessions = ClientSessions(self.query, own_user=server.account.user)
        """The node inspects and kills the server's client sessions through this object."""
        self.replica = ReplicaThreads(self.query)
        """The replica threads replicate from the node's binlog server."""
        self.applier = Applier(self.replica)
        """Only the applier starts, stops and configures the replica threads."""
        self.binlog_server_lock = BinlogServerLock(self._connection, server.account)
        """A backup holds back the replica's non-transactional groups with this lock."""
        self.events = ScheduledEvents(self.query, self.connect)
        """The node controls the server's event scheduler through this object."""
        self.marker_connection_id = 0
        """The newest heartbeat row was written on the connection with this id."""
        self._two_phase_alter = two_phase_alter
        self._idle: list[Connection] = []
        self._generation = 0

    @property
    def data_directory(self) -> Path:
        """Return the server's data directory."""
        return self.server.data_directory

    @property
    def socket_path(self) -> str:
        """Return the path of the server's unix socket."""
        return self.server.socket_path

    @property
    def account(self) -> Account:
        """Return the node's account on the server."""
        return self.server.account

    @property
    def waits(self) -> Waits:
        """Return the registry of what the server and its users are waiting for."""
        return self.server.waits

    @property
    def process_id(self) -> int:
        """Return the server's process id, or 0 when it is not running."""
        return self.server.process_id

    @property
    def two_phase_alter(self) -> bool:
        """Return whether the configuration and the server's version allow an ALTER beside the leader's."""
        return self._two_phase_alter and can_alter_in_two_phases(self.version)

    async def start(self, boot: Boot) -> None:
        """Start the server as a replica with its replica threads stopped; see `Server.start`."""
        self.applier.forget()
        await self._drop_idle()
        self.unsynced_file_system = await trio.to_thread.run_sync(make_synchronous, self.data_directory)
        self.sessions.on_start()
        await self.server.start(boot)
        await exempt_from_expiry(self.query, self.account.user)
        version = await self.value("SELECT VERSION()") or ""
        if version != self.version and is_untested(version):
            log.warning(
                "WolfScale was not tested with this series of MariaDB",
                version=version,
                tested=tested_series(),
            )
        self.version = version

    async def learn_version(self) -> None:
        """Read the version of the server's program, since the packages may have been upgraded.

        Raises:
            ServerStartFailed: the program cannot be run.
        """
        self.version = await program_version(self.server.program)

    async def read_time_zone(self) -> None:
        """Read the server's global time zone, which a client may have changed."""
        name, january, july = (await self.query(TIME_ZONE)).rows[0]
        self.time_zone, self.time_zone_name = time_zone(january, july), name or ""
        self.time_zone_changes.notify()

    async def stop(self) -> bool:
        """Shut the server down cleanly (see `Server.stop`); no commit may be waiting for an ACK."""
        self.sessions.on_shutdown()
        await self._drop_idle()
        return await self.server.stop()

    async def kill(self) -> None:
        """Make sure that no server runs; see `Server.kill`."""
        await self.server.kill()
        self.applier.forget()
        await self._drop_idle()

    async def wait_exit(self) -> None:
        """Wait until the server's process has ended."""
        await self.server.wait_exit()

    async def connect(self) -> Connection:
        """Open a dedicated connection for the caller, as the node's account.

        If clients have used up max_connections, idle client sessions are killed to free a slot.

        Raises:
            ConnectionLost: the server is unreachable.
            ServerError: the server refuses the connection.
        """
        give_up = trio.current_time() + FULL_SECONDS
        while True:
            try:
                connection = await open_connection(self.socket_path, self.account)
                break
            except ServerError as error:
                if error.errno != Errno.CON_COUNT_ERROR or trio.current_time() > give_up:
                    raise
            if self._idle:
                async with self._connection() as kept:
                    await make_room(kept, self.account.user)
            await trio.sleep(_FULL_RETRY_SECONDS)
        try:
            await connection.query(_SESSION)
        except BaseException:
            await connection.aclose()
            raise
        return connection

    async def query(self, sql: str) -> Result:
        """Run one statement on a pooled connection and return its result."""
        async with self._connection() as connection:
            return await connection.query(sql)

    async def value(self, sql: str) -> str | None:
        """Return the first value of a statement's result."""
        return (await self.query(sql)).value

    # ------------------------------------------------------------------ positions

    async def attach(self, host: str, port: int, login: Account) -> None:
        """Have the applier start replication from a binlog server on this machine; see `Applier.attach`."""
        workers = max(self.apply_threads, 2) if can_apply_in_parallel(self.version) else 0
        await self.applier.attach(
            Source(host=host, port=port, user=login.user, password=login.password, workers=workers)
        )

    async def position(self) -> Gtid | None:
        """Return the GTID that the replica threads have applied (`gtid_slave_pos`), or None.

        Raises:
            ForeignDomain: there are GTIDs of another domain.
        """
        return parse_position(await self.value("SELECT @@GLOBAL.gtid_slave_pos"))

    async def binlog_position(self) -> Gtid | None:
        """Return the GTID of the newest group that the server wrote to its current binlog, or None.

        The group may still be waiting for its ACK, and not yet be committed in the storage engine.

        Raises:
            ForeignDomain: there are GTIDs of another domain.
        """
        return parse_position(await self.value("SELECT @@GLOBAL.gtid_binlog_pos"))

    async def set_position(self, position: Gtid | None) -> None:
        """Set `gtid_slave_pos`; the replica threads must be stopped.

        Setting it is needed even if the value stays the same, because a server with an empty binlog would
        otherwise number its own groups from 1 again. A session inside `MASTER_GTID_WAIT` would block the
        statement for as long as it waits, possibly forever, so such waits are interrupted first.

        A backup that blocks commits is handled by retrying instead of waiting. Waiting would keep the
        server's variables locked, and would deadlock with the backup when that next reads them.

        Raises:
            OSError: the disk is too full for the TRUNCATE that the statement includes.
        """
        async with await self.connect() as connection:
            await connection.query("SET SESSION lock_wait_timeout=0")
            with self.waits.on("a backup or another session's lock holds up MariaDB's change of role"):
                while True:
                    for row in (await self.query("SHOW PROCESSLIST")).mappings():
                        if (row["State"] or "").startswith(_WAITING_FOR_GTID):
                            await self.sessions.kill_query(int(row["Id"] or 0))
                    await check_room_for_ddl(self.data_directory)
                    try:
                        await connection.query(
                            f"SET GLOBAL gtid_slave_pos={literal(str(position) if position else '')}"
                        )
                        return
                    except ServerError as error:
                        if error.errno != Errno.LOCK_WAIT_TIMEOUT:
                            raise
                    await trio.sleep(_LOCK_RETRY_SECONDS)

    async def restore_position_table(self) -> None:
        """Create `mysql.gtid_slave_pos` again if it cannot be read; the position must be set afterwards.

        Setting the position truncates that table, and a full disk can then cost it its tablespace.
        """
        try:
            await self.query("SELECT 1 FROM mysql.gtid_slave_pos LIMIT 1")
        except ServerError as error:
            if error.errno not in DAMAGE_ERRNOS:
                raise
            log.warning("creating mysql.gtid_slave_pos again", reason=str(error))
            await self.query(f"SET STATEMENT sql_log_bin=0 FOR {POSITION_TABLE}")

    async def binlog_end(self) -> BinlogPosition:
        """Return the position at which the server's own binlog ends."""
        rows = (await self.query("SHOW MASTER STATUS")).mappings()
        if not rows:
            raise ConnectionLost("the server has no binlog: it was not started by this node")
        return BinlogPosition(file=rows[0]["File"] or "", offset=int(rows[0]["Position"] or 0))

    async def reset_binlog(self, number: int = 1) -> None:
        """Delete the server's binlog and begin the file with this number; no capture may be attached.

        `gtid_slave_pos` is set to itself afterwards.
        """
        position = await self.position()
        await self.query(f"RESET MASTER TO {number}")
        await self.set_position(position)

    async def purge_binlogs(self, before: BinlogPosition) -> None:
        """Purge the server's binlog files that precede the file of this position."""
        if before.file.startswith(BINLOG_PREFIX):
            await self.query(f"PURGE BINARY LOGS TO {literal(before.file)}")

    async def flush_engine_logs(self) -> None:
        """Make every storage engine write its log to the file system, without writing a GTID."""
        await self.query("FLUSH LOCAL ENGINE LOGS")

    # ------------------------------------------------------------------ primary

    async def set_server_id(self, server_id: int) -> None:
        """Set the server id for the groups of *new* sessions, and drop the node's pooled connections."""
        await self.query(f"SET GLOBAL server_id={server_id}")
        # A session keeps the id that it began with, and the heartbeat row must carry the new one.
        await self._drop_idle()

    async def enable_semi_sync(self) -> None:
        """Make every commit wait for an ACK without a timeout, even while no capture is connected."""
        await self.query("SET GLOBAL rpl_semi_sync_master_wait_point='AFTER_SYNC'")
        await self.query(f"SET GLOBAL rpl_semi_sync_master_timeout={UNBOUNDED_TIMEOUT_MS}")
        await self.query("SET GLOBAL rpl_semi_sync_master_wait_no_slave=1")
        await self.query("SET GLOBAL rpl_semi_sync_master_enabled=1")

    async def disable_semi_sync(self) -> None:
        """Turn semi-sync off; no commit may be waiting, because this would commit it without an ACK."""
        await self.query("SET GLOBAL rpl_semi_sync_master_enabled=0")

    async def is_semi_sync_client(self, connection_id: int) -> bool:
        """Return whether this connection is the only semi-sync client, and kill other binlog dumps.

        An earlier capture's thread counts as a client until it notices that its socket is gone.
        """
        rows = (await self.query("SHOW PROCESSLIST")).mappings()
        dumping = {int(row["Id"] or 0) for row in rows if (row["Command"] or "").startswith("Binlog Dump")}
        for stale in dumping - {connection_id}:
            await self.sessions.kill(stale)
        if dumping != {connection_id}:
            return False
        clients = await self._status("Rpl_semi_sync_master_clients")
        return clients == "1"

    async def write_marker(self, term: int, node: str) -> None:
        """Commit the heartbeat row, which waits for capture, quorum and ACK like any client's commit."""
        async with self._connection() as connection:
            self.marker_connection_id = connection.connection_id
            await connection.query(
                f"INSERT INTO {SCHEMA}.{MARKER_TABLE} VALUES (1, {term}, {literal(node)}, NOW(6)) "
                "ON DUPLICATE KEY UPDATE term=VALUES(term), node=VALUES(node), at=VALUES(at)"
            )

    async def marker_term(self) -> int:
        """Return the term in the newest heartbeat row committed on this server, or 0 if there is none."""
        return int(await self.value(f"SELECT term FROM {SCHEMA}.term WHERE id = 1") or 0)

    async def set_read_only(self, on: bool) -> None:
        """Turn read_only on or off.

        Raises:
            ServerError: error 1205 after waiting a second for running statements; the caller should retry.
        """
        connection = await self.connect()
        try:
            await connection.query(f"SET SESSION lock_wait_timeout={LOCK_WAIT_SECONDS}")
            await connection.query(f"SET GLOBAL read_only={int(on)}")
        finally:
            await connection.aclose()

    async def _status(self, name: str) -> str:
        rows = (await self.query(f"SHOW GLOBAL STATUS LIKE {literal(name)}")).rows
        return (rows[0][1] or "") if rows else ""

    # ------------------------------------------------------------------ housekeeping

    async def accounts(self, user: str) -> list[dict[str, str]]:
        """Return the accounts that a login with this user name could match, including anonymous ones.

        Each account has the keys `user`, `host` and `priv`, which is MariaDB's own JSON for the account.
        """
        rows = (
            await self.query(
                f"SELECT User, Host, Priv FROM mysql.global_priv WHERE User IN ({literal(user)}, '') "
                "AND JSON_VALUE(Priv, '$.is_role') IS NULL"
            )
        ).rows
        return [{"user": row[0] or "", "host": row[1] or "", "priv": row[2] or ""} for row in rows]

    async def tables(self, condition: str) -> list[TableName]:
        """Return the schema and name of each table that meets a condition on information_schema.tables."""
        return await Catalog(self.query).names(condition)

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[Connection]:
        generation = self._generation
        connection = self._idle.pop() if self._idle else await self.connect()
        try:
            yield connection
        except ServerError:
            await self._give_back(connection, generation)
            raise
        except BaseException:
            await connection.aclose()
            raise
        await self._give_back(connection, generation)

    async def _give_back(self, connection: Connection, generation: int) -> None:
        usable = generation == self._generation and not connection.closed
        if usable and len(self._idle) < KEPT_CONNECTIONS:
            self._idle.append(connection)
        else:
            await connection.aclose()

    async def _drop_idle(self) -> None:
        """Close the pooled connections, and keep those in use from returning to the pool."""
        self._generation += 1
        idle, self._idle = self._idle, []
        for connection in idle:
            with trio.CancelScope(shield=True) as scope:
                scope.cancel()  # so that no COM_QUIT is sent to a server that is gone
                await connection.aclose()
