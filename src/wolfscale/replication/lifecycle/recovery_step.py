"""The recovery step starts a server, recovers its data, and makes it a replica."""

from collections.abc import Callable
from dataclasses import replace

import trio

from wolfscale.common import logs
from wolfscale.mysql.mariadb_versions import series_of
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.replica_health import watch_process, watch_responses
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.boot import checkpoint_recovery, create_data, recover
from wolfscale.replication.recovery.decision import CloneNeeded, LogBehind, Position, Recovery, decide
from wolfscale.replication.recovery.doubt import may_be_repaired
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import DataState
from wolfscale.replication.recovery.system_tables import tables_version, upgrade_tables, used_by_newer

log = logs.logger("wolfscale.replication.lifecycle")

QUORUM_RESPONSE_SECONDS = 2.0
RETRY_SECONDS = 1.0


class RecoveryStep:
    """The recovery step boots the server as a replica at exactly InnoDB's position, or requests a clone."""

    def __init__(
        self, context: DatabaseContext, condition: Condition, replica: Replica, bootstraps: Callable[[], bool]
    ) -> None:
        """Set up the recovery step without running it.

        Args:
            context: the database's shared context.
            condition: the database's current state.
            replica: makes the recovered server a replica.
            bootstraps: returns whether this member bootstraps the cluster, and so creates its data.
        """
        self._context = context
        self._condition = condition
        self._replica = replica
        self._bootstraps = bootstraps
        self._inherited_term = context.records.current.tenure

    async def run(self) -> None:
        """Recover the server and start it as a replica, or record that it needs a repair or a clone.

        Raises:
            WolfScaleError, OSError: the server does not start, returns an error or is gone.
        """
        context, condition = self._context, self._condition
        database, records = context.database, context.records
        condition.become(DatabaseState.RECOVERING)
        if self._bootstraps() and records.current.data is not DataState.PRESENT:
            await create_data(database, records)
        await database.learn_version()
        if (unusable := await used_by_newer(database)) is not None:
            condition.need_clone(unusable)
            return
        started = trio.current_time()
        recovery = await recover(database, records, number=context.cluster.number)
        context.settings.on_start()
        context.emptied_tables.on_start()
        own_primary_term = records.current.tenure != self._inherited_term
        outcome = await self._decide(replace(recovery, own_primary_term=own_primary_term))
        if isinstance(outcome, CloneNeeded):
            if may_be_repaired(outcome, recovery, records.current, context.cluster.log):
                outcome = replace(outcome, evidence=recovery)
            else:
                await database.kill()
            condition.need_clone(outcome)
            return
        await checkpoint_recovery(database, records, outcome)
        await upgrade_tables(database)
        await context.emptied_tables.find()
        condition.failed_starts = condition.failed_recoveries = 0
        seconds = round(trio.current_time() - started, 3)
        context.statistics.recoveries += 1
        context.statistics.recovery_seconds += seconds
        log.info("MariaDB recovered", position=outcome.gtid, index=outcome.index, seconds=seconds)
        await self._replica.attach()

    async def _decide(self, recovery: Recovery) -> Position | CloneNeeded:
        """Compare the recovered position with the log, waiting until enough of the log is committed."""
        database = self._context.database
        outcome = self._compare(recovery, complete=False)
        if not isinstance(outcome, LogBehind):
            return outcome
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(watch_process, database)
                nursery.start_soon(watch_responses, database)
                while isinstance(outcome, LogBehind):
                    self._condition.become(DatabaseState.RECOVERING, outcome.detail)
                    outcome = self._compare(recovery, complete=await self._wait_for_more_log())
                    if isinstance(outcome, LogBehind):
                        await self._offer_reads(outcome)
                nursery.cancel_scope.cancel()
        finally:
            self._condition.serve_unconfirmed(None)
        return outcome

    def _compare(self, recovery: Recovery, *, complete: bool) -> Position | CloneNeeded | LogBehind:
        context = self._context
        return decide(recovery, context.records.current, CommittedLog(context.cluster.log, complete=complete))

    async def _offer_reads(self, behind: LogBehind) -> None:
        """Let clients read data that is known to be committed, unless a leader has newer data for them."""
        context = self._context
        if behind.committed is None or any(peer.notice.writable for peer in context.cluster.peers()):
            self._condition.serve_unconfirmed(None)
            return
        database = context.database
        tables = await trio.to_thread.run_sync(tables_version, database.data_directory)
        if series_of(tables) == series_of(database.version):
            await context.settings.apply()
            self._condition.serve_unconfirmed(behind.committed.sequence)

    async def _wait_for_more_log(self) -> bool:
        """Wait until the log grows, or return True if the leader confirms that this node has all of it."""
        cluster = self._context.cluster
        log_before = cluster.log.commit_index
        with trio.move_on_after(QUORUM_RESPONSE_SECONDS):
            if await cluster.has_whole_log():
                return True
        with trio.move_on_after(RETRY_SECONDS):
            await cluster.changes.wait_until(lambda: cluster.log.commit_index != log_before)
        return False
