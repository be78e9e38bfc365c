"""FOUND_ROWS(), ROW_COUNT() and @@warning_count where the server that runs a text cannot tell them (pure).

That is after a query of the proxy's own, or of a statement that ran on another server. Their values are put
into the text that asks for them, as an id is for CONNECTION_ID(). GET DIAGNOSTICS takes no value, so one that
asks for ROW_COUNT becomes the SET that does the same.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.diagnostics import keeps_found_rows, keeps_warnings
from wolfscale.proxy.sql.function_calls import text_around_calls
from wolfscale.proxy.sql.lexer import LexerMode, Token, tokenize
from wolfscale.proxy.sql.set_statement import split_list
from wolfscale.proxy.sql.splitting import split_statements

_MENTION = re.compile(rb"\b(?:found_rows|row_count|warning_count|error_count)\b", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class StatementCounts:
    """What the session's statements have left; None: the server tells it.

    Attributes:
        found_rows: FOUND_ROWS().
        row_count: ROW_COUNT().
        warnings: @@warning_count.
        errors: @@error_count.
        found_rows_lost: FOUND_ROWS() was lost with its server.
    """

    found_rows: int | None = None
    row_count: int | None = None
    warnings: int | None = None
    errors: int | None = None
    found_rows_lost: bool = False


class FoundRowsLost(ProxyError):
    """Only its server knew how many rows a query had found."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "FOUND_ROWS() was lost with the server that ran the query before: try again from that query on",
        )


def mentions_counts(sql: bytes) -> bool:
    """Whether a text may ask for one of the numbers."""
    return _MENTION.search(sql) is not None


def leaves_found_rows(sql: bytes, mode: LexerMode) -> bool:
    """Whether FOUND_ROWS() is the same after a text as before it."""
    return all(map(keeps_found_rows, split_statements(tokenize(sql.decode("latin-1"), mode).tokens)))


def leaves_warnings(sql: bytes, mode: LexerMode) -> bool:
    """Whether earlier warnings stand after a text that causes none."""
    return all(map(keeps_warnings, split_statements(tokenize(sql.decode("latin-1"), mode).tokens)))


def with_counts(sql: bytes, mode: LexerMode, counts: StatementCounts) -> bytes:
    """A text with the numbers in the place of the calls that ask for them.

    Of several statements each asks about the one before it, so only the first can mean these numbers, and
    for FOUND_ROWS() those that follow until one sets it.
    """
    if not mentions_counts(sql):
        return sql
    if counts.found_rows_lost and len(text_around_calls(sql, mode, "FOUND_ROWS")) > 1:
        raise FoundRowsLost
    if counts.row_count is not None and (assignments := _diagnostics(sql, mode, counts)):
        return assignments
    statements = split_statements(tokenize(sql.decode("latin-1"), mode).tokens)
    given, start = b"", 0
    for part in statements:
        text = sql if len(statements) == 1 else sql[start : part[-1].end]
        end = start + len(text)
        if not start:
            text = _put_in(text, mode, "ROW_COUNT", counts.row_count)
            text = _put_in(text, mode, "@@WARNING_COUNT", counts.warnings)
            text = _put_in(text, mode, "@@ERROR_COUNT", counts.errors)
        given += _put_in(text, mode, "FOUND_ROWS", counts.found_rows)
        start = end
        if not keeps_found_rows(part):
            break
    return given + sql[start:]


def _put_in(sql: bytes, mode: LexerMode, name: str, value: int | None) -> bytes:
    if value is None:
        return sql
    # As many digits as make it a BIGINT, which all of them are.
    number = b"CAST(%021d AS %b)" % (value, b"UNSIGNED" if name.startswith("@@") else b"SIGNED")
    return number.join(text_around_calls(sql, mode, name))


def _diagnostics(sql: bytes, mode: LexerMode, counts: StatementCounts) -> bytes | None:
    """GET [CURRENT] DIAGNOSTICS @a = ROW_COUNT, @b = NUMBER as a SET."""
    tokens = [token for token in tokenize(sql.decode("latin-1"), mode).tokens if token.word != ";"]
    words = [token.word for token in tokens[:3]]
    if words[:2] == ["GET", "CURRENT"]:
        tokens = tokens[1:]
    elif words[:1] != ["GET"]:
        return None
    number = b"@@warning_count" if counts.warnings is None else b"%d" % counts.warnings
    values = {"ROW_COUNT": b"%d" % (counts.row_count or 0), "NUMBER": number}
    parts = [_set_item(sql, item, values) for item in split_list(tokens[2:])]
    known = [part for part in parts if part is not None]
    return b"SET " + b", ".join(known) if len(known) == len(parts) else None


def _set_item(sql: bytes, item: Sequence[Token], values: dict[str, bytes]) -> bytes | None:
    if len(item) < 4 or item[0].word != "@" or item[-1].word not in values or item[-2].word != "=":
        return None
    return sql[item[0].start : item[-2].end] + b" " + values[item[-1].word]
