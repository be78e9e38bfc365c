"""This module looks up in the committed log the facts that `decision` needs about a server's past."""

from collections.abc import Iterator, Sequence

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.log.fragments import Fragment, decode_fragment, sequence_of
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.recovery.decision import LogGroup

READ_BYTES = 1 << 20
BACKWARD_ENTRIES = 64


class CommittedLog:
    """This class implements `decision.LogEvidence` on the current contents of the node's log.

    Args:
        log: the node's log.
        complete: true if the leader has confirmed that this node has committed everything that was committed
            when the leader was asked.
    """

    def __init__(self, log: ReplicatedLog, *, complete: bool) -> None:
        self._log = log
        self._complete = complete

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry in the log."""
        return self._log.first_index

    @property
    def complete(self) -> bool:
        """Return whether this node's log has every entry that the cluster had committed."""
        return self._complete

    def find(self, gtid: Gtid) -> int | None:
        """Return the index of the committed group with exactly this GTID."""
        index = self._log.find_sequence(gtid.sequence)
        if index is None or index > self._log.commit_index:
            return None
        [entry] = self._log.read(index, index, READ_BYTES)
        return index if decode_fragment(entry.data).gtid == gtid else None

    def holds(self, sequence: int) -> bool:
        """Return whether this node's log has a group with this sequence number, committed or not."""
        return self._log.find_sequence(sequence) is not None

    def oldest_sequence(self) -> int | None:
        """Return the sequence number of the oldest committed group in the log."""
        for _, fragment in self._groups(self._log.first_index):
            return fragment.gtid.sequence
        return None

    def newest_sequence(self) -> int | None:
        """Return the sequence number of the last committed group."""
        newest = newest_group(self._log, self._log.commit_index)
        return newest[0].sequence if newest else None

    def groups_of_term(self, term: int, after: int) -> Sequence[LogGroup]:
        """Return the groups that the primary of a term wrote, after an index, in order."""
        found = []
        for index, fragment in self._groups(after + 1):
            if fragment.gtid.server_id > term:
                break  # a later primary wrote this group, so no group of `term` can follow
            if fragment.gtid.server_id == term:
                found.append(_log_group(index, fragment))
        return found

    def last_transactional(self, term: int, index: int) -> LogGroup | None:
        """Return the newest transactional group that the primary of a term wrote at or below an index."""
        last = min(index, self._log.commit_index)
        while last >= self._log.first_index:
            first = max(self._log.first_index, last - BACKWARD_ENTRIES + 1)
            for found, fragment in reversed(list(self._groups(first, last))):
                if fragment.gtid.server_id == term and fragment.transactional:
                    return _log_group(found, fragment)
            last = first - 1
        return None

    def _groups(self, first: int, last: int | None = None) -> Iterator[tuple[int, Fragment]]:
        """Yield the index and last fragment of each complete committed group, without copying long bodies."""
        index = max(first, self._log.first_index)
        end = self._log.commit_index if last is None else last
        while index <= end:
            for entry in self._log.read(index, end, READ_BYTES):
                if entry.kind == EVENTS and sequence_of(entry.data):
                    yield entry.index, decode_fragment(entry.data)
                index = entry.index + 1


def _log_group(index: int, fragment: Fragment) -> LogGroup:
    return LogGroup(
        gtid=fragment.gtid,
        index=index,
        transactional=fragment.transactional,
        end=BinlogPosition(file=fragment.file, offset=fragment.end_position),
    )
