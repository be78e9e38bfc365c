"""This module reads a Query event whole, with the settings of the session that ran it (pure)."""

from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.binlog.events import QUERY_HEADER
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventFlag, parse_header
from wolfscale.mysql.binlog.status_variables import Variable, status_variables
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.character_sets import codec_of_collation
from wolfscale.mysql.lexer import LexerMode, Token, tokenize

_ANSI_QUOTES, _ORACLE, _NO_BACKSLASH_ESCAPES = 1 << 2, 1 << 9, 1 << 20
_ANY_VERSION = 999_999
"""A server logs the executable comments that it has skipped as plain comments, so all others count."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """This record holds a Query event.

    Attributes:
        timestamp: when the statement began.
        database: the default database; for a statement about a database, that one.
        sql: the statement, in the client's character set.
        variables: the status variables; None if one of them is unknown.
        thread_id: the id of the client's connection.
        is_thread_specific: whether the statement, or an earlier one of its stored program, has used a
            temporary table or the connection's id.
        errno: the error with which the statement ended; 0 for none.
    """

    timestamp: int
    database: str
    sql: bytes
    variables: dict[int, bytes] | None
    thread_id: int = 0
    is_thread_specific: bool = False
    errno: int = 0

    def number(self, code: Variable, start: int = 0, end: int | None = None) -> int:
        """Return the number in a status variable or a part of it; 0 if the event lacks the variable."""
        return int.from_bytes((self.variables or {}).get(code, b"")[start:end], "little")

    @property
    def codec(self) -> str:
        """Return the codec of the client's character set."""
        return codec_of_collation(self.number(Variable.CHARACTER_SETS, 0, 2))

    @property
    def mode(self) -> LexerMode:
        """Return the way in which the server has read the statement."""
        sql_mode = self.number(Variable.SQL_MODE)
        return LexerMode(
            backslash_escapes=not sql_mode & _NO_BACKSLASH_ESCAPES,
            ansi_quotes=bool(sql_mode & _ANSI_QUOTES),
            oracle=bool(sql_mode & _ORACLE),
            server_version=_ANY_VERSION,
        )

    @property
    def tokens(self) -> Sequence[Token]:
        """Return the tokens of the statement."""
        return without_settings(tokenize(self.sql.decode(self.codec, "replace"), self.mode).tokens)


def parse_query(event: bytes) -> Query:
    """Parse a Query event without its checksum.

    Raises:
        RemoteProtocolError: the event is truncated.
    """
    body = PacketBuffer(event, HEADER_BYTES)
    header = parse_header(event)
    thread_id, _, database_bytes, errno, status_bytes = QUERY_HEADER.unpack(body.take(QUERY_HEADER.size))
    return Query(
        timestamp=header.timestamp,
        variables=status_variables(body.take(status_bytes)),
        database=body.take(database_bytes + 1)[:-1].decode(errors="replace"),
        sql=body.rest(),
        thread_id=thread_id,
        is_thread_specific=bool(header.flags & EventFlag.THREAD_SPECIFIC),
        errno=errno,
    )
