"""These rules say which commands the leader may get before it has responded to earlier ones. They do no I/O.

Only DML of a transaction qualifies, and only if the relay could send it alone. It cannot commit, needs no
query of the proxy before it, and gets a single packet in response. `session.batches` sends it.
"""

import msgspec

from wolfscale.mysql.constants import Command
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.statement_tags import tag_to_prepare
from wolfscale.proxy.routing import Route
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.sql.state_use import Piece
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.transaction.states import IDLE, Begun, Open

_CHANGES_ROWS = frozenset({Trait.INSERT, Trait.REPLACE, Trait.UPDATE, Trait.DELETE})
_WRITE = Kind.WRITE
_QUERY = int(Command.QUERY)


class Admission(msgspec.Struct, frozen=True):
    """An admission holds what the relay's checks have found out about a statement.

    Attributes:
        route: the statement's route.
        examined: the value that `HiddenState.examined` must have when the statement is noted.
    """

    route: Route
    examined: tuple[Statement, frozenset[Piece]] | None


class Member(msgspec.Struct):
    """A member is one command of a batch.

    Attributes:
        payload: the command, as the client has sent it or would send it alone.
        statement: its classification.
        sql: its SQL.
        admission: the result of its checks.
        prepared: the statement that it executes, or None.
        types: the parameter types with which it executes that statement.
        types_before: the types that the client had bound before it.
    """

    payload: bytes
    statement: Statement
    sql: bytes
    admission: Admission
    prepared: Prepared | None = None
    types: bytes = b""
    types_before: bytes = b""


def takes_batch(context: SessionContext) -> bool:
    """Return whether a session's next DML would be part of an ordinary transaction on its leader."""
    state, writer = context.facts.transaction.state, context.connections.writer
    return (
        (type(state) is Open or type(state) is Begun or (state is IDLE and not context.facts.autocommit))
        and context.connections.phase is Phase.OPEN
        and writer is not None
        and not writer.profiles
        # A trigger may change the time zone, by which the next statement must be checked.
        and not context.views.current.has_zone_setters
    )


def is_plain_change(statement: Statement) -> bool:
    """Return whether a statement is one INSERT, REPLACE, UPDATE or DELETE that sets nothing else."""
    return (
        statement.kind is _WRITE
        and statement.relayable
        and statement.one_result
        and not statement.statement_scoped
        and not statement.traits.isdisjoint(_CHANGES_ROWS)
        and Trait.USES_FILE not in statement.traits
    )


def may_return_rows(sql: bytes) -> bool:
    """Return whether DML may have a result set. The word in a literal merely costs a round trip."""
    return b"returning" in sql.lower()


def pipeline_tag(member: Member, writer: BackendConnection, *, autocommit: bool) -> bytes | None:
    """Return the tag to add to a pipelined command, which may be empty; None if it must be sent alone.

    With autocommit the command commits by itself if an earlier one has met a deadlock. The log must then
    name its connection. Prepared SQL has its tag already.
    """
    if not (autocommit and writer.needs_markers):
        return b""
    if not (tag := tag_to_prepare(member.statement, member.sql, writer)):
        return None
    return tag if member.payload[0] == _QUERY else b""
