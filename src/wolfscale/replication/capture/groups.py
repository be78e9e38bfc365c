"""These types describe the groups that a capture has proposed to the log, and the capture's counters."""

from dataclasses import dataclass, field

import msgspec

from wolfscale.common.reports.histogram import Histogram
from wolfscale.mysql.binlog.events import GroupFlag, Statement
from wolfscale.mysql.binlog.groups import GroupEnd, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid


class CapturedGroup(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A captured group is an event group from the primary that the log holds.

    Attributes:
        gtid: the group's GTID.
        index: the log index of the group's last fragment.
        file: the primary's binlog file.
        end_position: the group's end offset in that file.
        transactional: true if the group is transactional.
        is_ddl: true if the group has a statement that MariaDB marks as DDL.
        statement: the group's first statement; None if the group has only rows.
    """

    gtid: Gtid
    index: int
    file: str
    end_position: int
    transactional: bool
    is_ddl: bool
    statement: Statement | None


@dataclass(slots=True, kw_only=True)
class CaptureStatistics:
    """These counters record what a capture has done since it was created.

    Attributes:
        connections: binlog dumps begun.
        groups: groups proposed to the log completely.
        non_transactional: non-transactional groups proposed.
        fragments: entries proposed.
        bytes: bytes of events proposed.
        resent: groups that the primary resent and the log already had.
        acknowledgements: ACKs sent.
        rounds: times that the log has committed waiting groups.
        overlap: the sum of the groups that were waiting at those times.
        ends_by_flag: groups whose end was recognised only by the primary's ACK request flag.
        pauses: times that reading paused for the node's disk.
        held_seconds: the total time for which flow control delayed groups.
        ack_seconds: the time from the arrival of each group's end to its ACK.
    """

    connections: int = 0
    groups: int = 0
    non_transactional: int = 0
    fragments: int = 0
    bytes: int = 0
    resent: int = 0
    acknowledgements: int = 0
    rounds: int = 0
    overlap: int = 0
    ends_by_flag: int = 0
    pauses: int = 0
    held_seconds: float = 0.0
    ack_seconds: Histogram = field(default_factory=Histogram)


def captured_group(piece: GroupSlice, end: GroupEnd, index: int) -> CapturedGroup:
    """Return the captured group that ends with a slice whose fragment is the log entry `index`."""
    return CapturedGroup(
        gtid=piece.gtid,
        index=index,
        file=end.file,
        end_position=end.end_position,
        transactional=end.transactional,
        is_ddl=end.statement is not None and bool(piece.flags2 & GroupFlag.DDL),
        statement=end.statement,
    )
