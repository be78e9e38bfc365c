"""A row lock keeps a follower's MariaDB from applying the log, until a statement waits for that server."""

import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path

import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import POLL_SECONDS
from wolfscale.mysql.client import Row

_WAITING = "Waiting for the local server"


@dataclass(frozen=True, kw_only=True)
class LocalRead:
    """This query has run on a follower's MariaDB, which had been held since before its session's write.

    Attributes:
        is_behind: whether the server was still held when the query ended.
        follows_loss: whether the server was held since before the loss of a leader.
    """

    sql: str
    binary: bool
    in_transaction: bool
    is_behind: bool
    follows_loss: bool


class Brakes:
    """This class holds followers back, and sees in their general query logs which reads they run.

    Args:
        cluster: the cluster of the followers.
        query: runs a statement through a node's proxy.
    """

    def __init__(self, cluster: ClusterUnderTest, query: Callable[[int, str], Awaitable[list[Row]]]) -> None:
        self.local_reads: list[LocalRead] = []
        self._cluster = cluster
        self._query = query
        self._has_table = False
        self._locks: dict[int, Client] = {}
        self._watched: dict[int, bool] = {}
        """This says of each node between `hold` and `release` whether it was held during a loss."""

    async def catch_up(self, number: int) -> None:
        """Wait until a follower that is not held has applied all that is committed."""
        if not self._has_table:
            await self._query(number, "CREATE TABLE brake (id INT KEY) SELECT seq id, 0 n FROM seq_1_to_3")
            self._has_table = True
        await self._query(number, "WITH everything AS (SELECT 1 FROM brake) SELECT 1 FROM everything")

    async def hold(self, number: int) -> None:
        """Let a follower apply all that is committed, and nothing further."""
        await self.catch_up(number)
        lock = self._locks[number] = await self._cluster.admin(number)
        rows(lock, f"SET GLOBAL general_log_file = '{self._log(number)}', GLOBAL general_log = ON")
        rows(lock, "BEGIN")
        assert rows(lock, f"SELECT n FROM demo.brake WHERE id = {number} FOR UPDATE")
        await self._query(number, f"UPDATE brake SET n = n + 1 WHERE id = {number}")
        self._watched[number] = False

    def release(self, number: int) -> None:
        """Let a node apply the log, and record no more of its reads."""
        self._unlock(number)
        self._watched.pop(number, None)

    def close(self) -> None:
        """End all locks, for which a stopping MariaDB would wait."""
        while self._locks:
            self._locks.popitem()[1]._force_close()

    def on_loss(self) -> None:
        """Note that the cluster has lost its leader."""
        self._watched = dict.fromkeys(self._locks, True)

    def holds(self, number: int) -> bool:
        """Return whether a node is held."""
        return number in self._locks

    async def keeps_waiting(self, number: int, session: int) -> bool:
        """Return whether a node is held, and the session with this id waits for it."""
        sessions = await self._query(number, "SHOW WOLFSCALE SESSIONS") if self.holds(number) else []
        return any(row[0] == str(session) and _WAITING in str(row) for row in sessions)

    @property
    def are_on(self) -> bool:
        """Return whether any follower is held."""
        return bool(self._locks)

    @asynccontextmanager
    async def watching(self, number: int, sql: str, *, binary: bool, in_transaction: bool) -> AsyncIterator:
        """Enclose a client's statement, for which a held follower catches up only if the proxy waits."""
        if number not in self._watched:
            yield
            return
        has_ended = trio.Event()
        with self._log(number).open(errors="replace") as log:
            log.seek(0, os.SEEK_END)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._unlock_for_wait, number, has_ended)
                yield
                has_ended.set()
            # The log shows a parameter in quotes.
            is_local = re.search(rf"(Query|Execute)\t.*{re.escape(sql)}", log.read().replace("'", ""))
        if is_local and sql.startswith("SELECT"):
            read = LocalRead(
                sql=sql,
                binary=binary,
                in_transaction=in_transaction,
                is_behind=number in self._locks,
                follows_loss=self._watched[number],
            )
            self.local_reads.append(read)

    async def _unlock_for_wait(self, number: int, has_ended: trio.Event) -> None:
        while number in self._locks:
            with trio.move_on_after(POLL_SECONDS):
                await has_ended.wait()
                return
            if _WAITING in str(await self._query(number, "SHOW WOLFSCALE SESSIONS")):
                self._unlock(number)

    def _unlock(self, number: int) -> None:
        if lock := self._locks.pop(number, None):
            # This fails if the node has ended the lock's session, and so has not been held.
            with closing(lock):
                rows(lock, "ROLLBACK")

    def _log(self, number: int) -> Path:
        return self._cluster.node(number).data_dir / "mysql" / "general.log"
