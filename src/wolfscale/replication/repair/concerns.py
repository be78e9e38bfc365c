"""A member keeps concerns about its data in the node record, until a comparison or repair ends them."""

import secrets
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from contextlib import suppress

import trio
from msgspec.structs import replace

from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.log.table_history import later_names
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.damage import soundness, undecided
from wolfscale.replication.members.notice import Cause, Concern, Soundness
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.repair.last_resort_store import LastResortStore

MAX_REPORTED = 30
"""A notice names no more concerns than this; the others follow when these are cleared."""
_POLL_SECONDS = 1.0


class Concerns:
    """This object owns one member's concerns. One task calls `run`; the methods may raise `OSError`.

    Attributes:
        changes: notified when the concerns have changed.
        last_resorts: keeps what a last resort skips, which concerns all members until an operator accepts it.
    """

    def __init__(self, cluster: Cluster, records: RecordStore, findings: Findings) -> None:
        self.changes = Changes()
        self.last_resorts = LastResortStore(cluster, records, findings)
        self._cluster = cluster
        self._records = records
        self._findings = findings
        self._committed = CommittedSequence(cluster.log)
        self._lock = trio.Lock()
        self._followed: dict[int, int] = {}
        """The DDL of the log is followed up to this position, for each concern by its id."""

    @property
    def current(self) -> Sequence[Concern]:
        """Return the concerns that are on disk."""
        return self._records.current.concerns

    @property
    def reported(self) -> tuple[Concern, ...]:
        """Return the concerns for a notice; those without room become concerns about everything."""
        rest = {(each.cause, each.source) for each in self.current[MAX_REPORTED:]}
        general = (Concern(id=0, cause=cause, table=None, source=source) for cause, source in sorted(rest))
        return (*self.current[:MAX_REPORTED], *general)

    @property
    def soundness(self) -> Soundness:
        """Return the grade of this member's data."""
        return soundness(self._cluster.name, self.current, self._findings.current)

    @property
    def undecided(self) -> list[TableName]:
        """Return the objects of which this member may have the only right copy."""
        return undecided(self._cluster.name, self.current, self._findings.current)

    @property
    def kept_for_operator(self) -> set[TableName]:
        """Return the objects that only an operator may replace, since a last resort has skipped a change."""
        kept = {each.table for each in self.current if each.table and each.is_kept}
        return kept if kept and self.last_resorts.current.unaccepted else set()

    def tables(self, causes: Collection[str]) -> set[TableName]:
        """Return the tables that have a concern with one of these causes."""
        return {each.table for each in self.current if each.table and each.cause in causes}

    async def add(
        self, cause: Cause, tables: Iterable[TableName] | None, sequence: int, source: str = ""
    ) -> None:
        """Record a concern about each table, or one about everything; see `Concern` for the arguments."""
        if cause is Cause.SKIPPED:
            await self.last_resorts.skip(tables, sequence)
            return
        names = [None] if tables is None else tables
        await self._change(
            Concern(id=0, cause=cause, table=name, sequence=sequence, source=source) for name in names
        )

    async def remove(self, is_over: Callable[[Concern], bool]) -> None:
        """Remove the concerns that meet a condition."""
        await self._change((), is_over)

    async def run(self) -> None:
        """Pass concerns on to the new names of their tables, and remove the cleared ones, until cancelled."""
        while True:
            await sleep_aligned(_POLL_SECONDS)
            with suppress(OSError):  # a full disk has an alert of its own
                await self.last_resorts.refresh()
                if self.current:
                    await self._update(self._findings.current.cleared)

    async def _update(self, cleared: Collection[int]) -> None:
        until = self._committed.value
        starts = {each: self._followed.get(each.id, each.sequence) for each in self.current if each.table}
        added = []
        for start in set(starts.values()):
            due = [(each.table, each) for each, own in starts.items() if own == start and each.table]
            renamed = await later_names(self._cluster.log, (table for table, _ in due), start, until)
            added += [
                replace(each, table=name, sequence=until)
                for table, each in due
                for name in renamed.get(table, set()) - {table}
            ]
        await self._change(added, lambda each: each.id in cleared)
        self._followed = {each.id: max(start, until) for each, start in starts.items()}

    async def _change(
        self, added: Iterable[Concern], is_over: Callable[[Concern], bool] = lambda _: False
    ) -> None:
        async with self._lock:
            kept = [each for each in self.current if not is_over(each)]
            # A concern that comes again gets a new id, so that no earlier comparison clears it.
            kept += [replace(each, id=1 + secrets.randbits(48)) for each in added]
            concerns = tuple({_identity(each): each for each in kept}.values())
            if concerns != self.current:
                await self._records.update(concerns=concerns)
                self.changes.notify()


def _identity(concern: Concern) -> Hashable:
    """Return what repetitions of a concern share; later DDL may mean another table of the same name."""
    return (
        concern.cause,
        concern.table,
        concern.source,
        concern.cause == Cause.UNSAFE_DDL and concern.sequence,
    )
