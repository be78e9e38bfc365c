"""The proxy finds argumentless function calls and system variables in SQL to substitute values (pure)."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.proxy.sql.splitting import is_compound

_MAX_NAME = 200
_HEAD_TOKENS = 200
"""This many leading tokens show whether a statement is a compound statement."""

_LIST_BEGINS = frozenset({"SELECT", "RETURNING"})
_LIST_ENDS = frozenset(
    {
        *("FROM", "INTO", "WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET", "FETCH", "WINDOW"),
        *("UNION", "EXCEPT", "INTERSECT", "MINUS", "FOR", "LOCK", "PROCEDURE", "ON", "VALUES", "SET"),
    }
)
_BEFORE_ITEM = _LIST_BEGINS | {
    *(",", "ALL", "DISTINCT", "DISTINCTROW", "HIGH_PRIORITY", "STRAIGHT_JOIN", "SQL_SMALL_RESULT"),
    *("SQL_BIG_RESULT", "SQL_BUFFER_RESULT", "SQL_CACHE", "SQL_NO_CACHE", "SQL_CALC_FOUND_ROWS"),
}
_BEFORE_OPERAND = {
    *("IS", "NOT", "AND", "OR", "XOR", "DIV", "MOD", "LIKE", "RLIKE", "REGEXP", "BETWEEN", "IN", "ESCAPE"),
    *("COLLATE", "BINARY", "INTERVAL", "CASE", "WHEN", "THEN", "ELSE", "OVER", "DATE", "TIME", "TIMESTAMP"),
}
"""These words are always followed by more of the expression, never by an alias."""
_AFTER_ITEM = _LIST_ENDS | {",", ";", ")"}


@dataclass(frozen=True, slots=True)
class FunctionCall:
    """A function call is located by its start and end offsets in the SQL.

    Attributes:
        is_item: whether the call is a whole item of a SELECT list and has no alias.
        kept: whether a substituted value would be stored and reused, as in a stored program, a view or a
            column default.
    """

    start: int
    end: int
    is_item: bool
    kept: bool = False


def find_calls(tokens: Sequence[Token], name: str) -> Iterator[FunctionCall]:
    """Yield the calls of a function (`name` in upper case) or the uses of a system variable (`@@NAME`)."""
    outer: list[bool] = []
    in_list = kept = compound = False
    first = 0
    sign = name[:2] if name.startswith("@@") else name
    for number, token in enumerate(tokens):
        if number == first and token.word != ";":
            # A compound statement continues after its semicolons.
            compound = compound or is_compound(tokens[first : first + _HEAD_TOKENS])
            kept = compound or token.word in ("CREATE", "ALTER")
        match token.word:
            case "(":
                outer.append(in_list)
                in_list = False
            case ")":
                in_list = outer.pop() if outer else False
            case ";":
                first = number + 1
                outer.clear()
                in_list = False
            case word if word == sign and (length := _length(tokens, number, name)):
                is_item = in_list and _is_item(tokens, number, length)
                yield FunctionCall(token.start, tokens[number + length - 1].end, is_item, kept)
            case word if word in _LIST_BEGINS:
                in_list = True
            case word if word in _LIST_ENDS:
                in_list = False


def select_items(tokens: Sequence[Token]) -> Iterator[Sequence[Token]]:
    """Yield the items of a query's outermost SELECT list; yield nothing for other statements."""
    cursor = Cursor(tokens)
    if not cursor.accept("SELECT"):
        return
    cursor.skip(_BEFORE_ITEM)
    yield from filter(None, Cursor(cursor.until(";", *_LIST_ENDS)).items())


def starts_in(item: Sequence[Token], starts: Sequence[int]) -> range:
    """Return the indexes of those of some sorted offsets that lie in an item."""
    return range(bisect_left(starts, item[0].start), bisect_left(starts, item[-1].end))


