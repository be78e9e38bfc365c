"""A node finds in its log which tables are the same in a transaction's local snapshot and the leader's."""

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import literal
from wolfscale.proxy.cluster.snapshot_calls import SnapshotCall, SnapshotVerdict
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.file_positions import FilePosition
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.recent_changes import MAX_GROUPS, RecentChanges, folded
from wolfscale.replication.mariadb.lock_waits import Query

TIMEOUT_SECONDS = 0.25
"""A client waits for the verdict, so the leader runs its read if the verdict takes longer than this."""
MAX_TABLES = 65_536
"""The foreign keys of this many tables are remembered until the next DDL."""


class SnapshotComparison:
    """This class responds to the proxies' calls about snapshots.

    Args:
        log: the node's log.
        query: runs a statement on the node's MariaDB, with the node's account.
    """

    def __init__(self, log: ReplicatedLog, query: Query) -> None:
        self._changes = RecentChanges(log)
        self._query = query
        self._one_query = trio.Lock()
        self._parents: dict[TableName, list[TableName] | None] = {}
        self._parents_since = 0

    async def compare(self, call: SnapshotCall) -> SnapshotVerdict:
        """Return the verdict on the tables of a call.

        Raises:
            WolfScaleError: the log or MariaDB cannot tell in time.
        """
        if call.locked - call.snapshots.applied < MAX_GROUPS:
            with trio.move_on_after(TIMEOUT_SECONDS):
                return await self._compare(call)
        raise WolfScaleError("this node is too far behind the leader's snapshot")

    async def _compare(self, call: SnapshotCall) -> SnapshotVerdict:
        changes, snapshots = self._changes, call.snapshots
        await changes.read(snapshots.applied, call.locked)
        visible = snapshots.visible
        if snapshots.position is not None and (file := file_number(snapshots.position[0])) is not None:
            visible = max(visible, changes.sequence_at(FilePosition(file, snapshots.position[1])))
        changed = changes.changed(min(snapshots.applied, visible), snapshots.committed)
        if changed is None:
            return SnapshotVerdict(visible=visible)

        barrier = changes.barrier
        if barrier != self._parents_since or len(self._parents) > MAX_TABLES:
            self._parents, self._parents_since = {}, barrier
        sources = {table: await self._sources(table) for table in call.tables}
        # The server may have applied DDL while it was asked.
        await changes.read(snapshots.applied, call.locked)
        if changes.barrier != barrier:
            return SnapshotVerdict(visible=visible)
        known = frozenset(table for table in sources if sources[table])
        same = frozenset(table for table in known if changed.isdisjoint(map(folded, sources[table])))
        return SnapshotVerdict(same=same, changed=known - same, visible=visible)

    async def _sources(self, table: TableName) -> list[TableName]:
        """Return an InnoDB table and all tables whose changes cascade to it; nothing for any other table.

        MariaDB logs no rows for a cascade, and need not name the tables that it reaches.
        """
        sources, known = [table], self._parents
        for source in sources:
            if source not in known:
                async with self._one_query:
                    if source not in known:
                        known[source] = await self._read_parents(source)
            parents = known[source]
            if parents is None:
                return []
            sources.extend(set(parents).difference(sources))
        return sources

    async def _read_parents(self, table: TableName) -> list[TableName] | None:
        schema, name = literal(table.schema), literal(table.name)
        kind = await self._query(
            "SELECT engine = 'InnoDB' AND table_type = 'BASE TABLE' FROM information_schema.tables "
            f"WHERE table_schema = {schema} AND table_name = {name}"
        )
        if kind.value != "1":
            return None
        keys = await self._query(
            "SELECT unique_constraint_schema, referenced_table_name "
            "FROM information_schema.referential_constraints "
            f"WHERE constraint_schema = {schema} AND table_name = {name} "
            "AND (update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL'))"
        )
        return [TableName(row[0] or "", row[1] or "") for row in keys.rows]
