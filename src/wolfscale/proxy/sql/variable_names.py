"""This module finds the user variables that a statement names, and the literals that a SET assigns (pure).

The meaning of a literal must not depend on later settings, so only literals that read the same in every
sql_mode are accepted.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.proxy.sql.set_statement import Scope, parse_assignments

MAX_LITERAL_BYTES = 4096
_NAME = re.compile(r"[\x20-\x7e]{1,64}")
_NUMBER = re.compile(r"[0-9]+(\.[0-9]+)?")
_WORDS = frozenset({"NULL", "TRUE", "FALSE"})


@dataclass(frozen=True, slots=True)
class UserVariable:
    """A user variable is stored with its value as a SQL literal, so that it can be set on another connection.

    Attributes:
        name: the name, as `name_of` returns it.
        sql: the value as SQL, without the bytes of a string.
        is_text: whether the value takes its character set and collation from the connection.
        value: the bytes of a string, which follow `sql` as a hexadecimal literal; None if `sql` is complete.
        collation: the COLLATE clause that follows the bytes.
    """

    name: str
    sql: str
    is_text: bool = False
    value: bytes | None = None
    collation: str = ""

    @property
    def literal(self) -> str:
        """Return the variable's value as a SQL literal."""
        return self.sql if self.value is None else f"{self.sql}X'{self.value.hex()}'{self.collation}"

    @property
    def size(self) -> int:
        """Return the size of the variable's name and value in bytes."""
        return len(self.name) + len(self.sql) + len(self.value or b"")

    @property
    def assignment(self) -> bytes:
        """Return the SET statement that restores the variable, in UTF-8 if its name is not ASCII."""
        encoding = "latin-1" if self.name.isascii() else "utf-8"
        return f"SET {quoted(self.name)}={self.literal}".encode(encoding)


def name_of(listed: bytes) -> str:
    """Return the canonical name of a user variable that the server has listed in UTF-8.

    ASCII names are case-insensitive. Only the server knows how other names compare (`@É` is `@é`, but `@ß` is
    not `@ss`); for the whole session it lists a variable as it was first spelled.
    """
    name = listed.decode("utf-8", "replace")
    return name.upper() if name.isascii() else name


def quoted(name: str) -> str:
    """Return a user variable's name quoted for SQL, whatever characters it contains."""
    return "@`" + name.replace("`", "``") + "`"


def is_charset_independent(name: str) -> bool:
    """Return whether a variable name in SQL reads the same in every character set."""
    return _NAME.fullmatch(name) is not None


def variable_names(tokens: Sequence[Token]) -> frozenset[str] | None:
    """Return the user variables that a statement names, in upper case, or None if a name is uncertain.

    A name in string quotes is uncertain, because statements that share a digest may differ in it.
    """
    names = set()
    for number, token in enumerate(tokens):
        if token.kind is TokenKind.SYMBOL and token.word == "@":
            name = _name(tokens, number + 1)
            if not is_charset_independent(name):
                return None
            names.add(name)
    return frozenset(names)


def _name(tokens: Sequence[Token], number: int) -> str:
    if number >= len(tokens):
        return ""
    first = tokens[number]
    if first.kind is not TokenKind.WORD:
        return first.name
    # A name may contain dots, so adjacent words and dots belong to it.
    name, end = first.word, first.end
    for token in map(tokens.__getitem__, range(number + 1, len(tokens))):
        if token.start != end or (token.kind is TokenKind.SYMBOL and token.word != "."):
            break
        if token.kind not in (TokenKind.WORD, TokenKind.SYMBOL):
            return ""
        name += token.word
        end = token.end
    return name


def literal_variables(sql: bytes, mode: LexerMode) -> list[UserVariable] | None:
    """Return the user variables that a SET assigns, or None unless it assigns only literals to them."""
    lexed = tokenize(sql.decode("latin-1"), mode)
    tokens = lexed.tokens[:-1] if lexed.tokens and lexed.tokens[-1].word == ";" else lexed.tokens
    if lexed.executable_comment or not lexed.complete or not tokens or tokens[0].word != "SET":
        return None
    found: list[UserVariable] = []
    for assignment in parse_assignments(tokens[1:]) or ():
        value = _literal(assignment.tokens, lexed.text)
        if assignment.scope is not Scope.USER or value is None or not is_charset_independent(assignment.name):
            return None
        literal, is_text = value
        found.append(UserVariable(assignment.name, literal, is_text))
    return found or None


def _literal(tokens: Sequence[Token], text: str) -> tuple[str, bool] | None:
    sign = ""
    if len(tokens) == 2 and tokens[0].kind is TokenKind.SYMBOL and tokens[0].word in ("+", "-"):
        sign, tokens = tokens[0].word, tokens[1:]
        if tokens[0].kind is not TokenKind.NUMBER:
            return None
    if len(tokens) != 1:
        return None
    [token] = tokens
    raw = text[token.start : token.end]
    if len(raw) > MAX_LITERAL_BYTES:
        return None
    if token.kind is TokenKind.NUMBER and _NUMBER.fullmatch(raw):
        return sign + raw, False
    if token.kind is TokenKind.WORD and token.word in _WORDS:
        return token.word, False
    inside = raw[1:-1]
    plain = raw[:1] == raw[-1:] == "'" and not {"'", "\\"} & set(inside)
    return (raw, True) if token.kind is TokenKind.STRING and plain else None
