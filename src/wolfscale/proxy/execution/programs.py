"""This module finds out which session state a statement uses, with the stored programs that it runs."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import msgspec
import trio

from wolfscale.mysql.lexer import LexerMode, Token, decode_sql, tokenize
from wolfscale.mysql.names import as_utf8
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.stored_programs import Definitions
from wolfscale.proxy.errors import ControlLost, DefinitionsUnread
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.splitting import split_statements
from wolfscale.proxy.sql.state_use import (
    ANYTHING,
    INSERT_ID,
    NOTHING,
    SEQUENCES,
    Name,
    Piece,
    State,
    StateUse,
    insert_of,
    state_use,
)
from wolfscale.proxy.state.hidden_state import HiddenState, InsertId, Reported, Source
from wolfscale.proxy.state.tracking import SettingsTracker

RETRY_SECONDS = 0.05
HEAD_BYTES = 256
"""Only so much of long SQL is read, since the lexer takes a microsecond for each byte."""
_OF_DIGESTS = LexerMode(ansi_quotes=True)
"""A digest text has no strings, so what it has in double quotes is a name."""
_SEMICOLON = tokenize(";", _OF_DIGESTS).tokens[0]
_ONLY_DEFINE = frozenset({"CREATE", "ALTER", "DROP", "RENAME", "GRANT", "REVOKE"})
_UNTRACKED = frozenset({INSERT_ID, SEQUENCES})
"""The proxy follows all other state that a client's own SQL sets (`state.tracking`)."""
_NEEDS = {
    Trait.READS_INSERT_ID: INSERT_ID,
    Trait.READS_LAST_VALUE: SEQUENCES,
    Trait.READS_USER_VARIABLES: Piece(State.VARIABLE),
}


class Programs:
    """This class examines the statements of one session.

    Its methods take the session's connection to the leader, if any, which may know of newer DDL than the node
    does. Those that wait raise `DefinitionsUnread`.
    """

    def __init__(self, backends: Backends, hidden: HiddenState, limits: SessionLimits) -> None:
        self._backends = backends
        self._hidden = hidden
        self._limits = limits

    def known_use(self, statement: Statement, schema: bytes, writer: BackendConnection) -> StateUse | None:
        """Return the result of `use_of` for a short statement if the worker has it already."""
        try:
            known = self._backends.node.programs.known(*self._as_of(writer))
        except ControlLost:
            return None
        return known.statements.get((schema, statement.digest, statement.kind))

    async def use_of(
        self,
        statement: Statement,
        sql: bytes,
        schema: bytes,
        writer: BackendConnection,
        settings: SettingsTracker,
    ) -> StateUse:
        """Return what a statement sets and needs. Of a streamed one, `sql` is empty."""
        is_short = 0 < len(sql) <= MAX_WHOLE_BYTES
        if is_short and (use := self.known_use(statement, schema, writer)) is not None:
            return use
        runs_own_sql = statement.is_opaque or Effect.NAMED_STATEMENTS in statement.effects
        if statement.kind is Kind.READ:
            own = _of_source((schema, statement.opens))
        else:
            text = decode_sql(sql if is_short else sql[:HEAD_BYTES], settings.character_set)
            own = _of_text(as_utf8(text), schema, settings.mode, keeps_all=runs_own_sql)
            if not is_short:
                own |= _of_rest(own, schema) | _by_traits(statement, is_call=text[:4].upper() == "CALL")
            elif not (runs_own_sql or Trait.USES_TABLES in statement.traits or b"(" in sql):
                own = msgspec.structs.replace(own, names=frozenset())
        definitions = await self._learn(own.names, writer)
        use = definitions.total(own)
        if statement.is_opaque and own.names and not definitions.has_any(own.names):
            # The leader is of release 0.7.0, or the statement runs nothing that is stored.
            use |= StateUse(sets=frozenset({Piece(State.VARIABLE)}))
        if is_short and statement.cacheable and statement.digest is not None and statement.digest.is_whole:
            definitions.statements[schema, statement.digest, statement.kind] = use
        return use

    async def examine(self, writer: BackendConnection | None) -> None:
        """Find the pieces that the statements which are only noted so far may have set."""
        if not (sources := list(self._hidden.unexamined)):
            return
        known, own = await self._learn((), writer), dict[Source, StateUse]()
        for source in sources:
            if source not in known.statements:
                own[source] = _of_source(source)
                await trio.lowlevel.checkpoint()
        definitions = await self._learn((name for use in own.values() for name in use.names), writer)
        for source in sources:
            if source in own:
                definitions.statements[source] = definitions.total(own[source])
            self._hidden.unread |= (definitions if source in own else known).statements[source].sets
        self._hidden.unexamined.clear()

    async def insert_id(self, last: InsertId) -> int | None:
        """Return the value of LAST_INSERT_ID(), or None if it is not certain."""
        if not isinstance(last, Reported):
            return last
        tokens = tokenize(last.digest.text, _OF_DIGESTS).tokens if last.digest else ()
        insert = insert_of(tokens, last.schema.decode(errors="replace"))
        return last.id if insert and (await self._learn((insert.table,), None)).generates(insert) else None

    def _as_of(self, writer: BackendConnection | None) -> tuple[int, int]:
        views = self._backends.views
        return views.current.term, max(writer.redefined_sequence if writer else 0, views.progress.redefined)

    async def _learn(self, names: Iterable[Name], writer: BackendConnection | None) -> Definitions:
        views, names, failure = self._backends.views, set(names), "no response"
        # Only failures use up the time: on a full machine a session may queue for longer behind others.
        until = trio.current_time() + self._limits.leader_seconds
        with views.unless_cut_off():
            while trio.current_time() < until:
                try:
                    # A leader that has stopped responding would use up the time of its successor.
                    with views.while_term_lasts():
                        return await self._backends.node.programs.learn(names, *self._as_of(writer))
                except ControlLost as error:
                    failure = str(error)
                await trio.sleep(RETRY_SECONDS)
        raise DefinitionsUnread(failure)


