"""The proxy evaluates the expression of a PREPARE or EXECUTE IMMEDIATE to learn its statement (pure).

MariaDB accepts fewer expressions there than in a query: no subqueries, stored functions, aggregates or
columns (observed on 10.11). Its errors also name the clause. So the proxy evaluates the expression in an
EXECUTE IMMEDIATE of its own, under the same SET STATEMENT as the client's. The statement that this executes
can only be a SELECT of hexadecimal digits.
"""

from bisect import bisect_right

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import Token, Tokens

_VALUE = b"X"
_NULL = b"N"
_NAME_THE_CLAUSE = frozenset({Errno.BAD_FIELD_ERROR, Errno.SUBQUERIES_NOT_SUPPORTED})
"""The messages of these errors name the clause that contains the expression."""


def source_query(sql: bytes, tokens: Tokens, source: tuple[int, int]) -> bytes:
    """Build the query that returns the value of the expression in a PREPARE or EXECUTE IMMEDIATE.

    Args:
        sql: the client's SQL.
        tokens: the tokens of that SQL.
        source: the start and end offsets of the expression.
    """
    start, end = source
    # An executable comment around the verb would be left open, so the prefix is omitted in that case.
    before = b"" if tokens.executable_comment else sql[: _verb(tokens, start).start]
    return before + value_query(sql[start:end])


def value_query(expression: bytes) -> bytes:
    """Build the query that evaluates an expression, allowing no subqueries or stored functions."""
    # The newline closes a comment at the end of the expression.
    value = b"HEX(CONVERT((" + expression + b"\n) USING utf8mb4))"
    # CONCAT cannot be used, because it treats NULL as an empty string in sql_mode ORACLE.
    value = b"IFNULL(INSERT('" + _VALUE + b"?',2,1," + value + b"),'" + _NULL + b"')"
    return b"EXECUTE IMMEDIATE CONCAT('SELECT _binary'''," + value + b",''' LIMIT 1')"


def decode_value(rows: list[tuple[bytes | None, ...]]) -> bytes | None:
    """Decode the result of `value_query` into the expression's value in UTF-8, or None for NULL."""
    value = rows[0][0] if rows else None
    if value is None or value == _NULL:
        return None
    return bytes.fromhex(value[len(_VALUE) :].decode("ascii"))


def has_settings(tokens: Tokens, source: tuple[int, int]) -> bool:
    """Return whether SET STATEMENT precedes the PREPARE or EXECUTE IMMEDIATE."""
    return _verb(tokens, source[0]) != tokens.tokens[0]


def error_of(error: ServerError, tokens: Tokens, source: tuple[int, int]) -> ServerError:
    """Convert an error of the proxy's query into the error that the client's statement would have got."""
    return error_in("PREPARE..FROM", error) if _verb(tokens, source[0]).word == "PREPARE" else error


def error_in(clause: str, error: ServerError) -> ServerError:
    """Return an error of the proxy's query with `clause` in place of EXECUTE IMMEDIATE in its message."""
    if error.errno not in _NAME_THE_CLAUSE:
        return error
    message = error.message.replace("EXECUTE IMMEDIATE", clause, 1)
    return ServerError(error.errno, error.sqlstate, message)


def _verb(tokens: Tokens, start: int) -> Token:
    """Return the EXECUTE or PREPARE token of the statement whose expression starts at this offset."""
    before = tokens.tokens[: bisect_right(tokens.tokens, start, key=lambda token: token.end)]
    return before[-2] if before[-1].word == "IMMEDIATE" else before[-3]
