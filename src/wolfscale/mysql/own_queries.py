"""WolfScale runs these queries in a client's session, so no session variable may change their results.

`sql_select_limit` may be 0, `max_statement_time` a microsecond, and `character_set_results` UTF-16, in which
the server sends numbers too. `SET STATEMENT` cannot name a character set, and the server would report a
tracked variable such as `sql_select_limit` as changed: so there are casts and a LIMIT.
"""

NO_ROWS = b"SELECT 1 LIMIT 0"
"""This query sets FOUND_ROWS() to 0, which no reset does: even a new connection inherits its thread's."""


def in_utf8(expression: str) -> str:
    """Wrap an SQL expression so that its value is sent as UTF-8, whatever `character_set_results` is."""
    return f"CAST(CONVERT({expression} USING utf8mb4) AS BINARY)"


def select(*expressions: str, rest: str = "", limit: int = 1, reads_tables: bool = False) -> bytes:
    """Build a SELECT whose values arrive as UTF-8 strings.

    Args:
        expressions: the column expressions. A boolean variable arrives as ON or OFF.
        rest: the clauses between the columns and LIMIT.
        limit: the maximum number of rows.
        reads_tables: whether the query reads tables, in which case `max_join_size` must not refuse it.
    """
    columns = ",".join(map(in_utf8, expressions))
    settings = "max_statement_time=0,sql_big_selects=1" if reads_tables else "max_statement_time=0"
    return f"SET STATEMENT {settings} FOR SELECT {columns} {rest} LIMIT {limit}".encode()