def has_name(item: Sequence[Token]) -> bool:
    """Return whether an item of a SELECT list has an alias."""
    words = [token.word for token in item]
    if any(token.word == "AS" for token in Cursor(item).outside()):
        return True
    last = item[-1]
    if len(item) < 2 or last.kind not in (TokenKind.WORD, TokenKind.QUOTED, TokenKind.STRING):
        return False
    before = item[-2]
    if before.word in (".", "@", "@@") or (before.kind is TokenKind.SYMBOL and before.word != ")"):
        return False
    if last.word == "END" and words.count("CASE") >= words.count("END"):
        return False
    continues = last.kind is before.kind is TokenKind.STRING or words[-3:-2] == ["INTERVAL"]
    return not continues and before.word not in _BEFORE_OPERAND


def split_at(sql: bytes, calls: Sequence[FunctionCall]) -> tuple[bytes, ...]:
    """Split the SQL at the calls, and add aliases so that the result columns keep their names."""
    parts: list[bytes] = []
    after, position = b"", 0
    for call in calls:
        parts.append(after + sql[position : call.start])
        # The space is needed because a letter may follow: `wolfscale_id()AS id`.
        text = sql[call.start : call.end].replace(b"`", b"``")
        after = b" AS `" + text + b"` " if call.is_item else b" "
        position = call.end
    parts.append(after + sql[position:])
    return tuple(parts)


def text_around_calls(
    sql: bytes, mode: LexerMode, name: str, *, left_alone: Set[str] = frozenset()
) -> tuple[bytes, ...]:
    """Split the SQL at the calls of a function, so that the caller can substitute a value for them.

    Result columns keep their names, unless the names are very long. Calls whose value would be stored and
    reused are skipped. If no call remains, the SQL is returned as one part.

    Args:
        sql: one or more statements.
        mode: the session's lexer mode.
        name: the function name, in upper case.
        left_alone: identifiers whose presence in the SQL leaves all calls unchanged.
    """
    lexed = tokenize(sql.decode("latin-1"), mode)
    if not lexed.complete or any(token.name in left_alone for token in lexed.tokens):
        return (sql,)
    calls = [call for call in find_calls(lexed.tokens, name) if not call.kept]
    if all(call.is_item for call in calls):
        return split_at(sql, calls)
    # An item that contains a call in a larger expression is named after its original SQL.
    ends: dict[int, bytes] = {
        call.end: as_named(sql[call.start : call.end]) for call in calls if call.is_item
    }
    starts = [call.start for call in calls]
    for item in select_items(lexed.tokens):
        start, end = item[0].start, item[-1].end
        inside = starts_in(item, starts)
        if not inside or (len(inside) == 1 and calls[inside[0]].is_item):
            continue
        if end - start <= _MAX_NAME and not has_name(item):
            ends[end] = as_named(sql[start:end])
    return _with_names(sql, calls, ends)


def _with_names(sql: bytes, calls: Sequence[FunctionCall], ends: Mapping[int, bytes]) -> tuple[bytes, ...]:
    parts: list[bytes] = []
    part, position = b"", 0
    begins = {call.start: call.end for call in calls}
    for place in sorted(begins.keys() | ends.keys()):
        part += sql[position:place] + ends.get(place, b"")
        position = place
        if place in begins:
            parts.append(part)
            part, position = b" ", begins[place]
    parts.append(part + sql[position:])
    return tuple(parts)


def as_named(text: bytes) -> bytes:
    """Return the AS clause that gives a SELECT item the column name that its original SQL would have had."""
    return b" AS `" + text.replace(b"`", b"``") + b"` "


def _length(tokens: Sequence[Token], number: int, name: str) -> int:
    """Return the number of tokens in the call or variable that starts at this token, or 0 if none starts."""
    after = [token.word for token in tokens[number + 1 : number + 4]]
    if name.startswith("@@"):
        scope = 2 if after[:2] in (["SESSION", "."], ["LOCAL", "."]) else 0
        return 2 + scope if after[scope : scope + 1] == [name[2:]] else 0
    before = tokens[number - 1].word if number else ""
    return 3 if after[:2] == ["(", ")"] and before not in (".", "@", "@@") else 0


def _is_item(tokens: Sequence[Token], number: int, length: int) -> bool:
    before = tokens[number - 1].word
    after = tokens[number + length].word if number + length < len(tokens) else ";"
    return before in _BEFORE_ITEM and after in _AFTER_ITEM
