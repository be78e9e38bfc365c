"""Answers in place of a leader that was lost before it could give them.

A commit whose client heard nothing has happened or not, and the log knows. Once the next leader has
committed its first entry, nothing is added to the old term: what a connection has committed stands there,
since MariaDB logs the connection's id from 11.5 on. What does not stand there never happened, and can run
again.
"""

import trio
from msgspec.structs import replace

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.rows import ChangedRows, WrittenGroup, changed_rows
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.results import Ok, build_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.requests import CommandCutShort
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.backend.tracked_variables import CHANGES_OF_COMMITS
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import ControlLost, ProxyError, ResponseLost, TransactionLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.rules.logged_responses import (
    Column,
    Definition,
    gives_number,
    logged_response,
    needs_definition,
    own_changes,
)
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.sql.lexer import Token, decode_sql, tokenize
from wolfscale.proxy.state.tracking import SettingsTracker

_QUERY = bytes((Command.QUERY,))


class LostResponses:
    """Finds out for one session what became of a statement, and answers its client."""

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

    async def answer(
        self, writer: BackendConnection, statement: Statement, sql: bytes, error: Exception
    ) -> bool:
        """The leader's connection broke before it answered a statement: tell the client what became of it.

        Returns:
            Whether the client has its answer; if not, nothing was executed, and it can run again.

        Raises:
            ProxyError: the client is to be told that a transaction is lost, or that nobody knows.
            ClientGone: it is gone.
        """
        self._connections.check_alive()
        facts = self._settings.facts
        in_transaction = facts.in_transaction
        changes = (statement.kind is Kind.WRITE or statement.defines) and not statement.passing
        # A definition commits what its transaction has done before; one that has only begun has done nothing.
        alone = changes and not (facts.is_pinned_by_transaction if statement.defines else in_transaction)
        commits_rows = changes and statement.defines and facts.dies_with_connection
        if isinstance(error, CommandCutShort) or not (statement.commit or commits_rows or alone):
            await self._outcomes.on_lost(statement, error)
        try:
            group = await self._find(writer, definition=statement.defines)
            if group is None and commits_rows and await self._find(writer, definition=False) is not None:
                # They are there without it.
                facts.in_transaction, alone = False, True
        except _NotTold:
            await self._outcomes.on_lost(statement, error)
        if group is None and alone:
            return False
        facts.in_transaction = False
        if group is None and in_transaction:
            self._outcomes.count_lost_transaction()
            raise TransactionLost from error
        ok: Ok | None = Ok()
        if group is not None:
            self._outcomes.note_found(writer, group.sequence)
            if changes:
                ok = await self._answer_of(sql, group)
        if ok is None:
            raise ResponseLost from error
        ok = replace(ok, status=self._settings.status)
        writer.tracker.affected_rows = ok.affected_rows  # for ROW_COUNT()
        try:
            await self._client.write(build_ok(ok, self._capabilities))
        except ConnectionLost as lost:
            raise ClientGone from lost
        return True

    async def _find(self, writer: BackendConnection, *, definition: bool) -> WrittenGroup | None:
        """What the connection has committed since its last answer; None: nothing.

        Raises:
            _NotTold: nobody can tell.
        """
        if CHANGES_OF_COMMITS & writer.variables.keys() or not await self._is_over(writer.term):
            raise _NotTold
        after = max(writer.committed_before, sequence_of(writer.last_gtid))
        try:
            groups = await self._backends.node.groups_written(
                term=writer.term, thread_id=writer.connection_id, after=after, definition=definition
            )
        except ControlLost as error:
            raise _NotTold from error
        if groups is None:
            raise _NotTold
        if not groups:
            return None
        if definition:
            # From 11.5 on, also the rows that it has committed before.
            groups = [group for group in groups if not group.plain] or groups
        # One of the other kind may be what an earlier statement left when it failed.
        if len(groups) > 1 or groups[0].plain is definition or writer.may_have_logged:
            raise _NotTold
        return groups[0]

    async def _is_over(self, term: int) -> bool:
        """Wait until the leader of a term is replaced; false if it is there still, again, or out of reach.

        Then perhaps only this connection was lost, and what ran on it may commit at any time.
        """
        views = self._backends.views
        with trio.move_on_after(self._limits.outcome_seconds), views.unless_cut_off():
            await views.changes.wait_until(lambda: views.current.term != term or not views.current.writable)
        if views.current.term == term and views.current.writable:
            return False
        with trio.move_on_after(self._limits.leader_seconds), views.unless_cut_off():
            await views.changes.wait_until(lambda: views.current.term != term or views.current.writable)
        return views.current.term != term

    async def _answer_of(self, sql: bytes, group: WrittenGroup) -> Ok | None:
        """What the leader would have said to a change of rows or a definition; None: it is not certain."""
        text = decode_sql(sql, self._settings.character_set)
        tokens = tokenize(text, self._settings.mode).tokens
        if not group.plain:
            # A DROP of several tables is logged also where it failed for one. How many rows an ALTER TABLE
            # had to copy is not logged, and of no use to anybody.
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
        answer = logged_response(tokens, changes, definition, counts_matches=counts_matches)
        if answer is not None and answer.last_insert_id and definition is not None:
            await self._keep_insert_id(answer.last_insert_id, tokens, definition)
        return answer

    async def _definition_of(self, change: ChangedRows) -> Definition | None:
        """How a table is defined, by the next leader; None where it does not tell."""
        if self._settings.journal.lives_on_leader:
            return None  # the session ends with its next statement, which says why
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
        except (ProxyError, ServerError, ConnectionLost):
            return None
        by_key: dict[bytes | None, set[str]] = {}
        for name, column in parts:
            by_key.setdefault(name, set()).add(_name(column))
        return Definition(
            columns=[Column(_name(row[0]), _name(row[1]).lower(), row[2] == b"1") for row in found],
            keys=[frozenset(names) for names in by_key.values()],
        )

    async def _keep_insert_id(self, id: int, tokens: tuple[Token, ...], definition: Definition) -> None:
        """LAST_INSERT_ID() is about the numbers that rows were given."""
        if gives_number(tokens, definition):
            writer = await self._connections.leader()
            await writer.run((_QUERY + f"SET last_insert_id={id}".encode(),))


class _NotTold(Exception):
    """Nobody can tell whether the statement was executed."""


def _name(value: bytes | None) -> str:
    # As names in a text are read.
    return (value or b"").decode("latin-1").upper()
