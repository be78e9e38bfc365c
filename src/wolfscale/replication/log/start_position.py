"""This module maps a replica's GTID position to the log index at which its binlog dump starts."""

import math

import trio

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.log.fragments import decode_fragment, sequence_of
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence

POSITION_ERRNO = Errno.MASTER_FATAL_ERROR_READING_BINLOG
"""A replica that receives ER_MASTER_FATAL_ERROR_READING_BINLOG stops and reports the error."""


_SCAN_BYTES = 1 << 20
_DATED_GROUPS = 32
"""A place in the log has the latest time among this many groups, since a long statement has an early one."""


async def find_start(
    log: ReplicatedLog,
    position: tuple[Gtid, ...],
    *,
    advice: str = "the node replaces this server's data by a clone",
) -> int:
    """Return the log index that follows a replica's GTID position.

    If the log has the position but does not know it to be committed, wait until it does: after a start, a
    node learns the commit index from its leader. Continuing after an entry that another leader then replaces
    would make the replica diverge unnoticed.

    Args:
        log: the replicated log.
        position: one GTID for each domain that the replica knows; empty if the replica has applied nothing.
        advice: the remedy that the error message gives if the log does not have the position.

    Raises:
        ServerError: 1236, the log does not have the position.
    """

    def unknown(why: str) -> ServerError:
        return ServerError(POSITION_ERRNO, "HY000", f"WolfScale: {why}; {advice}")

    if not position:
        if log.first_index > 1:
            raise unknown("the replica has no position, and the log no longer has everything from the start")
        return 1
    if len(position) > 1 or position[0].domain != 0:
        text = ",".join(str(gtid) for gtid in position)
        raise unknown(f"the position {text} has other domains than 0")
    gtid = position[0]
    index = log.find_sequence(gtid.sequence)
    if index is None:
        raise unknown(f"the log does not have {gtid}")
    await log.changes.wait_until(lambda: log.commit_index >= index)
    # Another leader may have replaced the entry during the wait.
    if log.find_sequence(gtid.sequence) != index or _gtid_at(log, index) != gtid:
        raise unknown(f"the log has another transaction in the place of {gtid}")
    return index + 1


def oldest_start(log: ReplicatedLog) -> tuple[tuple[Gtid, ...], int]:
    """Return the oldest GTID position from which the log is complete, and the log index that follows it."""
    if log.first_index == 1:
        return (), 1
    index = log.first_index
    while index <= log.commit_index:
        for entry in log.read(index, log.commit_index, _SCAN_BYTES):
            index = entry.index + 1
            if entry.kind == EVENTS and sequence_of(entry.data):
                return (decode_fragment(entry.data).gtid,), index
    raise ServerError(POSITION_ERRNO, "HY000", "WolfScale: the log has no transaction yet: try again")


async def start_before(log: ReplicatedLog, moment: float) -> tuple[tuple[Gtid, ...], int]:
    """Return a GTID position shortly before a Unix time, or else the oldest, and the index after it."""
    low = max((gtid.sequence for gtid in oldest_start(log)[0]), default=0)
    high = CommittedSequence(log).value
    while high - low > 2 * _DATED_GROUPS:
        middle = (low + high) // 2
        low, high = (middle, high) if await _time_after(log, middle) < moment else (low, middle)
    index = log.find_sequence(low) if low else None
    if index is None or (gtid := _gtid_at(log, index)) is None:
        return oldest_start(log)
    return (gtid,), index + 1


async def _time_after(log: ReplicatedLog, sequence: int) -> float:
    times = []
    for each in range(sequence, sequence + _DATED_GROUPS):
        await trio.lowlevel.checkpoint()
        if (index := log.find_sequence(each)) is not None:
            [entry] = log.read(index + 1, index + 1, 1)
            if entry.kind == EVENTS and (body := decode_fragment(entry.data).body):
                times.append(parse_header(body).timestamp)
    return max(times, default=math.inf)


def _gtid_at(log: ReplicatedLog, index: int) -> Gtid | None:
    for entry in log.read(index, index, 1):
        if entry.kind == EVENTS:
            return decode_fragment(entry.data).gtid
    return None
