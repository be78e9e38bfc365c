"""The proxy keeps what it needs to prepare a client's statement on any connection."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import decode_sql
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.settings_journal import LiteralCollation, SettingsJournal

_CONTEXT = (b"sql_mode", b"character_set_client")

Renewal = Callable[[], Awaitable[bytes]]
"""A renewal returns the SQL for one execution of a statement that is prepared again each time."""


@dataclass(slots=True)
class Prepared:
    """The proxy keeps this record for each statement that the client has prepared.

    Attributes:
        sql: the SQL that is prepared; with `renewal`, the SQL of the latest execution.
        journal: the session's current settings.
        handle: the key under which connections track the statement: the client's statement id, or with
            `renewal` an id for the latest execution.
        renewal: a function that returns the SQL for one execution; None if the SQL never changes.
        level: the statement's consistency level, or None for the session's level.
        node: the node that the statement's hint chooses, or "".
        parameters: the number of parameters.
        types: the parameter types that the client bound last, two bytes each; b"" before the first execution.
        long_data: the leader connection that has received long data for the next execution, or None.
        failure: the error from sending long data. It is reported at the execution, since
            COM_STMT_SEND_LONG_DATA has no response.
        cursor: the connection on which the statement's cursor is open.
        schema: the default schema when the client prepared the statement, or b"".
        variables: the sql_mode and character_set_client when the client prepared the statement.
        collation: the collation_connection at that time.
    """

    sql: bytes
    statement: Statement
    handle: int
    journal: SettingsJournal
    renewal: Renewal | None = None
    level: Level | None = None
    node: str = ""
    parameters: int = 0
    types: bytes = b""
    long_data: BackendConnection | None = None
    failure: ProxyError | ServerError | None = None
    cursor: BackendConnection | None = None
    schema: bytes = b""
    variables: Mapping[bytes, bytes] = field(default_factory=dict)
    collation: LiteralCollation = field(default_factory=LiteralCollation)

    @property
    def routed(self) -> Statement:
        """Return the classification, which names the default schema if the session has another by now."""
        statement = self.statement
        if not statement.opens or self.schema == self.journal.schema:
            return statement
        opens = frozenset(
            TableName(schema or decode_sql(self.schema), name) for schema, name in statement.opens
        )
        return replace(statement, reads=None, opens=opens)

    def note_context(self, connection: BackendConnection) -> None:
        """Record the schema and variables at prepare time, which MariaDB keeps for the statement."""
        self.schema = self.journal.schema
        self.variables = context_of(connection)
        self.collation = self.journal.literal_collation = self.journal.literal_collation or self.collation


def context_of(connection: BackendConnection) -> dict[bytes, bytes]:
    """Return the variables under which a connection would prepare a statement now."""
    return {name: connection.variables[name] for name in _CONTEXT if name in connection.variables}
