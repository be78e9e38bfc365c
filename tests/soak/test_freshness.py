"""The checker of fresh reads finds a stale read, and excuses only a member of the last release."""

from dataclasses import replace

import pytest

from tests.soak.freshness import MIN_CHECKED, Form, Read, judge
from tests.soak.injections import Harm, Stall
from tests.soak.made_up import FOLLOWER, LEADER, OTHER, PROXY, faults_of

NODES = (LEADER, FOLLOWER, OTHER, PROXY)


def read(began=15, *, node=LEADER, form=Form.AUTOCOMMIT, seen=None):
    return Read(began=began, ended=began + 1, node=node, form=form, required={1: 5, 2: 7}, seen=seen or {})


def with_release(faults, released):
    faults.shape = replace(faults.shape, released=released)
    return faults


@pytest.mark.parametrize(
    ("seen", "is_stale"), [({1: 5, 2: 7}, False), ({1: 9, 2: 7}, False), ({1: 9, 2: 6}, True), ({1: 5}, True)]
)
def test_read_must_see_each_writers_acknowledged_version(seen, is_stale):
    assert bool(judge([read(seen=seen)], faults_of()).stale) == is_stale


@pytest.mark.parametrize("harm", list(Harm))
@pytest.mark.parametrize("hit", [(LEADER,), (FOLLOWER,), (PROXY,), NODES])
def test_no_fault_and_no_stall_excuses_a_stale_read(harm, hit):
    faults = faults_of(*((harm, node) for node in hit))
    faults.stalls.append(Stall(began=0, ended=60))
    reads = [read(node=node, form=form) for node in NODES for form in Form]
    assert judge(reads, faults).stale == reads


@pytest.mark.parametrize(
    ("released", "harm", "hit", "excused"),
    [
        (FOLLOWER, Harm.CUT_OFF, FOLLOWER, {FOLLOWER}),
        (FOLLOWER, Harm.FROZEN, LEADER, {FOLLOWER}),
        (FOLLOWER, Harm.CUT_OFF, OTHER, set()),
        (LEADER, Harm.FROZEN, LEADER, set(NODES)),
        (LEADER, Harm.ENDED, LEADER, {LEADER}),
    ],
)
def test_last_release_is_excused_only_while_it_may_lack_a_leader(released, harm, hit, excused):
    reads = [read(at, node=node) for at in (5, 15, 40) for node in NODES]
    verdict = judge(reads, with_release(faults_of((harm, hit)), released))
    assert verdict.excused == [read(node=node) for node in NODES if node in excused]


def test_verdict_counts_the_reads_that_have_arrived_at_a_silent_node():
    reads = [read(5), read(15), read(25), read(15, node=FOLLOWER), read(15, node=OTHER)]
    verdict = judge(reads, with_release(faults_of((Harm.FROZEN, LEADER)), FOLLOWER))
    assert str(verdict) == "4 checked (1 at a frozen or partitioned node) and 1 excused (1 of them stale)"


def test_excused_reads_do_not_count_towards_the_least_that_must_be_checked():
    reads = [read(15 if form is Form.VIEW else 0, form=form) for form in Form] * MIN_CHECKED
    faults = faults_of((Harm.CUT_OFF, LEADER))
    assert not judge(reads, faults).lacking([LEADER])
    assert judge(reads, faults).lacking([LEADER, FOLLOWER])
    assert judge(reads, with_release(faults, LEADER)).lacking([LEADER]) == ["view through node-1"]


@pytest.mark.parametrize(
    ("released", "hit", "successor", "excused"),
    [
        (LEADER, LEADER, OTHER, True),
        (OTHER, LEADER, OTHER, True),
        (FOLLOWER, LEADER, OTHER, False),
        (LEADER, FOLLOWER, LEADER, False),
        (None, LEADER, OTHER, False),
    ],
)
def test_wrong_session_state_needs_a_change_of_leader_from_or_to_the_last_release(
    released, hit, successor, excused
):
    faults = with_release(faults_of((Harm.ENDED, hit)), released)
    faults.note_leader(successor, at=17)
    assert bool(faults.on_released_leader(read())) == excused
    assert not faults.on_released_leader(read(began=31))
