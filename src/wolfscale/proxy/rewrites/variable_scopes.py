"""The proxy rewrites SET @@name to SET @@SESSION.name, so that session tracking reports it (pure).

MariaDB reports SET name and SET @@SESSION.name, but not the equivalent SET @@name (observed on 10.11). So the
scope is added for the variables whose values the proxy needs: for example, it parses the next statement by
the session's sql_mode and character set.
"""

import re
from collections.abc import Sequence

from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, decode_sql, encode_sql, tokenize
from wolfscale.proxy.backend.timeouts import TIMEOUT_VARIABLES

NEEDED = frozenset(
    {
        *("SQL_MODE", "CHARACTER_SET_CLIENT", "SQL_AUTO_IS_NULL", "DEFAULT_STORAGE_ENGINE"),
        *(name.upper() for name in TIMEOUT_VARIABLES),
    }
)
"""The proxy needs session tracking to report these variables; forbidden ones are refused in any form."""
NAMES = NEEDED | {"STORAGE_ENGINE"}
"""The scope is added for the needed variables and for their aliases."""

_MENTION = re.compile(rb"@@`?(?:" + "|".join(sorted(NAMES)).encode() + rb")\b", re.IGNORECASE)
_STORED = frozenset({"CREATE", "ALTER"})
_END_OF_LIST = frozenset({";", "FOR", "SELECT"})


def may_lack_scope(sql: bytes) -> bool:
    """Return whether the SQL mentions one of `NAMES` as `@@name`, without a scope."""
    return _MENTION.search(sql) is not None


def with_scopes(sql: bytes, mode: LexerMode, character_set: str) -> bytes:
    """Return the SQL with SESSION added wherever a SET omits the scope of one of `NAMES`.

    Stored programs are left unchanged, because MariaDB stores and shows them as their author wrote them.

    Args:
        sql: SQL for which `may_lack_scope` is true.
        mode: the session's lexer mode.
        character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
    """
    text = decode_sql(sql, character_set)
    if encode_sql(text, character_set) != sql:
        return sql  # the bytes are invalid in this character set, and re-encoding would change them
    tokens = tokenize(text, mode).tokens
    if not tokens or tokens[0].word in _STORED:
        return sql
    places = _places(tokens)
    if not places:
        return sql
    parts = [text[start:end] for start, end in zip([0, *places], [*places, len(text)], strict=True)]
    return encode_sql("SESSION.".join(parts), character_set)


def _places(tokens: Sequence[Token]) -> list[int]:
    """Return the offsets of the variable names that lack a scope."""
    places: list[int] = []
    in_list, depth = False, 0
    for number, token in enumerate(tokens):
        if token.word == "SET" and token.kind is TokenKind.WORD:
            in_list, depth = True, 0
        elif in_list and not depth and token.word in _END_OF_LIST:
            in_list = False
        elif token.word in ("(", ")"):
            depth += 1 if token.word == "(" else -1
        elif in_list and not depth and token.word == "@@" and tokens[number - 1].word in ("SET", ","):
            match tokens[number + 1 : number + 3]:
                case [name, Token(word="=" | ":=")] if name.name in NAMES:
                    places.append(name.start)
    return places
