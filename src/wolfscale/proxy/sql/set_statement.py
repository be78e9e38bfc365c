"""This module parses SET statements into variables, scopes and kinds of values."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from wolfscale.mysql.constants import Command
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token, TokenKind
from wolfscale.mysql.names import caseless


class Scope(Enum):
    """The scope says what an item of a SET statement changes."""

    SESSION = auto()
    GLOBAL = auto()
    USER = auto()
    """The item sets a user variable (`@x`)."""
    CHARACTER_SET = auto()
    """The item is SET NAMES or SET CHARACTER SET, which change several session variables at once."""
    ROLE = auto()
    ACCOUNT = auto()
    """The item is SET PASSWORD or SET DEFAULT ROLE, which change an account."""
    NEXT_TRANSACTION = auto()
    """The item is SET TRANSACTION, or `@@name` for one of `CHARACTERISTICS`, without a scope."""
    TRANSACTION = auto()
    """The item is one characteristic of SET SESSION TRANSACTION, which affects all later transactions."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """An assignment is one item of a SET list.

    Attributes:
        scope: the kind of variable or property that the item sets.
        name: the variable name in upper case, or several words for transaction characteristics.
        constant: whether the value has only literals and keywords, and so is the same on every server and at
            any time.
        tokens: the tokens of the value.
    """

    scope: Scope
    name: str
    constant: bool
    tokens: Sequence[Token] = ()


NAMES = Assignment(scope=Scope.CHARACTER_SET, name="NAMES", constant=True)
NAMES_VARIABLES = frozenset(
    {
        "CHARACTER_SET_CLIENT",
        "CHARACTER_SET_CONNECTION",
        "CHARACTER_SET_RESULTS",
        "COLLATION_CONNECTION",
    }
)
"""SET NAMES sets these session variables."""
CHARACTERISTICS = frozenset(
    {"TX_ISOLATION", "TRANSACTION_ISOLATION", "TX_READ_ONLY", "TRANSACTION_READ_ONLY"}
)
"""SET @@name sets these variables for the next transaction alone, whereas SET name does for the session."""

_SCOPES = {"GLOBAL": Scope.GLOBAL, "SESSION": Scope.SESSION, "LOCAL": Scope.SESSION}


def parse_assignments(tokens: Sequence[Token]) -> list[Assignment] | None:
    """Parse the tokens after SET into assignments, or return None if they are malformed.

    As in MariaDB's grammar, a scope keyword also applies to later items that have none of their own.
    """
    assignments: list[Assignment] = []
    sticky = Scope.SESSION
    for item in Cursor(tokens).items():
        if not item:
            return None
        words = [token.name for token in item[:2]]
        first = item[0].kind
        if first is TokenKind.WORD and words[0] in _SCOPES and len(item) > 1:
            sticky = _SCOPES[words[0]]
            item, words = item[1:], words[1:]
            if words[0] == "TRANSACTION":
                scope = Scope.TRANSACTION if sticky is Scope.SESSION else Scope.GLOBAL
                # The rest of the list belongs to the same clause: ISOLATION LEVEL x, READ ONLY.
                rest = tokens[tokens.index(item[0]) + 1 :]
                for part in Cursor(rest).items() if scope is Scope.TRANSACTION else (rest,):
                    name = "TRANSACTION " + " ".join(token.word for token in part)
                    assignments.append(Assignment(scope, name, True, part))
                return assignments
        elif first is TokenKind.WORD and (special := _special(item, words, tokens)) is not None:
            assignments.append(special)
            if special.scope is Scope.NEXT_TRANSACTION:
                return assignments
            continue
        assignment = _assignment(item, sticky)
        if assignment is None:
            return None
        assignments.append(assignment)
    return assignments


def _special(item: Sequence[Token], words: list[str], tokens: Sequence[Token]) -> Assignment | None:
    following = words[1] if len(words) > 1 else ""
    if following in ("=", ":=") and words[0] != "PASSWORD":
        return None  # `names = 1` sets a stored program's variable of that name
    match words[0]:
        case "NAMES" | "CHARSET":
            return Assignment(Scope.CHARACTER_SET, words[0], _is_constant(item[1:]), item[1:])
        case "CHARACTER" | "CHAR" if following == "SET":
            return Assignment(Scope.CHARACTER_SET, "CHARSET", _is_constant(item[2:]), item[2:])
        case "PASSWORD":
            return Assignment(Scope.ACCOUNT, "PASSWORD", False, item[1:])
        case "DEFAULT" if following == "ROLE":
            return Assignment(Scope.ACCOUNT, "DEFAULT ROLE", False, item[2:])
        case "ROLE":
            return Assignment(Scope.ROLE, "ROLE", _is_constant(item[1:]), item[1:])
        case "PATH":
            return Assignment(Scope.SESSION, "PATH", _is_constant(item[1:]), item[1:])
        case "TRANSACTION":
            return Assignment(Scope.NEXT_TRANSACTION, "TRANSACTION", True, tokens[1:])
    return None


def _assignment(item: Sequence[Token], scope: Scope) -> Assignment | None:
    cursor = Cursor(item)
    if not cursor.seek("=", ":=") or cursor.at in (0, len(item) - 1):
        return None
    target, value = [token.name for token in item[: cursor.at]], item[cursor.at + 1 :]
    if target[0] == "@":
        return Assignment(Scope.USER, "".join(target[1:]), _is_constant(value), value)
    target = list(map(caseless, target))
    if target[0] == "@@":
        target = target[1:]
        if len(target) > 2 and target[0] in _SCOPES and target[1] == ".":
            scope, target = _SCOPES[target[0]], target[2:]
        else:
            scope = Scope.NEXT_TRANSACTION if "".join(target) in CHARACTERISTICS else Scope.SESSION
    if not target:
        return None
    return Assignment(scope, "".join(target), _is_constant(value), value)


def _is_constant(tokens: Sequence[Token]) -> bool:
    """Return whether a value has only literals and keywords: no function, variable, subquery or parameter."""
    return all(
        token.kind in (TokenKind.STRING, TokenKind.NUMBER, TokenKind.WORD)
        or (token.kind is TokenKind.QUOTED)
        or (token.kind is TokenKind.SYMBOL and token.word in "+-")
        for token in tokens
    )


def role_command(role: bytes | None) -> bytes:
    """Build the COM_QUERY for SET ROLE with this role, or with NONE."""
    name = b"NONE" if role is None else b"`%b`" % role.replace(b"`", b"``")
    return b"%cSET ROLE %b" % (Command.QUERY, name)
