"""The repair step compares what is in doubt with the leader's data, and makes the server a replica again.

It runs for data that a recovery could not vouch for, for objects that are shown to be wrong or that an
operator names, and for MEMORY tables, which lose their rows whenever the server starts.
"""

import math
from collections import Counter
from collections.abc import Collection
from dataclasses import replace

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.reader import LocalReader, ReaderLost
from wolfscale.replication.comparison.remote import RemoteReader
from wolfscale.replication.errors import BeyondRepair, DatabaseUnavailable
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import before_unsafe_ddl
from wolfscale.replication.members.notice import Cause, Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.boot import make_durable
from wolfscale.replication.recovery.decision import CloneNeeded, Recovery, decide
from wolfscale.replication.recovery.doubt import may_be_repaired, scope_of
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import Repairing, Resumption
from wolfscale.replication.recovery.resumption import resume, start_position
from wolfscale.replication.recovery.scope import EVERYTHING, Scope
from wolfscale.replication.recovery.system_tables import upgrade_tables
from wolfscale.replication.repair.crash_doubt import doubt_between, explains_rows
from wolfscale.replication.repair.doubt_keeper import DoubtKeeper
from wolfscale.replication.repair.own_copies import OwnCopies
from wolfscale.replication.repair.patch import Keeps
from wolfscale.replication.repair.repair import Repair
from wolfscale.replication.repair.repair_orders import RepairOrders
from wolfscale.replication.repair.saved_rows import SavedRows
from wolfscale.replication.repair.source import POLL_SECONDS, RepairSource

log = logs.logger("wolfscale.replication.repair")

MAX_FAILURES = 3
"""After this many repairs have failed with the same leader, the data is cloned."""
RETRY_SECONDS = 60.0
"""An automatic repair that has failed, and must not end in a clone, is tried again after this time."""


class RepairOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports what its newest repair did.

    Attributes:
        running: whether a repair is due or under way, or the server does not serve for another reason.
        fetched_rows: the number of rows taken from the leader.
        saved_in: the file with the rows that were replaced; empty if there were none.
        error: the reason why the repair was given up; empty if it was not.
    """

    running: bool = False
    fetched_rows: int = 0
    saved_in: str = ""
    error: str = ""
    # 0.7.0: its nodes pass this on as `RepairReport.rebuilds_indexes`.
    rebuilds_indexes: bool = True


class RepairStep:
    """The repair step runs one repair after another, as they become due."""

    def __init__(
        self, context: DatabaseContext, condition: Condition, replica: Replica, settings: SettingsKeeper
    ) -> None:
        self._context = context
        self._condition = condition
        self._replica = replica
        self._settings = settings
        self._orders = RepairOrders(context)
        self._source = RepairSource(context.cluster, context.database)
        self._refill_failed_in = 0
        self._retry_at = -math.inf
        self._failures: Counter[int] = Counter()
        self._given_up_at: tuple[int, int] | None = None
        """No repair is tried while `_origins` has this value."""
        self._outcome = RepairOutcome()

    @property
    def outcome(self) -> RepairOutcome:
        """Return what the newest repair did."""
        return msgspec.structs.replace(
            self._outcome, running=bool(self._orders.requested) or not self._condition.serving
        )

    @property
    def _origins(self) -> tuple[int, int]:
        """Return a value that changes with each clone of this member, and each last resort of any."""
        cluster = self._context.cluster
        return self._context.statistics.clones, newest_lineage([cluster.own, *cluster.peers()])

    async def request(self, names: Collection[TableName], source: str) -> None:
        """Have objects of this replica made equal to those of the leader, whose name must be `source`.

        Raises:
            DatabaseUnavailable: the server is no replica, or cannot be compared with that member's.
        """
        await self._source.wait_for_notice()
        # An automatic repair of the same objects may have begun a moment ago.
        if self._condition.state not in {DatabaseState.REPLICA, DatabaseState.RECOVERING}:
            raise DatabaseUnavailable(f"it is {self._condition.state.value}, and only a replica is repaired")
        if (leader := self._source.leader()) is None or leader.name != source:
            raise DatabaseUnavailable(
                f"{source} is not the leader, or has other versions of MariaDB or WolfScale"
            )
        self._orders.request(names)
        self._outcome = RepairOutcome()
        self._condition.changes.notify()

    @property
    def is_due(self) -> bool:
        """Return whether a replica that serves has something to repair, and a leader to compare it with."""
        context, orders = self._context, self._orders
        lacks_rows = context.emptied_tables.are_empty
        if not (orders.requested or orders.wrong or lacks_rows) or (leader := self._source.leader()) is None:
            return False
        # Another release may word a definition differently, and a refill is not worth the risk of a clone.
        is_alike = leader.notice.server_version == context.database.version
        refills = lacks_rows and is_alike and self._refill_failed_in != context.cluster.term
        return bool(orders.requested or self._wrong() or refills)

    def _wrong(self) -> set[TableName]:
        """Return the objects that are shown to be wrong here, and may be taken from the leader now."""
        if (leader := self._source.leader()) is None or trio.current_time() < self._retry_at:
            return set()
        return {name for name in self._orders.wrong if self._orders.may_replace(name, leader)}

    async def run(self) -> None:
        """Repair what is due on a replica; if that fails before it has changed anything, the replica goes on.

        Raises:
            WolfScaleError, OSError: the repair failed, and the server must be recovered.
        """
        context, term = self._context, self._context.cluster.term
        self._condition.become(DatabaseState.RECOVERING, "repairing")
        requested = self._orders.take_requested()
        await context.database.applier.detach()
        names = {*requested, *self._wrong()}
        # The replica may have gone past unsafe DDL, and past a statement that renames its table.
        since = min(_sequence(await context.database.position()), before_unsafe_ddl(context.concerns.current))
        repairing = Repairing(scope=Scope.of(names), since=since)
        try:
            await self._repair(repairing, names, requested)
        except (BeyondRepair, ReaderLost) as error:
            if isinstance(error, BeyondRepair) and names:
                await self._give_up(error, repairing)
            if context.records.current.repair is not None or not context.database.applier.is_attached:
                raise
            log.warning("a repair was given up", reason=str(error))
            self._outcome = RepairOutcome(error=str(error))
        finally:
            if context.emptied_tables.are_empty and self._source.leader() is not None:
                self._refill_failed_in = term
        await self._serve()

    async def _give_up(self, error: BeyondRepair, repairing: Repairing) -> None:
        """Have damaged data cloned, unless that could replace the only right copy of a table."""
        context, leader = self._context, self._source.leader()
        may_be_right = context.concerns.undecided or context.concerns.kept_for_operator
        is_wrong = context.concerns.soundness is Soundness.DAMAGED and not may_be_right
        if is_wrong and leader is not None and leader.notice.soundness is Soundness.SOUND:
            self._given_up_at, self._outcome = self._origins, RepairOutcome(error=str(error))
            repair = context.records.current.repair or repairing
            await context.records.update(differs="some of its tables are shown to be wrong", repair=repair)
        else:
            self._retry_at = trio.current_time() + RETRY_SECONDS

    async def run_on_recovered(self) -> None:
        """Repair the running server whose recovery has ended in doubt, wait for a leader, or ask for a clone.

        Raises:
            WolfScaleError, OSError: the repair failed, and the server must be recovered.
        """
        context, term = self._context, self._context.cluster.term
        needed = self._condition.doubt
        assert needed is not None
        assert needed.evidence is not None
        if await self._source.is_awaited(needed):
            await trio.sleep(POLL_SECONDS)
            return
        try:
            if self._given_up_at == self._origins or self._failures[term] >= MAX_FAILURES:
                raise BeyondRepair(self._outcome.error or f"{MAX_FAILURES} attempts have failed")
            if self._source.leader() is None:
                raise BeyondRepair(self._source.why_none())
            if await self._source.has_whole_log():
                await self._repair_recovered(needed.evidence)
                self._failures.clear()
                await self._serve()
        except BeyondRepair as error:
            self._failures.clear()
            self._given_up_at, self._outcome = self._origins, RepairOutcome(error=str(error))
            await context.database.kill()
            if self._condition.state is DatabaseState.CLONE_NEEDED:
                detail = f"{needed.detail}; it cannot be repaired: {error}"
                self._condition.need_clone(replace(needed, detail=detail, evidence=None))
            else:  # the attempt has changed the data's rank as a last resort
                self._condition.become(DatabaseState.STOPPED, f"it cannot be repaired: {error}")
        except WolfScaleError, ExceptionGroup:
            self._failures[term] += self._source.leader() is not None
            raise

    async def _repair_recovered(self, recovery: Recovery) -> None:
        context = self._context
        cluster, database, records = context.cluster, context.database, context.records
        record = records.current
        needed = decide(recovery, record, CommittedLog(cluster.log, complete=True))
        if not isinstance(needed, CloneNeeded) or not may_be_repaired(needed, recovery, record, cluster.log):
            raise DatabaseUnavailable("the log has changed since its recovery, which is done again")
        scope = await scope_of(needed, recovery, record, cluster.log)
        if scope is None:
            raise BeyondRepair("an XA transaction may be half done, or the log no longer shows what is")
        start = start_position(needed.position, cluster.log)
        lineage = newest_lineage(cluster.peers())
        last_resorts = context.concerns.last_resorts
        if lineage > record.lineage:
            scope |= await doubt_between(record.lineage, lineage, last_resorts.current, cluster.log)
        if start.gtid != needed.position:
            scope = EVERYTHING
        explained = scope.everything or lineage > record.lineage or await explains_rows(record, cluster.log)
        repairing = record.repair or Repairing(since=_sequence(start.gtid))
        repairing = Repairing(scope=scope, since=repairing.since, half_done=repairing.half_done)
        self._condition.become(DatabaseState.RECOVERING, "repairing")
        await resume(database, records, cluster.log, start, repairing)
        await upgrade_tables(database)
        await self._repair(repairing, after_crash=True, explained=explained)
        await last_resorts.set_lineage(max(lineage, record.lineage))

    async def _serve(self) -> None:
        await self._settings.apply()
        self._condition.failed_starts = self._condition.failed_recoveries = 0
        self._condition.become(DatabaseState.REPLICA)

    async def _repair(
        self,
        repairing: Repairing,
        names: Collection[TableName] = (),
        requested: Collection[TableName] = (),
        *,
        after_crash: bool = False,
        explained: bool = True,
    ) -> None:
        """Repair a scope.

        Args:
            repairing: the scope.
            names: the objects that gave rise to it.
            requested: those of them that an operator has named.
            after_crash: whether the scope is only in doubt, and not shown to be wrong.
            explained: whether the crash may explain wrong rows; see `explains_rows`.
        """
        context, started, began_at = self._context, trio.current_time(), self._condition.committed.value
        await self._replica.start()
        if (leader := self._source.leader()) is None:
            raise ReaderLost("the leader no longer accepts writes")

        def may_replace(name: TableName) -> bool:
            return name in requested or self._orders.may_replace(name, leader)

        emptied = await context.emptied_tables.current()
        doubt = DoubtKeeper(context, repairing, emptied, source=leader.name, may_replace=may_replace)
        doubt.explains_rows = explained
        keeps = OwnCopies(context, doubt, leader).keeps if after_crash else None
        corrupt = set(filter(may_replace, context.concerns.tables({Cause.CORRUPTION})))
        saved = SavedRows.beside(context.records.directory)
        failure: BeyondRepair | ReaderLost | None = None
        async with self._replica.running(watch=False):
            self._condition.repairing = True
            try:
                repair, received_bytes = await self._with_leader(leader, doubt, saved, corrupt, keeps, names)
            except (BeyondRepair, ReaderLost) as error:
                failure = error  # the role's nursery would wrap it
            finally:
                self._condition.repairing = False
        if failure is not None:
            raise failure
        saved_in = str(saved.path) if await trio.Path(saved.path).exists() else ""
        still_corrupt = context.concerns.tables({Cause.CORRUPTION}) - corrupt
        await self._orders.on_repaired({*names, *doubt.accepted} - doubt.withheld - still_corrupt, began_at)
        await context.concerns.add(Cause.OMISSION, doubt.withheld, repairing.since, leader.name)
        if context.records.current.repair is not None:
            await make_durable(context.database)
            await context.records.update(taken=False, resumption=Resumption(), differs="", repair=None)
        context.emptied_tables.on_refilled()
        context.retries.on_repaired()
        seconds = round(trio.current_time() - started, 3)
        statistics = context.statistics
        statistics.repairs += 1
        statistics.repair_bytes += received_bytes
        statistics.repair_seconds += seconds
        self._outcome = RepairOutcome(
            fetched_rows=repair.fetched_rows,
            saved_in=saved_in,
        )
        log.info(
            "repaired",
            compared=repair.compared,
            changed=len(repair.changed),
            rows=repair.fetched_rows,
            bytes=received_bytes,
            seconds=seconds,
            saved_in=self._outcome.saved_in or None,
        )

    async def _with_leader(
        self,
        leader: Peer,
        doubt: DoubtKeeper,
        saved: SavedRows,
        corrupt: Collection[TableName],
        keeps: Keeps | None,
        wrong: Collection[TableName],
    ) -> tuple[Repair, int]:
        """Run a repair for as long as one leader lasts, and return it with the bytes that the leader sent."""
        context, cluster = self._context, self._context.cluster

        def say(what: str) -> None:
            self._condition.become(DatabaseState.RECOVERING, f"repairing from {leader.name}: {what}")

        async with (
            RemoteReader.open(cluster, leader) as remote,
            LocalReader.open(context.database, cluster.log, context.binlog_server) as local,
        ):
            repair = Repair(
                context,
                doubt,
                leader=remote,
                local=local,
                saved=saved,
                say=say,
                corrupt=corrupt,
                keeps=keeps,
                wrong=wrong,
            )
            await repair.run()
            return repair, remote.received_bytes


def _sequence(gtid: Gtid | None) -> int:
    return gtid.sequence if gtid is not None else 0
