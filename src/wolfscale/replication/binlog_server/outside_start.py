"""An outside reader starts after a GTID, at a binlog file and position, or at the log's oldest group.

This module finds that place in the log. A position is accepted only if the committed log has exactly that
place: the beginning of a file, or the beginning or end of an event.
"""

from dataclasses import dataclass
from itertools import pairwise

import trio

from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid_position
from wolfscale.mysql.binlog.header import HEADER_POSITIONS, length_in_file, parse_header
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.binlog.selection import split_events
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.binlog_server.files import FIRST_POSITION
from wolfscale.replication.log.file_names import file_number, first_file
from wolfscale.replication.log.file_positions import (
    FilePosition,
    first_index_at,
    newest_boundary,
    newest_position,
)
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.log.start_position import POSITION_ERRNO, find_start, oldest_start, start_before

ADVICE = "copy the data again, and start at the copy's position"
CHECKPOINT_SECONDS = 5.0
"""The node waits this long for a requested position that is beyond the end of the log.

The leader reports the end of a binlog checkpoint before the log has committed it, and no GTID shows that the
checkpoint is on its way.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """A start describes where an outside reader's binlog dump begins.

    Attributes:
        index: the index of the first log entry to read.
        position: the start as a binlog file and offset.
        gtids: the start as a GTID position; None if the reader named a file.
        skip: the number of events of the first group that the reader already has.
    """

    index: int
    position: FilePosition
    gtids: tuple[Gtid, ...] | None = None
    skip: int = 0


def refusal(why: str) -> ServerError:
    """Return error 1236, which makes a binlog reader stop."""
    return ServerError(POSITION_ERRNO, "HY000", f"WolfScale: {why}")


async def find_outside_start(log: ReplicatedLog, request: LogRequest) -> Start:
    """Return where a dump starts, once this node has all that the leader had written before the request.

    Raises:
        ServerError: 1236, the log does not have the requested position.
        BinlogError: a GTID position cannot be parsed.
    """
    for written in parse_gtid_position(request.leader_position):
        await _wait_decided(log, written)
    if request.file_position is not None:
        return await _at_file_position(log, *request.file_position)
    if request.oldest:
        gtids, index = await start_before(log, request.since) if request.since else oldest_start(log)
    else:
        gtids = _newest_gtid(parse_gtid_position(request.until.start if request.until else request.position))
        index = await find_start(log, gtids, advice=ADVICE)
    position = max(newest_position(log, index - 1), FilePosition(first_file(0), FIRST_POSITION))
    return Start(index=index, position=position, gtids=gtids)


async def _wait_decided(log: ReplicatedLog, gtid: Gtid) -> None:
    """Wait until a primary's group is committed on this node, or can no longer be committed."""
    committed = CommittedSequence(log)
    await log.changes.wait_until(
        lambda: (
            committed.value >= gtid.sequence
            or (log.commit_index >= log.first_index and log.term_at(log.commit_index) > gtid.server_id)
        )
    )


def _newest_gtid(position: tuple[Gtid, ...]) -> tuple[Gtid, ...]:
    """Reduce a position with one GTID for each server id to its newest GTID, which implies the others."""
    if any(gtid.domain for gtid in position):
        return position
    ordered = sorted(position, key=lambda gtid: (gtid.server_id, gtid.sequence))
    for earlier, later in pairwise(ordered):
        if earlier.server_id != later.server_id and earlier.sequence >= later.sequence:
            raise refusal(f"the log cannot have both {earlier} and {later}; {ADVICE}")
    return tuple(ordered[-1:])


async def _at_file_position(log: ReplicatedLog, name: str, offset: int) -> Start:
    asked = f"{name[:64]}:{offset}"
    file = file_number(name)
    if file is None:
        raise refusal(
            f"{asked} is not in a file of the cluster's log: start at a GTID, or at what SHOW MASTER STATUS "
            "reports. In the files of release 0.1.0, whose names are not unique, only GTIDs work"
        )
    position = FilePosition(file, offset)
    with trio.move_on_after(CHECKPOINT_SECONDS):
        await log.changes.wait_until(lambda: newest_position(log, log.commit_index) >= position)
    # One large transaction can make a file longer than the 32 bits of a reader's position.
    last = newest_position(log, first_index_at(log, FilePosition(file + 1, 0)) - 1)
    length = max(offset, last.offset if last.file == file else 0)
    starts = [
        start
        for candidate in range(offset, length + 1, HEADER_POSITIONS)
        if (start := await _start_at(log, FilePosition(file, candidate))) is not None
    ]
    if len(starts) > 1:
        raise refusal(f"{asked} names several places, since the file is longer than 4 GiB: start at a GTID")
    if starts:
        return starts[0]
    if log.first_index > 1 and newest_boundary(log, first_index_at(log, position) - 1) is None:
        raise refusal(f"the log no longer has {asked}; {ADVICE}")
    raise refusal(
        f"no committed event begins or ends at {asked}, or release 0.1.0 wrote it: start at a GTID, "
        f"or {ADVICE}"
    )


async def _start_at(log: ReplicatedLog, position: FilePosition) -> Start | None:
    """Return the dump start at exactly this binlog position, or None if the log has no such place."""
    index = first_index_at(log, position)
    following = newest_boundary(log, index) if index <= log.commit_index else None
    if following is None or not following.is_unique or following.position.file != position.file:
        return None
    if following.position == position:
        return Start(index=index + 1, position=position)
    previous = newest_boundary(log, index - 1)
    if previous is None and log.first_index > 1:
        return None
    first_index = previous.index + 1 if previous is not None else 1
    if position.offset == FIRST_POSITION:
        return Start(index=first_index, position=position)
    if not following.ends_group:
        return None
    in_file = previous is not None and previous.position.file == position.file
    after = previous.position.offset if previous is not None and in_file else 0
    skip = await _events_before(GroupReader(log, first_index), position.offset, after=after)
    return Start(index=first_index, position=position, skip=skip) if skip is not None else None


async def _events_before(reader: GroupReader, offset: int, *, after: int) -> int | None:
    """Count the events of the reader's next group before an offset; return None if no event begins there.

    Args:
        reader: a reader that has a committed group to read.
        offset: the offset in the group's binlog file.
        after: an offset shortly before the group, which supplies the high bits that event headers lack.
    """
    while not (groups := reader.read()):
        await trio.lowlevel.checkpoint()
    count, end = 0, after
    for parts in split_events(reader.bodies(groups[0])):
        for header in (parse_header(part) for begins, part in parts if begins):
            begin, end = end, end + length_in_file(header, end)
            if end > offset:
                # Only the Gtid event is certain to have the length that it had in the file.
                return count if (begin if count else end - header.length) == offset else None
            count += 1
        await trio.lowlevel.checkpoint()
    return None
