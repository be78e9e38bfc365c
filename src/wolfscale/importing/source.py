"""The source is the server that an import reads. Its positions are files and offsets of its binary log.

GTIDs would not serve as positions: MySQL's are of another kind, and Galera's differ from node to node.
"""

import ssl
from collections import Counter
from collections.abc import Sequence
from enum import Enum

import msgspec
import trio

from wolfscale.cluster.client.target import SESSION
from wolfscale.errors import first_leaf
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.login import log_in
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.client import Connection, Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ProtocolError, ServerError
from wolfscale.mysql.mariadb_versions import parse_version
from wolfscale.replication.comparison.reader import on_each
from wolfscale.replication.mariadb.primary_position import is_own_position, shown_position

LOGIN_SECONDS = 10.0
SNAPSHOT_SECONDS = 0.5
"""Sessions try for this long to begin their snapshots at one position."""

_MARIADB = ", max_statement_time=0, idle_transaction_timeout=0, idle_readonly_transaction_timeout=0"
_MYSQL = ", max_execution_time=0"
_IDENTITY = "SELECT CONCAT(@@hostname, ':', @@port, ' with server_id ', @@server_id)"


class Tls(Enum):
    """Connections to the source have one of these kinds of protection."""

    OFF = "off"
    UNVERIFIED = "unverified"
    VERIFIED = "verified"


class Position(msgspec.Struct, frozen=True, order=True):
    """A position lies between two events of the source's binary log; later ones compare greater."""

    number: int
    offset: int
    file: str

    @classmethod
    def at(cls, file: str, offset: int) -> Position:
        """Return the position at an offset of a binlog file.

        Raises:
            BinlogError: the file's name ends with no number.
        """
        if not (number := file.rpartition(".")[2]).isdecimal():
            raise BinlogError(f"{file!r} is not the name of a binlog file")
        return cls(int(number), offset, file)

    def __str__(self) -> str:
        return f"{self.file}:{self.offset}"


class Source(msgspec.Struct, frozen=True, kw_only=True):
    """These settings lead to the source.

    Attributes:
        authority: the certificates of the CA, as PEM; empty for those of the operating system.
        identity: what `identity_of` must return, since positions hold for one server; empty for any.
        dump: the name of the dump that a temporary server has loaded; `host` is then the path of its socket.
    """

    host: str
    port: int
    user: str
    password: str
    tls: Tls = Tls.OFF
    authority: str = ""
    identity: str = ""
    dump: str = ""

    def __repr__(self) -> str:
        if self.dump:
            return self.dump
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    async def connect(self) -> Connection:
        """Open a session with the settings of `SESSION` and without timeouts.

        Raises:
            SourceUnavailable: the login has failed.
            ImportFailed: another server responds at the address.
        """
        try:
            with trio.fail_after(LOGIN_SECONDS):
                connection = await log_in(self.host, self.port, self.user, self.password, self._context())
                try:
                    await connection.query(SESSION + (_MYSQL if is_mysql(connection) else _MARIADB))
                    if self.identity and (found := await identity_of(connection)) != self.identity:
                        raise ImportFailed(
                            f"{self} leads to the server {found}, and the import's position is one of "
                            f"{self.identity}: name that server itself, not a load balancer. If it only "
                            "has a new name, run `wolfscale import resume --same-server`"
                        )
                except BaseException:
                    await connection.aclose_forcefully()
                    raise
        except trio.TooSlowError as error:
            raise SourceUnavailable(f"the source {self} did not respond for {LOGIN_SECONDS:g} s") from error
        except (OSError, ProtocolError, ServerError) as error:
            cause = error.__cause__ if isinstance(error, OSError) and error.__cause__ else error
            raise SourceUnavailable(f"cannot log in to the source {self}: {first_leaf(cause)}") from error
        return connection

    async def takes_character_set(self) -> bool:
        """Return whether a session gets the character set that its login names, which no variable shows.

        Raises:
            SourceUnavailable: the login has failed.
        """
        rare, name = 239, "utf8mb4_roman_ci"
        try:
            with trio.fail_after(LOGIN_SECONDS):
                session = await log_in(self.host, self.port, self.user, self.password, self._context(), rare)
                async with session:
                    return await session.value("SELECT @@collation_connection LIMIT 1") == name
        except (trio.TooSlowError, OSError, ProtocolError, ServerError) as error:
            raise SourceUnavailable(f"cannot log in to the source {self} again: {error}") from error

    def _context(self) -> ssl.SSLContext | None:
        if self.tls is Tls.OFF:
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.tls is Tls.UNVERIFIED:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif self.authority:
            context.load_verify_locations(cadata=self.authority)
        else:
            context.load_default_certs()
        return context


