"""A pending table has its definition on the cluster, but its rows are neither copied nor followed yet.

The children of a pending table are pending too, and all of them are empty whenever the position moves.
"""

from collections.abc import Collection
from dataclasses import dataclass

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.copy.pieces import Links, reachable
from wolfscale.importing.records import Pending, Plan, storing
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.replication.comparison.reader import quoted


@dataclass(frozen=True, slots=True)
class Schema:
    """A schema has the cluster's tables that are to be followed, and the links of their foreign keys."""

    tables: frozenset[TableName]
    parents: Links
    children: Links


class PendingTables:
    """This class owns the record `Pending`."""

    def __init__(self, target: Target, plan: Plan, stored: Pending) -> None:
        self._target = target
        self._plan = plan
        self._stored = stored
        self._schema: Schema | None = None

    @property
    def names(self) -> frozenset[TableName]:
        """Return the names of the pending tables, among them some that DDL has only mentioned."""
        return self._stored.tables

    async def schema(self) -> Schema:
        """Return the schema at the position that the cluster has reached."""
        if self._schema is None:
            self._schema = await on_leader(self._target, self._read_schema)
        return self._schema

    async def begin(self, tables: Collection[TableName]) -> frozenset[TableName]:
        """Record that rows are going to be loaded into those tables that are pending, and return those."""
        existing = self.names & (await self.schema()).tables
        await self._store(existing, existing.intersection(tables))
        return self._stored.begun

    async def complete(self, whole: Collection[TableName]) -> None:
        """Record that tables have all their rows; each stays pending for as long as a parent does."""
        left = reachable(self.names.difference(whole), (await self.schema()).children) & self.names
        await self._store(left, self._stored.begun & left)

    async def discard_rows(self) -> None:
        """Empty the pending tables that may have rows."""
        if not (tables := self._stored.begun & (await self.schema()).tables):
            return

        async def truncate(session: Connection) -> None:
            # The followers would keep any other time zone (MARIADB.md, 40.4).
            await session.query("SET SESSION foreign_key_checks=0, time_zone=DEFAULT")
            async with self._target.marked_ddl(session, tables):
                for table in tables:
                    await session.query(f"TRUNCATE {quoted(table)}")

        await on_leader(self._target, truncate)
        await self._store(self.names, frozenset())

    async def before_ddl(self, changed: Collection[TableName], parents: Collection[TableName]) -> None:
        """Make all tables that DDL changes pending, if one of them or of their new parents is."""
        if not self.names.isdisjoint([*changed, *parents]) and not self.names.issuperset(changed):
            schema = await self.schema()
            added = reachable(changed, schema.children) - self.names
            await self._store(self.names | added, added & schema.tables)
            await self.discard_rows()
        self._schema = None

    async def _store(self, tables: frozenset[TableName], begun: frozenset[TableName]) -> None:
        record = Pending(tables=tables, begun=begun)
        await on_leader(self._target, lambda session: session.query(storing(record)))
        self._stored = record

    async def _read_schema(self, session: Connection) -> Schema:
        catalog = Catalog(session.query)
        found = await catalog.tables(self._plan.databases)
        parents: dict[TableName, set[TableName]] = {}
        children: dict[TableName, set[TableName]] = {}
        for parent, child in await catalog.foreign_keys(self._plan.databases):
            parents.setdefault(child, set()).add(parent)
            children.setdefault(parent, set()).add(child)
        tables = frozenset(name for name in found if found[name].type == "BASE TABLE")
        return Schema(tables - self._plan.unfollowed, parents, children)
