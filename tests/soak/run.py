"""A run keeps one cluster through rounds of workloads and faults, and judges all copies after each."""

import itertools
import os
import random
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing
from functools import partial

import trio

from tests.soak import damage, node_logs, passwords, resources, secret_change, sickness, skipped, unsafe_ddl
from tests.soak.copies import differences_from
from tests.soak.cut_migration import CutMigration
from tests.soak.dump import Dump
from tests.soak.faults import PAUSED_TABLE, Faults
from tests.soak.injections import Harm, Period
from tests.soak.mistake import Mistake
from tests.soak.move import Move
from tests.soak.outside import OutsideReplica, Sample
from tests.soak.reloads import reload_one
from tests.soak.restores import Restores
from tests.soak.shape import Shape
from tests.soak.single_faults import SINGLES, singles_of, strike_alone, wait_settled
from tests.soak.staging import staged
from tests.soak.timeline import Timeline, log_events
from tests.soak.watch import Watch
from tests.soak.workloads.base import Stage, Workload
from tests.soak.workloads.built_ddl import BuiltDdl
from tests.soak.workloads.bystanders import Bystanders
from tests.soak.workloads.events import Events
from tests.soak.workloads.fresh_reads import FreshReads
from tests.soak.workloads.histories import Orm, Transfers, Writers
from tests.soak.workloads.http_writes import HttpWrites
from tests.soak.workloads.multi_statements import MultiStatements, Pipelines
from tests.soak.workloads.odd_writes import OddWrites
from tests.soak.workloads.overload import Overload
from tests.soak.workloads.own_writes import OwnWrites
from tests.soak.workloads.pollers import Pollers
from tests.soak.workloads.prices import Prices
from tests.soak.workloads.probes import Probes
from tests.soak.workloads.programs import Batches, Calls, Reports, Visits
from tests.soak.workloads.refills import Refills
from tests.soak.workloads.requests import Requests
from tests.soak.workloads.scripted import Accounts, Exports, LongMigrations, Migrations, Orders
from tests.soak.workloads.searches import Searches
from tests.soak.workloads.sequences import Sequences
from tests.soak.workloads.session_state import SessionState
from tests.soak.workloads.settings import Settings
from tests.soak.workloads.tenants import Tenants
from tests.soak.workloads.turns import Turns
from tests.soak.workloads.zones import Zones
from tests.support.cluster.logs import assert_no_secret
from tests.support.contents import contents
from wolfscale.demo.conditions import writable_node
from wolfscale.demo.errors import WaitedInVainError

WORKLOADS = (
    Writers,
    Transfers,
    Orm,
    MultiStatements,
    Pipelines,
    Calls,
    Batches,
    Reports,
    Migrations,
    LongMigrations,
    Orders,
    Exports,
    Accounts,
    Refills,
    FreshReads,
    Searches,
    Visits,
    Zones,
    Pollers,
    Bystanders,
    Tenants,
    Probes,
    OwnWrites,
    HttpWrites,
    Requests,
    Settings,
    Events,
    Prices,
    Turns,
    Sequences,
    SessionState,
    BuiltDdl,
)
ROUND_SECONDS = 120.0
"""The faults of a round last so long. Rounds bound the histories, and the log that a restore applies."""
POWER_CUT_SHARE = 1 / 3
"""All machines lose power in each round that begins in this first part of a run. The rest shows leaks."""
WAVES_SHARE = 0.5
"""The waves get at least this share of a round's time, however long the single faults have taken."""
FIRST_WAVES_SHARE = 0.1
"""The first round is the gate's, which has time for only a wave or two."""
CALM_SECONDS = 10.0
OVERLOAD = "overload"
"""`FAULTS` names the overload so, although it is no fault."""
OVERLOAD_SECONDS, BRIEF_OVERLOAD_SECONDS = 30.0, 10.0
OVERLOADED_WAVES_SHARE = 0.25
"""From the second round on, an overload meets a round's first wave, and this share of the others."""
UNSAFE_DDL_SHARE = 0.4
"""From the second round on, unsafe DDL meets this share of the waves."""


