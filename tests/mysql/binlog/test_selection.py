"""What a reader gets of a group's events, wherever its slices are cut."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.mysql.binlog.binlog_samples import gtid_event, query_event, rows_event, xid_event
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import query_text
from wolfscale.mysql.binlog.header import EventType, build_event, check_checksum, parse_header
from wolfscale.mysql.binlog.selection import select_events

EVENTS = st.lists(
    st.integers(0, 80).map(rows_event)
    | st.binary(max_size=80).map(lambda text: build_event(EventType.ANNOTATE_ROWS, text, server_id=7))
)


def cut(data, size):
    return [memoryview(data)[at : at + size] for at in range(0, len(data), size)]


@given(EVENTS, st.integers(1, 200), st.booleans(), st.integers(0, 3))
def test_selection_leaves_out_skipped_events_and_unwanted_annotations(between, size, annotations, skip):
    events = [gtid_event(1, 0x0C), *between, xid_event(9)]
    wanted = [event for event in events[skip:] if annotations or event[4] != EventType.ANNOTATE_ROWS]
    selected = select_events(cut(b"".join(events), size), annotations=annotations, gtids=True, skip=skip)
    assert b"".join(selected) == b"".join(wanted)


@given(st.integers(1, 80))
def test_reader_without_gtids_gets_begin_before_a_transaction_and_nothing_before_ddl(size):
    gtid = build_event(EventType.GTID, gtid_event(1, 0x0C)[19:-4], server_id=7, timestamp=5, end_position=342)
    data = b"".join(select_events(cut(gtid + xid_event(9), size), annotations=False, gtids=False))
    header = parse_header(data)
    check_checksum(data[: header.length])
    assert (header.type, header.server_id, header.timestamp, header.end_position) == (2, 7, 5, 342)
    assert query_text(data, header.length - 4) == b"BEGIN"
    assert data[header.length :] == xid_event(9)
    ddl = query_event(b"DROP TABLE t")
    assert (
        b"".join(select_events(cut(gtid_event(2, 0x29) + ddl, size), annotations=False, gtids=False)) == ddl
    )


@given(st.integers(0, 120), st.integers(1, 255), st.integers(1, 50))
def test_damaged_events_pass_unchanged_or_are_refused(at, change, size):
    data = bytearray(gtid_event(1, 0x0C) + rows_event(25) + xid_event(9))
    data[at] ^= change
    try:
        selected = b"".join(select_events(cut(bytes(data), size), annotations=True, gtids=True))
    except BinlogError:
        return
    assert selected == data


def test_group_that_ends_within_an_event_is_refused():
    with pytest.raises(BinlogError, match="middle of an event"):
        list(select_events([rows_event(50)[:-1]], annotations=True, gtids=True))
