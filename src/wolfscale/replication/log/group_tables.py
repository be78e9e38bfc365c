"""This module reads from the log which tables each event group changes."""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import trio

from wolfscale.mysql.binlog.events import (
    MAX_STATEMENT_BYTES,
    GroupFlag,
    Statement,
    parse_gtid_event,
    parse_query,
)
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, UNKNOWN_TYPES, EventType, is_unknown, parse_header
from wolfscale.mysql.binlog.rows import mapped_table
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.errors import ReplicationError
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup, short_group
from wolfscale.replication.log.interface import ReplicatedLog

XA_FLAGS = GroupFlag.PREPARED_XA | GroupFlag.COMPLETED_XA

NAMING_EVENTS = UNKNOWN_TYPES | {
    EventType.GTID,
    EventType.TABLE_MAP,
    EventType.QUERY,
    EventType.QUERY_COMPRESSED,
}
"""These events name, or may name, the tables that a group changes."""
_CREATES = re.compile(
    r"\s*CREATE\s+(?:OR\s+REPLACE\s+)?TABLE\s+(?:`?(\w+)`?\.)?`?(\w+)`?\s*(?:\(|\sLIKE\s)",
    re.IGNORECASE | re.ASCII,
)
_ALTERS = re.compile(
    r"(?:\s|/\*(?![!M]).*?\*/)*+(?:ALTER\s+(?:ONLINE\s+)?TABLE|OPTIMIZE|(?:CREATE|DROP)\s+(?:\w+\s+)?INDEX)\b",
    re.IGNORECASE | re.DOTALL,
)
_MOVES_ROWS = re.compile(
    r"PARTITION|TABLESPACE|VERSIONING|\bENGINE\b|\bRENAME\b(?!\s+(?:COLUMN|INDEX|KEY)\b)", re.IGNORECASE
)


class GroupsDropped(ReplicationError):
    """The log no longer holds the groups that were asked for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupTables:
    """This record names the tables whose rows an event group changes.

    Attributes:
        gtid: the group's GTID.
        tables: the tables; None if the group has an unknown event, or a statement that does not show them.
        is_statement: whether the group is DDL or another statement, which may change any definition.
        is_xa: whether the group prepares or ends an XA transaction.
        created: the table that the group certainly creates, if any.
        keeps_rows: whether the group certainly leaves each row in its table, as most ALTER statements do.
    """

    gtid: Gtid
    tables: frozenset[TableName] | None
    is_statement: bool
    is_xa: bool
    created: TableName | None = None
    keeps_rows: bool = False


async def visit_groups(
    log: ReplicatedLog,
    after: int,
    until: int,
    visit: Callable[[GroupTables], None],
    *,
    transactional: bool = False,
) -> None:
    """Call `visit` for the non-transactional groups between two GTID sequence numbers, in order.

    Args:
        log: the log, which must have committed the group `until`.
        after: the sequence number before the first group.
        until: the sequence number of the last group.
        visit: receives each group.
        transactional: whether to visit the transactional groups too.

    Raises:
        GroupsDropped: the log no longer begins early enough.
    """

    def visit_tables(reader: GroupReader, group: LoggedGroup) -> None:
        if transactional or not group.transactional:
            visit(group_tables(group.gtid, reader.bodies(group)))

    await walk_groups(log, after, until, visit_tables)


async def walk_groups(
    log: ReplicatedLog, after: int, until: int, visit: Callable[[GroupReader, LoggedGroup], None]
) -> None:
    """Call `visit` with each group between two GTID sequence numbers; see `visit_groups`."""
    if until <= after:
        return
    reader = GroupReader(log, (log.find_sequence(after) or 0) + 1)
    while reader.has_more:
        if reader.next_index < log.first_index:
            raise GroupsDropped(f"the log no longer holds the transactions after sequence {after}")
        for group in reader.read():
            if group.gtid.sequence > until:
                return
            if group.gtid.sequence > after:
                visit(reader, group)
        await trio.lowlevel.checkpoint()


def group_tables(gtid: Gtid, slices: Iterable[bytes | memoryview]) -> GroupTables:
    """Return the tables that a group's events name.

    Raises:
        BinlogError: the slices do not hold valid events.
    """
    tables: set[TableName] = set()
    flags, known, created, keeps_rows = 0, True, None, False
    for event in whole_events(slices, NAMING_EVENTS, 2 * MAX_STATEMENT_BYTES):
        header = parse_header(event)
        if header.type == EventType.GTID:
            flags = parse_gtid_event(event, header.server_id).flags2
        elif header.type == EventType.TABLE_MAP:
            tables.add(mapped_table(event))
        elif header.type in UNKNOWN_TYPES:
            known &= not is_unknown(event)
        else:
            statement = statement_of(event)
            if is_dummy(statement.sql.encode()):
                return GroupTables(
                    gtid=gtid, tables=frozenset(), is_statement=False, is_xa=False, keeps_rows=True
                )
            named = statement.changed_tables
            known &= named is not None
            tables.update(name for name in named or () if name.is_valid)
            keeps_rows = bool(_ALTERS.match(statement.sql)) and not _MOVES_ROWS.search(statement.sql)
            if found := _CREATES.match(statement.sql):
                created = TableName(found[1] or statement.database, found[2])
    return GroupTables(
        gtid=gtid,
        tables=frozenset(tables) if known else None,
        is_statement=bool(flags & (GroupFlag.STANDALONE | GroupFlag.DDL)),
        is_xa=bool(flags & XA_FLAGS),
        created=created,
        keeps_rows=known and (keeps_rows or not tables),
    )


def group_statements(slices: Iterable[bytes | memoryview]) -> list[Statement]:
    """Return the statements among a group's events. It raises as `group_tables` does."""
    kinds = (EventType.QUERY, EventType.QUERY_COMPRESSED)
    return [statement_of(event) for event in whole_events(slices, kinds, 2 * MAX_STATEMENT_BYTES)]


def statement_at(log: ReplicatedLog, sequence: int) -> Statement | None:
    """Return the statement of a committed group of one fragment, unless it changes rows or belongs to XA."""
    group = short_group(log, sequence)
    return next(iter(group_statements(group.bodies or ())), None) if group and group.is_statement else None


def statement_of(event: bytes, max_bytes: int = MAX_STATEMENT_BYTES) -> Statement:
    """Return the statement of a Query event, which may lack its end."""
    header = parse_header(event)
    end = min(len(event), header.length - CHECKSUM_BYTES)
    return parse_query(
        event, end=end, compressed=header.type == EventType.QUERY_COMPRESSED, max_bytes=max_bytes
    )
