"""Padding gives mariadb-binlog the lengths of the primary's file, and never more."""

import pytest

from wolfscale.mysql.binlog.header import HEADER_POSITIONS, EventType, build_event
from wolfscale.replication.binlog_server.event_lengths import Padding

KEPT = b"INSERT INTO t VALUES ("
TYPES = (EventType.GTID, EventType.ANNOTATE_ROWS, EventType.TABLE_MAP, EventType.WRITE_ROWS, EventType.XID)


def group(begin, *, written, logged, has_ends):
    """Return a transaction with the text `logged`, and the positions that it had with the text `written`."""
    events, end = [], begin
    for kind in TYPES:
        bodies = (written, logged) if kind == EventType.ANNOTATE_ROWS else (bytes(19), bytes(19))
        end += len(build_event(kind, bodies[0], server_id=1))
        shown = end % HEADER_POSITIONS if has_ends or kind in (EventType.GTID, EventType.XID) else 0
        events.append(build_event(kind, bodies[1], server_id=1, end_position=shown))
    return b"".join(events)


@pytest.mark.parametrize("begin", [300, HEADER_POSITIONS - 50])
def test_text_that_was_cut_gets_its_length_back(begin):
    logged = group(begin, written=KEPT + b"12345)", logged=KEPT, has_ends=True)
    padded = b"".join(Padding().padded([logged]))
    assert padded == group(begin, written=KEPT + b"12345)", logged=KEPT + b" " * 6, has_ends=True)


def test_events_without_an_end_position_stay_as_they_are():
    # Taking 0 for a position would add nearly 4 GiB from an early offset, but only little from this one.
    logged = group(HEADER_POSITIONS - 200, written=KEPT, logged=KEPT, has_ends=False)
    assert b"".join(Padding().padded([logged])) == logged
