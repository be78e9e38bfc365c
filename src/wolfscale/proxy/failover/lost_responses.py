"""The proxy responds on behalf of a leader that was lost before it could respond to a commit.

The log shows whether the commit happened. Once the next leader has committed its first entry, the old term
gets no more groups. GTID events carry the connection id from MariaDB 11.5 on, and Query events carry it in
every version, as does the marker before a COMMIT (`commit_markers`). DML that commits by itself has a tag
instead (`execution.statement_tags`). Only groups after `BackendConnection.committed_before` count.

* If the connection has no group, DML outside a transaction runs again, and an open transaction is lost.
* DML without autocommit has committed no transaction, so only non-transactional groups can be its own.
* If the connection has one group, `logged_responses` reconstructs the response from the row events.
* The outcome is unknown if it has several groups, or if an earlier failed statement may have logged one.
* A group that names no connection may be the connection's own, and leaves the outcome unknown, unless the
  server has confirmed the marker, or the group's tables and text rule the statement out (`target_table`).
* If the term does not end, only this connection was lost, and its statement may still commit at any time.
  That outcome is unknown too, as is one that a last resort may have kept (`members/past_writes.py`).
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import trio
from msgspec.structs import replace

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.rows import ChangedRows, WrittenGroup, changed_rows
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.lexer import Token, decode_sql, tokenize
from wolfscale.mysql.literals import literal
from wolfscale.mysql.names import caseless
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.results import Ok, build_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.backend.tracked_variables import CHANGES_OF_COMMITS
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import ControlLost, ProxyError, ResponseLost, TransactionLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.leader_opening import SET_INSERT_IDS
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.statement_tags import tag_to_run
from wolfscale.proxy.failover.logged_responses import (
    Column,
    Definition,
    gives_number,
    logged_response,
    needs_definition,
    own_changes,
)
from wolfscale.proxy.failover.remedies import Loss
from wolfscale.proxy.failover.target_table import target_table
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import WRITE_WORDS, Kind, Statement
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.states import Committing

_QUERY = bytes((Command.QUERY,))


class LostResponses:
    """This class looks up the outcome of a session's statement in the log, and responds to the client."""

    def __init__(
        self,
        *,
        client: PacketStream,
        client_capabilities: int,
        connections: Connections,
        backends: Backends,
        settings: SettingsTracker,
        outcomes: Outcomes,
        limits: SessionLimits,
    ) -> None:
        self._client = client
        self._capabilities = client_capabilities
        self._connections = connections
        self._backends = backends
        self._settings = settings
        self._outcomes = outcomes
        self._limits = limits

    async def respond(
        self, writer: BackendConnection, loss: Loss, sql: bytes, schema: bytes, error: Exception
    ) -> bool:
        """Report a statement's outcome to the client after the leader connection broke without a response.

        Args:
            writer: that connection.
            loss: the statement and the state of its transaction.
            sql: the statement's SQL.
            schema: its default schema.
            error: the connection's error.

        Returns:
            Whether the client got a response. If not, nothing was executed and the statement can run again.

        Raises:
            Undecidable: the log cannot show the outcome.
            ProxyError: the transaction or the response is lost; the client gets this error.
            ClientGone: the client has disconnected.
        """
        statement, state, alone = loss.statement, loss.state, loss.is_alone
        if alone and self._cannot_commit(writer, statement):
            if await self._find(writer, is_ddl=True) is not None:
                raise Undecidable  # It has changed a non-transactional table or a sequence.
            return False
        transaction = self._settings.facts.transaction
        marker = state if statement.commit and isinstance(state, Committing) else None
        if alone and not statement.defines:
            group = await self._find_dml(writer, statement, sql, schema)
        else:
            group = await self._find(writer, is_ddl=statement.defines, marker=marker)
        if group is None and loss.commits_implicitly and await self._find(writer, is_ddl=False) is not None:
            # The transaction's rows were committed, but the DDL was not.
            transaction.reset()
            alone = True
        if group is None and alone:
            return False
        if group is None and state.on_leader:
            await self._connections.lose_transaction()
            raise TransactionLost from error
        transaction.reset()
        await self._connections.end_local_part()
        ok: Ok | None = Ok()
        if group is not None:
            self._outcomes.note_found(writer, group.sequence)
            if loss.is_logged_change:
                ok = await self._response_of(sql, group)
        if ok is None:
            raise ResponseLost from error
        ok = replace(ok, status=self._settings.status)
        writer.tracker.affected_rows = ok.affected_rows  # for ROW_COUNT()
        try:
            await self._client.write(build_ok(ok, self._capabilities))
        except ConnectionLost as lost:
            raise ClientGone from lost
        return True

    async def has_committed_nothing(self, writer: BackendConnection) -> bool:
        """Return whether the log proves that the tagged DML of a lost connection has committed nothing."""
        tag = writer.tag if writer.needs_markers else b""
        try:
            return await self._find(writer, is_ddl=False, tag=tag) is None
        except Undecidable:
            return False

    def _cannot_commit(self, writer: BackendConnection, statement: Statement) -> bool:
        """Return whether a statement is DML that has run without autocommit.

        The server must have said so itself, since its default may differ from that of the session's login.
        """
        autocommit = self._settings.facts.autocommit or writer.tracker.status & Status.AUTOCOMMIT
        return statement.kind is Kind.WRITE and statement.one_result and not autocommit

    async def _find_dml(
        self, writer: BackendConnection, statement: Statement, sql: bytes, schema: bytes
    ) -> WrittenGroup | None:
        """Return the group of DML outside a transaction, as `_find` does."""
        tokens = self._tokens(sql[:MAX_WHOLE_BYTES])
        if not tokens or tokens[0].word not in WRITE_WORDS or not statement.one_result:
            return await self._find(writer, is_ddl=False)  # The log has other SQL, as after EXECUTE.
        tag = tag_to_run(statement, sql, writer, self._settings.facts)
        # A long INSERT has named its table before its first parenthesis.
        is_named = len(sql) <= MAX_WHOLE_BYTES or (
            tokens[0].word in ("INSERT", "REPLACE") and any(token.word == "(" for token in tokens)
        )
        target = partial(target_table, tokens, schema, self._connections, self._settings)
        return await self._find(writer, is_ddl=False, tag=tag, target=target if is_named else None)

    async def _find(
        self,
        writer: BackendConnection,
        *,
        is_ddl: bool,
        marker: Committing | None = None,
        tag: bytes = b"",
        target: Callable[[int], Awaitable[TableName | None]] | None = None,
    ) -> WrittenGroup | None:
        """Return the group that the connection has committed since its last response, or None.

        Args:
            writer: the connection.
            is_ddl: whether the group in question is not transactional.
            marker: the state of a transaction whose COMMIT was sent after a marker.
            tag: the tag of the statement, if it has one.
            target: returns the table that the statement's target has been since a GTID sequence.

        Raises:
            Undecidable: the log cannot show what the connection has committed.
        """
        with self._connections.waits.named("Waiting for a leader"):
            if CHANGES_OF_COMMITS & writer.variables.keys() or not await self._is_over(writer.term):
                raise Undecidable
        after = max(writer.committed_before, sequence_of(writer.last_gtid))
        written = partial(
            self._backends.node.groups_written,
            term=writer.term,
            thread_id=writer.connection_id,
            after=after,
            definition=is_ddl,
            tag=tag,
        )
        try:
            groups = await written(marked=marker is not None)
            if not groups and marker is not None and not marker.is_marked:
                # The COMMIT runs even if its marker has failed.
                groups = await written(marked=False)
            if groups is None and target is not None and (table := await target(after)) is not None:
                groups = await written(marked=False, table=table)
        except ControlLost as error:
            raise Undecidable from error
        if groups is None:
            raise Undecidable
        if not groups:
            return None
        if is_ddl:
            # From 11.5 on, the groups also include the rows that the DDL committed implicitly.
            groups = [group for group in groups if not group.plain] or groups
        # A group of the other kind may have been logged by an earlier statement that failed.
        if len(groups) > 1 or groups[0].plain is is_ddl or writer.may_have_logged:
            raise Undecidable
        return groups[0]

    async def _is_over(self, term: int) -> bool:
        """Wait for a term to end; return False if its leader stays, returns or is unreachable.

        In those cases perhaps only this connection was lost, and its statement may commit at any time.
        """
        views = self._backends.views
        with trio.move_on_after(self._limits.outcome_seconds), views.unless_cut_off():
            await views.changes.wait_until(lambda: views.current.term != term or not views.current.writable)
        if views.current.term == term and views.current.writable:
            return False
        with trio.move_on_after(self._limits.leader_seconds), views.unless_cut_off():
            await views.changes.wait_until(lambda: views.current.term != term or views.current.writable)
        return views.current.term != term

    async def _response_of(self, sql: bytes, group: WrittenGroup) -> Ok | None:
        """Reconstruct the leader's OK packet for logged DML or DDL, or return None if it is uncertain."""
        tokens = await apart(sql, partial(self._tokens, sql))
        if not tokens or tokens[0].word not in ("UPDATE", "DELETE"):
            self._settings.journal.hidden.insert_id = None
        if not group.plain:
            # A DROP of several tables is logged even if it failed for one. The number of rows that an ALTER
            # TABLE copied is not logged, and clients do not need it.
            if not tokens or (tokens[0].word == "DROP" and any(token.word == "," for token in tokens)):
                return None
            return Ok()
        try:
            changes = own_changes(tokens, list(changed_rows(group.events)))
        except BinlogError:
            return None
        if not changes or not tokens:
            return None
        counts_matches = bool(self._capabilities & Capability.FOUND_ROWS)
        definition = None
        if needs_definition(tokens, counts_matches=counts_matches):
            definition = await self._definition_of(changes[0])
        response = logged_response(tokens, changes, definition, counts_matches=counts_matches)
        if response is not None and response.last_insert_id and definition is not None:
            await self._keep_insert_id(response.last_insert_id, tokens, definition)
        return response

    def _tokens(self, sql: bytes) -> Sequence[Token]:
        return tokenize(decode_sql(sql, self._settings.character_set), self._settings.mode).tokens

    async def _definition_of(self, change: ChangedRows) -> Definition | None:
        """Query the new leader for the definition of the changed table, or return None if that fails."""
        if self._settings.journal.lives_on_leader:
            return None  # the session's next statement ends it and reports why
        where = f"TABLE_SCHEMA={literal(change.table.schema)} AND TABLE_NAME={literal(change.table.name)}"
        columns = select(
            *("COLUMN_NAME", "COLUMN_TYPE", "EXTRA LIKE '%auto_increment%'"),
            rest=f"FROM information_schema.COLUMNS WHERE {where} ORDER BY ORDINAL_POSITION",
            limit=MAX_ROWS,
            reads_tables=True,
        )
        keys = select(
            *("INDEX_NAME", "COLUMN_NAME"),
            rest=f"FROM information_schema.STATISTICS WHERE {where} AND NOT NON_UNIQUE",
            limit=MAX_ROWS,
            reads_tables=True,
        )
        try:
            writer = await self._connections.leader()
            await self._connections.bring_up_to_date(writer)
            found, parts = await writer.run_all((_QUERY + columns, _QUERY + keys))
        except ProxyError, ServerError, ConnectionLost:
            return None
        by_key: dict[bytes | None, set[str]] = {}
        for name, column in parts:
            by_key.setdefault(name, set()).add(_name(column))
        return Definition(
            columns=[Column(_name(row[0]), _name(row[1]).lower(), row[2] == b"1") for row in found],
            keys=[frozenset(names) for names in by_key.values()],
        )

    async def _keep_insert_id(self, id: int, tokens: Sequence[Token], definition: Definition) -> None:
        """Set LAST_INSERT_ID() on the new leader if the lost INSERT generated its ids."""
        if gives_number(tokens, definition):
            writer = await self._connections.leader()
            await writer.run((SET_INSERT_IDS % (id, 0),))
            self._settings.journal.hidden.on_insert_id(id, 0)


class Undecidable(Exception):
    """The log cannot show whether the statement was executed."""


def _name(value: bytes | None) -> str:
    # Names are decoded in the same way as identifiers in SQL.
    return caseless((value or b"").decode("latin-1"))
