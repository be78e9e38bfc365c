"""The walk over small transactions gives what decoder and assembler give, whatever comes, cut anywhere."""

import itertools
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.mysql.binlog.binlog_samples import (
    gtid_event,
    packets,
    query_event,
    recorded_events,
    rows_event,
    transaction,
    xid_event,
)
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.events import build_heartbeat, build_rotate
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.groups import SLICE_BYTES, GroupAssembler
from wolfscale.mysql.binlog.header import build_event
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.primary_dump import SMALL_BYTES, Checkpoint, PrimaryDump
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import Eof, build_eof, build_error

START = packets([build_format_description(BinlogFormat(server_version="10.11.6-MariaDB"), server_id=7)])
LATE = (1 << 32) - 100

groups = st.one_of(
    st.builds(
        lambda number, sizes: transaction(number, *sizes), st.integers(1, 9), st.lists(st.integers(0, 40))
    ),
    st.sampled_from(
        [
            transaction(1, 10, SMALL_BYTES // 2, SMALL_BYTES // 2),
            transaction(2, SMALL_BYTES + 1),
            transaction(3, 5, flags2=0x08),
            [gtid_event(4, 0x29), query_event(b"DROP TABLE t")],
            [gtid_event(5, 0x0C), rows_event(5), query_event(b"SAVEPOINT a"), xid_event(9)],
            [
                build_event(162, gtid_event(6, 0x0C)[19:-4], server_id=7, end_position=LATE),
                *transaction(6, 99)[1:],
            ],
            [build_event(162, b"short", server_id=7), xid_event(9)],
            [build_rotate("bin.000002", server_id=7)],
            [build_heartbeat("bin.000002", server_id=7, end_position=4)],
            [
                gtid_event(7, 0x0C),
                build_event(160, b"DELETE FROM t WHERE id = 7", server_id=7),
                rows_event(5),
                xid_event(9),
            ],
            transaction(7, 5)[:-1],
            transaction(8, 5)[1:],
        ]
    ),
)


class TheLongWay:
    def __init__(self):
        self.decoder, self.assembler = DumpDecoder(), GroupAssembler(text=LoggedText())

    def feed(self, data):
        return [
            piece
            for part in self.decoder.feed(data)
            for piece in self.assembler.receive(
                part.data, first=part.first, last=part.last, acknowledge=part.acknowledge
            )
        ]


def outcome(reader, chunks):
    slices = []
    try:
        for chunk in (START, *chunks):
            slices += reader.feed(chunk)
    except WolfScaleError:
        return "refused"
    return [piece for piece in slices if not isinstance(piece, Checkpoint)], reader.decoder.ended


def cut(data, sizes):
    at = 0
    for size in itertools.cycle(sizes):
        if at >= len(data):
            return
        yield data[at : at + size]
        at += size


@given(
    groups=st.lists(groups, max_size=5),
    flags=st.lists(st.sampled_from([0, 0, 0, 0, 0, 1, 2]), min_size=1),
    sizes=st.lists(st.sampled_from([1, 7, 19, 20, 200, 5000, 1 << 20]), min_size=1),
    damage=st.none() | st.tuples(st.integers(0, 400), st.integers(1, 255)),
)
def test_both_ways_agree(groups, flags, sizes, damage):
    events = [event for group in groups for event in group]
    data = bytearray(packets(events, flags=list(itertools.islice(itertools.cycle(flags), len(events)))))
    if damage is not None and damage[0] < len(data):
        data[damage[0]] ^= damage[1]
    chunks = list(cut(bytes(data) + packet(build_eof(Eof()), 0), [*sizes, 3000]))
    assert outcome(PrimaryDump(LoggedText()), chunks) == outcome(TheLongWay(), chunks)


def test_recorded_groups_come_out_alike_one_event_at_a_time():
    chunks = [packets([event]) for event in recorded_events()]
    assert outcome(PrimaryDump(LoggedText()), chunks) == outcome(TheLongWay(), chunks) != "refused"


def test_small_transactions_never_reach_the_assembler_wherever_they_are_cut(monkeypatch):
    data = packets([*transaction(1, 10, 20), *transaction(2, 30)], flags=[0, 0, 0, 0, 0, 0, 1])
    for at in range(len(data)):
        reader = PrimaryDump(LoggedText())
        reader.feed(START)
        monkeypatch.setattr(reader, "assembler", type("Named", (), {"file": "bin.000001"}))
        slices = reader.feed(data[:at]) + reader.feed(data[at:])
        assert [(piece.gtid.sequence, piece.end.acknowledge) for piece in slices] == [(1, False), (2, True)]


@pytest.mark.parametrize("size", [5000, 200_000, 3 << 20])
def test_large_group_has_the_same_slices_and_few_of_its_events_reach_the_assembler(monkeypatch, size):
    events = transaction(1, *[8000] * 500, 300_000, 8000)
    chunks = list(cut(packets(events), [SMALL_BYTES + 1, *[size] * 1000]))
    reader = PrimaryDump(LoggedText())
    monkeypatch.setattr(reader.assembler, "receive", receive := Mock(wraps=reader.assembler.receive))
    slices, _ = found = outcome(reader, chunks)
    assert found == outcome(TheLongWay(), chunks)
    assert b"".join(piece.data for piece in slices) == b"".join(events)
    assert {len(piece.data) for piece in slices[:-1]} == {SLICE_BYTES}
    assert receive.call_count < 60


def test_large_group_with_any_byte_of_a_row_packet_changed_comes_out_alike():
    events = transaction(1, SMALL_BYTES, 10, 10, 10)
    beginning, rest = packets(events[:-4]), packets(events[-4:])
    outcomes = []
    for at in range(len(rest)):
        chunks = [beginning, rest[:at] + bytes([rest[at] ^ 1]) + rest[at + 1 :]]
        outcomes.append(outcome(PrimaryDump(LoggedText()), chunks))
        assert outcomes[-1] == outcome(TheLongWay(), chunks)
    assert outcomes.count("refused") >= sum(map(len, events[-4:]))


def test_checkpoint_comes_in_its_place_between_groups():
    checkpoint = build_event(161, b"", server_id=7, end_position=1052)
    events = [build_rotate("bin.000002", server_id=7), *transaction(1, 5), checkpoint, *transaction(2, 5)]
    first, between, second = PrimaryDump(LoggedText()).feed(START + packets(events))
    assert (first.gtid.sequence, second.gtid.sequence) == (1, 2)
    assert between == Checkpoint(file="bin.000002", end_position=1052)


def test_short_error_in_the_middle_of_a_transaction_is_raised_at_once():
    reader = PrimaryDump(LoggedText())
    reader.feed(START)
    with pytest.raises(ServerError):
        reader.feed(packets(transaction(1, 5)[:-1]) + packet(build_error(1053, "08S01", ""), 3))
