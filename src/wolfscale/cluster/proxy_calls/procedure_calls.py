"""Proxy workers on any node ask the leader's node about stored programs.

They ask which session state some names use (`state_lookup`), and whether a procedure is stateless
(`rules.procedures`). For the latter the node reads the procedure, and every routine, view, table and trigger
that one of its words may name. Its account sees all of them, whereas a client's may not.
"""

import sys
from collections.abc import AsyncIterator, Iterable, Sequence

import trio

from wolfscale.cluster.proxy_calls.state_lookup import state_uses
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.lexer import LexerMode, Token, tokenize
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import lower_case
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.errors import RpcFailed
from wolfscale.node.node import Node
from wolfscale.node.peers.rpc import UNKNOWN_CALL
from wolfscale.proxy.cluster.node_calls import SLOW_CALL_SECONDS
from wolfscale.proxy.rules.procedures import Mentions, body_mentions, query_mentions
from wolfscale.proxy.sql.state_use import Name, StateUse
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database

CALL_SECONDS = 5.0
MAX_PROGRAMS = 200
MAX_CHARACTERS = 1 << 16
"""A longer program is not examined, since commits wait while the node's process scans it."""
_CHARACTER_SETS = frozenset({"utf8", "utf8mb3", "utf8mb4", "latin1", "ascii"})
_OTHER_SYNTAX = frozenset({"ORACLE", "MSSQL"})


class ProcedureCalls(RpcService):
    """This class is both client and server of the RPCs."""

    def __init__(self, node: Node, lifecycle: Lifecycle, database: Database) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle
        self._database = database
        self._one_at_a_time = trio.Lock()

    async def state_uses(self, *, term: int, names: Sequence[Name]) -> Sequence[tuple[Name, StateUse]]:
        """Ask the leader which session state some names use; one of release 0.7.0 knows of none.

        Raises:
            RpcUnavailable, RpcUncertain, RpcFailed: the leader cannot tell now.
        """
        try:
            return await self._state_uses(term=term, names=names)
        except RpcFailed as error:
            if error.kind != UNKNOWN_CALL:
                raise
            return ()

    @rpc("procedure.state_uses", SLOW_CALL_SECONDS)
    async def _state_uses(self, *, term: int, names: Sequence[Name]) -> Sequence[tuple[Name, StateUse]]:
        # Sessions also ask a primary that is stepping down.
        if term != self._lifecycle.primary_term:
            raise DatabaseUnavailable("it is not the primary")
        async with await self._database.connect() as connection:
            return await state_uses(connection, names)

    @rpc("procedure.is_stateless", CALL_SECONDS)
    async def is_stateless(self, *, term: int, procedure: TableName) -> bool:
        """Return whether a procedure is stateless by the present definitions of the leader of a term."""
        with trio.move_on_after(CALL_SECONDS):
            async with self._one_at_a_time:
                if term != self._node.term or not self._lifecycle.writable:
                    raise DatabaseUnavailable("it is not the primary")
                async with await self._database.connect() as connection:
                    await connection.query("SET SESSION lock_wait_timeout=1")
                    return await is_stateless(connection, procedure)
        raise WolfScaleError(f"the definitions for {procedure} were not read in {CALL_SECONDS:g} s")


async def is_stateless(connection: Connection, procedure: TableName) -> bool:
    """Return whether a procedure exists, and neither it nor anything that it may run leaves session state.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
    """
    try:
        return await _examine(connection, *procedure)
    except _Incomplete:
        return False


class _Incomplete(Exception):
    """MariaDB gave a warning, as information_schema does when it leaves out what it cannot open."""


async def _examine(connection: Connection, schema: str, name: str) -> bool:
    # The "schema" of a CALL may be a package.
    pending = [(schema, Mentions(names=frozenset({name}), qualifiers=frozenset({schema})))]
    seen, programs = set[TableName](), 0
    while pending:
        schema, mentions = pending.pop()
        if await _names_unreadable_code(connection, mentions):
            return False
        for place in _spellings({schema, *mentions.qualifiers}):
            new = {TableName(place, name) for name in _spellings(mentions.names)} - seen
            seen |= new
            names = [each.name for each in new if each.is_valid]
            for found in [each async for each in _programs(connection, place, names)] if names else ():
                programs += 1
                if found is None or programs > MAX_PROGRAMS:
                    return False
                pending.append((place, found))
    return programs > 0


