"""The proxy supplies FOUND_ROWS(), ROW_COUNT() and @@warning_count when the server cannot (pure).

The server has the wrong values after one of the proxy's own queries, or when the earlier statement ran on
another server. The proxy then substitutes the values into the SQL that reads them, as it does for
CONNECTION_ID(). GET DIAGNOSTICS cannot take a value, so if it reads ROW_COUNT it becomes an equivalent SET.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, tokenize
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.diagnostics import keeps_found_rows, keeps_warnings
from wolfscale.proxy.sql.function_calls import text_around_calls
from wolfscale.proxy.sql.splitting import split_statements

_MENTION = re.compile(rb"\b(?:found_rows|row_count|warning_count|error_count)\b", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class StatementCounts:
    """These counts come from the session's earlier statements; None means that the server has the value.

    Attributes:
        found_rows: the value of FOUND_ROWS().
        row_count: the value of ROW_COUNT().
        warnings: the value of @@warning_count.
        errors: the value of @@error_count.
        found_rows_lost: whether FOUND_ROWS() was lost with the server that knew it.
    """

    found_rows: int | None = None
    row_count: int | None = None
    warnings: int | None = None
    errors: int | None = None
    found_rows_lost: bool = False


class FoundRowsLost(ProxyError):
    """FOUND_ROWS() is unknown, because the server that ran the query was lost."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "FOUND_ROWS() was lost with the server that ran the query before: try again from that query on",
        )


def mentions_counts(sql: bytes) -> bool:
    """Return whether the SQL may read FOUND_ROWS(), ROW_COUNT(), @@warning_count or @@error_count."""
    return _MENTION.search(sql) is not None


def leaves_found_rows(sql: bytes, mode: LexerMode) -> bool:
    """Return whether the SQL leaves FOUND_ROWS() unchanged."""
    return all(map(keeps_found_rows, split_statements(tokenize(sql.decode("latin-1"), mode).tokens)))


def leaves_warnings(sql: bytes, mode: LexerMode) -> bool:
    """Return whether the SQL leaves earlier warnings in place if it causes none."""
    return all(map(keeps_warnings, split_statements(tokenize(sql.decode("latin-1"), mode).tokens)))


def with_counts(sql: bytes, mode: LexerMode, counts: StatementCounts) -> bytes:
    """Return the SQL with the saved counts in place of the functions and variables that read them.

    In a multi-statement query each statement refers to the one before it, so only the first gets the saved
    counts. FOUND_ROWS() is also replaced in later statements, until one of them sets it.
    """
    if not mentions_counts(sql):
        return sql
    if counts.found_rows_lost and len(text_around_calls(sql, mode, "FOUND_ROWS")) > 1:
        raise FoundRowsLost
    if counts.row_count is not None and (assignments := _diagnostics(sql, mode, counts)):
        return assignments
    statements = split_statements(tokenize(sql.decode("latin-1"), mode).tokens)
    given, start = list[bytes](), 0
    for part in statements:
        text = sql if len(statements) == 1 else sql[start : part[-1].end]
        end = start + len(text)
        if not start:
            text = _put_in(text, mode, "ROW_COUNT", counts.row_count)
            text = _put_in(text, mode, "@@WARNING_COUNT", counts.warnings)
            text = _put_in(text, mode, "@@ERROR_COUNT", counts.errors)
        given.append(_put_in(text, mode, "FOUND_ROWS", counts.found_rows))
        start = end
        if not keeps_found_rows(part):
            break
    return b"".join(given) + sql[start:]


def restoring(row_count: int, found_rows: int | None) -> bytes:
    """Build a statement that leaves these counts, in a time like that of the statements that first gave them.

    No variable sets them. A block counts a row for each SELECT ... INTO, and a cursor finds rows without
    counting any. Only the query for FOUND_ROWS() uses a table, and so clears the warnings.
    """
    query = "SELECT 1"
    if found_rows is not None:
        rows = f"SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < {found_rows}"
        query = (
            f"WITH RECURSIVE r (n) AS ({rows}) SELECT SQL_CALC_FOUND_ROWS 1 FROM r WHERE n <= {found_rows}"
        )
    sql = f"{query} LIMIT 0"
    if row_count >= 0:
        counted = f"FOR i IN 1..{row_count} DO SELECT 1 INTO v LIMIT 1; END FOR"
        sql = f"BEGIN NOT ATOMIC DECLARE v INT; DECLARE c CURSOR FOR {sql}; {counted}; OPEN c; END"
    settings = "sql_mode='',max_statement_time=0,sql_big_selects=1,max_recursive_iterations=4294967295"
    return f"SET STATEMENT {settings} FOR EXECUTE IMMEDIATE '{sql}'".encode()


def _put_in(sql: bytes, mode: LexerMode, name: str, value: int | None) -> bytes:
    if value is None:
        return sql
    # The leading zeros make the value a BIGINT, which is the type of all these counts.
    number = b"CAST(%021d AS %b)" % (value, b"UNSIGNED" if name.startswith("@@") else b"SIGNED")
    return number.join(text_around_calls(sql, mode, name))


def _diagnostics(sql: bytes, mode: LexerMode, counts: StatementCounts) -> bytes | None:
    """Rewrite GET [CURRENT] DIAGNOSTICS @a = ROW_COUNT, @b = NUMBER as a SET; return None for other SQL."""
    lexed = tokenize(sql.decode("latin-1"), mode).tokens
    if next((token.word for token in lexed if token.word != ";"), "") != "GET":
        return None
    cursor = Cursor([token for token in lexed if token.word != ";"], 1)
    cursor.accept("CURRENT")
    cursor.at += 1
    number = b"@@warning_count" if counts.warnings is None else b"%d" % counts.warnings
    values = {"ROW_COUNT": b"%d" % (counts.row_count or 0), "NUMBER": number}
    parts = [_set_item(sql, item, values) for item in cursor.items()]
    known = [part for part in parts if part is not None]
    return b"SET " + b", ".join(known) if len(known) == len(parts) else None


def _set_item(sql: bytes, item: Sequence[Token], values: dict[str, bytes]) -> bytes | None:
    if len(item) < 4 or item[0].word != "@" or item[-1].word not in values or item[-2].word != "=":
        return None
    return sql[item[0].start : item[-2].end] + b" " + values[item[-1].word]
