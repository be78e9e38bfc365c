"""A selection turns the transactions between a backup and a stopping point into entries of a node's log."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import BinaryIO, Final

from wolfscale.backup.archive import position_before, reading
from wolfscale.backup.errors import ArchiveUnusable, LogBroken
from wolfscale.mysql.binlog.files import MAGIC
from wolfscale.mysql.binlog.groups import GroupAssembler, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.binlog.rows import changed_rows
from wolfscale.mysql.binlog.small_transactions import small_transactions
from wolfscale.mysql.mariadb_versions import is_newer, series_name
from wolfscale.replication.log.fragments import Fragment, encode_fragment, fragment_of
from wolfscale.replication.log.marks import holds_marks
from wolfscale.replication.mariadb.incident import INCIDENT
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA

BATCH_BYTES: Final = 1 << 20
_HEARTBEAT_NAMES: Final = b"".join(
    bytes((len(name),)) + name.encode() + b"\0" for name in (SCHEMA, MARKER_TABLE)
)
"""A Table_map event names the heartbeat row's schema and table with these bytes."""
_HEARTBEAT_TIME_COLUMN: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Until:
    """A restore stops before the first transaction that began at or after a given time, or before a GTID.

    Attributes:
        moment: the time at which to stop; None for no time limit.
        gtid: the GTID of the first unwanted transaction; None for no such limit.
        not_before: the lowest sequence number at which `moment` can be reached. An earlier transaction that
            claims a later time has set its `timestamp`.
    """

    moment: datetime | None = None
    gtid: Gtid | None = None
    not_before: int = 0

    def is_reached(self, gtid: Gtid, timestamp: int) -> bool:
        """Return whether the restore must stop before a transaction."""
        return (self.gtid is not None and gtid.sequence >= self.gtid.sequence) or (
            self.moment is not None
            and timestamp >= self.moment.timestamp()
            and gtid.sequence >= self.not_before
        )


