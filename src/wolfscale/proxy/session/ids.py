"""A session's id is unique in the cluster, and stays the same on every server and under every leader.

The id has ten bits for the node's number, six for the worker's slot and sixteen for a counter. So it fits
into the greeting, where drivers learn the id that they pass to KILL. The proxy replaces `CONNECTION_ID()` in
a statement with this id. A statement about MariaDB's own sessions (INNODB_TRX, IS_USED_LOCK) is left alone,
because it compares MariaDB's own ids; KILL accepts those too.
"""

import functools
from collections.abc import Container

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.sql.function_calls import text_around_calls

WORKERS = 64
"""A node has this many slots for workers, counting its own and the standalone proxies that follow it."""
_NODES = 1024
_COUNTED = 1 << 16
FIRST_ID = WORKERS * _COUNTED
"""Session ids begin here. MariaDB's own ids get this far in time, so KILL refuses a number that is both."""

_NAME = b"connection_id"
_MAX_BYTES = 1 << 16
_SHORT_BYTES = 256
_OWN_IDS_MATTER = frozenset(
    {
        *("IS_USED_LOCK", "PROCESSLIST", "INNODB_TRX", "INNODB_LOCKS", "INNODB_LOCK_WAITS"),
        *("METADATA_LOCK_INFO", "PERFORMANCE_SCHEMA", "SYS"),
    }
)


def first_id(node_number: int, place: int) -> int:
    """Return the base of one worker's range of session ids.

    Args:
        node_number: the member number. A node that is not a member yet has 0, and borrows the last number.
        place: the worker's slot, less than `WORKERS`.
    """
    number = node_number % _NODES or _NODES - 1
    return number * WORKERS * _COUNTED + place % WORKERS * _COUNTED


class SessionIds:
    """This counter assigns ids to one worker's sessions."""

    def __init__(self) -> None:
        self._count = 0

    def take(self, first: int, used: Container[int]) -> int:
        """Return a session id that is not in use.

        Args:
            first: the current result of `first_id`.
            used: the ids of the open sessions.
        """
        while True:
            self._count = (self._count + 1) % _COUNTED
            id = first + self._count
            if self._count and id not in used:
                return id


def with_session_id(sql: bytes, mode: LexerMode, session_id: int, *, lists_sessions: bool = False) -> bytes:
    """Replace each CONNECTION_ID() in a statement with the session id, unless MariaDB's own id is needed.

    Args:
        sql: the statement.
        mode: the lexer mode of the session's server.
        session_id: the session's id.
        lists_sessions: a PROCESSLIST in the statement is the cluster's list, which has session ids.
    """
    if len(sql) > _MAX_BYTES or _NAME not in sql.lower():
        return sql
    parts = (_short_parts if len(sql) <= _SHORT_BYTES else _parts)(sql, mode, lists_sessions)
    # The cast has the type and width of CONNECTION_ID(). In ORDER BY, a bare number would name a column.
    return (b"CAST(%010d AS UNSIGNED)" % session_id).join(parts)


def _parts(sql: bytes, mode: LexerMode, lists_sessions: bool) -> tuple[bytes, ...]:
    left_alone = _OWN_IDS_MATTER - {"PROCESSLIST"} if lists_sessions else _OWN_IDS_MATTER
    return text_around_calls(sql, mode, "CONNECTION_ID", left_alone=left_alone)


_short_parts = functools.lru_cache(maxsize=512)(_parts)
