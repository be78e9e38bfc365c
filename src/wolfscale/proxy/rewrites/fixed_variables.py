"""The proxy rewrites each assignment to two variables, so that they keep their values (pure).

With `unique_checks` and `foreign_key_checks` off, as in every dump, InnoDB fills an empty table in bulk.
After a duplicate or a bad row it then discards the earlier rows, which the binary log keeps. The variable
only permits an engine to skip checks, so no statement with valid data depends on it.

Without `session_track_schema`, the proxy would not learn of a USE, and the session's two servers would use
different schemas.
"""

import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, decode_sql, encode_sql, tokenize
from wolfscale.proxy.rewrites.stored_programs import Edit, edited, in_literals
from wolfscale.proxy.rules.assignments import FIXED_VALUES
from wolfscale.proxy.sql.splitting import is_compound, split_statements

_MENTION = re.compile("|".join(FIXED_VALUES), re.IGNORECASE)
_OPERATORS = frozenset({"=", ":="})
_SCOPES = frozenset({"SESSION", "LOCAL", "GLOBAL"})
_ROW_CHANGES = frozenset({"UPDATE", "INSERT", "REPLACE", "LOAD"})
_END_OF_LIST = frozenset({";", "FOR"})
_BEFORE_STATEMENT = frozenset({";", "BEGIN", "THEN", "ELSE", "LOOP"})
_CONSTANTS = {"0": "0", "OFF": "0", "FALSE": "0", "1": "1", "ON": "1", "TRUE": "1", "DEFAULT": ""}


def mentions_fixed_variables(sql: bytes) -> bool:
    """Return whether the SQL contains the name of one of the variables."""
    upper = sql.upper()
    return any(name.encode() in upper for name in FIXED_VALUES)


def with_fixed_variables(sql: bytes, short: bytes, mode: LexerMode, character_set: str) -> bytes:
    """Return the SQL with the fixed value in each assignment to one of the variables.

    Args:
        sql: the SQL, which may have several statements, stored programs and dynamic SQL in literals.
        short: the same SQL without its data, which spares tokenizing a dump that is sent as one query.
        mode: the session's lexer mode.
        character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
    """
    text, outline = decode_sql(sql, character_set), decode_sql(short, character_set)
    edits = _edits(outline, mode)
    if not edits or encode_sql(text, character_set) != sql:
        return sql
    return encode_sql(edited(text, _moved(edits, outline, text) or _edits(text, mode)), character_set)


def _moved(edits: Sequence[Edit], outline: str, text: str) -> list[Edit]:
    """Return an outline's edits at their offsets in the whole SQL, or none if these are not certain."""
    old, new = ([found.start() for found in _MENTION.finditer(each)] for each in (outline, text))
    if len(old) != len(new):
        return []
    moved = []
    for start, end, replacement in edits:
        number = max(0, bisect_left(old, end) - 1)
        first, shift = min(start, old[number]), new[number] - old[number]
        if outline[first:end] != text[first + shift : end + shift]:
            return []
        moved.append((start + shift, end + shift, replacement))
    return moved


def _edits(text: str, mode: LexerMode) -> list[Edit]:
    if not _MENTION.search(text):
        return []
    tokens = tokenize(text, mode).tokens
    edits = list(in_literals(tokens, mode, lambda inner: edited(inner, _edits(inner, mode))))
    for statement in split_statements(tokens):
        for name, fixed in FIXED_VALUES.items():
            shadowed = is_compound(statement) and _declares(statement, name)
            for item in _set_items(statement):
                if value := _value(item, name, shadowed=shadowed):
                    edits += _fixing(value, fixed)
    return edits


def _fixing(value: Sequence[Token], fixed: str) -> list[Edit]:
    """Return the edits that give an expression the fixed value."""
    start, end = value[0].start, value[-1].end
    constant = _CONSTANTS.get(value[0].value.upper()) if len(value) == 1 else None
    is_rewritten = [token.value.upper() for token in value[:3]] == [fixed, "OR", "("]
    if constant == fixed or (is_rewritten and value[-1].word == ")"):
        return []
    if constant is not None:
        return [(start, end, f"{fixed} " if value[0].kind is TokenKind.STRING else fixed)]
    # The expression stays, since it may have parameters.
    return [(start, start, f"{fixed} OR ("), (end, end, ")")]


def _declares(tokens: Sequence[Token], name: str) -> bool:
    """Return whether a stored program may have a parameter or local variable of that name."""
    return any(
        token.name == name and before.word not in {"@", "@@", "."} and after.word not in _OPERATORS
        for before, token, after in zip(tokens, tokens[1:], tokens[2:], strict=False)
    )


def _set_items(tokens: Sequence[Token]) -> Iterator[Sequence[Token]]:
    """Yield the items of each SET statement, but not of the SET clauses that assign to columns."""
    cursor, start, changes_rows = Cursor(tokens), 0, False
    for token in cursor.outside():
        number = cursor.at
        word, before = token.word, tokens[number - 1].word if number else ""
        if before in {".", "@"} and token.kind is TokenKind.WORD:
            continue
        if start and (word == "," or word in _END_OF_LIST):
            yield tokens[start:number]
            start = number + 1 if word == "," else 0
        if word == ";":
            changes_rows = False
        elif word == ":=" and not start and number > 1 and tokens[number - 2].word in _BEFORE_STATEMENT:
            start = number - 1  # In sql_mode ORACLE an assignment needs no SET.
        elif word != "UPDATE" and cursor.word(1) == "(":
            pass  # This is the type SET, or the function INSERT() or REPLACE().
        elif word in _ROW_CHANGES and before not in {"OR", "BEFORE", "AFTER"}:
            changes_rows = True
        elif word == "SET" and before not in {"CHARACTER", "CHAR"}:
            start = 0 if changes_rows else number + 1
    if start:
        yield tokens[start:]


def _value(item: Sequence[Token], variable: str, *, shadowed: bool) -> Sequence[Token]:
    """Return the value that an item of a SET assigns to the system variable, or no tokens."""
    operator = next((number for number, token in enumerate(item) if token.word in _OPERATORS), 0)
    match [token.name for token in item[:operator]]:
        case [name] if not shadowed:
            pass
        case ["@@" | "STATEMENT", name]:
            pass
        case [scope, name] | ["@@", scope, ".", name] if scope in _SCOPES:
            pass
        case _:
            return ()
    return item[operator + 1 :] if name == variable else ()
