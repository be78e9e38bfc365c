"""The proxy replaces information_schema.PROCESSLIST in a query with the sessions of the cluster (pure).

The local or the leader's MariaDB runs the query with a JSON_TABLE in place of the table, so WHERE, joins,
ORDER BY and all other clauses work as usual.
"""

import functools
import json
from collections.abc import Iterator, Sequence

from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.proxy.cluster.processes import COLUMNS, NEWER_COLUMNS, Row
from wolfscale.proxy.sql.function_calls import as_named, has_name, select_items, starts_in
from wolfscale.proxy.sql.splitting import split_statements

_MENTION = b"processlist"
_TABLE = "PROCESSLIST"
_SCHEMA = "INFORMATION_SCHEMA"
_MAX_BYTES = 1 << 16
_TEXT = "CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci"
_TYPES = {
    "USER": f"VARCHAR(128) {_TEXT}",
    "HOST": f"VARCHAR(64) {_TEXT}",
    "DB": f"VARCHAR(64) {_TEXT}",
    "COMMAND": f"VARCHAR(16) {_TEXT}",
    "TIME": "INT",
    "STATE": f"VARCHAR(64) {_TEXT}",
    "INFO": f"LONGTEXT {_TEXT}",
    "TIME_MS": "DECIMAL(22,3)",
    "STAGE": "TINYINT",
    "MAX_STAGE": "TINYINT",
    "PROGRESS": "DECIMAL(7,3)",
}
"""These columns of the process list have these types; all other columns are BIGINT."""
_NO_ROWS = b"_utf8mb4 X'5b5d'"
"""This empty JSON array is the placeholder for the rows; a hex literal reads the same in every sql_mode."""
_QUERIES = frozenset({"SELECT", "WITH", "(", "VALUES", "INSERT", "REPLACE", "UPDATE", "DELETE", "SET", "DO"})
"""Statements that start with these words may read the process list, and do not store their SQL."""
_OTHER_IDS = frozenset(
    {
        *("IS_USED_LOCK", "INNODB_TRX", "INNODB_LOCKS", "INNODB_LOCK_WAITS", "METADATA_LOCK_INFO"),
        *("PERFORMANCE_SCHEMA", "SYS"),
    }
)
"""A query that uses these names gets one server's thread ids, so it needs that server's own process list."""
_Change = tuple[int, int, bytes]
"""A change holds a start offset, an end offset and the SQL that replaces that range."""
_BEFORE_TABLE = frozenset({"FROM", "JOIN", "STRAIGHT_JOIN", ",", "("})
_AFTER_TABLE = frozenset(
    {
        *("WHERE", "JOIN", "INNER", "LEFT", "RIGHT", "CROSS", "NATURAL", "STRAIGHT_JOIN", "ON", "USING"),
        *("ORDER", "GROUP", "HAVING", "LIMIT", "OFFSET", "FETCH", "WINDOW", "UNION", "EXCEPT", "INTERSECT"),
        *("MINUS", "PROCEDURE", "INTO", "FOR", "LOCK", "SET", "USE", "FORCE", "IGNORE", "PARTITION"),
    }
)
"""These words are not an alias when they follow a table name."""


@functools.lru_cache(maxsize=8)
def _rows(server_version: int) -> bytes:
    """Return an empty JSON_TABLE with the columns that PROCESSLIST has in this server version."""
    places = {name: place for place, name in enumerate(COLUMNS)}
    definitions = []
    for name in COLUMNS:
        if NEWER_COLUMNS.get(name, 0) > server_version:
            continue
        if name == "TID":
            definitions.append(f"INFO_BINARY BLOB PATH '$[{places['INFO']}]'")
        definitions.append(f"{name} {_TYPES.get(name, 'BIGINT')} PATH '$[{places[name]}]'")
    return b"JSON_TABLE(" + _NO_ROWS + f", '$[*]' COLUMNS ({', '.join(definitions)}))".encode()


