"""This module looks up the newest event group in the log, and its writer's version."""

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.log.fragments import Fragment, decode_fragment, sequence_of
from wolfscale.replication.log.interface import EVENTS, LogEntry, ReplicatedLog


def newest_group(log: ReplicatedLog, index: int) -> tuple[Gtid, int] | None:
    """Return the GTID and index of the newest complete group up to an index, or None if there is none."""
    entry = _newest_end(log, index)
    return (decode_fragment(entry.data).gtid, entry.index) if entry is not None else None


def _newest_end(log: ReplicatedLog, index: int, above: int = 0) -> LogEntry | None:
    """Return the last fragment of the newest complete group in `above + 1 .. index`.

    Only committed entries are searched. The first read usually finds the fragment, because only Raft's
    internal entries and the fragments of an unfinished group can follow it.
    """
    last = min(index, log.commit_index)
    lowest = max(log.first_index, above + 1)
    while last >= lowest:
        [entry] = log.read(last, last, 1)
        if entry.kind == EVENTS:
            if sequence_of(entry.data):
                return entry
            # The group's earlier fragments end nothing either.
            last -= decode_fragment(entry.data, decompress=False).number
        last -= 1
    return None


def newest_writer(log: ReplicatedLog) -> str:
    """Return the version of the MariaDB that wrote the newest complete group, or "" if it is unknown."""
    found = newest_beginning(log, log.commit_index)
    return found[1].format.server_version if found and found[1].format else ""


def newest_beginning(log: ReplicatedLog, last: int) -> tuple[int, Fragment] | None:
    """Return the index and the first fragment of the newest complete group up to an index, or None.

    Other entries may separate that fragment from the rest.
    """
    found = newest_group(log, last)
    index = found[1] if found is not None else 0
    while index >= log.first_index:
        [entry] = log.read(index, index, 1)
        if entry.kind == EVENTS:
            fragment = decode_fragment(entry.data, decompress=False)
            if fragment.format is not None:
                return index, fragment
            index -= fragment.number
        else:
            index -= 1
    return None


class CommittedSequence:
    """This cache looks up the GTID sequence of the newest committed group on demand."""

    def __init__(self, log: ReplicatedLog) -> None:
        self._log = log
        self._seen_index = 0
        self._sequence = 0

    @property
    def value(self) -> int:
        """Return the GTID sequence of the newest committed group, or 0 while no group is committed."""
        commit_index = self._log.commit_index
        if commit_index != self._seen_index:
            if recent := self._log.recent_sequence(commit_index):
                self._sequence = recent
            elif (found := _newest_end(self._log, commit_index, above=self._seen_index)) is not None:
                self._sequence = sequence_of(found.data)
            self._seen_index = commit_index
        return self._sequence
