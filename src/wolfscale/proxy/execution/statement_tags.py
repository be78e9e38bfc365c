"""The proxy tags DML that commits by itself, if the server would not log the connection id otherwise.

`failover.lost_responses` finds the statement in the log by its tag; see `mysql.binlog.statement_tag`.
"""

from wolfscale.mysql.binlog.statement_tag import can_be_tagged
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts

MAX_SQL_BYTES = MAX_PACKET_PAYLOAD - 1024
"""Longer SQL gets no tag, since a further packet would change the sequence numbers of the response."""
_WRITE, _USES_FILE = Kind.WRITE, Trait.USES_FILE


def tag_to_prepare(statement: Statement, sql: bytes, connection: BackendConnection) -> bytes:
    """Return the tag for SQL that is prepared, or nothing; any execution may be outside a transaction."""
    is_dml = statement.kind is _WRITE and statement.one_result and _USES_FILE not in statement.traits
    # DML needs the DDL marker if it has an unclosed quote, which may begin a second statement.
    if not is_dml or not connection.needs_markers or statement.needs_marker:
        return b""
    return connection.tag if len(sql) <= MAX_SQL_BYTES and can_be_tagged(sql) else b""


def tag_to_run(statement: Statement, sql: bytes, connection: BackendConnection, facts: RoutingFacts) -> bytes:
    """Return the tag for SQL that runs now, or nothing. If there is one, prepared SQL has it too."""
    # SHOW PROFILES would show the tag.
    if facts.autocommit and not facts.transaction.state.on_leader and not connection.profiles:
        return tag_to_prepare(statement, sql, connection)
    return b""
