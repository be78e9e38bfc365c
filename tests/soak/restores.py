"""The store is restored to random points of what status has claimed, and compared with a plain MariaDB."""

import math
import random
import re
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from functools import partial
from pathlib import Path

import trio

from tests.soak import damage, unsafe_ddl
from tests.soak.cluster import DATABASE
from tests.soak.copies import differences_from
from tests.soak.faults import MISTYPED
from tests.soak.injections import Period
from tests.soak.outside import OutsideReplica, Sample
from tests.soak.workloads.base import Ledger, Stage
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.contents import contents
from tests.support.forked_nodes import run_command
from tests.support.waiting import TIMEOUT, until
from wolfscale.backup.drill.drill import CUT_SHORT
from wolfscale.backup.store.catalog import Catalog, Span
from wolfscale.backup.store.names import MANIFESTS, Manifest
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.exits import Exit
from wolfscale.replication.mariadb.incident import LAST_RESORT

AT_ONCE = 2
SAMPLE_SECONDS = 12.0
_PRICES = f"demo.{damage.TABLE}"
_TOKENS = f"demo.{unsafe_ddl.TABLE}"
_EARLIER = "earlier"
_BROUGHT = {
    **{name: f"`own`.`{name}`" for name in ("top", "middle", "nulled")},
    **{f"jobs__{name}": f"`jobs`.`{name}`" for name in ("done", "batches", "items")},
    "own_far__leaf": "`own_far`.`leaf`",
}
_ANY_DIFFERENCE = r".* (may differ:|differs from the leader's)|the log does not fit"


