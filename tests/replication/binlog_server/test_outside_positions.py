"""Outside readers that go by file and position, and the files that every reader is told of."""

from functools import partial

import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from tests.support.replication.written_binlog import WrittenBinlog, dump_of
from wolfscale.mysql.binlog.events import parse_gtid_list, parse_rotate
from wolfscale.mysql.binlog.header import HEADER_POSITIONS, EventType, parse_header
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.binlog_server.files import PrimaryFiles
from wolfscale.replication.log.file_names import file_name, file_number, first_file
from wolfscale.replication.log.file_positions import FilePosition

OF_FILES = (EventType.ROTATE, EventType.FORMAT_DESCRIPTION, EventType.GTID_LIST, EventType.BINLOG_CHECKPOINT)

STEPS = st.lists(
    st.sampled_from([WrittenBinlog.promote, WrittenBinlog.rotate, WrittenBinlog.checkpoint])
    | st.lists(st.integers(0, 250), max_size=2).map(lambda sizes: lambda binlog: binlog.commit(*sizes)),
    max_size=8,
)


def written(steps):
    binlog = WrittenBinlog()
    for step in steps:
        step(binlog)
    return binlog


def of_groups(events):
    return [event for event in events if parse_header(event).type not in OF_FILES]


def positions(events):
    """What a reader takes for its position after each event."""
    found = []
    for event in events:
        header = parse_header(event)
        if header.type == EventType.ROTATE:
            found.append((parse_rotate(event), int.from_bytes(event[19:27], "little")))
        elif header.end_position:
            found.append((found[-1][0], header.end_position))
    return found


async def refusal_of(binlog, **request):
    with pytest.raises(ServerError) as raised:
        await dump_of(binlog.log, **request)
    assert raised.value.errno == 1236
    return raised.value.message


def run(function):
    return trio.run(function, clock=trio.testing.MockClock(autojump_threshold=0))


@given(STEPS)
def test_every_boundary_gives_what_follows_it_and_its_neighbours_are_refused(steps):
    binlog = written(steps)

    async def check():
        for (file, offset), before in binlog.starts.items():
            events = await dump_of(binlog.log, file_position=(file, offset))
            assert positions(events)[0] == (file, offset)
            assert set(positions(events)) <= set(binlog.starts)
            assert of_groups(events) == binlog.events[before:]
            for other in (offset - 1, offset + 1):
                assert "no committed event" in await refusal_of(binlog, file_position=(file, other))

    run(check)


@given(STEPS)
def test_positions_in_a_dump_rise_and_each_can_be_started_from(steps):
    binlog = written(steps)

    async def check():
        seen = positions(await dump_of(binlog.log))
        assert seen == sorted(seen)
        assert set(seen) <= set(binlog.starts)

    run(check)


@given(st.text(max_size=40) | st.integers(0, 1 << 32).map(file_name), st.integers(0, (1 << 32) - 1))
def test_any_other_file_and_position_is_refused(name, offset):
    binlog = WrittenBinlog()
    if (name, offset) not in binlog.starts:
        assert f":{offset}" in run(partial(refusal_of, binlog, file_position=(name, offset)))


@given(st.integers(1, 5_000_000), st.integers(0, 100_000), st.integers(1, 5))
def test_next_primary_begins_after_all_files_however_names_are_compared(term, files, elections):
    newest = first_file(term) + files
    following = first_file(term + elections, newest)
    assert newest + 100 < following < 1 << 31
    assert file_name(newest) < file_name(following)
    assert file_number(file_name(following)) == following


async def test_each_term_begins_with_a_rotate_event_that_has_a_time_also_if_release_0_1_0_wrote_it():
    binlog = WrittenBinlog()
    for _ in range(2):
        binlog.promote("binlog-000002.000002")
    binlog.rotate()
    binlog.commit(5)
    binlog.promote()
    events = await dump_of(binlog.log)
    timed = [e for e in events if parse_header(e).type == EventType.ROTATE and parse_header(e).timestamp]
    assert [parse_rotate(event)[-4:] for event in timed] == ["2002", "3002", "3003", "4000"]
    assert positions(events) == sorted(positions(events))
    assert of_groups(events) == binlog.events


