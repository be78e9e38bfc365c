"""Flow control in a seeded model of followers, and of writers that cannot wait between transactions."""

import random
from itertools import pairwise

import pytest

from tests.replication.capture.flow_model import LIMIT_SECONDS, Model, Replica, Transaction
from wolfscale.replication.capture.flow_control import PACED_GROUPS
from wolfscale.replication.capture.work_history import GROUP_WORK, MAX_MARKS, WorkHistory
from wolfscale.replication.lifecycle.primary import best_follower
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import LockNotice, MemberNotice
from wolfscale.replication.members.steps import DatabaseState

SMALL = Transaction(size=300, write_seconds=0.1, apply_seconds=0.02)
"""A follower applies 50 a second, and each writer makes about 9."""
ALTER = Transaction(size=200, write_seconds=0, apply_seconds=60, transactional=False)
LONG_STATEMENTS = {
    "DDL": ALTER,
    "huge transaction": Transaction(size=1 << 30, write_seconds=0, apply_seconds=60),
    "update without a key": Transaction(size=50_000, write_seconds=0, apply_seconds=60),
}
seeds = pytest.mark.parametrize("seed", range(2))
long_statements = pytest.mark.parametrize("statement", LONG_STATEMENTS.values(), ids=LONG_STATEMENTS)


def overloaded(seed: int) -> Model:
    """Writers that could go four times as fast as the follower, slowed for some time."""
    model = Model(seed, [Replica()])
    model.write(SMALL, writers=22)
    model.run(30)
    assert model.slowed
    return model


@pytest.mark.parametrize("seed", range(12))
def test_lag_is_bounded_for_any_writers_and_they_go_as_fast_as_the_follower(seed: int) -> None:
    choose = random.Random(seed)
    apply_seconds = choose.choice([0.01, 0.05, 0.3])
    writers, ratio = choose.choice([8, 64, 500]), choose.uniform(1.5, 10)
    transaction = Transaction(
        size=choose.choice([100, 20_000, 5_000_000]) if apply_seconds < 0.1 else 5_000_000,
        write_seconds=apply_seconds * writers / ratio,
        apply_seconds=apply_seconds,
    )
    model = Model(seed, [Replica(), Replica(speed=choose.uniform(0.1, 1))])
    model.write(transaction, writers=writers)
    model.run(200)
    assert model.longest_backlog(since=150) < LIMIT_SECONDS + 1 + PACED_GROUPS * apply_seconds
    assert model.commits_per_second(since=150) * apply_seconds > 0.9
    assert model.longest_pause(since=150) < 1


@seeds
@pytest.mark.parametrize("apply_seconds", [2, 10, 30])
def test_lag_is_bounded_by_a_few_transactions_where_each_takes_long(seed: int, apply_seconds: int) -> None:
    model = Model(seed, [Replica()])
    large = Transaction(size=1 << 28, write_seconds=apply_seconds, apply_seconds=apply_seconds)
    model.write(large, writers=4)
    model.run(50 * apply_seconds)
    assert model.longest_backlog(since=35 * apply_seconds) < 10 * apply_seconds


@seeds
def test_lag_is_bounded_where_large_and_small_transactions_mix(seed: int) -> None:
    model = Model(seed, [Replica()])
    model.write(SMALL, writers=8)
    model.write(Transaction(size=3_000_000, write_seconds=2, apply_seconds=4))
    model.run(400)
    assert model.longest_backlog(since=200) < 5 * LIMIT_SECONDS + PACED_GROUPS * 1.2 * 4


@seeds
def test_rate_changes_gradually_and_is_lifted_when_the_follower_is_fast_again(seed: int) -> None:
    model = overloaded(seed)
    model.replicas[0].speed = 10
    rates = []
    for _ in range(60):
        model.run(0.25)
        rates += [model.flow.rate] if model.slowed else []
    assert not model.slowed
    assert len(rates) > 8
    assert all(later < 1.5 * earlier for earlier, later in pairwise(rates))


