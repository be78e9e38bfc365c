"""A follower makes a server apply a log: a member's server its node's log, and restored data an archive."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.replication.lifecycle.context import FollowerContext
from wolfscale.replication.lifecycle.parallel_apply import ParallelApply
from wolfscale.replication.lifecycle.replica_health import watch_process, watch_replica
from wolfscale.replication.lifecycle.row_searches import RowSearches
from wolfscale.replication.lifecycle.table_preparation import TablePreparation
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.repair.conflicts import Conflicts
from wolfscale.replication.repair.unsafe_ddl import UnsafeDdl


class Follower:
    """A follower has all that decides what a log makes of a server's data, and knows nothing of a cluster.

    Attributes:
        row_searches: the owner of the indexes that only this server has.
    """

    def __init__(self, context: FollowerContext) -> None:
        self.row_searches = RowSearches(context.database, context.barriers)
        self._context = context
        self._preparation = TablePreparation(context.database, self.row_searches, context.settings)
        context.binlog_server.gate.preparation = self._preparation
        context.binlog_server.gate.examine = UnsafeDdl(context).examine

    async def new_tracker(self) -> AppliedTracker:
        """Return a tracker that knows the server's position, for one period of `running`.

        Raises:
            ServerError, ConnectionLost: the server refused the query, or is gone.
        """
        context = self._context
        tracker = AppliedTracker(context.database.connect, context.log, context.binlog_server.applied_demand)
        tracker.reset(await context.database.position())
        return tracker

    async def attach(self) -> None:
        """Start the server's replica threads at its own position.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        context = self._context
        host, port = await context.binlog_server.wait_listening()
        await self._preparation.before_attach()
        await context.database.attach(host, port, context.binlog_server_login)

    @asynccontextmanager
    async def running(
        self, tracker: AppliedTracker, *, watch: bool = True, parallel: bool = True
    ) -> AsyncIterator[None]:
        """Keep the tasks running that take the replica threads through the log.

        Args:
            tracker: follows the applied position.
            watch: whether an error that stops the threads is dealt with; otherwise the caller does that.
            parallel: whether a backlog may be applied in parallel.

        Raises:
            ReplicaBroken, DatabaseUnavailable, ServerError, ConnectionLost, OSError: a task failed; raised in
                an exception group.
        """
        context, database = self._context, self._context.database
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tracker.run)
            nursery.start_soon(self.row_searches.run, tracker.is_behind)
            nursery.start_soon(watch_process, database)
            if watch:
                nursery.start_soon(
                    watch_replica, database, tracker, context.retries, Conflicts(context).get_past
                )
            if parallel:
                nursery.start_soon(ParallelApply(database, context.binlog_server, tracker).run)
            yield
            nursery.cancel_scope.cancel()
