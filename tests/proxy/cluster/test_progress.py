"""How far log and MariaDB are, in memory that the node's proxies share."""

import os

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.shared_numbers import TERMS, SharedNumbers, shared_memory


def _node_and_worker() -> tuple[Progress, Progress]:
    descriptor = shared_memory(2)
    pair = Progress(SharedNumbers(descriptor)), Progress(SharedNumbers(descriptor), 1)
    os.close(descriptor)
    return pair


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 1000)), min_size=1))
def test_a_commit_counts_only_in_the_term_that_saw_it(steps: list[tuple[int, int]]) -> None:
    node, worker = _node_and_worker()
    term, seen = 1, dict[int, int]()
    for newer, committed in steps:
        term += newer
        node.note(term=term, committed=committed, applied=committed // 2)
        seen[term] = max(seen.get(term, 0), committed)
        assert (worker.committed_sequence, worker.applied_sequence) == (committed, committed // 2)
    for term, newest in seen.items():
        assert worker.is_committed(newest, term)
        assert not worker.is_committed(newest + 1, term)


def test_a_term_does_not_inherit_the_numbers_of_the_one_whose_place_it_takes() -> None:
    node, worker = _node_and_worker()
    node.note(term=3, committed=100, applied=0)
    node.note(term=3 + TERMS, committed=5, applied=0)
    assert worker.is_committed(5, 3 + TERMS)
    assert not worker.is_committed(6, 3 + TERMS)


def test_node_sees_which_process_waits_until_it_ended() -> None:
    node, worker = _node_and_worker()
    assert not node.is_awaited()
    worker.begin_waiting()
    worker.begin_waiting()
    worker.end_waiting()
    assert node.is_awaited()
    assert (node.is_awaited(0), node.is_awaited(1)) == (False, True)
    worker.end_waiting()
    assert not node.is_awaited()


def test_what_a_killed_process_waited_for_is_forgotten_by_its_successor() -> None:
    descriptor = shared_memory(2)
    node, killed = Progress(SharedNumbers(descriptor)), Progress(SharedNumbers(descriptor), 1)
    killed.begin_waiting()
    Progress(SharedNumbers(descriptor), 1)
    os.close(descriptor)
    assert not node.is_awaited()


def test_what_a_client_was_told_is_known_before_the_log_here_has_it() -> None:
    numbers = SharedNumbers()
    progress = Progress(numbers)
    progress.note(term=1, committed=5, applied=5)
    assert progress.known_sequence == 5
    numbers.acknowledged[0] = 7
    assert (progress.known_sequence, progress.committed_sequence) == (7, 5)


def test_node_sees_clients_and_waiting_tasks_of_any_process() -> None:
    descriptor = shared_memory(2)
    numbers = SharedNumbers(descriptor)
    node, worker = Progress(numbers), Progress(SharedNumbers(descriptor), 1)
    os.close(descriptor)
    assert not node.has_clients()
    assert not node.is_awaited()
    numbers.clients[1] = 1
    assert node.has_clients()
    numbers.clients[1] = 0
    worker.begin_waiting()
    assert node.is_awaited()


def test_received_groups_count_only_for_the_term_of_the_last_entry():
    progress = Progress()
    progress.note(term=7, committed=10, applied=10)
    progress.note_logged(12, 7)
    assert (progress.logged_sequence(7), progress.logged_sequence(8)) == (12, 10)
    progress.note(term=7, committed=13, applied=10)
    assert progress.logged_sequence(7) == 13
