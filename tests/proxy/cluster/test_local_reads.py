"""When a node's clients count as not reading there."""

import pytest

from wolfscale.proxy.cluster import local_reads
from wolfscale.proxy.cluster.local_reads import BUSY_STATEMENTS, LocalReads


@pytest.fixture
def report(monkeypatch):
    """Lets a quarter of a second pass in which so many statements run; whether reads have paused then."""
    reads, counters, now = LocalReads(), {"local_statements": 0, "leader_statements": 0}, [0.0]
    monkeypatch.setattr(local_reads, "monotonic", lambda: now[0])

    def after(*, local=0, leader=0):
        now[0] += 0.25
        if local or leader:
            counters["local_statements"] += local
            counters["leader_statements"] += leader
            reads.note(counters)
        return reads.have_paused

    return after


def test_import_is_a_pause_until_it_ends(report):
    assert [report(leader=100) for _ in range(8)] == [True] * 8
    assert [report() for _ in range(3)] == [True, False, False]


def test_one_read_ends_the_pause_for_a_second(report):
    assert report(leader=100)
    assert not report(leader=100, local=1)
    assert [report(leader=100) for _ in range(5)] == [False, False, False, True, True]


def test_few_writes_are_no_pause(report):
    assert not any(report(leader=BUSY_STATEMENTS - 1) for _ in range(20))
