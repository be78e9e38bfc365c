"""This module finds a group's tables, and estimates how many of their rows a replica has to search for."""

from collections.abc import Iterable
from dataclasses import dataclass

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import GroupFlag, parse_gtid_event, query_text, query_time_zone
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, EventType, parse_header
from wolfscale.mysql.binlog.rows import TABLE_ID, changed_rows, mapped_table

_SEARCHING = frozenset({EventType.UPDATE_ROWS, EventType.DELETE_ROWS})
_MAX_SAMPLE_BYTES = 1 << 16


@dataclass(slots=True, kw_only=True)
class Searches:
    """This record sums up the events that update or delete rows of one table.

    Attributes:
        table_map: the table's Table_map event.
        events: the number of the events.
        size_bytes: their total length.
        sample: the longest of them that is short enough to parse.
    """

    table_map: bytes
    events: int = 0
    size_bytes: int = 0
    sample: bytes = b""

    @property
    def rows(self) -> int:
        """Estimate the number of rows from the sample, since parsing all events would take too long."""
        if not self.sample:
            return self.events
        try:
            [changed] = changed_rows(self.table_map + self.sample)
        except BinlogError:
            return self.events
        return min(changed.count * self.size_bytes // len(self.sample), changed.count * self.events)


class RowEstimates:
    """This object reads the events of one group, slice by slice.

    Attributes:
        tables: the searches in each table that the group maps, by schema and name.
        defines: whether the group is DDL or another statement that may change a table's definition.
        statement: the SQL of a group that is one statement, unless it is too long for a slice.
        time_zones: the zones that the group's DDL logs, as `query_time_zone` returns them.
    """

    def __init__(self) -> None:
        self.tables: dict[tuple[str, str], Searches] = {}
        self.defines = False
        self.statement = b""
        self.time_zones: set[str | None] = set()
        self._standalone = False
        self._by_id: dict[bytes, Searches] = {}
        self._table_map = b""

    def add(self, parts: Iterable[tuple[bool, bytes]]) -> None:
        """Read the parts of events that `selection.split_events` yields for one slice."""
        for begins, part in parts:
            if not begins:
                if self._table_map:
                    self._table_map += part
                continue
            if self._table_map:
                self._add_table()
            header = parse_header(part)
            if header.type == EventType.GTID:
                flags = parse_gtid_event(part, header.server_id).flags2
                self._standalone = bool(flags & GroupFlag.STANDALONE)
                self.defines = self._standalone or bool(flags & GroupFlag.DDL)
            elif header.type == EventType.QUERY and self.defines:
                self.time_zones.add(query_time_zone(part))
                if self._standalone and len(part) == header.length:
                    self.statement = query_text(part, len(part) - CHECKSUM_BYTES)
            elif header.type == EventType.TABLE_MAP:
                self._table_map = part
            elif header.type in _SEARCHING and (searches := self._by_id.get(part[TABLE_ID])):
                searches.events += 1
                searches.size_bytes += header.length
                if len(searches.sample) < len(part) == header.length <= _MAX_SAMPLE_BYTES:
                    searches.sample = part

    def _add_table(self) -> None:
        event, self._table_map = self._table_map, b""
        self._by_id[event[TABLE_ID]] = self.tables.setdefault(mapped_table(event), Searches(table_map=event))
