"""A proxy reports to its node the errors that may show damage to a server's data."""

import re
from typing import Self

import msgspec

from wolfscale.mysql.error_numbers import Errno, is_corruption
from wolfscale.mysql.errors import ServerError

MAX_SQL_BYTES = 4096

_REPLACES = re.compile(rb"\bOR\s+REPLACE\s+(?:(TABLE)|DATABASE|SCHEMA)\b", re.IGNORECASE)
_NOT_BEGUN = frozenset({Errno.PARSE_ERROR, Errno.TABLEACCESS_DENIED_ERROR, Errno.DBACCESS_DENIED_ERROR})
_OF_DIRECTORY = frozenset({Errno.DB_DROP_DELETE, Errno.DB_DROP_RMDIR})
_OF_FOREIGN_KEY = frozenset({Errno.ROW_IS_REFERENCED, Errno.ROW_IS_REFERENCED_2})
_RUNS_PROGRAM = re.compile(rb"\b(?:CALL|EXECUTE)\b", re.IGNORECASE)
_OF_GRANTS = frozenset({1133, 1141, 1147, 1269, 1403, 1410, 1819, 1959, 1961, 1962})
"""A GRANT or REVOKE fails so for one of its accounts, perhaps after it has changed others."""


class ErrorReport(msgspec.Struct, frozen=True, kw_only=True):
    """A server has called a table corrupt, or may have logged a failed statement incompletely.

    Attributes:
        leader: whether the server is the leader's; otherwise it is that of the node that gets the report.
        corruption: the error's message if it reports corruption; otherwise empty.
        sql: the beginning of the statement; empty if it is not known.
        schema: the session's default schema.
    """

    leader: bool
    corruption: str
    sql: bytes
    schema: bytes

    @classmethod
    def of(cls, error: ServerError, sql: bytes, schema: bytes, *, leader: bool, is_ddl: bool) -> Self | None:
        """Return the report on a statement's error, or None if the error says nothing about the data."""
        sql = bytes(sql[:MAX_SQL_BYTES])
        if is_corruption(error.errno, error.message):
            message = error.message.encode(errors="replace").decode()
            return cls(leader=leader, corruption=message or "?", sql=sql, schema=schema)
        if leader and is_ddl and _may_be_unlogged(error.errno, sql):
            return cls(leader=True, corruption="", sql=sql, schema=schema)
        return None


def _may_be_unlogged(errno: int, sql: bytes) -> bool:
    """Return whether a failed statement may have changed something without logging that (MARIADB.md)."""
    if errno in _OF_GRANTS:
        return bool(_RUNS_PROGRAM.search(sql))  # the proxy divides the statements that it sees
    if (replaced := _REPLACES.search(sql)) is None or errno in _OF_DIRECTORY:
        return errno in _OF_DIRECTORY
    return errno not in _NOT_BEGUN if replaced[1] else errno in _OF_FOREIGN_KEY
