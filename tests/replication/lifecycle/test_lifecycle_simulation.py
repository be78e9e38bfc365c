"""Quick failovers and the replica threads under seeded faults; a failure names its seed."""

import dataclasses
import os
import secrets
from collections import Counter
from contextlib import contextmanager

import pytest

from tests.replication.lifecycle.simulated_applier import BrokenRule
from tests.replication.lifecycle.simulated_lifecycle import BrokenPromise, World
from wolfscale.replication.mariadb.replica.applier_state import Action, ApplierState
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.members.succession import Choice, Outlook, Succession

CHAOS = os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos"
SEEDS = range(8)
SECONDS = 200


def test_lifecycle_under_faults_resumes_writes_within_the_promised_time() -> None:
    seeds = [secrets.randbelow(1 << 32) for _ in range(200)] if CHAOS else SEEDS
    worlds = [World(seed).run(SECONDS) for seed in seeds]
    assert sum(world.promises_kept for world in worlds) > 4 * len(worlds)
    assert sum(world.transfers for world in worlds) > 2 * len(worlds)
    seen = sum((world.seen for world in worlds), Counter())
    assert set(seen) == {*Action, "cancelled", "cancelled by a change of role", "failed", "statement"}


class DeafWhileCloning(Succession):
    def choose(self, outlook: Outlook) -> Choice:
        is_cloning = outlook.own.notice.state is DatabaseState.CLONING
        return Choice() if is_cloning else super().choose(outlook)


class ContentAsReplica(Succession):
    def choose(self, outlook: Outlook) -> Choice:
        if outlook.own.notice.state is DatabaseState.REPLICA:
            return Choice(may_promote=not outlook.is_transferring)
        return super().choose(outlook)


class ChoosingOnce(Succession):
    decided_in = 0

    def choose(self, outlook: Outlook) -> Choice:
        if outlook.term == self.decided_in:
            return super().choose(dataclasses.replace(outlook, peers=()))
        self.decided_in = outlook.term if outlook.is_leader else 0
        return super().choose(outlook)


@pytest.mark.parametrize("broken", [DeafWhileCloning, ContentAsReplica, ChoosingOnce])
def test_simulation_with_a_planted_bug_finds_it(broken: type[Succession]) -> None:
    with pytest.raises(BrokenPromise, match="no writes"):
        _ = [World(seed, broken).run(SECONDS) for seed in range(40)]


class StoppedWhenCancelled(ApplierState):
    @contextmanager
    def stopped(self):
        with super().stopped():
            try:
                yield
            except GeneratorExit:
                self._due.discard(Action.START)
                raise


class TrustingFailedStatements(ApplierState):
    def end(self, *, succeeded: bool) -> None:
        super().end(succeeded=succeeded or self.current is Action.STRICT)


class ParallelOnlyOnceSwitched(ApplierState):
    may_be_parallel = ApplierState.may_have_workers


@pytest.mark.parametrize(
    ("broken", "rule"),
    [
        (StoppedWhenCancelled, "left stopped|said to apply"),
        (TrustingFailedStatements, "left lenient"),
        (ParallelOnlyOnceSwitched, "under a marker"),
    ],
)
def test_simulation_with_a_planted_bug_in_the_applier_finds_it(broken: type[ApplierState], rule: str) -> None:
    with pytest.raises(BrokenRule, match=rule):
        _ = [World(seed, applier=broken).run(SECONDS) for seed in range(40)]
