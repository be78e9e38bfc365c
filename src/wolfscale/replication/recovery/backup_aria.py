"""A lock on Aria's tables keeps a backup's data and its position in step (MARIADB.md, 15.5).

Aria commits apart from the position, and BACKUP STAGE BLOCK_COMMIT may come between the two. A primary has
then logged an account statement that its copy lacks. A replica's copy has a group that its position lacks,
and gets that group twice. So these writes are brought to an end before commits are blocked.
"""

import re
from pathlib import Path

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.definition_files import table_of_file
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID
from wolfscale.replication.server_errors import CloneFailed

LOCK_SECONDS = 60
"""A backup waits this long for Aria's writers; DDL is blocked meanwhile."""
ENDING_SECONDS = 2.0
"""A thread that seems to end a statement for this long is at other work, such as a large transaction."""
POLL_SECONDS = 0.005
_ENCODED = re.compile(r"[\w@]+", re.ASCII)
"""MariaDB names its files so; others, such as an administrator's copies, are no tables."""
_LOG_TABLES = {TableName("mysql", "general_log"), TableName("mysql", "slow_log")}
"""These tables cannot be locked, and are not replicated."""
_IDLE = ("Slave has read all", "Waiting for work", "Waiting for prior", "Waiting for room")
_BLOCKED = "Waiting for backup lock"
_ENDING = ("Commit", "closing tables", "Unlocking tables")
"""A statement in a transaction has these states between its binlog write and Aria's commit."""


class AriaLock:
    """This class holds back one server's writes to Aria tables, in a session of its own.

    Its methods raise ConnectionLost or ServerError if the server is gone, or has ended the session.
    """

    def __init__(self, connection: Connection, data_directory: Path) -> None:
        self._connection = connection
        self._directory = data_directory

    async def acquire(self) -> None:
        """Wait for the writes that have begun, and block later ones; DDL must be blocked already.

        Raises:
            CloneFailed: a write has not ended in time, or a table cannot be locked.
        """
        is_replica = (
            int((await self._connection.query("SELECT @@server_id")).value or 0) >= RESERVED_SERVER_ID
        )
        # A primary logs its other tables' rows as it commits, so their writers need not wait.
        files = await trio.to_thread.run_sync(self._files, "*" if is_replica else "mysql")
        if tables := {await table_of_file(self._connection.query, file) for file in files} - _LOG_TABLES:
            await self._lock(tables, is_replica=is_replica)
        if is_replica:
            await self._wait_recorded()

    async def wait_committed(self) -> None:
        """Wait until Aria has committed the statements that were logged before commits were blocked."""
        deadline = trio.current_time() + ENDING_SECONDS
        ending = await self._ending_sessions()
        while ending and trio.current_time() < deadline:
            await trio.sleep(POLL_SECONDS)
            ending &= await self._ending_sessions()

    async def release(self) -> None:
        """Release the lock, which fails if it was lost with its session."""
        await self._connection.query("UNLOCK TABLES")

    def _files(self, databases: str) -> list[Path]:
        """Return the definitions of Aria's tables; information_schema would wait for a blocked ALTER."""
        indexes = self._directory.glob(f"{databases}/*.MAI")
        definitions = {path.with_name(f"{path.stem.partition('#')[0]}.frm") for path in indexes}
        return [
            path for path in definitions if path.exists() and _ENCODED.fullmatch(path.parent.name + path.stem)
        ]

    async def _lock(self, tables: set[TableName], *, is_replica: bool) -> None:
        names = ", ".join(f"{identifier(schema)}.{identifier(name)}" for schema, name in sorted(tables))
        await self._connection.query("SET SESSION lock_wait_timeout = 1")
        for _ in range(LOCK_SECONDS):
            try:
                # LOCK TABLES would wait only for a writer's statement, and not for the end of its group.
                await self._connection.query(f"FLUSH LOCAL TABLES {names} FOR EXPORT")
            except ServerError as error:
                if error.errno not in (Errno.LOCK_WAIT_TIMEOUT, Errno.LOCK_DEADLOCK):
                    raise CloneFailed(f"the Aria tables cannot be locked for the copy: {error}") from error
                # A group that also needs a MyISAM table keeps its locks, and cannot begin during the backup.
                if is_replica and await self._applier_states() == {_BLOCKED}:
                    return
            else:
                return
        raise CloneFailed(
            f"a write to the accounts or to an Aria table has not ended within {LOCK_SECONDS} s, so the copy "
            "has no exact position: try again when that statement or transaction has ended"
        )

    async def _wait_recorded(self) -> None:
        """Wait for the GTID of an account statement, which a replica records after it has freed its locks."""
        deadline = trio.current_time() + ENDING_SECONDS
        position = "SELECT @@gtid_slave_pos"
        before = (await self._connection.query(position)).value
        while trio.current_time() < deadline and (await self._connection.query(position)).value == before:
            if all(state.startswith("Waiting for") for state in await self._applier_states()):
                return
            await trio.sleep(POLL_SECONDS)

    async def _applier_states(self) -> set[str]:
        """Return the states of the replica's threads that are applying a group."""
        states = {
            state or ""
            for _, user, _, _, command, _, state, *_ in (
                await self._connection.query("SHOW PROCESSLIST")
            ).rows
            if user == "system user" and command not in ("Slave_IO", "Daemon")
        }
        return {state for state in states if not state.startswith(_IDLE)}

    async def _ending_sessions(self) -> set[str | None]:
        return {
            session
            for session, user, _, _, _, _, state, *_ in (
                await self._connection.query("SHOW PROCESSLIST")
            ).rows
            if user != "system user" and state in _ENDING
        }