class Selection:
    """A selection reads binlog events in order, and takes each transaction once. Its calls block.

    Args:
        after: the GTID of the data's last transaction.
        until: the point at which to stop.
        server_version: the version of the server that is to apply the transactions; empty for none.
        heartbeat_time: the timestamp of the heartbeat row in the data, encoded as in a row event. The next
            update of that row logs the old timestamp, which differs if the log is another cluster's.

    Attributes:
        last: the GTID of the last transaction that was taken whole.
        marks: the events with the marks of sequences that the archive has for `last`.
        stopped: whether the transaction has come before which the restore must stop.
        has_incident: whether the statement of `mariadb.incident` was taken.
        read_bytes: the bytes of the files that have been read, as they are stored.

    Raises:
        ArchiveUnusable: the data is past the stopping point.
    """

    def __init__(
        self, after: Gtid, until: Until, *, server_version: str = "", heartbeat_time: bytes | None = None
    ) -> None:
        if until.gtid is not None and until.gtid.sequence <= after.sequence:
            raise ArchiveUnusable(
                f"the backup ends with {after}, so it already contains {until.gtid}: use an earlier one"
            )
        self.last = after
        self.marks = self._next_marks = b""
        self.stopped = self.has_incident = False
        self.read_bytes = 0
        self._first = after
        self._until = until
        self._server_version = server_version
        self._heartbeat_time = heartbeat_time
        self._assembler = GroupAssembler()
        self._table_map = b""

    def batches(self, files: Iterable[BinaryIO]) -> Iterator[list[bytes]]:
        """Yield the entries for archive files, which may overlap and may end within a transaction.

        Raises:
            LogBroken: a file is damaged or missing.
            ArchiveUnusable: the archive is of another cluster, or of a newer server.
            OSError: a file cannot be read.
        """
        for file in files:
            with reading(file) as events:
                before = position_before(events)
            if _sequence(before) > self.last.sequence:
                raise LogBroken(f"the log lacks the transactions between {self.last} and {before}")
            entries: list[bytes] = []
            try:
                yield from self._batches_of(file, entries)
            except LogBroken:
                yield entries  # `last` counts them
                raise
            if self.stopped:
                return

    def _batches_of(self, file: BinaryIO, entries: list[bytes]) -> Iterator[list[bytes]]:
        """Yield the batches of a file; an error leaves the good part of its batch in `entries`."""
        self.begin()
        done, rest = self.read_bytes, b""
        with reading(file) as events:
            events.seek(len(MAGIC))
            # An event may be much longer than a batch.
            while not self.stopped and (more := events.read(max(BATCH_BYTES, len(rest)))):
                rest = self._take_all(rest + more, entries)
                self.read_bytes = done + file.tell()
                yield entries[:]
                entries.clear()

    def _take_all(self, data: bytes, entries: list[bytes]) -> bytes:
        """Add the entries that a file's next bytes complete, and return the incomplete event at their end."""
        at = 0
        while not self.stopped:
            at = self._take_small(data, at, entries)
            if at + HEADER_BYTES > len(data) or (end := at + parse_header(data, at).length) > len(data):
                break
            entries += self.take(data[at:end])
            at = end
        return data[at:]

    def _take_small(self, data: bytes, at: int, entries: list[bytes]) -> int:
        """Add the small transactions at an offset that need no second look, and return their end."""
        if self._heartbeat_time is not None or not self._assembler.awaits_usual_group:
            return at
        binlog_format = self._assembler.format
        for gtid, flags2, time, events in small_transactions(data, at):
            last = self.last
            is_usual = gtid.sequence > last.sequence and gtid.server_id == last.server_id
            if not is_usual or last is self._first or self._until.is_reached(gtid, time):
                break
            fragment = Fragment(
                gtid=gtid,
                flags2=flags2,
                number=0,
                is_last=True,
                transactional=True,
                format=binlog_format,
                body=events,
            )
            entries.append(encode_fragment(fragment))
            self.last, at = gtid, at + len(events)
            self.marks, self._next_marks = self._next_marks, b""
        return at

    def begin(self) -> None:
        """Prepare for the events of another file or dump."""
        self._assembler, self._next_marks = GroupAssembler(), b""

    def take(self, event: bytes, *, first: bool = True, last: bool = True) -> list[bytes]:
        """Return the entries that an event, or the next part of one, completes.

        Raises:
            BinlogError: the event is damaged.
            ArchiveUnusable: the event is of another cluster, or of a newer server.
        """
        pieces = self._assembler.receive(event, first=first, last=last)
        if self._heartbeat_time is not None and first and last:
            self._compare_heartbeat(event)
        if first and holds_marks(event):
            self._next_marks += event
        entries = [self._entry(piece) for piece in pieces if self._is_wanted(piece)]
        if pieces and pieces[-1].end is not None:
            if pieces[-1].gtid == self.last:
                self.marks = self._next_marks
            self._next_marks = b""
        return entries

    def _is_wanted(self, piece: GroupSlice) -> bool:
        gtid = piece.gtid
        if gtid.sequence <= self.last.sequence:
            if gtid.sequence == self._first.sequence and gtid != self._first:
                raise self._other_cluster()
            return False
        if piece.number == 0 and self._until.is_reached(gtid, parse_header(piece.data).timestamp):
            self.stopped = True
        return not self.stopped

    def _entry(self, piece: GroupSlice) -> bytes:
        binlog_format = self._assembler.format
        if binlog_format is None:
            raise LogBroken("it does not begin with a Format Description event")
        if piece.end is not None:
            if piece.gtid.server_id != self.last.server_id or self.last is self._first:
                self._check_writer(binlog_format.server_version)
            self.last = piece.gtid
            self.has_incident |= piece.end.statement is not None and piece.end.statement.sql == INCIDENT
        return encode_fragment(fragment_of(piece, binlog_format))

    def _check_writer(self, version: str) -> None:
        if self._server_version and is_newer(version, self._server_version):
            raise ArchiveUnusable(
                f"MariaDB {series_name(version)} has written the log after {self.last}, and "
                f"{series_name(self._server_version)}, which is installed here, cannot apply that: install "
                "the newer one, or stop earlier with --until"
            )

    def _compare_heartbeat(self, event: bytes) -> None:
        kind, group = parse_header(event).type, self._assembler.open_group
        is_new = group is not None and group[0].sequence > self._first.sequence
        if kind == EventType.TABLE_MAP:
            self._table_map = event
        elif kind == EventType.UPDATE_ROWS and is_new and _HEARTBEAT_NAMES in self._table_map:
            replaced = next(changed_rows(self._table_map + event)).first[_HEARTBEAT_TIME_COLUMN]
            if replaced != self._heartbeat_time:
                raise self._other_cluster()
            self._heartbeat_time = None

    def _other_cluster(self) -> ArchiveUnusable:
        return ArchiveUnusable(
            "the log belongs to a different cluster from the backup, or to the same one before a restore: "
            f"its transactions around {self._first} do not match"
        )


def files_after(files: Sequence[BinaryIO], after: Gtid) -> Sequence[BinaryIO]:
    """Return an archive's files from the one in which the transactions after a backup begin.

    Raises:
        ArchiveUnusable: the archive begins after the backup, or is damaged.
    """
    for number in reversed(range(len(files))):
        with reading(files[number]) as events:
            before = position_before(events)
        if _sequence(before) <= after.sequence:
            return files[number:]
    raise ArchiveUnusable(
        f"the archive begins after {before}, and the backup ends with {after}: the transactions between "
        "them are missing"
    )


def _sequence(gtid: Gtid | None) -> int:
    return gtid.sequence if gtid is not None else 0
