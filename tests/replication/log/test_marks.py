"""Marks of sequences survive their events, and damaged events are an error."""

from contextlib import suppress

from hypothesis import example, given
from hypothesis import strategies as st

from wolfscale.mysql.binlog.dump import PART_BYTES
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.marks import Mark, holds_marks, marks_events, parse_marks

NUMBERS = st.integers(-(1 << 70), 1 << 70)
NAMES = st.builds(TableName, st.text(max_size=64), st.text(max_size=64))
MARKS = st.dictionaries(NAMES, st.none() | st.builds(Mark, cycle=NUMBERS, value=NUMBERS, reserved=NUMBERS))


@given(MARKS)
@example({TableName("\x01" * 64, f"{number:\x01>64}"): None for number in range(1000)})
def test_marks_are_read_back_from_events_that_a_dump_does_not_split(marks) -> None:
    events = marks_events(marks)
    assert parse_marks(events) == marks
    assert all(holds_marks(event) and len(event) < PART_BYTES for event in whole_events([events]))


@given(MARKS, st.integers(0, 200), st.binary(max_size=9))
def test_damaged_events_give_marks_or_a_binlog_error(marks, at, damage) -> None:
    events = marks_events(marks)
    with suppress(BinlogError):
        assert isinstance(parse_marks(events[:at] + damage + events[at + len(damage) :]), dict)
