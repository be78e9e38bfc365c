"""Each automatic backup is restored, with the log after it, and compared with the cluster."""

import re
from collections.abc import Sequence
from functools import partial

import trio

from tests.soak import damage
from tests.soak.cluster import DATABASE
from tests.soak.copies import differences_from
from tests.soak.workloads.base import Ledger, Stage
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.contents import Contents, contents
from tests.support.waiting import PATIENCE, until
from wolfscale.backup.store.catalog import Catalog, Span
from wolfscale.backup.store.names import MANIFESTS, Manifest

AT_ONCE = 2


class Restores:
    """A backup is restored at the end of the round in which it was taken.

    Attributes:
        restored: These are the names of the backups that have been tried.
        known_defects: These describe the restores that failed in a way that is known and not mended yet.
    """

    def __init__(self, stage: Stage, damaged_periods: Sequence[tuple[float, float]]) -> None:
        self._cluster = stage.cluster
        self._timeline = stage.timeline
        self._damaged_periods = damaged_periods
        self._turns = trio.Semaphore(AT_ONCE)
        self.restored: set[str] = set()
        self.known_defects: list[str] = []

    async def check(self, sequence: int, wanted: Contents, calls: Ledger) -> None:
        """Restore the new backups, once the store has the transaction after which no client has written."""

        def spans_that_reach_it() -> list[Span]:
            spans = self._catalog().spans()
            return spans if spans and spans[-1].last.sequence >= sequence else []

        spans = await until(spans_that_reach_it, "the store to have the log", seconds=3 * PATIENCE, every=0.5)
        async with trio.open_nursery() as nursery:
            for span in spans:
                for backup in span.backups:
                    if backup.name not in self.restored:
                        self.restored.add(backup.name)
                        gap_at = None if span is spans[-1] else span.times[1]
                        nursery.start_soon(self._check, backup, gap_at, wanted, calls)

    def _catalog(self) -> Catalog:
        places = list(self._cluster.store.iterdir())
        assert len(places) <= 1, f"the cluster has several directories in the store: {places}"
        for place in places:
            try:
                files = [path for path in place.rglob("*") if path.is_file()]
                sizes = {str(path.relative_to(place)): path.stat().st_size for path in files}
                return Catalog.of(sizes, "".join(path.read_text() for path in (place / MANIFESTS).iterdir()))
            except FileNotFoundError:  # the keeper is at work
                break
        return Catalog()

    async def _check(self, backup: Manifest, gap_at: int | None, wanted: Contents, calls: Ledger) -> None:
        async with self._turns:
            restored = ClusterUnderTest(nodes=1, settings={"database": DATABASE})
            try:
                failure = await self._failure(restored, backup, gap_at, wanted, calls)
            finally:
                restored.kill(1)
                restored.remove_files()
        if not failure:
            self._timeline.tell("restore", f"{backup.name} is right{' up to a gap' if gap_at else ''}")
        elif cause := self._known_cause(backup, failure):
            self.known_defects.append(cause)
            self._timeline.tell("KNOWN DEFECT", f"{cause}: {backup.name} {failure}")
        else:
            self._timeline.problem(f"the backup {backup.name} {failure}")

    async def _failure(
        self,
        restored: ClusterUnderTest,
        backup: Manifest,
        gap_at: int | None,
        wanted: Contents,
        calls: Ledger,
    ) -> str:
        """Return what is wrong with a restore. One before a gap in the log must reach what status claims."""
        restored.plan.write()
        options = ("--backup", backup.name, *config_of(restored, 1))
        code, _, words = await wolfscale("restore", str(self._cluster.store), *options)
        if code:
            return f"cannot be restored: {' '.join(words.split())}"
        restored.launch(1, bootstrap=True)
        await restored.wait_writable()
        if gap_at is None:
            differing = differences_from(wanted, await contents(partial(restored.run_on, 1)))
            return f"differs from the cluster in {', '.join(differing)}" if differing else ""
        lost = {token for token, at in calls.acknowledged.items() if at < gap_at}
        if lost:
            lost -= {token for (token,) in await restored.query(1, "SELECT token FROM programs.calls")}
        return f"lacks the acknowledged calls {sorted(lost)}" if lost else ""

    def _known_cause(self, backup: Manifest, failure: str) -> str | None:
        if re.search(r"cannot be restored.*error 1005.*errno: 121", failure):
            return "a backup that is taken while a foreign key is added cannot be restored"
        if failure == f"differs from the cluster in checksum of `demo`.`{damage.TABLE}`" and any(
            backup.began_at < repaired and damaged < backup.ended_at
            for damaged, repaired in self._damaged_periods
        ):
            return "a backup of damaged rows stays restorable after their repair"
        if failure.startswith(("differs", "cannot be restored")) and any(
            backup.began_at < at for at in self._cluster.last_resorts()
        ):
            return "a backup stays restorable past the point at which the cluster kept data in doubt"
        return None