def mentions_processes(sql: bytes) -> bool:
    """Return whether the SQL may read the process list; if not, it needs no further scanning."""
    return len(sql) <= _MAX_BYTES and _MENTION in sql.lower()


def shows_processes(sql: bytes, mode: LexerMode) -> bool | None:
    """Return True for SHOW FULL PROCESSLIST, False for SHOW PROCESSLIST, and None for other SQL."""
    lexed = tokenize(sql.decode("latin-1"), mode)
    words = [token.word for token in lexed.tokens]
    while words[-1:] == [";"]:
        del words[-1]
    return {("SHOW", _TABLE): False, ("SHOW", "FULL", _TABLE): True}.get(tuple(words))


def with_process_table(sql: bytes, mode: LexerMode, *, in_schema: bool) -> bytes | None:
    """Replace each PROCESSLIST table in the SQL with an empty JSON_TABLE, or return None if there is none.

    Args:
        sql: one or more statements.
        mode: the session's lexer mode.
        in_schema: whether the default schema is information_schema.
    """
    full = shows_processes(sql, mode)
    if full is not None:
        shown = "INFO" if full else "LEFT(INFO, 100)"
        sql = (
            "SELECT ID AS Id, USER AS User, HOST AS Host, DB AS db, COMMAND AS Command, TIME AS Time, "
            f"STATE AS State, {shown} AS Info, PROGRESS AS Progress FROM information_schema.PROCESSLIST"
        ).encode()
    lexed = tokenize(sql.decode("latin-1"), mode)
    if not lexed.complete or lexed.executable_comment or any(t.name in _OTHER_IDS for t in lexed.tokens):
        return None
    pieces: list[bytes] = []
    position = 0
    for statement in split_statements(lexed.tokens):
        if statement[0].word in _QUERIES:
            changes = list(_replaced(statement, sql, _rows(mode.server_version), in_schema=in_schema))
            for start, end, table in sorted(changes + list(_names(statement, sql, changes))):
                pieces += (sql[position:start], table)
                position = end
    return b"".join(pieces) + sql[position:] if pieces else None


def _replaced(tokens: Sequence[Token], sql: bytes, table: bytes, *, in_schema: bool) -> Iterator[_Change]:
    """Yield the changes that replace each PROCESSLIST table and remove its schema from column references."""
    for number, token in enumerate(tokens):
        if token.name != _TABLE:
            continue
        before = [item.name or item.word for item in tokens[max(0, number - 2) : number]]
        after = tokens[number + 1] if number + 1 < len(tokens) else None
        qualified = before == [_SCHEMA, "."]
        start = tokens[number - 2].start if qualified else token.start
        if after is not None and after.word == ".":
            if qualified:  # the schema is part of a column reference
                yield start, token.start, b""
        elif qualified or (in_schema and before[-1:] and before[-1] in _BEFORE_TABLE):
            named = after is not None and (
                after.kind is TokenKind.QUOTED
                or (after.kind is TokenKind.WORD and after.word not in _AFTER_TABLE)
            )
            yield start, token.end, table if named else table + b" " + sql[token.start : token.end]


def _names(tokens: Sequence[Token], sql: bytes, changes: Sequence[_Change]) -> Iterator[_Change]:
    """Yield aliases that keep the names of the result columns whose expressions are rewritten."""
    tables = [start for start, _, table in changes if table]
    for item in select_items(tokens) if tables else ():
        start, end = item[0].start, item[-1].end
        if starts_in(item, tables) and has_name(item) is False:
            yield end, end, as_named(sql[start:end])


def for_classification(sql: bytes, mode: LexerMode) -> bytes:
    """Return the SQL to classify, in which an ordinary table name replaces each process list JSON_TABLE."""
    return sql.replace(_rows(mode.server_version), b"processes")


def with_processes(sql: bytes, rows: Sequence[Row]) -> bytes:
    """Return the SQL with these rows filled into each empty process list JSON_TABLE."""
    literal = b"_utf8mb4 X'" + json.dumps(rows).encode().hex().encode() + b"'"
    return sql.replace(_NO_ROWS, literal)
