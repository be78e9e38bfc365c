"""This module skips the bulk of a result set: its metadata, which rarely changes, and runs of rows.

This is on a proxy's hot path: packets are read in place, and compared or counted many at a time.
"""

import struct

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD

read_start = struct.Struct("<IB").unpack_from
"""This reads a packet's header, whose top byte is the sequence number, and the first payload byte.

One call costs less than assembling the length from three bytes, and it runs for each packet.
"""
read_eof = struct.Struct("<IBHH").unpack_from
"""This reads an EOF packet together with its header."""

_RUN_ROWS = 8
"""The search for a run of equal-length rows starts only if the row this far ahead seems to match."""
MAX_HEAD_BYTES = 8192
"""The metadata packets of a result set are cached up to this size, which is about 80 columns of an ORM."""


class ResultHead:
    """This cache holds the packets around the rows of a statement's last result, which nearly always repeat.

    Comparing the cached bytes costs much less than stepping over their packets, and is just as exact.

    Attributes:
        data: the packets before the rows; b"" if they are unknown.
        deprecates_eof: whether `data` and `end` come from a connection with CLIENT_DEPRECATE_EOF.
        columns: the column count in `data`.
        status: the server status flags after `data`.
        warnings: the warning count after `data`.
        end: the last packet of a response that was a single one-row result; b"" if it is unknown.
        end_status: the server status flags in `end`.
        end_warnings: the warning count in `end`.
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
        """Cache the last packet of a complete response, if the response was the cached metadata and one row.

        Args:
            data: the buffer that holds the response.
            start: the offset at which the response begins.
            end: the offset at which the response ends.
            status: the server status flags in the last packet.
            warnings: the warning count in the last packet.
        """
        row = start + len(self.data)
        if row + 4 >= end or not data.startswith(self.data, start):
            return
        last = row + 4 + (read_start(data, row)[0] & 0xFFFFFF)
        if last + 4 < end and last + 4 + (read_start(data, last)[0] & 0xFFFFFF) == end:
            self.end, self.end_status, self.end_warnings = bytes(data[last:end]), status, warnings


def rows_end(data: bytes | bytearray, pos: int, end: int) -> tuple[int, int]:
    """Step over ordinary row packets, and stop at a packet that is empty, full, or may end the result.

    Returns:
        The offset after the last row, which may lie beyond the data, and the number of rows.
    """
    rows = 0
    while pos + 4 < end:
        header, first = read_start(data, pos)
        length = header & 0xFFFFFF
        if first > 0xFD or not 0 < length < MAX_PACKET_PAYLOAD:
            break
        after = pos + 4 + length
        # Rows of one length often come in runs: numbers, dates, codes.
        last = after + (_RUN_ROWS - 1) * (length + 4)
        if last + 4 < end and data[pos] == data[after] == data[last]:
            run = _run_of_rows(data, pos, end, length + 4)
            after = pos + run * (length + 4)
            rows += run - 1
        pos = after
        rows += 1
    return pos, rows


def _run_of_rows(data: bytes | bytearray, pos: int, end: int, step: int) -> int:
    """Count the consecutive rows of the same length, including the first.

    Args:
        data: a buffer with a whole row at `pos`.
        pos: the offset of the first row.
        end: the offset at which the data ends.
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
