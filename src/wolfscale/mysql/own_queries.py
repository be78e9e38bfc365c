"""Queries that WolfScale runs in somebody else's session, written so that no session variable changes them.

`sql_select_limit` may be 0, `max_statement_time` a microsecond, and `character_set_results` UTF-16, in which
the server sends numbers too. `SET STATEMENT` cannot name a character set, and the server would report a
tracked variable such as `sql_select_limit` as changed: so there are casts and a LIMIT.
"""

NO_ROWS = b"SELECT 1 LIMIT 0"
"""This query makes FOUND_ROWS() 0, which no reset does: even a new connection has its thread's last value."""


def in_utf8(expression: str) -> str:
    """Return an expression for the same value as text in UTF-8, which the server sends unconverted."""
    return f"CAST(CONVERT({expression} USING utf8mb4) AS BINARY)"


def select(*expressions: str, rest: str = "", limit: int = 1, reads_tables: bool = False) -> bytes:
    """Build a query whose values come as text in UTF-8.

    Args:
        expressions: the columns. A variable that is a switch comes as ON or OFF.
        rest: the clauses between the columns and LIMIT.
        limit: the most rows.
        reads_tables: `max_join_size` must not refuse it either.
    """
    columns = ",".join(map(in_utf8, expressions))
    settings = "max_statement_time=0,sql_big_selects=1" if reads_tables else "max_statement_time=0"
    return f"SET STATEMENT {settings} FOR SELECT {columns} {rest} LIMIT {limit}".encode()
