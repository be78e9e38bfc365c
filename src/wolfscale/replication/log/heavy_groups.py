"""This module finds the event groups that take a replica long: large transactions, and DDL that ran long."""

from dataclasses import dataclass

from wolfscale.mysql.binlog.events import seconds_of_ddl
from wolfscale.mysql.binlog.rows import rows_per_byte
from wolfscale.mysql.binlog.two_phase_alter import Phase, read_alter
from wolfscale.replication.log.fragments import (
    MAX_SLICE_BYTES,
    decode_fragment,
    sequence_of,
    sequence_of_statement,
)
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog

MAX_DDL_SECONDS = 7 * 24 * 3600
"""A DDL run time above this limit is ignored: it comes from a session that has set its `timestamp`."""
_READ_BYTES = 1 << 18


@dataclass(frozen=True, slots=True, kw_only=True)
class HeavyGroup:
    """A heavy group has several fragments, or is DDL that ran for a second or more.

    Attributes:
        sequence: the group's GTID sequence number.
        first_index: the log index of the first of several fragments.
        size_bytes: the approximate size of those fragments; 0 for DDL.
        seconds: the time for which the DDL ran on the leader; 0 for other groups.
    """

    sequence: int
    first_index: int = 0
    size_bytes: int = 0
    seconds: float = 0.0


def heavy_groups(log: ReplicatedLog, first: int, last: int) -> tuple[list[HeavyGroup], int]:
    """Read some entries, and return the heavy groups that begin in them, and the index at which to go on.

    Of a large group only the first fragment is read.

    Args:
        log: the node's log.
        first: the index of the first entry to read.
        last: the index at which a committed group ends; no later entry is read.
    """
    found = []
    entries = log.read(first, last, _READ_BYTES)
    for entry in (entry for entry in entries if entry.kind == EVENTS):
        if sequence_of(entry.data) and not sequence_of_statement(entry.data):
            continue
        fragment = decode_fragment(entry.data, decompress=False)
        sequence = fragment.gtid.sequence
        if fragment.number or not fragment.body:
            continue
        if fragment.is_last:
            if 0 < (seconds := seconds_of_ddl(fragment.body)) <= MAX_DDL_SECONDS:
                # START ALTER and ROLLBACK ALTER have a run time too, but a replica gets them as comments.
                alter = read_alter([fragment.body])
                if alter is None or alter.phase is Phase.COMMIT:
                    found.append(HeavyGroup(sequence=sequence, seconds=seconds))
            continue
        end = log.find_sequence(sequence) or 0
        # The next leader reuses the sequence number of a group whose end never came.
        if entry.index < end <= last and log.term_at(end) == entry.term:
            size_bytes = (end - entry.index) * MAX_SLICE_BYTES + MAX_SLICE_BYTES // 2
            found.append(HeavyGroup(sequence=sequence, first_index=entry.index, size_bytes=size_bytes))
            return found, end + 1
    return found, entries[-1].index + 1


def estimated_rows(log: ReplicatedLog, group: HeavyGroup) -> float:
    """Estimate the rows that a large group changes from a sample of them; return 0 if there is none."""
    if group.first_index < log.first_index:
        return 0.0
    [entry] = log.read(group.first_index, group.first_index, 1)
    return group.size_bytes * rows_per_byte(decode_fragment(entry.data).body)
