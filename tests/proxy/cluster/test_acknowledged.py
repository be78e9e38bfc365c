"""The memory in which a proxy's processes tell one another what their clients were told."""

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers, shared_memory
from wolfscale.proxy.routing import Wait, wait_for_replica

SEQUENCES = st.integers(0, (1 << 63) - 1)


@given(st.lists(st.tuples(st.integers(0, 3), SEQUENCES)))
def test_every_process_sees_the_newest_of_all(noted: list[tuple[int, int]]) -> None:
    descriptor = shared_memory(4)
    processes = [Acknowledged(SharedNumbers(descriptor), place) for place in range(4)]
    os.close(descriptor)
    newest = 0
    for place, sequence in noted:
        processes[place].note(sequence)
        newest = max(newest, sequence)
        assert {process.newest() for process in processes} == {newest}


def test_another_process_sees_what_was_noted() -> None:
    descriptor = shared_memory(2)
    here = Acknowledged(SharedNumbers(descriptor), 0)
    child = os.fork()
    if not child:
        Acknowledged(SharedNumbers(descriptor), 1).note(42)
        os._exit(0)
    os.close(descriptor)
    assert os.waitpid(child, 0) == (child, 0)
    assert here.newest() == 42


def test_a_process_takes_back_its_own_only() -> None:
    descriptor = shared_memory(2)
    one, other = Acknowledged(SharedNumbers(descriptor), 0), Acknowledged(SharedNumbers(descriptor), 1)
    os.close(descriptor)
    one.note(7)
    other.note(9)
    one.lower(3)
    assert one.newest() == 9
    other.lower(4)
    assert one.newest() == 4
    other.lower(100)
    assert one.newest() == 4


def test_clients_of_all_processes_are_counted_but_of_those_that_ended() -> None:
    descriptor = shared_memory(2)
    one, other = Acknowledged(SharedNumbers(descriptor), 0), Acknowledged(SharedNumbers(descriptor), 1)
    one.count_clients(3)
    other.count_clients(4)
    assert (one.clients, other.clients) == (7, 7)
    one.note(9)
    again = Acknowledged(SharedNumbers(descriptor), 1)
    os.close(descriptor)
    assert (again.clients, again.newest()) == (3, 9)


@pytest.mark.parametrize(
    ("clients", "expected"),
    [
        ((50,), [False]),
        ((1, 0), [False, False]),
        ((2, 0, 1), [True, False, False]),
        ((91, 80), [False, False]),
    ],
)
def test_worker_has_more_than_its_share_only_beside_one_with_clearly_fewer(
    clients: tuple[int, ...], expected: list[bool]
) -> None:
    descriptor = shared_memory(1 + len(clients))
    workers = [Acknowledged(SharedNumbers(descriptor), 1 + number) for number in range(len(clients))]
    os.close(descriptor)
    for worker, count in zip(workers, clients, strict=True):
        worker.count_clients(count)
    assert [worker.has_more_than_its_share() for worker in workers] == expected


@pytest.mark.parametrize("level", Level)
def test_only_node_and_cluster_wait_for_other_sessions_writes(level: Level) -> None:
    acknowledged = Acknowledged()
    writer, reader = SessionConsistency(level, acknowledged), SessionConsistency(level, acknowledged)
    writer.on_written(5)
    assert (writer.bound, reader.bound) == (5, 5 if level in (Level.NODE, Level.CLUSTER) else 0)
    assert wait_for_replica(reader, 4) is (
        Wait.APPLY if level in (Level.NODE, Level.CLUSTER) else Wait.NOTHING
    )
    reader.hint = Level.NODE
    assert reader.bound == 5
    assert wait_for_replica(reader, 4) is Wait.APPLY
    assert wait_for_replica(reader, 5) is Wait.NOTHING


def test_a_cluster_that_is_gone_holds_no_reads_back() -> None:
    consistency = SessionConsistency()
    consistency.on_written(50)
    fresh = SessionConsistency(acknowledged=consistency._acknowledged)
    fresh.on_never_applied(committed_sequence=60)
    assert fresh.bound == 50
    fresh.on_never_applied(committed_sequence=3)
    assert fresh.bound == 3
