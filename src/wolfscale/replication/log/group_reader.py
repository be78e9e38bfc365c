"""This module reads complete, committed event groups from the log, in order and in limited memory.

An ALTER that was logged in two phases is read as one: COMMIT ALTER as the plain statement, and START ALTER
and ROLLBACK ALTER as comments, which count as transactional.

Each comment is as long as the event that it replaces. Since the comments need no DDL marker, the two phases
cost a short ALTER only one more commit.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

import msgspec

from wolfscale.errors import InvariantError
from wolfscale.mysql.binlog.events import GroupFlag, is_statement
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.groups import is_transactional
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.two_phase_alter import LoggedAlter, Phase, read_alter
from wolfscale.replication.log.fragments import Fragment, decode_fragment
from wolfscale.replication.log.interface import EVENTS, LogEntry, ReplicatedLog

READ_BYTES = 1 << 20
KEPT_BYTES = 4 << 20
"""A group of several fragments is kept in memory up to this size, and read on demand beyond it."""
_MAY_BE_STATEMENT = int(GroupFlag.STANDALONE | GroupFlag.DDL)


class LoggedGroup(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A logged group is an event group that is complete and committed in the log.

    Attributes:
        gtid: the group's GTID.
        transactional: true if the group is transactional.
        format: the binlog format of the group's events.
        first_index: the log index of the group's first fragment.
        index: the log index of the group's last fragment.
        bodies: the group's slices; None if the group is too large to keep, see `GroupReader.bodies`.
        file: the primary's binlog file; empty if unknown.
        end_position: the group's end offset in that file.
        alter: the phase of an ALTER that the group was logged as, if any.
        is_statement: true if the group is DDL or another non-transactional statement, apart from those of XA.
    """

    gtid: Gtid
    transactional: bool
    format: BinlogFormat
    first_index: int
    index: int
    bodies: tuple[bytes | memoryview, ...] | None
    file: str = ""
    end_position: int = 0
    alter: LoggedAlter | None = None
    is_statement: bool = False


class GroupSource(Protocol):
    """A group source supplies the event groups of a binlog dump; see `GroupReader`."""

    @property
    def has_more(self) -> bool:
        """Return whether `read` may find more groups."""

    def read(self) -> list[LoggedGroup]:
        """Return the next groups, or an empty list if no further group is complete yet."""

    def bodies(self, group: LoggedGroup) -> Iterator[bytes | memoryview]:
        """Yield the events of a group from the latest `read`, in slices."""


class _Open(msgspec.Struct, kw_only=True, gc=False):
    gtid: Gtid
    format: BinlogFormat
    first_index: int
    flags2: int
    next_number: int = 0
    size: int = 0
    bodies: list[bytes | memoryview] | None = msgspec.field(default_factory=list)


