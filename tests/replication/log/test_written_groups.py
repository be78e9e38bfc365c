"""What a connection has committed, as the log tells it once another term has begun."""

import pytest
import trio
import trio.testing

from tests.support.replication.logged_groups import append_events, append_group, events, marker
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.replication.log.group_writers import Writer
from wolfscale.replication.log.written_groups import MAX_EVENTS, groups_written

NOOP = 0


def begin_term(log: MemoryLog, term: int) -> None:
    log.append(b"", term=term, kind=NOOP)
    log.commit()


async def ask(
    log: MemoryLog, *, thread: int, after: int = 0, term: int = 7, definition: bool = False
) -> list[int] | None:
    found = await groups_written(log, Writer(thread_id=thread, definition=definition), term=term, after=after)
    return found if found is None else [group.sequence for group in found]


async def test_groups_of_a_connection_are_found_between_all_others() -> None:
    log = MemoryLog()
    append_group(log, 1, term=6, thread=30)
    for sequence, thread in ((2, 30), (3, 31), (4, 30), (6, 32)):
        append_group(log, sequence, 10, thread=thread, transactional=sequence != 2)
    begin_term(log, 8)
    append_group(log, 7, term=8, thread=31)
    log.commit()
    assert await ask(log, thread=30) == [2, 4]
    assert await ask(log, thread=30, after=2) == [4]
    assert await ask(log, thread=30, after=4) == []
    assert await ask(log, thread=31) == [3]
    assert await ask(log, thread=30, term=6) == [1]
    assert await groups_written(log, Writer(thread_id=32), term=7, after=3) == [
        WrittenGroup(sequence=6, plain=True, events=b"".join(events(6, 10, thread=32)))
    ]


async def test_any_group_of_its_term_may_be_that_of_an_unknown_connection() -> None:
    log = MemoryLog()
    append_group(log, 1, thread=30)
    append_group(log, 2, thread=31)
    begin_term(log, 8)
    append_group(log, 3, term=8, thread=31)
    log.commit()
    assert await ask(log, thread=0, after=1) is None
    assert await ask(log, thread=0, after=2) == []


async def test_nothing_is_said_before_the_term_is_over() -> None:
    log = MemoryLog()
    append_group(log, 1, thread=30)
    log.commit()
    responses = []

    async def wait() -> None:
        responses.append(await ask(log, thread=30))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked()
        # The next leader's log has more of it, but a majority has not yet.
        append_group(log, 2, thread=30)
        log.append(b"", term=8, kind=NOOP)
        log.commit(2)
        await trio.testing.wait_all_tasks_blocked()
        assert not responses
        log.commit()
    assert responses == [[1, 2]]


@pytest.mark.parametrize("size", [MAX_EVENTS + 1, 5 << 20])
async def test_long_group_is_found_without_its_events(size: int) -> None:
    log = MemoryLog()
    append_group(log, 1, size, thread=30)
    begin_term(log, 8)
    [group] = await groups_written(log, Writer(thread_id=30), term=7, after=0) or []
    assert (group.sequence, group.events) == (1, b"")


async def test_log_of_a_server_that_names_no_connections_does_not_tell() -> None:
    log = MemoryLog()
    append_group(log, 1)
    begin_term(log, 8)
    assert await ask(log, thread=30) is None


@pytest.mark.parametrize(("size", "slice_bytes"), [(10, 1 << 20), (10, 40), (10, 97), (900_000, 1 << 20)])
async def test_commit_marker_names_the_connection_however_its_group_is_sliced(
    size: int, slice_bytes: int
) -> None:
    log = MemoryLog()
    append_group(log, 1)
    for sequence, thread in ((2, 30), (3, 31)):
        *rows, end = events(sequence, *[size] * 6)
        append_events(log, [*rows, marker(thread), end], slice_bytes=slice_bytes)
    begin_term(log, 8)
    assert await ask(log, thread=30, after=1) == [2]
    assert await ask(log, thread=32, after=1) == []
    assert await ask(log, thread=32) is None
    assert await groups_written(log, Writer(thread_id=32, marked=True), term=7, after=0) == []


async def test_ddl_is_found_in_the_log_of_any_server() -> None:
    log = MemoryLog()
    append_group(log, 1)
    append_group(log, 2, transactional=False)  # by connection 1
    append_group(log, 3)
    begin_term(log, 8)
    assert await ask(log, thread=1, definition=True) == [2]
    assert await ask(log, thread=30, definition=True) == []
    assert await ask(log, thread=1) is None


async def test_change_in_a_table_without_transactions_is_known_by_its_commit() -> None:
    log = MemoryLog()
    append_group(log, 1, 10, transactional=False)
    begin_term(log, 8)
    assert await ask(log, thread=30, definition=True) == []
    assert await ask(log, thread=1, definition=True) == [1]


async def test_log_whose_beginning_was_dropped_does_not_tell() -> None:
    log = MemoryLog()
    for sequence in (1, 2, 3):
        append_group(log, sequence, thread=30)
    begin_term(log, 8)
    log.purge(2)
    assert await ask(log, thread=30, after=1) is None
    assert await ask(log, thread=30, after=2) == [3]


async def test_nothing_follows_a_group_that_was_received_but_never_committed() -> None:
    log = MemoryLog()
    append_group(log, 1)
    begin_term(log, 8)
    assert await ask(log, thread=30, after=2) == []
    append_group(log, 2, term=8)
    log.commit()
    assert await ask(log, thread=30, after=2) == []
    assert await ask(log, thread=30, after=0) is None