def is_mysql(connection: Connection) -> bool:
    """Return whether a connection leads to MySQL and not to MariaDB."""
    return "mariadb" not in connection.server_version.lower()


async def identity_of(connection: Connection) -> str:
    """Return what tells a server from the others that its address might lead to."""
    return await connection.value(_IDENTITY) or ""


async def end_of_binlog(connection: Connection) -> Position:
    """Return the position after the last event that the source has written."""
    is_renamed = is_mysql(connection) and (parse_version(connection.server_version) or ()) >= (8, 2)
    result = await connection.query("SHOW BINARY LOG STATUS" if is_renamed else "SHOW MASTER STATUS")
    if not result.rows:
        raise SourceUnavailable("the source has no binary log")
    file, offset, *_ = result.rows[0]
    return Position.at(file or "", int(offset or 0))


async def release_locks_early(connection: Connection) -> bool:
    """Prepare a session before its first snapshot, so that a savepoint releases its metadata locks.

    MariaDB keeps these locks at ROLLBACK TO SAVEPOINT unless sql_log_bin is off, which takes BINLOG ADMIN.

    Returns:
        False if the session lacks that privilege. DDL on the tables that it has read then waits until the
        snapshot ends, and so do all statements behind that DDL.
    """
    try:
        if not is_mysql(connection):
            await connection.query("SET SESSION sql_log_bin=0")
    except ServerError as error:
        if error.errno != Errno.SPECIFIC_ACCESS_DENIED_ERROR:
            raise
        return False
    return True


async def begin_snapshot(*sessions: Connection) -> None:
    """Begin a transaction in each session at once, which reads all InnoDB tables as they are now."""
    for session in sessions:
        await session.query("ROLLBACK")
        await session.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
    await on_each(sessions, lambda each: each.query("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"))


async def open_snapshots(*sessions: Connection) -> tuple[Position, Sequence[Connection]]:
    """Begin snapshots on the source, and return a position with the sessions that are there.

    MySQL needs a short lock for that. MariaDB needs none, but commits may come between the snapshots.

    Raises:
        SourceUnavailable: the source is too busy.
    """
    if is_mysql(sessions[0]):
        return await _under_lock(sessions), sessions
    deadline = trio.current_time() + SNAPSHOT_SECONDS
    while True:
        await begin_snapshot(*sessions)
        positions = {session: await _position_of(session) for session in sessions}
        is_late = trio.current_time() > deadline
        for position, count in Counter(filter(None, positions.values())).most_common(1):
            if is_late or count == len(sessions):
                return position, [session for session in sessions if positions[session] == position]
        if is_late:
            raise SourceUnavailable("the source does not show the position of a snapshot")


async def _position_of(snapshot: Connection) -> Position | None:
    """Take the snapshot's position from MariaDB, which may show another session's (MARIADB.md, 39)."""

    async def run(sql: str) -> Sequence[Row]:
        return (await snapshot.query(sql)).rows

    shown = await shown_position(run)
    if not await is_own_position(run, shown):
        return None
    position = Position.at(shown.file, shown.offset)
    return position if position <= await end_of_binlog(snapshot) else None


async def _under_lock(sessions: Sequence[Connection]) -> Position:
    # Writers queue behind a lock that waits, so it waits briefly and leaves them time between attempts.
    await (first := sessions[0]).query("ROLLBACK")
    await first.query("SET SESSION lock_wait_timeout=1")
    try:
        await first.query("FLUSH LOCAL TABLES WITH READ LOCK")
    except ServerError as error:
        if error.errno != Errno.LOCK_WAIT_TIMEOUT:
            raise
        await trio.sleep(1)
        raise SourceUnavailable("the source is too busy for a snapshot: end its long statements") from error
    await begin_snapshot(*sessions)
    position = await end_of_binlog(first)
    await first.query("UNLOCK TABLES")
    await first.query("SET SESSION lock_wait_timeout=DEFAULT")
    return position