class Run:
    """A run owns what outlasts a round."""

    def __init__(
        self,
        stage: Stage,
        outside: OutsideReplica,
        chance: random.Random,
        only: Sequence[str],
        *,
        is_brief: bool,
    ) -> None:
        self._stage = stage
        self._only = only
        self._is_brief = is_brief
        self.watch = Watch(stage)
        self._logs_judged_at = 0.0
        self._cluster = stage.cluster
        self._timeline = stage.timeline
        self._outside = outside
        self._chance = chance
        self._faults = Faults(stage, random.Random(chance.getrandbits(64)))
        self._points = random.Random(repr(chance.getstate()))  # it leaves the seed its faults
        self._reload_chance = random.Random(repr(chance.getstate()))
        self._secrets = secret_change.Secrets(self._faults, random.Random(repr(chance.getstate())))
        self._warm: resources.Levels = {}
        self.restores = Restores(stage, outside, self._faults.damage)

    async def go(self, seconds: float) -> None:
        """Run rounds until the time is over, or one has had a problem."""
        await self._cluster.start()
        await self._cluster.on_writable([*damage.SCHEMA, *unsafe_ddl.SCHEMA, PAUSED_TABLE])
        await self._outside.start()
        self._logs_judged_at = time.time()
        end = trio.current_time() + seconds
        cuts_end = trio.current_time() + POWER_CUT_SHARE * seconds
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._outside.keep_following)
            nursery.start_soon(self.watch.run)
            nursery.start_soon(skipped.keep_clearing, self._stage)
            for number in itertools.count(1):
                self._timeline.tell("soak", f"round {number}")
                now = trio.current_time()
                await self._round(
                    number, min(now + ROUND_SECONDS, end), cuts_power=now < cuts_end and not self._only
                )
                if self._timeline.problems or trio.current_time() >= end:
                    break
            nursery.cancel_scope.cancel()

    async def _round(self, number: int, end: float, *, cuts_power: bool) -> None:
        waves_seconds = (WAVES_SHARE if number > 1 else FIRST_WAVES_SHARE) * (end - trio.current_time())
        chance = random.Random(self._chance.getrandbits(64))
        workloads = {kind: kind(self._stage, random.Random(chance.getrandbits(64))) for kind in WORKLOADS}
        load_chance = random.Random(repr(chance.getstate()))  # it leaves the seed its faults
        workloads[Overload] = overload = Overload(self._stage, load_chance)
        for workload in workloads.values():
            await workload.prepare()
        cut_chance = random.Random(repr(chance.getstate()))  # it leaves the seed its other faults
        migration = CutMigration(self._stage, cut_chance)
        await migration.prepare()
        await workloads[Bystanders].check_beside_heavy_work()
        # The store's log begins at the first backup, and the members soon drop the mistake from theirs.
        await self.restores.wait_backup()
        mistake = Mistake(self._stage, random.Random(repr(chance.getstate())), self.restores.has_gap_after)
        await mistake.prepare()
        dump = Dump(self._stage, random.Random(repr(chance.getstate())))
        if has_extras := number % 2 == 1 and not (self._is_brief or self._only):
            await dump.prepare()
        await self._cluster.wait_at_rest()
        async with AsyncExitStack() as running:
            for workload in workloads.values():
                await running.enter_async_context(workload.running())
            # An open import keeps the relay from passing writes on, so the other rounds have none.
            if number % 2 == 0:
                move = Move(self._stage, random.Random(chance.getrandbits(64)))
                await running.enter_async_context(move.running())
            self.watch.probes = workloads[Probes]
            await self._stay_calm(workloads)
            if has_extras:
                await self._back_up_beside(OddWrites(self._stage, random.Random(repr(chance.getstate()))))
            if OVERLOAD in self._only or not self._only:
                await self._overload_alone(overload, workloads[Probes])
            # MariaDB keeps the memory of so many connections, which is no leak.
            self._warm = self._warm or resources.measure(self._cluster)
            await running.enter_async_context(self.restores.watching(self._points, is_brief=self._is_brief))
            await running.enter_async_context(mistake.running(is_brief=self._is_brief))
            singles = [name for name in self._only or singles_of(number) if name in SINGLES]
            await self._strike_singly(singles, workloads, chance)
            if secret_change.NAME in self._only or not self._only:
                await self._secrets.in_round(number, is_named=bool(self._only))
            if has_extras:
                await wait_settled(self._stage)
                await unsafe_ddl.migrate(self._stage, is_alone=True)
            waves, end = Period(began=time.time()), max(end, trio.current_time() + waves_seconds)
            if has_extras:
                await running.enter_async_context(dump.running())
            # In turns, the waves meet the recovery from a power cut, or it follows them.
            if cuts_power and number % 2 == 0:
                await self._wait_served(workloads)
                await self._faults.cut_all_power(cut_chance, migration)
            is_overloaded, ddl_chance = number > 1, random.Random(repr(chance.getstate()))
            while trio.current_time() < end and not (self._only or self._timeline.problems):
                async with trio.open_nursery() as nursery:
                    if number > 1:  # the gate has no time for it
                        nursery.start_soon(sickness.join_wave, self._faults, random.Random(chance.random()))
                    if number > 1 and ddl_chance.random() < UNSAFE_DDL_SHARE:
                        nursery.start_soon(self._faults.run_unsafe_ddl, random.Random(ddl_chance.random()))
                    if is_overloaded:
                        nursery.start_soon(overload.press_for, load_chance.uniform(0.3, 1) * OVERLOAD_SECONDS)
                    await self._faults.wave()
                is_overloaded = number > 1 and load_chance.random() < OVERLOADED_WAVES_SHARE
                await reload_one(self._stage, self._reload_chance)
                # Otherwise the next wave meets a cluster that is still recovering.
                if chance.random() < 0.6:
                    await self._wait_served(workloads)
            await self._wait_served(workloads)
            if cuts_power and number % 2 == 1 and not self._timeline.problems:
                await self._faults.cut_all_power(cut_chance, migration)
                await self._wait_served(workloads)
            self._record_pauses(workloads[Probes], waves)
            for workload in workloads.values():
                workload.stopping.set()
        self._timeline.tell("soak", ", ".join(workload.summary() for workload in workloads.values()))
        if not self._timeline.problems:
            await self._judge(workloads, migration, mistake)
        self._judge_logs()

    async def _stay_calm(self, workloads: dict[type, Workload]) -> None:
        began = time.time()
        await trio.sleep(CALM_SECONDS / 2)
        await reload_one(self._stage, self._reload_chance)
        await trio.sleep(CALM_SECONDS / 2)
        await self._wait_served(workloads)
        calm = Period(began=began, ended=time.time())
        pause = workloads[Probes].longest_pause(self._cluster.shape.entrances, calm)
        self._stage.availability.on_pause("no fault", pause, 0)

    async def _overload_alone(self, overload: Overload, probes: Probes) -> None:
        """Overload a cluster without faults, so that nothing excuses an error or an election."""
        await wait_settled(self._stage)
        with overload.pressing() as period:
            await trio.sleep(BRIEF_OVERLOAD_SECONDS if self._is_brief else OVERLOAD_SECONDS)
            await overload.wait_served()
        pause = probes.longest_pause(self._cluster.shape.entrances, period)
        self._stage.availability.on_pause("an overload", pause)
        # A fault that followed at once would excuse what the last statements of the overload get.
        await overload.wait_gone()

    async def _back_up_beside(self, workload: Workload) -> None:
        await workload.prepare()
        async with workload.running():
            await self.restores.wait_new_backup()
        await workload.check(await self._cluster.wait_writable())

    async def _strike_singly(
        self, names: Sequence[str], workloads: dict[type, Workload], chance: random.Random
    ) -> None:
        for name in names:
            await workloads[FreshReads].wait_served()
            if not self._timeline.problems:
                await strike_alone(name, self._faults, workloads[Probes], chance)

    def _record_pauses(self, probes: Probes, waves: Period) -> None:
        """Record for each fault of the waves the pause on the node that has fared best."""
        for fault in self._stage.faults.during(waves, ~Harm(0)):
            period = Period(began=fault.began, ended=min(fault.ended, time.time()))
            pauses = (probes.longest_pause([number], period) for number in self._cluster.shape.entrances)
            shortest = min(pauses, key=lambda pause: pause.seconds)
            self._stage.availability.on_pause(f"with others: {fault.kind}", shortest, in_wave=True)

    async def _wait_served(self, workloads: dict[type, Workload]) -> None:
        await self._wait_whole()
        async with trio.open_nursery() as nursery:
            for workload in workloads.values():
                nursery.start_soon(workload.wait_served)
        self._timeline.tell("soak", "all clients are served")

    async def _wait_whole(self) -> None:
        """Wait until the cluster is whole, and for as much longer as the machine has stalled meanwhile.

        A repair asks the leader many times for each table, and each time waits for its processor.
        """
        cluster, waiting = self._cluster, Period(began=time.time())
        try:
            await cluster.wait_whole()
        except WaitedInVainError:
            if not (stalled := self._stage.faults.stalled_seconds(waiting)):
                raise
            await cluster.wait_for(cluster.is_whole, "all members to serve, beyond the stalls", stalled)
            self._stage.availability.count("a late recovery", "a stall of the machine")

    async def _judge(
        self, workloads: dict[type, Workload], migration: CutMigration, mistake: Mistake
    ) -> None:
        """Check the histories against the leader, and every other copy against that."""
        cluster, problem = self._cluster, self._timeline.problem
        found = await cluster.wait_at_rest()
        leader = writable_node(found)
        sequence = found[leader].applied.sequence
        for workload in workloads.values():
            await workload.check(leader)
        await migration.check(leader)
        await mistake.check(leader)
        await self._faults.damage.check_indexes()
        wanted = await contents(partial(cluster.run_on, leader))
        copies = {f"node-{n}": await contents(partial(cluster.run_on, n)) for n in cluster.shape.servers}
        copies["the outside replica"] = await self._outside.contents_at(sequence)
        for name, copy in copies.items():
            for label in differences_from(wanted, copy):
                problem(
                    f"{name} differs from node-{leader} in {label}: {copy.get(label)}, {wanted.get(label)}"
                )
        await self.restores.check(
            Sample(sequence, wanted), workloads[Calls].ledger, self._points, is_brief=self._is_brief
        )
        for leak in await trio.to_thread.run_sync(list, passwords.leaks(cluster)):
            problem(leak)
        levels = resources.measure(cluster)
        veteran = cluster.shape.veteran
        shown = (f"{self._warm[veteran][what]} to {level} {what}" for what, level in levels[veteran].items())
        self._timeline.tell("soak", f"node-{veteran} has gone from {', '.join(shown)}")
        for excess in resources.excesses(self._warm, levels):
            problem(excess)

    def _judge_logs(self) -> None:
        cluster = self._cluster
        cluster.check_processes()
        assert_no_secret(cluster)
        since, self._logs_judged_at = self._logs_judged_at, time.time()
        for node in cluster.plan.nodes:
            empty_starts = self._faults.emptied.count(node.number) + (node.number != 1)
            lines = list(log_events(node.name, node.log_path))
            for complaint in node_logs.complaints(lines, empty_starts):
                self._timeline.problem(complaint)
            new = (line for line in lines if since <= line.at < self._logs_judged_at)
            for recovery in node_logs.recoveries(new, node.number, self._stage.faults):
                self._stage.availability.demand(*recovery)
        for number in cluster.shape.servers:
            if b"got signal" in cluster.server_log(number).read_bytes():
                self._timeline.problem(f"the MariaDB of node-{number} has crashed: see its mysql.err")


