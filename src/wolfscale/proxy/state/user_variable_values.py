"""These queries read user variables, and their results are converted to SQL literals (pure).

The client must not notice the read. A query without a table leaves warnings, LAST_INSERT_ID(), transactions
and snapshots unchanged (MariaDB sql/sql_parse.cc, mysql_execute_command: only a statement with tables clears
the warnings). It does change ROW_COUNT() and FOUND_ROWS(), so it selects those as well.

Listing all variables needs the table information_schema.USER_VARIABLES, which is good only for names: it has
no collations and truncates values at 2048 bytes. performance_schema.user_variables_by_thread could be read
from another connection, but performance_schema is off by default and has a cost.

Each literal recreates the variable with its exact type, for example `CAST(5 AS UNSIGNED)`, `7.`, `0.1e0`,
`_latin1 X'e9' COLLATE latin1_bin` or `CAST(NULL AS DOUBLE)`.
"""

from collections.abc import Sequence

from wolfscale.mysql.constants import ColumnType
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.results import Column
from wolfscale.proxy.sql.variable_names import UserVariable, quoted

KEPT_BYTES = 1 << 20
"""The proxy keeps this many bytes of user variables per session, counting `BYTES_A_VARIABLE` for each."""
BYTES_A_VARIABLE = 512
"""Each user variable counts this many bytes in addition to its name and value."""
MAX_VARIABLES = KEPT_BYTES // BYTES_A_VARIABLE
"""If a session has more user variables than this, none is read or restored after a failover."""
SHORT_BYTES = 4096
"""A longer value is read by a query of its own."""
VARIABLES_A_QUERY = 256
"""One query reads this many variables, so that its row is at most slightly over 1 MiB."""

_COUNTS = "CAST(FOUND_ROWS() AS BINARY),CAST(ROW_COUNT() AS BINARY)"
_COUNTED_COLUMNS = 2
_COLUMNS_A_VARIABLE = 3
_UNSIGNED = 32


def values_query(names: Sequence[str], max_bytes: int = SHORT_BYTES) -> bytes:
    """Build the query for FOUND_ROWS(), ROW_COUNT() and each user variable's type, value and collation.

    Args:
        names: the variable names. If one is not ASCII, the query must be sent as UTF-8.
        max_bytes: the length limit; a longer value is truncated to one byte more.
    """
    columns = [_COUNTS]
    for name in names:
        variable = quoted(name)
        # The first column is NULL, and its column definition gives the variable's type. A cast to BINARY
        # returns numbers in ASCII and a string's own bytes, whatever the session's character sets. A double
        # is printed with enough digits to be exact.
        columns.append(f"NULLIF({variable},{variable})")
        columns.append(f"LEFT(CAST({variable} AS BINARY),{max_bytes + 1})")
        columns.append(f"CAST(COLLATION({variable}) AS BINARY)")
    # The explicit LIMIT overrides sql_select_limit, which may be 0.
    return f"SET STATEMENT max_statement_time=0 FOR SELECT {','.join(columns)} LIMIT 1".encode()


def length_query(name: str) -> bytes:
    """Build the query for the length in bytes of a user variable's value."""
    return select(f"LENGTH(CAST({quoted(name)} AS BINARY))")


def list_query() -> bytes:
    """Build the query that lists all user variables after a row with the role, FOUND_ROWS and ROW_COUNT."""
    # The session's limits must not apply to the proxy's query.
    return (
        "SET STATEMENT sql_big_selects=1,max_statement_time=0 FOR "
        f"SELECT CAST(CURRENT_ROLE() AS BINARY),{_COUNTS} UNION ALL "
        "SELECT CAST(VARIABLE_NAME AS BINARY),0,0 FROM information_schema.USER_VARIABLES "
        f"LIMIT {MAX_VARIABLES + 2}"
    ).encode()


def read_values(
    names: Sequence[str],
    columns: Sequence[Column],
    row: Sequence[bytes | None],
    max_bytes: int = SHORT_BYTES,
) -> list[UserVariable | None]:
    """Convert a row of `values_query` to variables in the order of `names`, with None for overlong values.

    Args:
        names: the names that were passed to `values_query`.
        columns: the column definitions of the result.
        row: the values of the result's row.
        max_bytes: the limit that was passed to `values_query`.

    Raises:
        RemoteProtocolError: the row does not have the columns of that query.
    """
    if len(columns) != len(row) or len(row) != _COUNTED_COLUMNS + _COLUMNS_A_VARIABLE * len(names):
        raise RemoteProtocolError("a query of user variables returned unexpected columns")
    found: list[UserVariable | None] = []
    for number, name in enumerate(names):
        place = _COUNTED_COLUMNS + _COLUMNS_A_VARIABLE * number
        value, collation = row[place + 1], row[place + 2] or b"binary"
        if value is not None and len(value) > max_bytes:
            found.append(None)
        else:
            found.append(_variable(name, columns[place], value, collation.decode("ascii")))
    return found


def _variable(name: str, column: Column, value: bytes | None, collation: str) -> UserVariable:
    number = _number(column, value)
    if number is not None:
        return UserVariable(name, number)
    character_set = collation.partition("_")[0]
    if collation == "binary":
        if value is None:
            return UserVariable(name, "NULL")
        return UserVariable(name, "_binary ", value=value)
    if value is None:
        return UserVariable(name, f"CONVERT(NULL USING {character_set}) COLLATE {collation}")
    return UserVariable(name, f"_{character_set} ", value=value, collation=f" COLLATE {collation}")


def _number(column: Column, value: bytes | None) -> str | None:
    """Return a numeric value as a SQL literal of the same type, or None if the column is a string."""
    match column.type:
        case ColumnType.LONGLONG:
            text = "NULL" if value is None else value.decode("ascii")
            return f"CAST({text} AS {'UNSIGNED' if column.flags & _UNSIGNED else 'SIGNED'})"
        case ColumnType.NEWDECIMAL:
            if value is None:
                return "CAST(NULL AS DECIMAL)"
            text = value.decode("ascii")
            return text if "." in text else text + "."
        case ColumnType.DOUBLE:
            if value is None:
                return "CAST(NULL AS DOUBLE)"
            text = value.decode("ascii")
            return text if "e" in text else text + "e0"
    return None
