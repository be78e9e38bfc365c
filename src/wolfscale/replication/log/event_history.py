"""This module finds in the log what decides which scheduled events a new primary enables."""

import time

from wolfscale.mysql.binlog.event_statements import EventChange, event_change
from wolfscale.mysql.binlog.events import is_statement
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.binlog.query import parse_query
from wolfscale.replication.log.fragments import Fragment, decode_fragment
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog

MAX_CLOCK_LEAD_SECONDS = 60
"""A commit whose time lies further ahead of this machine's clock is of a session that has set `timestamp`."""
_READ_BYTES = 1 << 18


class EventHistory:
    """A history collects facts from complete groups, which it must be given in the order of the log.

    Attributes:
        changes: the statements about events, by GTID sequence number.
        first_sequence: the GTID sequence number of the first group; 0 without any.
        latest_time: the latest time at which a group's last statement began, in seconds since 1970. An event
            that was due later has committed nothing in these groups.
    """

    def __init__(self) -> None:
        self.changes: dict[int, EventChange] = {}
        self.first_sequence = 0
        self.latest_time = 0
        self._first: Fragment | None = None

    def take(self, data: bytes) -> Fragment:
        """Note a log entry of the kind `EVENTS`, and return its fragment; a group's middle may be omitted."""
        fragment = decode_fragment(data, decompress=False)
        if fragment.number == 0:
            self._first = fragment
        if fragment.is_last and self._first is not None and self._first.gtid == fragment.gtid:
            self._note(self._first)
        return fragment

    def read(self, log: ReplicatedLog, first: int, last: int) -> None:
        """Note the groups in a range of committed entries, as far as the log still has them."""
        index = max(first, log.first_index)
        while index <= last:
            for entry in log.read(index, last, _READ_BYTES):
                index = entry.index + 1
                if entry.kind == EVENTS and not (fragment := self.take(entry.data)).is_last:
                    end = log.find_sequence(fragment.gtid.sequence) or 0
                    # The next leader reuses the sequence number of a group whose end never came.
                    if index < end <= last and log.term_at(end) == entry.term:
                        index = end
                        break

    def read_group(self, log: ReplicatedLog, last: int) -> None:
        """Note the group that ends with a committed entry."""
        first = last
        while first > log.first_index:
            [entry] = log.read(first, first, 1)
            back = decode_fragment(entry.data, decompress=False).number if entry.kind == EVENTS else 1
            if not back:
                break
            first -= back
        self.read(log, first, last)

    def _note(self, first: Fragment) -> None:
        sequence, began = first.gtid.sequence, parse_header(first.body).timestamp
        self.first_sequence = self.first_sequence or sequence
        if self.latest_time < began <= time.time() + MAX_CLOCK_LEAD_SECONDS:
            self.latest_time = began
        if is_statement(first.flags2) and (change := _change_in(first.body)) is not None:
            self.changes[sequence] = change


def _change_in(events: bytes | memoryview) -> EventChange | None:
    """Read the first statement of a group's first slice, which may hold only the statement's beginning."""
    start = 0
    while start + HEADER_BYTES <= len(events):
        header = parse_header(events[start:])
        if header.type == EventType.QUERY:
            return event_change(parse_query(bytes(events[start : start + header.length - CHECKSUM_BYTES])))
        start += header.length
    return None
