"""This module maps MariaDB errors to HTTP responses with a fitting status, error number and field."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from wolfscale.api.data.gateway import UNORDERED_ROWS, Refused
from wolfscale.api.data.tables import Table
from wolfscale.api.problems import Problem
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.names import folded

RETRY_AFTER = {"Retry-After": "1"}
"""An error has this header if the same request may well succeed later."""

CONFLICTS = frozenset({Errno.LOCK_DEADLOCK, Errno.TABLE_DEF_CHANGED, Errno.NEED_REPREPARE})
"""After a deadlock or a concurrent change of a table's definition, the transaction is retried."""
LOCK_WAIT = Errno.LOCK_WAIT_TIMEOUT
SERVER_GOES = frozenset({Errno.SERVER_SHUTDOWN, Errno.QUERY_INTERRUPTED, Errno.CONNECTION_KILLED})
"""These errors mean that the session was ended from outside, and its open transaction is rolled back."""
DUPLICATE = Errno.DUP_ENTRY
UNKNOWN_DATABASE = Errno.BAD_DB_ERROR


@dataclass(frozen=True, slots=True)
class _Kind:
    status: int
    error: str


_KINDS: dict[int, _Kind] = {}


def _kind(status: int, error: str, *errnos: int) -> None:
    for errno in errnos:
        _KINDS[errno] = _Kind(status, error)