@seeds
@pytest.mark.parametrize("speeds", [(), (10.0, 0.1)], ids=["no replica", "one of two is slow"])
def test_nobody_is_slowed_without_need(seed: int, speeds: tuple[float, ...]) -> None:
    model = Model(seed, [Replica(speed=speed) for speed in speeds])
    model.write(SMALL, writers=22)
    model.run(60)
    assert model.held_seconds == 0


@seeds
def test_follower_that_keeps_up_but_reports_late_slows_nobody_at_the_lowest_limit(seed: int) -> None:
    model = Model(seed, [Replica(speed=10, delay=1.2)], limit_seconds=2)
    model.write(SMALL, writers=22)
    model.run(60)
    assert model.held_seconds == 0


@seeds
@long_statements
def test_long_statement_slows_nobody(seed: int, statement: Transaction) -> None:
    model = Model(seed, [Replica()])
    model.write(SMALL, writers=2)
    model.run(10)
    model.write(statement, repeat=False)
    model.run(45)
    assert model.held_seconds == 0
    model.run(120)
    assert model.commits_per_second(since=55) > 0.95 * model.commits_per_second(since=0)
    assert model.longest_pause(since=0) < 1


@seeds
def test_long_ddl_statements_in_a_row_slow_nobody(seed: int) -> None:
    model = Model(seed, [Replica()])
    model.write(SMALL)
    for _ in range(4):
        model.write(ALTER, repeat=False)
        model.run(0.5)
    model.run(180)
    assert model.held_seconds == 0


@seeds
@long_statements
def test_long_statement_does_not_stop_writers_that_are_slowed(seed: int, statement: Transaction) -> None:
    model = overloaded(seed)
    model.write(statement, repeat=False)
    model.run(100)
    assert model.longest_pause(since=30) < 1.5
    assert model.commits_per_second(since=30) > 0.45 / SMALL.apply_seconds


@seeds
@pytest.mark.parametrize("tells_lock", [False, True])
def test_slowdown_ends_while_the_follower_stands_still(seed: int, tells_lock: bool) -> None:
    model = overloaded(seed)
    model.replicas[0].blocked, model.replicas[0].tells_lock = True, tells_lock
    model.run(15)
    assert not model.slowed


@seeds
def test_slow_follower_counts_once_the_fast_one_is_gone(seed: int) -> None:
    model = Model(seed, [Replica(speed=10), Replica()])
    model.write(SMALL, writers=11)
    model.run(20)
    del model.replicas[0]
    model.run(80)
    assert model.longest_backlog(since=90) < LIMIT_SECONDS + 1


def test_nothing_waits_after_the_end_or_without_a_follower() -> None:
    for change in (lambda model: model.flow.end(), lambda model: model.replicas.clear()):
        model = overloaded(0)
        change(model)
        model.run(0.2)
        held = model.held_seconds
        model.run(20)
        assert model.held_seconds == held


def test_history_of_a_long_term_as_primary_is_bounded_and_still_right() -> None:
    history = WorkHistory(10)
    for number in range(1, 10 * MAX_MARKS):
        history.add(10 + number, 2000 - GROUP_WORK)
        history.mark()
    assert len(history._marks) <= MAX_MARKS
    assert [round(history.up_to(sequence).work) for sequence in (5, 10, 1010)] == [-10_000, 0, 2_000_000]


def test_best_follower_is_the_most_advanced_replica_that_votes() -> None:
    def peer(sequence: int, state: DatabaseState = DatabaseState.REPLICA, *, votes: bool = True) -> Peer:
        notice = MemberNotice(state=state, applied_sequence=sequence, lock=LockNotice())
        return Peer(id=str(sequence), name="", address="", votes=votes, notice=notice)

    unable = [peer(8, votes=False), peer(9, DatabaseState.CLONING)]
    assert best_follower(unable) is None
    assert best_follower([peer(3), *unable, peer(5)]) == peer(5).notice
