"""sqlglot gets a query in the part of MariaDB's grammar that it knows (pure).

The text has neither the client's values nor its names, so all queries of one structure parse alike, as the
cache assumes. No simplification may drop a place where a call, a table or a locking clause can stand.
"""

import re
from collections.abc import Sequence

from wolfscale.mysql.lexer import VALUE_KINDS, Token, TokenKind
from wolfscale.proxy.rules.vocabulary import VOCABULARY

_START = r"\b(?<!\. )(?<![`@])"
"""This pattern matches the start of a word that may be a keyword."""
_NAME = r"`?\w+`?"
_SELECT_OPTIONS = (
    "ALL|DISTINCT|DISTINCTROW|HIGH_PRIORITY|STRAIGHT_JOIN|SQL_CACHE|SQL_NO_CACHE|SQL_SMALL_RESULT"
    "|SQL_BIG_RESULT|SQL_BUFFER_RESULT"
)

_SPELLINGS = (
    (rf"{_START}(?<!IS )(?<!IS NOT )(?:NULL(?! ON\b)|TRUE|FALSE)\b|\\N", "?"),
    # The B of b'1' and the N of N'a' are names here. Any other name in that place is a column with an alias.
    (rf"{_START}(?:X|name_\d+)\?", "?"),
    (rf"{_START}(?:_\w+|DATE|TIME|TIMESTAMP) ?\?", "?"),
    (r"\{ (?:D|T|TS) ?\? \}", "?"),
    (r"\?(?: \?)+", "?"),
    # sqlglot takes BINARY before a sign for a type.
    (rf"{_START}BINARY(?= [-+])", ""),
)
"""These substitutions leave one `?` of each value, however it is spelled."""

_CLAUSES = (
    (rf"{_START}SELECT(?: (?:{_SELECT_OPTIONS})\b(?! \.))+", "SELECT"),
    (rf"{_START}(?:ASC|DESC)\b(?! \.)", ""),
    (rf"{_START}LIMIT ROWS EXAMINED\b", "LIMIT"),
    (rf"{_START}ROWS EXAMINED ?\?", ""),
    # sqlglot wants a string after AGAINST and ESCAPE, where MariaDB takes an expression.
    (rf"{_START}MATCH (?:\( )?{_NAME}(?: [.,] {_NAME})*+(?: \))? AGAINST(?= \()", ""),
    (rf"{_START}(?:IN BOOLEAN MODE|IN NATURAL LANGUAGE MODE|WITH QUERY EXPANSION)\b", ""),
    (rf"{_START}ESCAPE(?= ?\?| CHAR \()|(?<=[?)] )ESCAPE(?= \()", "+"),
)
"""These substitutions remove what only tells MariaDB how to find or order rows, and keep each expression."""

_SUBSTITUTIONS = tuple((re.compile(pattern).sub, new) for pattern, new in (*_SPELLINGS, *_CLAUSES))


def parser_text(tokens: Sequence[Token]) -> str:
    """Rebuild a query for sqlglot, with neutral values and names, and without clauses that do not matter."""
    text = _neutral_text(tokens)
    for substitute, new in _SUBSTITUTIONS:
        text = substitute(new, text)
    # sqlglot takes a string wherever it takes a number, and this one is a valid JSON path too.
    return text.replace("?", " '$'").replace("@@ ", "@@")


def neutral_name(token: Token) -> str:
    """Return what sqlglot gets for a word; a name is known by its place alone, as the cache assumes."""
    name = token.name
    return name if name in VOCABULARY else f"name_{token.start}"


def _neutral_text(tokens: Sequence[Token]) -> str:
    """Return the tokens with `?` for each literal, and spaces between those that are not one thing."""
    parts: list[str] = []
    last: Token | None = None
    for token in tokens:
        kind = token.kind
        if last is None or last.end != token.start or not _belong_together(last.kind, kind):
            parts.append(" ")
        last = token
        if kind is TokenKind.WORD:
            parts.append(neutral_name(token))
        elif kind is TokenKind.QUOTED:
            parts.append(f"`{neutral_name(token)}`")
        else:
            parts.append(token.word or "?")
    return "".join(parts)


def _belong_together(first: TokenKind, second: TokenKind) -> bool:
    """Return whether tokens that touch may be one operator, such as <=>, or one value, such as X'00'."""
    return second in VALUE_KINDS if first is TokenKind.WORD else first is second is TokenKind.SYMBOL