# The error numbers are from MariaDB's include/mysqld_error.h and the "MariaDB Error Code Reference".
_kind(
    409,
    "duplicate_key",
    Errno.DUP_KEY,
    Errno.DUP_ENTRY,
    Errno.DUP_UNIQUE,
    Errno.DUP_ENTRY_WITH_KEY_NAME,
    Errno.DUP_UNKNOWN_IN_INDEX,
)
_kind(
    409,
    "foreign_key",
    Errno.NO_REFERENCED_ROW,
    Errno.ROW_IS_REFERENCED,
    Errno.ROW_IS_REFERENCED_2,
    Errno.NO_REFERENCED_ROW_2,
    Errno.TRUNCATE_ILLEGAL_FK,
    Errno.FK_CANNOT_DELETE_PARENT,
)
_kind(404, "unknown_table", Errno.BAD_TABLE_ERROR, Errno.UNKNOWN_TABLE, Errno.NO_SUCH_TABLE)
_kind(404, "unknown_database", Errno.DB_DROP_EXISTS, Errno.BAD_DB_ERROR)
_kind(
    404,
    "unknown_object",
    Errno.SP_DOES_NOT_EXIST,
    Errno.TRG_DOES_NOT_EXIST,
    Errno.CANT_DROP_FIELD_OR_KEY,
    Errno.EVENT_DOES_NOT_EXIST,
    Errno.NO_SUCH_INDEX,
    Errno.NOT_SEQUENCE,
)
_kind(
    409,
    "exists_already",
    Errno.DB_CREATE_EXISTS,
    Errno.TABLE_EXISTS_ERROR,
    Errno.DUP_FIELDNAME,
    Errno.DUP_KEYNAME,
    Errno.SP_ALREADY_EXISTS,
    Errno.TRG_ALREADY_EXISTS,
    Errno.EVENT_ALREADY_EXISTS,
    Errno.DUP_CONSTRAINT_NAME,
)
_kind(422, "unknown_column", Errno.BAD_FIELD_ERROR, Errno.KEY_COLUMN_DOES_NOT_EXIST)
_kind(422, "null_in_column", Errno.BAD_NULL_ERROR, Errno.NULL_COLUMN_IN_INDEX, Errno.WARN_NULL_TO_NOTNULL)
_kind(422, "missing_column", Errno.NO_DEFAULT_FOR_FIELD, Errno.NO_DEFAULT_FOR_VIEW_FIELD)
_kind(422, "too_long", Errno.DATA_TOO_LONG, Errno.TOO_LONG_STRING)
_kind(
    422,
    "out_of_range",
    Errno.WARN_DATA_OUT_OF_RANGE,
    Errno.DATA_OUT_OF_RANGE,
    Errno.AUTOINCREMENT_OUT_OF_RANGE,
    Errno.DATETIME_FUNCTION_OVERFLOW,
    Errno.DATA_OVERFLOW,
)
_kind(
    422,
    "wrong_value",
    Errno.WARN_DATA_TRUNCATED,
    Errno.TRUNCATED_WRONG_VALUE,
    Errno.TRUNCATED_WRONG_VALUE_FOR_FIELD,
    Errno.WRONG_VALUE_FOR_TYPE,
    Errno.CANT_CREATE_GEOMETRY_OBJECT,
    Errno.WRONG_VALUE,
    Errno.INVALID_JSON_TEXT,
    Errno.JSON_SYNTAX,
    Errno.WRONG_ARGUMENTS,
    Errno.CANT_AGGREGATE_2COLLATIONS,
    Errno.CANT_AGGREGATE_3COLLATIONS,
    Errno.CANT_AGGREGATE_NCOLLATIONS,
    Errno.UNKNOWN_OPTION,
    Errno.BAD_DATA,
    Errno.INVALID_CHARACTER_STRING,
)
_kind(422, "check_failed", Errno.CONSTRAINT_FAILED, Errno.CHECK_CONSTRAINT_VIOLATED)
_kind(
    422,
    "no_partition",
    Errno.NO_PARTITION_FOR_GIVEN_VALUE,
    Errno.NO_PARTITION_FOR_GIVEN_VALUE_SILENT,
    Errno.ROW_DOES_NOT_MATCH_GIVEN_PARTITION_SET,
)
_kind(
    422,
    "read_only_column",
    Errno.NONUPDATEABLE_COLUMN,
    Errno.NON_INSERTABLE_TABLE,
    Errno.WARNING_NON_DEFAULT_VALUE_FOR_GENERATED_COLUMN,
    Errno.VIEW_CHECK_FAILED,
    Errno.VIEW_NO_INSERT_FIELD_LIST,
    Errno.VIEW_DELETE_MERGE_VIEW,
    Errno.NON_UPDATABLE_TABLE,
)
_kind(422, "no_database", Errno.NO_DB_ERROR)
_kind(422, "signalled", Errno.SIGNAL_EXCEPTION)
_kind(400, "syntax", Errno.PARSE_ERROR, Errno.EMPTY_QUERY, Errno.SYNTAX_ERROR)
_kind(
    403,
    "access_denied",
    Errno.DBACCESS_DENIED_ERROR,
    Errno.ACCESS_DENIED_ERROR,
    Errno.TABLEACCESS_DENIED_ERROR,
    Errno.COLUMNACCESS_DENIED_ERROR,
    Errno.SPECIFIC_ACCESS_DENIED_ERROR,
    Errno.PROCACCESS_DENIED_ERROR,
    Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
    Errno.BINLOG_CREATE_ROUTINE_NEED_SUPER,
)
_kind(403, "read_only", Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION)
_kind(
    409,
    "locked",
    Errno.LOCK_WAIT_TIMEOUT,
    Errno.LOCK_DEADLOCK,
    Errno.TABLE_DEF_CHANGED,
    Errno.NEED_REPREPARE,
    Errno.CHECKREAD,
    Errno.TABLE_NOT_LOCKED_FOR_WRITE,
)
_kind(503, "read_only_server", Errno.OPTION_PREVENTS_STATEMENT, Errno.READ_ONLY_MODE)
_kind(
    503,
    "too_many_connections",
    Errno.CON_COUNT_ERROR,
    Errno.TOO_MANY_USER_CONNECTIONS,
    Errno.USER_LIMIT_REACHED,
)
_kind(503, "connection_lost", *SERVER_GOES)
_kind(504, "too_slow", Errno.STATEMENT_TIMEOUT, Errno.QUERY_TIMEOUT)
_kind(413, "too_large", Errno.NET_PACKET_TOO_LARGE, Errno.WARN_ALLOWED_PACKET_OVERFLOWED)
_kind(507, "disk_full", Errno.DISK_FULL, Errno.RECORD_FILE_FULL)
_WITH_RETRY = frozenset(
    {
        Errno.LOCK_WAIT_TIMEOUT,
        Errno.LOCK_DEADLOCK,
        Errno.TABLE_DEF_CHANGED,
        Errno.NEED_REPREPARE,
        Errno.OPTION_PREVENTS_STATEMENT,
        Errno.READ_ONLY_MODE,
        Errno.CON_COUNT_ERROR,
        Errno.TOO_MANY_USER_CONNECTIONS,
        Errno.USER_LIMIT_REACHED,
        Errno.CONNECTION_KILLED,
        Errno.CHECKREAD,
        Errno.SERVER_SHUTDOWN,
    }
)

