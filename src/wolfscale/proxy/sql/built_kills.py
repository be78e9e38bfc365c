"""This module recognises a KILL or SHUTDOWN that a stored program builds as text (pure).

MariaDB logs neither statement and cannot be told to refuse one, so only the strings of SQL give them away.
Data may have these words too. So a string counts only if it can be the beginning of such a statement.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from wolfscale.mysql.lexer import Token, TokenKind

_BEGINNING = re.compile(
    r"\s*+(?:/\*.*?\*/\s*+)*+(?:"
    r"KILL\s++(?:\Z|[\d?@(]|(?:HARD|SOFT|CONNECTION|QUERY|USER|ID)\b[\sa-z]{0,20}+(?:\Z|[\d?@('`]))"
    r"|SHUTDOWN(?:\s*+;|\s++WAIT\b)|(?P<alone>KILL|SHUTDOWN)\s*+\Z)",
    re.IGNORECASE | re.DOTALL,
)
_mentions_kill = re.compile(rb"KILL|SHUTDOWN", re.IGNORECASE).search


def may_spell_kill(sql: bytes) -> bool:
    """Return whether `spells_kill` can be true for the tokens of some SQL."""
    return _mentions_kill(sql) is not None


def builds_sql(tokens: Sequence[Token]) -> bool:
    """Return whether SQL prepares or executes the value of an expression."""
    return any(
        len(source) > 1 or source[0].kind is not TokenKind.STRING for source in _sources(tokens) if source
    )


def spells_kill(tokens: Sequence[Token]) -> bool:
    """Return whether one of the strings in SQL begins a KILL or a SHUTDOWN."""
    variables = {token.name for source in _sources(tokens) for token in source[:2] if token.name.strip("@(")}
    for number, token in enumerate(tokens):
        if token.kind is TokenKind.STRING and (found := _BEGINNING.match(token.value)):
            before = ["", "", "", "", *(each.name for each in tokens[max(0, number - 12) : number])]
            is_first = before[-2:] == ["CONCAT", "("] or before[-4:-2] == ["CONCAT_WS", "("]
            if not found["alone"] or is_first or _target(before) in variables:
                return True
    return False


def _target(before: Sequence[str]) -> str:
    """Return the variable that gets the value after these words, or "" if none does."""
    if before[-1] == "DEFAULT":
        return next((name for word, name in reversed([*pairwise(before)]) if word == "DECLARE"), "")
    return before[-2] if before[-1] in ("=", ":=") else ""


def has_kill(tokens: Sequence[Token]) -> bool:
    """Return whether SQL has a KILL statement; outside quotes, that reserved word is nothing else."""
    words = ["", *(token.word for token in tokens)]
    return any(word == "KILL" and before not in (".", "@") for before, word in pairwise(words))


def _sources(tokens: Sequence[Token]) -> Iterator[Sequence[Token]]:
    """Yield the first tokens of the text of each PREPARE and EXECUTE IMMEDIATE."""
    words = [token.word for token in tokens]
    for number, word in enumerate(words):
        if word == "PREPARE" and words[number + 2 : number + 3] == ["FROM"]:
            start = number + 3
        elif word == "EXECUTE" and words[number + 1 : number + 2] == ["IMMEDIATE"]:
            start = number + 2
        else:
            continue
        is_single = words[start + 1 : start + 2] in ([";"], ["USING"])
        yield tokens[start : start + (1 if is_single else 2)]