async def _names_unreadable_code(connection: Connection, mentions: Mentions) -> bool:
    """Return whether SQL may use a package or a user-defined function, or assign a system variable."""
    names = _list(mentions.names | mentions.qualifiers)
    queries = [
        f"SELECT 1 FROM mysql.proc WHERE type NOT IN ('PROCEDURE', 'FUNCTION') AND name IN {names}",
        f"SELECT 1 FROM mysql.func WHERE name COLLATE utf8mb3_general_ci IN {names}",
    ]
    if mentions.assigned:
        variables = _list(mentions.assigned)
        queries.append(
            f"SELECT 1 FROM information_schema.SYSTEM_VARIABLES WHERE VARIABLE_NAME IN {variables}"
        )
    return bool(await _rows(connection, " UNION ".join(queries)))


async def _programs(connection: Connection, schema: str, names: list[str]) -> AsyncIterator[Mentions | None]:
    """Yield the mentions of the routines and views with these names, and of the triggers of such tables."""
    place, listed = literal(schema), _list(names)
    routines = f"SELECT body, sql_mode, character_set_client FROM mysql.proc WHERE db={place} AND name IN "
    for body, sql_mode, character_set in await _rows(connection, routines + listed):
        tokens = await _tokens(body, sql_mode, character_set, after=())
        yield body_mentions(tokens) if tokens else None
    tables = f"SELECT TABLE_NAME, TABLE_TYPE FROM information_schema.TABLES WHERE TABLE_SCHEMA={place}"
    for table, kind in await _rows(connection, f"{tables} AND TABLE_NAME IN {listed}"):
        if kind == "SYSTEM VIEW":
            continue
        if kind == "VIEW":
            [(_, text, character_set, *_)] = await _definition(connection, "VIEW", schema, table)
            tokens = await _tokens(text, "", character_set, after=("VIEW",))
            yield query_mentions(tokens) if tokens else None
            continue
        [(_, text)] = await _definition(connection, "TABLE", schema, table)
        tokens = await _tokens(text, "", "utf8mb4", after=())
        if not tokens or query_mentions(tokens) is None:
            yield None  # The DEFAULT of a column may assign a user variable, but call no stored function.
        triggers = (
            "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS "
            f"WHERE EVENT_OBJECT_SCHEMA={place} AND EVENT_OBJECT_TABLE={literal(table)}"
        )
        for [trigger] in await _rows(connection, triggers):
            # ACTION_STATEMENT is not quite the text that MariaDB runs (MARIADB.md, 38.1).
            [(_, sql_mode, text, character_set, *_)] = await _definition(
                connection, "TRIGGER", schema, trigger
            )
            tokens = await _tokens(text, sql_mode, character_set, after=("FOR", "EACH", "ROW"))
            yield body_mentions(tokens) if tokens else None


async def _tokens(text: str, sql_mode: str, character_set: str, *, after: tuple[str, ...]) -> Sequence[Token]:
    """Return the tokens that follow some words, or none if MariaDB may read the text differently."""
    modes = sql_mode.split(",")
    if (
        len(text) > MAX_CHARACTERS
        or character_set not in _CHARACTER_SETS
        or _OTHER_SYNTAX.intersection(modes)
    ):
        return ()
    await trio.lowlevel.checkpoint()
    read = tokenize(text, LexerMode.of(sql_mode, sys.maxsize))
    if read.complete and not read.executable_comment:
        for end in range(len(after), len(read.tokens)):
            if tuple(token.word for token in read.tokens[end - len(after) : end]) == after:
                return read.tokens[end:]
    return ()


async def _definition(connection: Connection, kind: str, schema: str, name: str) -> list[list[str]]:
    return await _rows(connection, f"SHOW CREATE {kind} {identifier(schema)}.{identifier(name)}")


async def _rows(connection: Connection, query: str) -> list[list[str]]:
    result = await connection.query(query)
    if result.warnings:
        raise _Incomplete
    return [[value or "" for value in row] for row in result.rows]


def _spellings(names: Iterable[str]) -> set[str]:
    """Return the names as they are written, and as `lower_case_table_names` would store them."""
    return {spelling for name in names for spelling in (name, lower_case(name))}


def _list(names: Iterable[str]) -> str:
    return f"({', '.join(map(literal, sorted(names))) or 'NULL'})"