_OF_OTHER_TABLES = frozenset({Errno.ROW_IS_REFERENCED, Errno.ROW_IS_REFERENCED_2})
"""The messages of these foreign key errors name a column of the referencing table, not of this table."""

_COLUMN_PATTERNS = (
    re.compile(r"for column `[^`]*`\.`[^`]*`\.`([^`]+)`"),
    re.compile(r"for column '([^']+)'"),
    re.compile(r"^Column '([^']+)'"),
    re.compile(r"^Field '([^']+)'"),
    re.compile(r"^Unknown column '([^']+)'"),
    re.compile(r"FOREIGN KEY \(`([^`]+)`\)"),
    re.compile(r"^CONSTRAINT `[^`.]+\.([^`]+)` failed"),
    re.compile(r"generated column '([^']+)'"),
)
_KEY = re.compile(r"for key '([^']+)'")


def problem_of(error: ServerError, *, field: str | None = None) -> Problem:
    """Convert a MariaDB error into the error response to a request.

    Args:
        error: the server's error, whose number, SQLSTATE and message are passed on unchanged.
        field: the part of the request that the error concerns, if that is known.
    """
    if isinstance(error, Refused):
        return Problem(422 if error.code == UNORDERED_ROWS else 403, error.code, error.message, field=field)
    kind = _KINDS.get(error.errno) or _kind_by_state(error.sqlstate)
    headers = RETRY_AFTER if error.errno in _WITH_RETRY else None
    return Problem(
        kind.status,
        kind.error,
        error.message,
        field=field,
        errno=error.errno,
        sqlstate=error.sqlstate,
        headers=headers,
    )


def _kind_by_state(sqlstate: str) -> _Kind:
    match sqlstate[:2]:
        case "22":
            return _Kind(422, "wrong_value")
        case "23":
            return _Kind(409, "constraint")
        case "28":
            return _Kind(403, "access_denied")
        case "40":
            return _Kind(409, "locked")
        case "45":
            return _Kind(422, "signalled")
        case "21" | "42" | "0A" | "25" | "44":
            return _Kind(400, "refused")
    return _Kind(500, "server_error")


def column_of(error: ServerError, table: Table) -> str | None:
    """Return the column that a server error's message refers to, or None if it names none."""
    for pattern in _COLUMN_PATTERNS:
        found = pattern.search(error.message)
        if found and (column := table.column(found[1].rpartition(".")[2])):
            return column.name
    found = _KEY.search(error.message)
    if found:
        # Newer servers put the table's name in front of the key's.
        wanted = found[1].rpartition(".")[2]
        for key in table.keys:
            if key.name == wanted:
                return key.columns[0]
    return None


def field_of(error: ServerError, table: Table, places: Mapping[str, Mapping[str, object]]) -> str | None:
    """Return the field of the request that a server error refers to, or None.

    Args:
        error: the server's error.
        table: the table that was written to.
        places: the request's objects that hold columns, by their names in the request, e.g. `values`. The
            first object is used if the column is in none of them.
    """
    column = None if error.errno in _OF_OTHER_TABLES else column_of(error, table)
    if column is None:
        return None
    for place, given in places.items():
        for name in given:
            if folded(name) == folded(column):
                return f"{place}.{name}"
    return f"{next(iter(places))}.{column}"
