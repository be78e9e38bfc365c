"""A lock on the system tables keeps a primary's backup and its position in step (MARIADB.md, 15.5).

Aria commits apart from the position, and BACKUP STAGE BLOCK_COMMIT may come between the two. A primary has
then logged an account statement that its copy lacks. So these writes are brought to an end before commits are
blocked.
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
from wolfscale.replication.server_errors import CloneFailed

LOCK_SECONDS = 60
"""A backup waits this long for Aria's writers; DDL is blocked meanwhile."""
ENDING_SECONDS = 10.0
"""A backup waits this long for the statements that are ending; commits are blocked meanwhile."""
POLL_SECONDS = 0.005
_ENCODED = re.compile(r"[\w@]+", re.ASCII)
"""MariaDB names its files so; others, such as an administrator's copies, are no tables."""
_LOG_TABLES = {TableName("mysql", "general_log"), TableName("mysql", "slow_log")}
"""These tables cannot be locked, and are not replicated."""
_ENDING = ("Commit", "closing tables", "Unlocking tables")
"""A statement in a transaction has these states between its binlog write and Aria's commit."""


class AriaLock:
    """This class holds back a primary's writes to the Aria tables of `mysql`, in a session of its own.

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
        # A primary logs its other tables' rows as it commits, so their writers need not wait.
        files = await trio.to_thread.run_sync(self._files)
        if tables := {await table_of_file(self._connection.query, file) for file in files} - _LOG_TABLES:
            await self._lock(tables)

    async def wait_committed(self) -> None:
        """Wait until Aria has committed the statements that were logged before commits were blocked.

        Raises:
            CloneFailed: a statement has not ended in time.
        """
        deadline = trio.current_time() + ENDING_SECONDS
        ending = await self._ending_sessions()
        while ending:
            if trio.current_time() > deadline:
                raise CloneFailed(
                    f"the statement of connection {min(ending)} has not finished its commit within "
                    f"{ENDING_SECONDS:.0f} s, so the copy has no exact position: try again when it has ended"
                )
            await trio.sleep(POLL_SECONDS)
            ending &= await self._ending_sessions()

    async def release(self) -> None:
        """Release the lock, which fails if it was lost with its session."""
        await self._connection.query("UNLOCK TABLES")

    def _files(self) -> list[Path]:
        """Return the definitions of Aria's tables; information_schema would wait for a blocked ALTER."""
        indexes = self._directory.glob("mysql/*.MAI")
        definitions = {path.with_name(f"{path.stem.partition('#')[0]}.frm") for path in indexes}
        return [
            path for path in definitions if path.exists() and _ENCODED.fullmatch(path.parent.name + path.stem)
        ]

    async def _lock(self, tables: set[TableName]) -> None:
        names = ", ".join(f"{identifier(schema)}.{identifier(name)}" for schema, name in sorted(tables))
        await self._connection.query("SET SESSION lock_wait_timeout = 1")
        for _ in range(LOCK_SECONDS):
            try:
                # LOCK TABLES would wait only for a writer's statement, and not for the end of its group.
                await self._connection.query(f"FLUSH LOCAL TABLES {names} FOR EXPORT")
            except ServerError as error:
                if error.errno not in (Errno.LOCK_WAIT_TIMEOUT, Errno.LOCK_DEADLOCK):
                    raise CloneFailed(f"the Aria tables cannot be locked for the copy: {error}") from error
            else:
                return
        raise CloneFailed(
            f"a write to the accounts or a system table has not ended within {LOCK_SECONDS} s, so the copy "
            "has no exact position: try again when that statement or transaction has ended"
        )

    async def _ending_sessions(self) -> set[int]:
        return {
            int(session or 0)
            for session, user, _, _, _, _, state, *_ in (
                await self._connection.query("SHOW PROCESSLIST")
            ).rows
            if user != "system user" and state in _ENDING
        }