def with_effects(statement: Statement, use: StateUse) -> Statement:
    """Return a classification by which the proxy asks for the state that a statement's programs leave."""
    kinds = {piece.kind for piece in use.sets}
    effects = Effect.USER_LOCKS if State.NAMED_LOCK in kinds else Effect.NONE
    if kinds & {State.SETTING, State.TEMPORARY_TABLE}:
        effects |= Effect.PERHAPS_TEMPORARY_TABLES
    is_new = effects and not (statement.is_opaque or Effect.NAMED_STATEMENTS in statement.effects)
    return replace(statement, effects=statement.effects | effects) if is_new else statement


def _of_source(source: Source) -> StateUse:
    """Return what a noted statement does by itself."""
    schema, noted = source
    if isinstance(noted, frozenset):
        default = schema.decode(errors="replace")
        return StateUse(names=frozenset(Name(as_utf8(at) or default, as_utf8(name)) for at, name in noted))
    text, is_whole = ("", True) if noted is None else noted.beginning()
    use = _of_text(text, schema, _OF_DIGESTS, keeps_all=False)
    return use if is_whole or use is NOTHING else use | _of_rest(use, schema)


def _of_rest(beginning: StateUse, schema: bytes) -> StateUse:
    """Return what the unread rest of SQL may run: any function or trigger of the schemas that it uses."""
    places = {schema.decode(errors="replace"), *(name.schema for name in beginning.names)}
    return StateUse(names=frozenset(Name(place, "") for place in places))


def _by_traits(statement: Statement, *, is_call: bool) -> StateUse:
    """Return what the unread rest of SQL may do by itself."""
    if statement.is_opaque and not is_call:
        return ANYTHING
    return StateUse(needs=frozenset(piece for trait, piece in _NEEDS.items() if trait in statement.traits))


def _of_text(text: str, schema: bytes, mode: LexerMode, *, keeps_all: bool) -> StateUse:
    parts = [part for part in split_statements(tokenize(text, mode).tokens) if not _only_defines(part)]
    if not parts:
        return NOTHING
    # The statements are read as one body, since an INSERT may give the next one its LAST_INSERT_ID().
    tokens = [token for part in parts for token in (*part, _SEMICOLON)]
    use = state_use(tokens, schema.decode(errors="replace"), mode)
    return use if keeps_all else msgspec.structs.replace(use, sets=use.sets & _UNTRACKED)


def _only_defines(tokens: Sequence[Token]) -> bool:
    words = [token.word for token in tokens]
    return words[0] in _ONLY_DEFINE and not ("TABLE" in words[:5] and "SELECT" in words)