class GroupReader:
    """A group reader reads the log sequentially and assembles event groups. Only one task may use it.

    Attributes:
        next_index: the index of the first entry that has not been read.
    """

    def __init__(
        self, log: ReplicatedLog, next_index: int, on_part: Callable[[Fragment], None] | None = None
    ) -> None:
        """Start reading at `next_index`, which must follow a complete group or be the start of the log.

        `on_part` gets each fragment of the groups that have several, however large they are.
        """
        self._on_part = on_part
        self.next_index = next_index
        self._log = log
        self._requested_index = next_index
        self._open: _Open | None = None
        self._last: Gtid | None = None

    @property
    def has_more(self) -> bool:
        """Return whether the log has committed entries that have not been read."""
        return self._log.commit_index >= self.next_index

    @property
    def is_overtaken(self) -> bool:
        """Return whether the log has purged the entry that `read` or `bodies` last asked for."""
        return self._requested_index < self._log.first_index

    def read(self, last: int | None = None) -> list[LoggedGroup]:
        """Read about 1 MiB of further committed events, and return the groups that they complete.

        The list is empty if there are no more entries, or only parts of groups; see `has_more`.

        Args:
            last: the index of the last entry to read, which must be committed; by default the commit index.

        Raises:
            FragmentDamaged: an entry is not a fragment.
            InvariantError: the fragments are out of order.
        """
        last = self._log.commit_index if last is None else last
        if last < self.next_index:
            return []
        groups = []
        end, decompress = last, True
        if self._open is not None and self._open.size >= READ_BYTES:
            # The log counts compressed bytes, so it could return hundreds of slices.
            end, decompress = self.next_index, self._needs_middle(self._open)
        for entry in self._entries(self.next_index, end):
            self.next_index = entry.index + 1
            if entry.kind == EVENTS:
                group = self._take(entry.index, decode_fragment(entry.data, decompress=decompress))
                if group is not None:
                    groups.append(group)
        if self._open is not None and not self._needs_middle(self._open):
            self._skip_middle(self._open, last)
        return groups

    def bodies(self, group: LoggedGroup) -> Iterator[bytes | memoryview]:
        """Yield the slices of a group, from memory or from the log. It raises as `read` does."""
        if group.bodies is not None:
            yield from group.bodies
            return
        index, number = group.first_index, 0
        while index <= group.index:
            for entry in self._entries(index, group.index):
                index = entry.index + 1
                if entry.kind == EVENTS:
                    fragment = decode_fragment(entry.data)
                    if fragment.gtid != group.gtid or fragment.number != number:
                        raise _out_of_order(entry.index, fragment)
                    number += 1
                    yield fragment.body

    def _needs_middle(self, opened: _Open) -> bool:
        """Return whether `read` has a use for an open group's further slices."""
        # Damage in a group that cannot be rolled back must be found before any of it is applied.
        return opened.bodies is not None or not is_transactional(opened.flags2) or self._on_part is not None

    def _skip_middle(self, opened: _Open, last: int) -> None:
        """Move on to an open group's last fragment, if only its other fragments can lie before that."""
        index = self._log.find_sequence(opened.gtid.sequence) if self.next_index < last else None
        if index is None or not self.next_index < index <= last:
            return
        end = decode_fragment(self._entries(index, index)[0].data)
        if end.gtid == opened.gtid and end.number - opened.next_number == index - self.next_index:
            self.next_index, opened.next_number = index, end.number

    def _entries(self, first: int, last: int) -> Sequence[LogEntry]:
        self._requested_index = first
        return self._log.read(first, last, READ_BYTES)

    def _take(self, index: int, fragment: Fragment) -> LoggedGroup | None:
        bodies: tuple[bytes | memoryview, ...] | None
        if fragment.number == 0 and fragment.is_last:
            assert fragment.format is not None
            binlog_format, first_index, bodies = fragment.format, index, (fragment.body,)
        else:
            opened = self._add(index, fragment)
            if not fragment.is_last:
                return None
            binlog_format, first_index = opened.format, opened.first_index
            bodies = None if opened.bodies is None else tuple(opened.bodies)
        self._open = None
        gtid = fragment.gtid
        if self._last is not None and self._last.sequence >= gtid.sequence:
            raise InvariantError(f"log entry {index} completes {gtid} behind {self._last}")
        self._last = gtid
        group = LoggedGroup(
            gtid=gtid,
            transactional=fragment.transactional,
            format=binlog_format,
            first_index=first_index,
            index=index,
            bodies=bodies,
            file=fragment.file,
            end_position=fragment.end_position,
        )
        if not (fragment.flags2 & _MAY_BE_STATEMENT and is_statement(fragment.flags2)):
            return group
        if fragment.flags2 & GroupFlag.STANDALONE and (alter := read_alter(self.bodies(group))) is not None:
            transactional = alter.phase is not Phase.COMMIT
            group = msgspec.structs.replace(
                group, transactional=transactional, bodies=(alter.in_one_phase,), alter=alter
            )
        return msgspec.structs.replace(group, is_statement=not group.transactional)

    def _add(self, index: int, fragment: Fragment) -> _Open:
        """Add a fragment to a group that consists of several fragments, and return the open group."""
        if fragment.number == 0:
            # Any group that is still open has no end: it is a checkpoint, or its capture was lost.
            assert fragment.format is not None
            self._open = _Open(
                gtid=fragment.gtid, format=fragment.format, first_index=index, flags2=fragment.flags2
            )
        opened = self._open
        if opened is None or opened.gtid != fragment.gtid or opened.next_number != fragment.number:
            raise _out_of_order(index, fragment)
        if self._on_part is not None:
            self._on_part(fragment)
        opened.next_number += 1
        opened.size += len(fragment.body)
        if opened.bodies is not None:
            opened.bodies.append(fragment.body)
            if opened.size > KEPT_BYTES:
                opened.bodies = None
        return opened


def _out_of_order(index: int, fragment: Fragment) -> InvariantError:
    return InvariantError(
        f"log entry {index} is fragment {fragment.number} of group {fragment.gtid} and does not continue "
        "the entry before it"
    )


def short_group(log: ReplicatedLog, sequence: int) -> LoggedGroup | None:
    """Return a committed group by its GTID sequence number; None if it is gone or has several fragments."""
    index = log.find_sequence(sequence)
    if index is None or not log.first_index <= index <= log.commit_index:
        return None
    [entry] = log.read(index, index, 1)
    return None if decode_fragment(entry.data).number else GroupReader(log, index).read(last=index)[0]
