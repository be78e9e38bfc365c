"""A repair keeps track of what is still in doubt, while the log that it applies may put more in doubt."""

from collections.abc import AsyncIterator, Callable, Collection, Iterable
from contextlib import asynccontextmanager

from msgspec.structs import replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.definitions import STATEMENT_TABLES, reached_by_cascades
from wolfscale.replication.log.group_tables import GroupsDropped, GroupTables, visit_groups
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.recovery.node_record import Repairing
from wolfscale.replication.recovery.scope import EVERYTHING, NOTHING, Scope
from wolfscale.replication.repair.context import RepairContext


class DoubtKeeper:
    """The keeper holds the doubt of one repair.

    Data that was served until now is no worse for an attempt to repair it. So the node record learns of the
    repair only when it skips a change, or begins to replace a table.

    Args:
        context: the member's components.
        repairing: the scope, and the position from which the log may spread it.
        emptied: the MEMORY tables that lack their rows, which is no reason to record anything.
        source: the name of the member that the repair takes from.
        may_replace: returns whether an object may be taken from that member.

    Attributes:
        pending: the objects that are in doubt and have not been compared yet.
        unresolved: the doubt that has not been matched with the servers' objects yet.
        definitions_due: whether all definitions must be compared once nothing else is in doubt.
        renamed: the tables between which DDL has passed the doubt on.
        accepted: the objects that have been pending, and equal the source's once the repair has ended.
        withheld: the objects that stay in doubt, since the source's may be the wrong ones.
        cascades: the cascading foreign keys of both servers, as pairs of parent and child.
        explains_rows: whether the doubt may explain wrong rows in an InnoDB table with the right definition.
    """

    def __init__(
        self,
        context: RepairContext,
        repairing: Repairing,
        emptied: Collection[TableName],
        *,
        source: str,
        may_replace: Callable[[TableName], bool],
    ) -> None:
        self.pending: set[TableName] = set(emptied)
        self.unresolved = repairing.scope
        self.definitions_due = repairing.scope.definitions
        self.renamed = NOTHING
        self.accepted: set[TableName] = set()
        self.withheld: set[TableName] = set()
        self.cascades: Collection[tuple[TableName, TableName]] = ()
        self.explains_rows = True
        self._records = context.records
        self._concerns = context.concerns
        self._log = context.cluster.log
        self._source = source
        self._may_replace = may_replace
        self._repairing = repairing
        self._emptied = frozenset(emptied)
        self._followed = repairing.since
        self._half_done: set[TableName] = set()

    def add(self, scope: Scope) -> None:
        """Put more in doubt."""
        self.unresolved |= scope
        self.definitions_due |= scope.definitions
        self._repairing = replace(self._repairing, scope=self._repairing.scope | scope)

    def explains(self, group: GroupTables) -> bool:
        """Return whether the doubt may be the reason why a group fails."""
        scope = self._repairing.scope | Scope.of(self._emptied)
        if not group.tables:
            return scope.definitions
        return any(map(scope.covers, group.tables - self.withheld))

    async def add_failed(self, groups: Collection[GroupTables], *, difference: str) -> None:
        """Record that groups are about to be applied leniently, or not at all.

        Args:
            groups: the groups.
            difference: the error that shows the data to differ.
        """
        for group in groups:
            self.add(Scope.of(group.tables, definitions=group.is_statement))
            self.explains_rows |= not group.keeps_rows
        if any(
            group.is_statement or group.tables is None or group.tables - self._emptied for group in groups
        ):
            await self._record(difference)

    @asynccontextmanager
    async def replacing(self, names: Collection[TableName]) -> AsyncIterator[None]:
        """Record that objects are half done, until the block has replaced them without an error."""
        self._repairing = replace(self._repairing, scope=self._repairing.scope | Scope.of(names))
        await self._concerns.add(Cause.COPY, set(names) - self._emptied, self._followed, self._source)
        self._half_done.update(names)
        await self._record()
        yield
        self._half_done.difference_update(names)
        await self._record()

    async def _record(self, difference: str = "") -> None:
        record = self._records.current
        repair = replace(self._repairing, half_done=self._repairing.half_done or bool(self._half_done))
        differs = record.differs or difference
        if (record.taken, record.differs, record.repair) != (True, differs, repair):
            await self._records.update(taken=True, differs=differs, repair=repair)

    async def follow(self, applied: int, resolving: Scope = NOTHING) -> None:
        """Spread the doubt along the DDL up to a position: RENAME TABLE gives a table another name.

        Args:
            applied: the GTID sequence number that the server has applied.
            resolving: the doubt that was taken out of `unresolved`, and is not pending yet.
        """
        if applied <= self._followed:
            return
        pending = Scope.of(self.pending) | resolving

        def visit(group: GroupTables) -> None:
            doubtful = pending | self.unresolved
            if not group.is_statement or not (doubtful.tables or doubtful.everything):
                return
            if group.tables is None or any(map(doubtful.covers, group.tables)):
                self.add(Scope.of(group.tables))
                self.renamed |= Scope.of(group.tables if len(group.tables or ()) > 1 else ())

        try:
            await visit_groups(self._log, self._followed, applied, visit)
        except GroupsDropped:
            self.add(EVERYTHING)
        self._followed = applied

    def resolve(self, scope: Scope, objects: Iterable[TableName]) -> None:
        """Make the objects in a scope pending, with the tables that their foreign keys' cascades reach."""
        self.pending |= {name for name in objects if scope.covers(name)}
        if scope.definitions:
            self.pending |= STATEMENT_TABLES
        if reached := reached_by_cascades(self.pending, self.cascades) - self.pending:
            self.pending |= reached
            self._repairing = replace(self._repairing, scope=self._repairing.scope | Scope.of(reached))
        self.withhold({name for name in self.pending if not self._may_replace(name)})

    def withhold(self, names: Collection[TableName]) -> None:
        """Leave objects as they are, and in doubt."""
        self.withheld.update(names)
        self.pending -= self.withheld
        self.accepted = (self.accepted | self.pending) - self.withheld
