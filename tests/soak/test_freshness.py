"""The checker of fresh reads finds a stale read, and excuses only what the manual does."""

import pytest

from tests.soak.freshness import (
    CONFIRMED,
    ELECTED,
    MIN_CHECKED,
    STARTED,
    UNCONFIRMED,
    Form,
    Read,
    Silence,
    judge,
)
from tests.soak.timeline import Event, log_events

ALONE = {10: UNCONFIRMED, 20: CONFIRMED}


def read(began=0, *, node=1, form=Form.AUTOCOMMIT, seen=None):
    return Read(began=began, ended=began + 1, node=node, form=form, required={1: 5, 2: 7}, seen=seen or {})


def judged(reads, logged, *silences):
    return judge(reads, {1: [Event(at, "", text) for at, text in logged.items()], 2: []}, silences)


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


@pytest.mark.parametrize(
    ("began", "node", "is_freeze", "excused"),
    [(21, 1, True, 1), (23, 1, True, 0), (21, 2, True, 0), (21, 1, False, 0)],
)
def test_excuse_lasts_longer_only_for_workers_that_froze_before_they_heard(began, node, is_freeze, excused):
    verdict = judged(
        [read(30), read(32)], ALONE, Silence(began=began, ended=30, node=node, is_freeze=is_freeze)
    )
    assert len(verdict.excused) == excused


def test_standalone_proxy_shares_the_excuses_of_members():
    events = {1: [Event(at, "", text) for at, text in ALONE.items()], 2: []}
    assert judge([read(15, node=2), read(23, node=2)], events, [], proxy=2).stale == [read(23, node=2)]


def test_election_excuses_only_read_committed_until_the_old_leader_can_know():
    early, during, late = (read(at, node=2, form=Form.READ_COMMITTED) for at in (6, 35, 41))
    freeze = Silence(began=5, ended=30, node=2, is_freeze=True)
    verdict = judged([early, during, late, read(12, node=2)], {10: ELECTED}, freeze)
    assert verdict.excused == [during]
    assert str(verdict) == "3 checked (2 at a frozen or partitioned node) and 1 excused (1 of them stale)"


def test_excused_reads_do_not_count_towards_the_least_that_must_be_checked():
    reads = [read(15 if form is Form.VIEW else 0, form=form) for form in Form] * MIN_CHECKED
    assert not judged(reads, {}).lacking([1])
    assert judged(reads, {}).lacking([1, 2])
    assert judged(reads, ALONE).lacking([1]) == ["view through node-1"]


def test_log_is_searched_for_messages(tmp_path):
    (log := tmp_path / "log").write_text(f"other\n1970-01-01T00:00:10.000+00:00 {UNCONFIRMED}\n")
    assert list(log_events("", log, [CONFIRMED, UNCONFIRMED])) == [Event(10, "", UNCONFIRMED)]
