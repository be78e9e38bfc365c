"""The binlog server awaits a durable mark before a non-transactional group, and a checkpoint after it."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Protocol

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.binlog_server.session import ReplicaGone
from wolfscale.replication.errors import WritebackLost
from wolfscale.replication.mariadb.filesystem import describe_fault

log = logs.logger("wolfscale.replication.served_groups")

RETRY_SECONDS = 1.0


class Checkpointer(Protocol):
    """A checkpointer gets a non-transactional group's GTID and log index; see `recovery.checkpointer`."""

    async def before_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Return when the group may be sent."""

    async def after_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Return when the group is applied, and later ones may be sent."""


class BinlogServerBarriers:
    """These barriers pass non-transactional groups to the checkpointer of the server's current
    role.
    """

    def __init__(self, data_directory: Path) -> None:
        self._data_directory = data_directory
        self._checkpointer: Checkpointer | None = None
        self._ddl_held = True
        self._changes = Changes()

    def checkpoint_by(self, checkpointer: Checkpointer | None) -> None:
        """Use the checkpointer of the server's new role; with None, the barriers wait until there is one."""
        self._checkpointer = checkpointer
        self._changes.notify()

    def hold_ddl(self) -> None:
        """Hold back non-transactional groups, which might copy a definition that only this server has."""
        self._ddl_held = True

    def release_ddl(self) -> None:
        """Serve non-transactional groups again, now that the server's definitions match the cluster's.

        The groups are held back when the process starts, because the definitions have not been checked yet.
        """
        self._ddl_held = False
        self._changes.notify()

    async def before_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Make the mark durable before the binlog server serves a non-transactional group.

        The group is not served while a full disk keeps the mark from being written.

        Raises:
            ReplicaGone: the replica's server refused a query, or is gone.
        """
        await self._changes.wait_until(lambda: not self._ddl_held)
        try:
            await self._until_written(lambda checkpointer: checkpointer.before_non_transactional(gtid, index))
        except (ServerError, ConnectionLost) as error:
            raise ReplicaGone(str(error)) from error

    async def after_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Wait until a non-transactional group that was served is applied and checkpointed."""
        try:
            await self._until_written(lambda checkpointer: checkpointer.after_non_transactional(gtid, index))
        except ServerError, ConnectionLost, WritebackLost:
            # The server is gone or about to go, and so is its connection to the binlog server; nothing more
            # may be sent on it. The checkpointer's next round also detects any writes that the disk lost.
            await trio.sleep_forever()

    async def _until_written(self, write: Callable[[Checkpointer], Awaitable[None]]) -> None:
        reported = False
        while True:
            try:
                await write(await self._current_checkpointer())
                return
            except OSError as error:
                if not reported:
                    reason = describe_fault(error, self._data_directory)
                    log.warning("replication waits for the disk", reason=reason)
                    reported = True
            await trio.sleep(RETRY_SECONDS)

    async def _current_checkpointer(self) -> Checkpointer:
        await self._changes.wait_until(lambda: self._checkpointer is not None)
        checkpointer = self._checkpointer
        assert checkpointer is not None
        return checkpointer
