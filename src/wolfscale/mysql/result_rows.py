"""What most of a result's bytes are: a head that is nearly always the same, and runs of rows.

This is on a proxy's hot path: packets are read in place, and compared or counted many at a time.
"""

import struct

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD

read_start = struct.Struct("<IB").unpack_from
"""A packet's header, whose upper byte is the packet's number, and its payload's first byte.

One call costs less than putting the length together from three bytes, and this runs for each packet."""
read_eof = struct.Struct("<IBHH").unpack_from
"""An EOF packet with its header."""

_RUN_ROWS = 8
"""Rows ahead at which one of the same length is looked for before a run of them is."""
MAX_HEAD_BYTES = 2048
"""A longer head of a result is not kept."""


class ResultHead:
    """What stood around the rows of a statement's last results: nearly always the same again.

    Comparing it costs much less than stepping over its packets, and is as exact.

    Attributes:
        data: the packets before the rows; b"" where none are known.
        deprecates_eof: whether they, and `end`, are of a connection on which EOF is deprecated.
        columns: what they say.
        status: likewise.
        warnings: likewise.
        end: the packet that ended a response which was one result of one row; b"" where none is known.
        end_status: what it says.
        end_warnings: likewise.
    """

    __slots__ = (
        "columns",
        "data",
        "deprecates_eof",
        "end",
        "end_status",
        "end_warnings",
        "status",
        "warnings",
    )

    def __init__(self) -> None:
        self.data = self.end = b""
        self.deprecates_eof = False
        self.columns = self.status = self.warnings = self.end_status = self.end_warnings = 0

    def remember_end(self, data: bytes | bytearray, start: int, end: int, status: int, warnings: int) -> None:
        """Keep the packet that ended a whole response, if that was one row with this head.

        Args:
            data: has the response.
            start: where it begins.
            end: where it ends.
            status: what its last packet says.
            warnings: likewise.
        """
        row = start + len(self.data)
        if row + 4 >= end or not data.startswith(self.data, start):
            return
        last = row + 4 + (read_start(data, row)[0] & 0xFFFFFF)
        if last + 4 < end and last + 4 + (read_start(data, last)[0] & 0xFFFFFF) == end:
            self.end, self.end_status, self.end_warnings = bytes(data[last:end]), status, warnings


def rows_end(data: bytes | bytearray, pos: int, end: int) -> int:
    """Step over plain rows.

    Returns:
        The offset behind the last one, which may be behind the data; `pos` if there is none.
    """
    while pos + 4 < end:
        header, first = read_start(data, pos)
        length = header & 0xFFFFFF
        if first > 0xFD or not 0 < length < MAX_PACKET_PAYLOAD:
            break
        after = pos + 4 + length
        # Rows of one length often come in runs: numbers, dates, codes.
        last = after + (_RUN_ROWS - 1) * (length + 4)
        if last + 4 < end and data[pos] == data[after] == data[last]:
            after = pos + _run_of_rows(data, pos, end, length + 4) * (length + 4)
        pos = after
    return pos


def _run_of_rows(data: bytes | bytearray, pos: int, end: int, step: int) -> int:
    """How many rows of the same length follow one another, the first one included.

    Args:
        data: has a whole row at `pos`.
        pos: where the first begins.
        end: where the data end.
        step: a row's length with its header.
    """
    end = pos + (end - pos) // step * step
    for offset in (0, 1, 2):
        lengths = data[pos + offset : end : step]
        others = lengths.lstrip(lengths[:1])
        if others:
            end -= len(others) * step
    firsts = data[pos + 4 : end : step]
    for other in (0xFE, 0xFF):
        if other in firsts:
            firsts = firsts[: firsts.index(other)]
    return len(firsts)