async def soak(seed: int, seconds: float, only: Sequence[str] = (), *, replays: bool = True) -> Restores:
    """Run the soak, and return what became of its backups.

    Args:
        seed: this decides the shape, the statements and the faults.
        seconds: no round begins after this time. A run of one round, as in the gate, limits only the
            median pause, and restores only two of its backups.
        only: each round has these single faults or the overload, and nothing else.
        replays: this is the nodes' `transaction_replay`.

    Raises:
        SoakFailed: there was a problem or a finding.
    """
    names = (OVERLOAD, secret_change.NAME, *SINGLES)
    assert set(only) <= set(names), f"there are {', '.join(names)}"
    chance, timeline = random.Random(seed), Timeline()
    shape = Shape.picked(chance)
    # All servers and commands inherit the zone.
    os.environ["TZ"] = "UTC0" if seed % 2 else "IST-5:30"
    timeline.tell("soak", f"seed {seed}: {shape}, TZ={os.environ['TZ']}")
    name, is_brief = f"`make soak SEED={seed}`", seconds <= ROUND_SECONDS
    async with staged(name, shape, timeline, limits_pauses=not is_brief, replays=replays) as stage:
        with closing(OutsideReplica(stage)) as outside:
            run = Run(stage, outside, chance, only, is_brief=is_brief)
            try:
                await run.go(seconds)
            finally:
                timeline.tell("judge", str(run.watch.slow_members))
    return run.restores
