"""A follower examines each DDL statement of the log, before its server executes it.

A proxy does not see SQL that a stored program builds, but the log has its finished text. So the proxy's rules
apply here too, to the table as it is at that position. Where they object, the follower reports a concern: a
member then serves nothing until it has the leader's table, and a restore names the table.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

import trio

from wolfscale.common import logs
from wolfscale.mysql.binlog.events import GroupFlag, parse_gtid_event
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, EventType
from wolfscale.mysql.binlog.query import Query, parse_query
from wolfscale.mysql.binlog.selection import Slices, whole_events
from wolfscale.mysql.changed_tables import TableName, without_settings
from wolfscale.mysql.client import Connection
from wolfscale.mysql.ddl.alterations import ROW_NUMBER, Alteration, order_of, parse_alteration
from wolfscale.mysql.ddl.logged_definitions import created_table, why_incomplete
from wolfscale.mysql.ddl.table_changes import has_nondeterministic_default
from wolfscale.mysql.ddl.table_lookups import TableLookups
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.lexer import LexerMode, decode_sql, encode_sql, tokenize
from wolfscale.mysql.names import as_utf8
from wolfscale.replication.binlog_server.session import ReplicaGone
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.repair.context import ConflictContext

log = logs.logger("wolfscale.replication.repair")

_SESSION = "SET SESSION sql_mode='', lock_wait_timeout=2, max_statement_time=0"
"""An ALTER that has begun beside the leader's may hold a lock until the statement in question is sent."""
_FILLED = "each server fills the new column with values of its own"
_ORDERED = "each server numbers or chooses the rows in its own order"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Sorted:
    """A proxy's session has given a table the leader's order, for the statement with `sequence` if known."""

    thread_id: int
    sequence: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class _Alter:
    """A session has run an ALTER TABLE, which `fills` if it adds a column whose default may differ."""

    table: TableName
    change: Alteration
    fills: bool
    thread_id: int


class UnsafeDdl:
    """This object finds the statements that may have another result here than on the primary."""

    def __init__(self, context: ConflictContext) -> None:
        self._context = context
        self._sorted: dict[TableName, _Sorted] = {}

    async def examine(self, gtid: Gtid, slices: Slices, previous: Gtid | None) -> None:
        """Report the table of a group's statement if that is unsafe; all up to `previous` has been sent.

        Raises:
            ReplicaGone: the server is gone, or the concern cannot be recorded.
        """
        events = whole_events(slices, (EventType.GTID, EventType.QUERY))
        flags = parse_gtid_event(next(events), gtid.server_id).flags2
        if (event := next(events, None)) is None:
            return
        query = parse_query(event[:-CHECKSUM_BYTES])
        try:
            if b"ALTER" in query.sql.upper() and (
                alter := await trio.to_thread.run_sync(_parse_alter, query)
            ):
                if reason := await self._why_unsafe(alter, gtid, previous):
                    await self._report(alter.table, reason, gtid)
            elif reason := why_incomplete(query, has_rows=not flags & GroupFlag.STANDALONE):
                await self._report(created_table(query), reason, gtid)
        except (ServerError, ConnectionLost, OSError) as error:
            raise ReplicaGone(str(error)) from error

    async def _report(self, table: TableName, reason: str, gtid: Gtid) -> None:
        log.warning(
            "DDL may have another result on this server than on the leader that ran it",
            table=str(table),
            reason=reason,
            gtid=gtid,
        )
        await self._context.report(Cause.UNSAFE_DDL, [table], gtid.sequence)

    async def _why_unsafe(self, alter: _Alter, gtid: Gtid, previous: Gtid | None) -> str:
        change = alter.change
        is_ordered = not self._follows_sort(alter, gtid.sequence) and change.ordered
        if not (alter.fills or is_ordered):
            return ""
        database = self._context.database
        if previous is not None:
            await database.replica.wait_applied(previous.sequence)
        async with await database.connect() as connection:
            await connection.query(_SESSION)
            lookups = TableLookups(ask=partial(_ask, connection), mode=LexerMode(), character_set="utf8mb4")
            if alter.fills and await lookups.fills_rows(change):
                return _FILLED
            return _ORDERED if is_ordered and await lookups.numbers_rows(change) else ""

    def _follows_sort(self, alter: _Alter, sequence: int) -> bool:
        """Return whether the table's last ALTER was the same session's sort (`execution.leader_rows`)."""
        table, thread_id = alter.table, alter.thread_id
        before = self._sorted.pop(table, None)
        if order_of(alter.change) == [ROW_NUMBER]:
            self._sorted[table] = _Sorted(thread_id=thread_id)
            return False
        # A group is examined again when the replica connects anew.
        follows = before is not None and before.thread_id == thread_id and before.sequence in (None, sequence)
        if follows:
            self._sorted[table] = _Sorted(thread_id=thread_id, sequence=sequence)
        return follows


def _parse_alter(query: Query) -> _Alter | None:
    """Return a statement that is an ALTER TABLE; as in a proxy, each character is one byte of UTF-8."""
    text = decode_sql(query.sql.decode(query.codec, "replace").encode())
    tokens = without_settings(tokenize(text, query.mode).tokens)
    if (change := parse_alteration(text, tokens)) is None:
        return None
    schema = change.schema or decode_sql(query.database.encode())
    return _Alter(
        table=TableName(as_utf8(schema), as_utf8(change.name)),
        change=replace(change, schema=schema),
        fills=has_nondeterministic_default(tokens),
        thread_id=query.thread_id,
    )


async def _ask(connection: Connection, sql: str) -> Sequence[Sequence[bytes | None]]:
    rows = (await connection.query(encode_sql(sql))).rows
    return [[None if each is None else each.encode(errors="surrogateescape") for each in row] for row in rows]
