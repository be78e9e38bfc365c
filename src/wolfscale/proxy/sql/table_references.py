"""This module finds the table references of queries by their place in MariaDB's grammar (pure).

It relies on reserved words alone, so no name of a table or an alias can mislead it.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto

from wolfscale.mysql.lexer import Token, TokenKind

SET_OPERATORS = frozenset({"UNION", "EXCEPT", "INTERSECT"})
_AFTER_TABLES = SET_OPERATORS | {"WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "INTO", "VALUES", "WITH", ";"}
_BEFORE_TABLE = frozenset({",", "JOIN", "STRAIGHT_JOIN"})


class _Place(Enum):
    ELSEWHERE = auto()
    SELECT_LIST = auto()
    BEFORE_TABLE = auto()
    AFTER_TABLE = auto()


# Looking a member up in its enum costs more than the rest of a step.
_ELSEWHERE, _IN_SELECT_LIST, _AT_TABLE, _PAST_TABLE = _Place


def keywords(tokens: Sequence[Token]) -> list[str]:
    """Return the `word` of each token, but "" for a word that a dot or an `@` makes an identifier."""
    words = [token.word for token in tokens]
    for number in range(1, len(tokens) - 1):
        if words[number] not in (".", "@"):
            continue
        before, sign, after = tokens[number - 1 : number + 2]
        if after.kind is not TokenKind.WORD or sign.end != after.start:
            continue
        words[number + 1] = ""
        if sign.word == "." and before.kind is TokenKind.WORD and before.end == sign.start:
            words[number - 1] = ""
    return words


def table_references(words: Sequence[str]) -> Iterator[int]:
    """Yield the index at which each item of a SELECT's FROM clause starts, except DUAL and subqueries.

    Args:
        words: the `keywords` of a statement.
    """
    place = _ELSEWHERE
    outer: list[_Place] = []
    for number, word in enumerate(words):
        if word == "(":
            outer.append(_PAST_TABLE if place is _AT_TABLE else place)
            place = place if place is _AT_TABLE else _ELSEWHERE
        elif word == ")":
            place = outer.pop() if outer else _ELSEWHERE
        elif word == "SELECT":
            place = _IN_SELECT_LIST
        elif place is _IN_SELECT_LIST:
            place = _AT_TABLE if word == "FROM" else place
        elif place is _ELSEWHERE or words[number - 1] == "FOR":
            continue  # an index hint may have FOR JOIN or FOR ORDER BY
        elif word in _AFTER_TABLES:
            place = _ELSEWHERE
        elif word in _BEFORE_TABLE:
            place = _AT_TABLE
        elif place is _AT_TABLE:
            place = _PAST_TABLE
            if word != "DUAL":
                yield number
