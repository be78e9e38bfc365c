"""This module reads from the log what a recovery must know of the groups that were not checkpointed."""

import re
from dataclasses import dataclass, field

from wolfscale.mysql.binlog.events import (
    MAX_STATEMENT_BYTES,
    QUERY_HEADER,
    Statement,
    query_variables,
)
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType
from wolfscale.mysql.binlog.repetition import StatementHead, head_of
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import group_statements, group_tables

_XA_PART = re.compile(r"(X?)'([^']*)'")

XaName = tuple[bytes, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class UncheckpointedGroup:
    """This record describes a non-transactional group of the log.

    Attributes:
        sequence: the group's GTID sequence number.
        tables: the tables that the group may change; None if its text does not show them.
        statement: the group's DDL or other statement; None if it only changes rows, or belongs to XA.
        head: the first words of that statement.
        session: the id of the connection that ran the statement.
        xid: the number by which the primary's DDL log knew the statement; 0 if it has none.
        commits: whether the group ends with a commit of InnoDB, which records its position.
        xa: the name of the XA transaction that the group prepares or ends; empty for any other group.
        prepares: whether the group prepares that transaction.
    """

    sequence: int
    tables: frozenset[TableName] | None = frozenset()
    statement: Statement | None = None
    head: StatementHead = field(default_factory=StatementHead)
    session: int = 0
    xid: int = 0
    commits: bool = False
    xa: XaName = ()
    prepares: bool = False


def xa_name(sql: str) -> XaName:
    """Return the name in a logged XA statement, or in a row of `XA RECOVER FORMAT='SQL'`."""
    parts = _XA_PART.findall(sql)
    return tuple(bytes.fromhex(text) if is_hex else text.encode() for is_hex, text in parts if text)


def describe(reader: GroupReader, group: LoggedGroup) -> UncheckpointedGroup:
    """Describe a group that a reader has just returned.

    Raises:
        BinlogError: the group does not hold valid events.
    """
    named, statements = group_tables(group.gtid, reader.bodies(group)), group_statements(reader.bodies(group))
    session, xid, commits = 0, b"", False
    for event in whole_events(reader.bodies(group), {EventType.QUERY, EventType.XID}, MAX_STATEMENT_BYTES):
        if event[4] == EventType.XID:
            xid, commits = event[HEADER_BYTES : HEADER_BYTES + 8], True
        else:
            session = QUERY_HEADER.unpack_from(event, HEADER_BYTES)[0]
            xid = (query_variables(event) or {}).get(Variable.XID, xid)
    statement = statements[0] if group.is_statement and statements else None
    return UncheckpointedGroup(
        sequence=group.gtid.sequence,
        tables=named.tables,
        statement=statement,
        head=head_of(statement.sql if statement else ""),
        session=session,
        xid=int.from_bytes(xid, "little"),
        commits=commits,
        xa=xa_name(statements[-1].sql) if named.is_xa and statements else (),
        prepares=named.is_xa and not named.is_statement,
    )
