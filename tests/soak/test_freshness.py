"""The checker of fresh reads finds a stale read, and excuses only what the manual does."""

import pytest

from tests.soak.freshness import (
    CONFIRMED,
    MIN_CHECKED,
    STARTED,
    UNCONFIRMED,
    Form,
    Read,
    judge,
)
from tests.soak.injections import Harm
from tests.soak.made_up import FOLLOWER, LEADER, OTHER, PROXY, faults_of
from tests.soak.timeline import Event, log_events

ALONE = {10: UNCONFIRMED, 20: CONFIRMED}


def read(began=0, *, node=1, form=Form.AUTOCOMMIT, seen=None):
    return Read(began=began, ended=began + 1, node=node, form=form, required={1: 5, 2: 7}, seen=seen or {})


def judged(reads, logged, faults=None, *, node=1):
    events = {1: [], 2: [], node: [Event(at, "", text) for at, text in logged.items()]}
    return judge(reads, events, faults or faults_of((Harm.ENDED, LEADER), began=0, ended=100))


@pytest.mark.parametrize(
    ("seen", "is_stale"), [({1: 5, 2: 7}, False), ({1: 9, 2: 7}, False), ({1: 9, 2: 6}, True), ({1: 5}, True)]
)
def test_read_must_see_each_writers_acknowledged_version(seen, is_stale):
    assert bool(judged([read(seen=seen)], {}).stale) == is_stale


@pytest.mark.parametrize("end", [CONFIRMED, STARTED])
def test_node_is_excused_only_while_it_says_that_it_is_unconfirmed(end):
    before, after, elsewhere = read(8), read(23), read(15, node=2)
    reads = [before, read(9.5), read(15), read(21), after, elsewhere, read(99)]
    assert judged(reads, {20: end, 10: UNCONFIRMED, 50: UNCONFIRMED}).stale == [before, after, elsewhere]


@pytest.mark.parametrize(("hit", "excused"), [(LEADER, 1), (FOLLOWER, 1), (OTHER, 0)])
def test_nodes_log_excuses_nothing_without_a_fault_between_it_and_the_leader(hit, excused):
    verdict = judged([read(15, node=FOLLOWER)], ALONE, faults_of((Harm.CUT_OFF, hit)), node=FOLLOWER)
    assert len(verdict.excused) == excused


@pytest.mark.parametrize(
    ("began", "harm", "excused"), [(21, Harm.FROZEN, 1), (23, Harm.FROZEN, 0), (21, Harm.CUT_OFF, 0)]
)
def test_excuse_lasts_longer_only_for_workers_that_froze_before_they_heard(began, harm, excused):
    faults = faults_of((harm, LEADER), began=began, lifted=30, ended=40)
    assert len(judged([read(30), read(32)], ALONE, faults).excused) == excused


def test_standalone_proxy_shares_the_excuses_of_members():
    assert judged([read(15, node=PROXY), read(23, node=PROXY)], ALONE).stale == [read(23, node=PROXY)]


def test_unresponsive_leader_excuses_only_read_committed_of_other_nodes_until_it_can_know():
    early, during, late = (read(at, node=2, form=Form.READ_COMMITTED) for at in (6, 21, 23))
    reads = [early, during, late, read(12, node=2), read(12, form=Form.READ_COMMITTED)]
    verdict = judged(reads, {}, faults_of((Harm.FROZEN, LEADER)))
    assert verdict.excused == [during]
    assert str(verdict) == "4 checked (1 at a frozen or partitioned node) and 1 excused (1 of them stale)"
    assert not judged(reads, {}, faults_of((Harm.ENDED, LEADER))).excused


def test_excused_reads_do_not_count_towards_the_least_that_must_be_checked():
    reads = [read(15 if form is Form.VIEW else 0, form=form) for form in Form] * MIN_CHECKED
    assert not judged(reads, {}).lacking([1])
    assert judged(reads, {}).lacking([1, 2])
    assert judged(reads, ALONE).lacking([1]) == ["view through node-1"]


def test_log_is_searched_for_messages(tmp_path):
    (log := tmp_path / "log").write_text(f"other\n1970-01-01T00:00:10.000+00:00 {UNCONFIRMED}\n")
    assert list(log_events("", log, [CONFIRMED, UNCONFIRMED])) == [Event(10, "", UNCONFIRMED)]