class Restores:
    """Each backup is restored at the end of the round in which it was taken, and so is each claimed range.

    Attributes:
        restored: These are the names of the backups that have been tried.
    """

    def __init__(self, stage: Stage, outside: OutsideReplica, damaged: damage.Damage) -> None:
        self._cluster = stage.cluster
        self._timeline = stage.timeline
        self._count = stage.availability.count
        self._injected = stage.faults
        self._outside = outside
        self._damage = damaged
        self._turns = trio.Semaphore(AT_ONCE)
        self._samples: list[Sample] = []
        self._claims: dict[int, int] = {}
        """Status has called each range restorable, from the key to the value."""
        self._began = 0
        self._drill_met_last_resort = False
        self.restored: set[str] = set()

    @asynccontextmanager
    async def watching(self, chance: random.Random, *, is_brief: bool) -> AsyncIterator[None]:
        """Note what status claims, and take samples of the outside replica.

        A drill runs among the faults, and so does `backup now` unless the run is brief.
        """
        self._samples, self._claims, self._began = [], {}, int(time.time()) + 1
        async with trio.open_nursery() as drills, trio.open_nursery() as nursery:
            drills.start_soon(self._drill, chance.choice(self._cluster.shape.servers), 60 * chance.random())
            nursery.start_soon(self._watch, random.Random(chance.getrandbits(64)))
            if not is_brief:
                drills.start_soon(self._back_up_now, random.Random(chance.getrandbits(64)))
            yield
            nursery.cancel_scope.cancel()

    async def wait_new_backup(self) -> Catalog:
        """Return the store's catalog once it has a backup that has begun since this call."""
        return await self.wait_backup(since=time.time())

    async def wait_backup(self, *, since: float = 0) -> Catalog:
        """Return the store's catalog once it has a backup that has begun after a Unix time."""

        def with_backup() -> Catalog | None:
            catalog = self._catalog()
            return catalog if any(each.began_at > since for each in catalog.backups) else None

        return await until(with_backup, "a backup", seconds=4 * TIMEOUT, every=1)

    async def has_gap_after(self, sequence: int) -> bool:
        """Return whether the store lacks a part of the log from some transaction on."""
        spans = (await self.wait_new_backup()).spans()  # only the backup after a gap shows it
        return len(spans) > 1 and spans[-1].backups[0].last.sequence >= sequence

    async def _watch(self, chance: random.Random) -> None:
        while True:
            await trio.sleep(2 * SAMPLE_SECONDS * chance.random())
            self._samples.append(await self._outside.sample())
            await self._note_claims()

    async def _note_claims(self) -> None:
        for status in filter(None, (await self._cluster.statuses()).values()):
            if status.backup is not None and status.backup.restorable_to is not None:
                first, last = int(status.backup.restorable_from), int(status.backup.restorable_to)
                self._claims[first] = max(last, self._claims.get(first, 0))

    async def _back_up_now(self, chance: random.Random) -> None:
        await trio.sleep(60 * chance.random())
        cluster, began = self._cluster, time.time()
        node = cluster.node(chance.choice([n for n in cluster.shape.servers if n != cluster.shape.released]))
        applied = max(
            (each.applied.sequence for each in (await cluster.statuses()).values() if each), default=0
        )
        code, told, words = await run_command(
            "backup", "now", *config_of(cluster, node.number), network=Path(cluster.network_namespace(node))
        )
        self._timeline.tell("backup", " ".join([*told.decode().split(), *words.split()]))
        was_down = any(end >= began for end in cluster.store_outages)
        if code in (Exit.OK, Exit.INEXACT):
            taken = {each.name: each for each in (await self.wait_backup()).backups}[told.split()[0].decode()]
            if taken.last.sequence < applied and not cluster.last_resorts():
                self._timeline.problem(f"{taken.name} lacks transactions from before `backup now`")
        elif was_down or self._injected.during(Period(began=began)) or "runs an older WolfScale" in words:
            self._count("a failure of `backup now`")
        else:
            self._timeline.problem(f"`backup now` has failed: {words}")

    async def _drill(self, number: int, pause: float) -> None:
        """Run a drill beside a member. It may meet a store that is down, and find what faults have done."""
        await trio.sleep(pause)
        node, began = self._cluster.node(number), time.time()
        options = ("--directory", str(self._cluster.plan.directory), "--config", str(node.config_path))
        network = Path(self._cluster.network_namespace(node))
        code, told, words = await run_command(
            "backup", "drill", "--buffer-pool-mb", "32", *options, network=network
        )
        failures = (_flaws(words, "the drill has failed:") or [words.strip()]) if code else []
        self._timeline.tell("drill", "; ".join([" ".join(told.decode().split()), *failures]))
        was_down = any(end >= began for end in self._cluster.store_outages)
        # The copy follows the cluster's log, so it may pass a last resort that the store does not show yet.
        backup = re.match(r"restored (\w+)-", told.decode())
        taken_at = datetime.fromisoformat(backup[1]).timestamp() if backup else math.inf
        has_passed = any(at >= taken_at for at in self._cluster.last_resorts())
        self._drill_met_last_resort |= has_passed and bool(failures)
        faults = self._injected.during(Period(began=began))
        for each in failures:
            # The drill's server gets the member's options, among which a fault may have put a wrong one.
            is_outage = (was_down and str(self._cluster.store) in each) or f"option '{MISTYPED}'" in each
            is_outage |= bool(was_down or faults) and each.startswith((CUT_SHORT, "the store lacks the log"))
            if not is_outage and not self._is_excused(each, past_last_resort=has_passed):
                self._timeline.problem(f"a drill has failed: {words}")
            else:
                self._count("a failure of a drill")

    async def check(self, end: Sample, calls: Ledger, chance: random.Random, *, is_brief: bool) -> None:
        """Restore, once the store has the transaction after which no client has written.

        A brief run restores only the oldest backup and the newest differential one, or else the newest,
        beside the claimed ranges, and no single tables.
        """

        def spans_that_reach_it() -> list[Span]:
            spans = self._catalog().spans()
            return spans if spans and spans[-1].last.sequence > end.sequence else []

        spans = await until(spans_that_reach_it, "the store to have the log", seconds=3 * TIMEOUT, every=0.5)
        await self._note_claims()
        last_resorts = self._cluster.last_resorts()
        due: list[tuple[Manifest, Sample]] = []
        for span in spans:
            for backup in (each for each in span.backups if each.name not in self.restored):
                reached = range(backup.last.sequence, span.last.sequence)
                # The outside replica lacks what a last resort has kept, until it is copied anew.
                has_more = any(self._began <= at <= backup.ended_at for at in last_resorts)
                oracles = [end] if has_more else [*self._samples, end]
                if samples := [each for each in oracles if each.sequence in reached]:
                    due.append((backup, chance.choice(samples)))
        if is_brief:
            due[1:] = sorted(due[1:], key=lambda each: bool(each[0].base))[-1:]
        async with trio.open_nursery() as nursery:
            for backup, sample in due:
                self.restored.add(backup.name)
                nursery.start_soon(self._to_sample, backup, sample)
            for first, last in self._claims.items():
                # A range of a single second may be that of a backup alone, which `--until` does not reach.
                if max(first, self._began) < last:
                    nursery.start_soon(self._to_second, chance.randint(max(first, self._began), last), calls)
            if due and not is_brief:
                nursery.start_soon(
                    self._tables, chance.choice(self._cluster.shape.servers), *chance.choice(due)
                )

    def _catalog(self) -> Catalog:
        places = list(self._cluster.store.glob("*"))  # there are none while the store is down
        assert len(places) <= 1, f"the cluster has several directories in the store: {places}"
        for place in places:
            try:
                files = [path for path in place.rglob("*") if path.is_file()]
                sizes = {str(path.relative_to(place)): path.stat().st_size for path in files}
                return Catalog.of(sizes, "".join(path.read_text() for path in (place / MANIFESTS).iterdir()))
            except FileNotFoundError:  # the uploader is at work
                break
        return Catalog()

    async def _to_sample(self, backup: Manifest, sample: Sample) -> None:
        options = ("--backup", backup.name, "--until", f"0-1-{sample.sequence + 1}")
        async with self._restored(options) as (restored, flaws):
            if restored is None:
                return
            if any(LAST_RESORT in each for each in flaws):
                self._count("a restore past a last resort, which is not compared")
                return
            differing = differences_from(sample.contents, await contents(partial(restored.run_on, 1)))
            if any(_PRICES in each for each in flaws) or self._damage.may_be_unseen_in(backup):
                damaged = f"checksum of `demo`.`{damage.TABLE}`"
                self._count("a restore with damaged rows", times=differing.count(damaged))
                differing = [each for each in differing if each != damaged]
            if "`token`" in sample.contents[f"definition of `demo`.`{unsafe_ddl.TABLE}`"]:
                # The outside replica has filled that column with values of its own.
                differing = [each for each in differing if each != f"checksum of `demo`.`{unsafe_ddl.TABLE}`"]
            if backup.base:
                self._timeline.tell("restore", f"{backup.name} is a differential backup on {backup.base}")
            if differing:
                self._timeline.problem(
                    f"a restore with {' '.join(options)} differs in {', '.join(differing)}"
                )

    async def _tables(self, number: int, backup: Manifest, sample: Sample) -> None:
        """Bring tables into the cluster, where they meet the next round's faults, backups and clones."""
        cluster, node = self._cluster, self._cluster.node(number)
        # The outside replica may have been amid the round's preparations.
        if any(f"checksum of {each}" not in sample.contents for each in _BROUGHT.values()):
            return
        await cluster.on_writable([f"DROP DATABASE IF EXISTS {_EARLIER}"])
        async with self._turns:
            code, told, words = await run_command(
                *("restore-tables", "own.top", "jobs", "--into", _EARLIER, "--buffer-pool-mb", "32"),
                *("--backup", backup.name, "--until", f"0-1-{sample.sequence + 1}"),
                *("--directory", str(cluster.plan.directory), *config_of(cluster, number)),
                network=Path(cluster.network_namespace(node)),
            )
        flaws = _flaws(words, "may not be what you asked for:")
        has_passed = any(LAST_RESORT in each for each in flaws) and bool(cluster.last_resorts())
        is_excused = partial(self._is_excused, past_last_resort=has_passed)
        if code not in (Exit.OK, Exit.INEXACT) or not all(map(is_excused, flaws)):
            self._timeline.problem(f"a restore of tables has failed: {words}")
            return
        self._timeline.tell("restore", " ".join(told.decode().split()))
        await cluster.wait_at_rest()
        for member in () if has_passed else cluster.shape.servers:
            found = await contents(partial(cluster.run_on, member))
            for name, original in _BROUGHT.items():
                if (
                    found.get(f"checksum of `{_EARLIER}`.`{name}`")
                    != sample.contents[f"checksum of {original}"]
                ):
                    self._timeline.problem(f"{original} as of {sample.sequence} differs on node-{member}")

    async def _to_second(self, second: int, calls: Ledger) -> None:
        async with self._restored(("--until", shown_time(second))) as (restored, _):
            if restored is None:
                return
            found = {token for (token,) in await restored.query(1, "SELECT token FROM programs.calls")}
            lost = {token for token, at in calls.acknowledged.items() if at < second} - found
            early = found - {token for token, at in calls.began.items() if at < second}
            if lost or early:
                self._timeline.problem(
                    f"a restore to {second} lacks the calls {lost}, and has the later {early}"
                )

    @asynccontextmanager
    async def _restored(
        self, options: Sequence[str]
    ) -> AsyncIterator[tuple[ClusterUnderTest | None, list[str]]]:
        """Yield a restored node with the flaws that the restore has named, or None if that is a problem."""
        async with self._turns:
            restored = ClusterUnderTest(nodes=1, settings={"database": DATABASE})
            try:
                restored.plan.write()
                code, _, words = await wolfscale(
                    "restore", str(self._cluster.store), *options, "--disable-events", *config_of(restored, 1)
                )
                flaws = _flaws(words, "may not be what the cluster had:")
                has_passed = any(LAST_RESORT in each for each in flaws) and bool(self._cluster.last_resorts())
                is_excused = partial(self._is_excused, past_last_resort=has_passed)
                if code not in (Exit.OK, Exit.INEXACT) or not all(map(is_excused, flaws)):
                    self._timeline.problem(f"a restore with {' '.join(options)} has failed: {words}")
                    yield None, flaws
                    return
                restored.launch(1, bootstrap=True)
                await restored.wait_writable()
                yield restored, flaws
                self._timeline.tell("restore", "; ".join([" ".join(options), *flaws]))
            finally:
                restored.kill(1)
                restored.remove_files()

    def _is_excused(self, flaw: str, *, past_last_resort: bool) -> bool:
        """Return whether a fault explains what a restore or a drill says against the data."""
        harmed = {_PRICES} if self._damage.has_happened else set()
        harmed.update(_TOKENS for each in self._injected.all if each.kind == unsafe_ddl.KIND)
        if (named := re.match(r"(.*?) (may differ|differs from)", flaw)) and harmed >= {
            *named[1].split(", ")
        }:
            return True
        if "a drill found wrong data" in flaw and self._drill_met_last_resort:
            return True
        return past_last_resort and re.match(_ANY_DIFFERENCE, flaw) is not None


def _flaws(words: str, heading: str) -> list[str]:
    """Return the lines that an error lists under a heading."""
    return [line.strip() for line in words.partition(heading)[2].partition("  next:")[0].strip().splitlines()]
