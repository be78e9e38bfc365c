"""The proxy reconstructs the response to a DML statement from its row events in the log (pure).

A client needs this when the leader died before it could respond. If the rows and the statement allow two
different responses, none is built: a wrong row count would be worse than an error.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.binlog.rows import ChangedRows
from wolfscale.mysql.cursor import LENIENT_KINDS, Cursor
from wolfscale.mysql.lexer import Token, TokenKind
from wolfscale.mysql.names import caseless
from wolfscale.mysql.results import Ok

_CHANGES = {
    "INSERT": EventType.WRITE_ROWS,
    "UPDATE": EventType.UPDATE_ROWS,
    "DELETE": EventType.DELETE_ROWS,
}
_UNCLEAR_WORDS = frozenset({"RETURNING", "DUPLICATE", "LAST_INSERT_ID"})
"""With these words the row events do not determine the response.

The response may contain rows, count rows that were matched but not changed, or report an id that no row has.
"""
_BEFORE_TABLE = frozenset({"INSERT", "INTO", "IGNORE", "LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED"})
_UINT64 = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Column:
    """This record describes one column of a table.

    Attributes:
        name: the column name, in upper case.
        type: the type as MariaDB writes it, such as "int(10) unsigned".
        numbered: whether this is the AUTO_INCREMENT column.
    """

    name: str
    type: str
    numbered: bool


@dataclass(frozen=True, slots=True)
class Definition:
    """This record holds the parts of a table's definition that are needed to reconstruct a response.

    Attributes:
        columns: all columns, in order.
        keys: the column names of each unique key.
    """

    columns: Sequence[Column]
    keys: Sequence[frozenset[str]]


def own_changes(tokens: Sequence[Token], changes: Sequence[ChangedRows]) -> list[ChangedRows]:
    """Return the changes to the statement's own table, without those of triggers; [] if that is uncertain."""
    tables = {(change.table.schema, change.table.name) for change in changes}
    if len(tables) > 1:
        names = {caseless(token.name) for token in tokens}
        tables = {(schema, name) for schema, name in tables if caseless(name) in names}
    if len(tables) != 1:
        return []
    return [change for change in changes if (change.table.schema, change.table.name) in tables]


def needs_definition(tokens: Sequence[Token], *, counts_matches: bool) -> bool:
    """Return whether the response to a DML statement depends on the table's definition."""
    return tokens[0].word == "INSERT" or (tokens[0].word == "UPDATE" and counts_matches)


def logged_response(
    tokens: Sequence[Token],
    changes: Sequence[ChangedRows],
    definition: Definition | None,
    *,
    counts_matches: bool,
) -> Ok | None:
    """Reconstruct the OK packet that the server would have sent for a DML statement.

    Args:
        tokens: the tokens of one DML statement.
        changes: the row changes in the statement's own table.
        definition: the definition of that table; may be None if `needs_definition` returns false.
        counts_matches: whether the client wants the rows that an UPDATE matched, not those that it changed
            (CLIENT_FOUND_ROWS).

    Returns:
        The OK packet without status flags, or None if the response is uncertain.
    """
    verb = tokens[0].word
    # MariaDB finds the function under a quoted name too.
    is_unclear = any(token.word in _UNCLEAR_WORDS or token.name == "LAST_INSERT_ID" for token in tokens)
    if is_unclear or {change.type for change in changes} != {_CHANGES.get(verb)}:
        return None
    count = sum(change.count for change in changes)
    if not needs_definition(tokens, counts_matches=counts_matches):
        return Ok(affected_rows=count)
    # Two columns that only MariaDB 10.11 tells apart count as one.
    if definition is None or len({each.name for each in definition.columns}) != len(changes[0].table.types):
        return None
    if verb == "UPDATE":
        return Ok(affected_rows=1) if count == 1 and _names_one_row(tokens, definition) else None
    id = _inserted_id(tokens, changes[0], count, definition)
    return Ok(affected_rows=count, last_insert_id=id) if id is not None else None


def gives_number(tokens: Sequence[Token], definition: Definition) -> bool:
    """Return whether an INSERT omits the AUTO_INCREMENT column, so that every row gets a generated value."""
    named = _named_columns(tokens)
    return named is not None and not any(
        column.numbered and column.name in named for column in definition.columns
    )


def _inserted_id(
    tokens: Sequence[Token], change: ChangedRows, count: int, definition: Definition
) -> int | None:
    """Return the insert id of an INSERT: the first generated value, or the last explicit one."""
    place = next((place for place, column in enumerate(definition.columns) if column.numbered), None)
    if place is None:
        return 0
    if count > 1 and not gives_number(tokens, definition):
        return None
    id = change.integer(place, signed="unsigned" not in definition.columns[place].type)
    return id & _UINT64 if id is not None else None


def _named_columns(tokens: Sequence[Token]) -> frozenset[str] | None:
    """Return the column list of an INSERT, or None if it has none."""
    cursor = Cursor(tokens)
    cursor.skip(_BEFORE_TABLE)
    listed = cursor.group() if cursor.name("", LENIENT_KINDS) else None
    return None if listed is None else frozenset(caseless(token.name) for token in listed)


def _names_one_row(tokens: Sequence[Token], definition: Definition) -> bool:
    """Return whether the WHERE clause of an UPDATE fixes every column of a unique key with an equality."""
    cursor = Cursor(Cursor(tokens).until("ORDER", "LIMIT"))
    cursor.until("WHERE")
    cursor.accept("WHERE")
    conditions = list(cursor.items("AND"))
    if any(token.word in ("OR", "||", "XOR", "BETWEEN", "NOT", "!") for item in conditions for token in item):
        return False
    types = {column.name: column.type for column in definition.columns}
    equal = {caseless(item[-3].name) for item in conditions if _is_equality(item, types)}
    return any(key <= equal for key in definition.keys)


def _is_equality(condition: Sequence[Token], types: dict[str, str]) -> bool:
    """Return whether a condition is `column = value` and matches only one value of the column."""
    if len(condition) < 3 or condition[-2].word != "=":
        return False
    if any(token.word != "." for token in condition[1:-2:2]) or len(condition) % 2 == 0:
        return False
    value = condition[-1].kind
    # Many different strings compare equal to one number: 'a' = 0.
    is_integer = "int" in types.get(caseless(condition[-3].name), "").partition("(")[0]
    return value is TokenKind.STRING or (is_integer and value in (TokenKind.NUMBER, TokenKind.PARAMETER))