async def test_position_that_release_0_1_0_wrote_is_refused_under_both_names():
    binlog = WrittenBinlog()
    binlog.promote("binlog-000002.000002")
    reported = binlog.position
    binlog.commit(5)
    labelled = positions(await dump_of(binlog.log))[-1]
    for position in (reported, labelled):
        assert "release 0.1.0" in await refusal_of(binlog, file_position=position)


async def test_position_in_what_a_leader_never_committed_is_refused():
    binlog = WrittenBinlog()
    kept = binlog.position
    *logged, _last = binlog.write(300)
    for data in logged:
        binlog.log.append(data, term=binlog.term)
    lost, gtid, before = binlog.position, binlog.gtid, len(binlog.events)
    binlog.sequence -= 1
    binlog.promote()
    binlog.commit(300)
    assert "no committed event" in await refusal_of(binlog, file_position=lost, leader_position=str(gtid))
    assert of_groups(await dump_of(binlog.log, file_position=kept)) == binlog.events[before:]


async def test_position_before_what_the_log_keeps_is_refused():
    binlog = WrittenBinlog()
    dropped = binlog.position
    binlog.commit(300)
    oldest, before = binlog.position, len(binlog.events)
    binlog.log.purge(binlog.log.last_index - 1)
    binlog.commit(5)
    for position in ((binlog.file, 4), dropped):
        assert "no longer has" in await refusal_of(binlog, file_position=position)
    assert of_groups(await dump_of(binlog.log, file_position=oldest)) == binlog.events[before:]


@pytest.mark.autojump
@pytest.mark.parametrize("by_file", [True, False])
async def test_node_that_lags_waits_for_what_the_leader_had_written(by_file):
    binlog = WrittenBinlog()
    fragments = binlog.write(5)
    start = {"file_position": binlog.position} if by_file else {"position": str(binlog.gtid)}
    fragments += binlog.write(6)

    async def catch_up():
        for data in fragments:
            await trio.sleep(60)
            binlog.log.append(data, term=binlog.term)
            binlog.log.commit()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(catch_up)
        events = await dump_of(binlog.log, leader_position=str(binlog.gtid), **start)
    assert of_groups(events) == binlog.events[-3:]


async def test_position_is_found_by_reading_few_entries(monkeypatch):
    binlog = WrittenBinlog()
    binlog.commit(500_000)
    for _ in range(5000):
        binlog.commit()
    wanted = binlog.position
    binlog.commit(7)
    read, counts = binlog.log.read, []

    def counting(*arguments):
        entries = read(*arguments)
        counts.append(len(entries))
        return entries

    monkeypatch.setattr(binlog.log, "read", counting)
    assert of_groups(await dump_of(binlog.log, file_position=wanted)) == binlog.events[-3:]
    assert sum(counts) < 100


async def test_position_in_a_file_beyond_4_gib_is_taken_only_if_it_names_one_place():
    binlog = WrittenBinlog()
    early = binlog.position
    binlog.offset = HEADER_POSITIONS - 50
    binlog.checkpoint()
    binlog.commit(early[1] - 2 - 42 - 23 - 31)
    assert binlog.offset == early[1] + HEADER_POSITIONS
    binlog.commit(5)
    wrapped = binlog.file, binlog.offset - 31 - HEADER_POSITIONS
    assert of_groups(await dump_of(binlog.log, file_position=wrapped)) == binlog.events[-1:]
    assert "several places" in await refusal_of(binlog, file_position=early)


def test_heartbeat_has_the_position_and_is_left_out_where_that_does_not_fit():
    file = first_file(3)
    assert parse_header(PrimaryFiles(FilePosition(file, 700)).heartbeat()).end_position == 700
    assert not PrimaryFiles(FilePosition(file, HEADER_POSITIONS + 700)).heartbeat()


async def test_position_with_a_gtid_for_each_server_id_starts_after_the_newest():
    binlog = WrittenBinlog()
    for _ in range(10):
        binlog.promote()
    events = await dump_of(binlog.log, position="0-1-1,0-10-10,0-9-9")
    assert [str(gtid) for gtid in parse_gtid_list(events[2])] == ["0-10-10"]
    assert of_groups(events) == binlog.events[-3:]
    for position, why in (("0-1-5,0-2-2", "cannot have both"), ("0-2-2,1-1-1", "other domains")):
        assert why in await refusal_of(binlog, position=position)
