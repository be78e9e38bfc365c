"""These rules tell whether the SQL of a stored program leaves state in the session that runs it (pure).

A program is stateless if it has only queries, DML, flow control, assignments to its own variables, and
START TRANSACTION, COMMIT and ROLLBACK without options, and if all that it names is stateless too. MariaDB has
checked its syntax, so the rules only find where each statement begins. All else counts as state.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.cursor import NAME_KINDS, Cursor, between_semicolons
from wolfscale.mysql.lexer import Token
from wolfscale.proxy.rules.traits import USER_LOCK_FUNCTIONS

_CONSTANT_WORDS = frozenset({"NULL", "TRUE", "FALSE", "X", "_BINARY"})
_STATELESS = frozenset(
    {
        *("SELECT", "WITH", "INSERT", "REPLACE", "UPDATE", "DELETE", "CALL", "RETURN", "SIGNAL", "RESIGNAL"),
        *("GET", "FETCH", "CLOSE", "LEAVE", "ITERATE", "UNTIL", "END"),
    }
)
"""DO is not among these first words: after a variable named `do` in a WHILE, it would hide a statement."""
_BEFORE_STATEMENT = frozenset({"BEGIN", "ELSE", "LOOP", "REPEAT"})
_END_OF_CONDITION = dict.fromkeys(("IF", "ELSEIF", "CASE", "WHEN"), "THEN") | {"WHILE": "DO", "FOR": "DO"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Mentions:
    """SQL is stateless if nothing that has one of these names leaves state.

    Attributes:
        names: all words and quoted names; any may be a table, a view or a routine.
        qualifiers: the names before a dot; any may be a schema.
        assigned: the names that SET assigns, in upper case; any may be a system variable.
    """

    names: frozenset[str]
    qualifiers: frozenset[str]
    assigned: frozenset[str] = frozenset()


def called_procedure(tokens: Sequence[Token]) -> TableName | None:
    """Return the procedure of a CALL whose arguments name no function or table, or None for other SQL.

    The schema is "" if the statement names none.
    """
    cursor = Cursor(tokens)
    name = cursor.name("") if cursor.accept("CALL") else None
    if name is None or not "".join(name).isascii() or not (cursor.is_at_end or cursor.sees("(")):
        return None
    for before, token in pairwise(cursor.rest()):
        if token.word == "(" or (
            token.kind in NAME_KINDS and before.word != "@" and token.word not in _CONSTANT_WORDS
        ):
            return None
    return TableName(*name)


def query_mentions(tokens: Sequence[Token]) -> Mentions | None:
    """Return what the query of a view names, or None if it may leave state by itself."""
    names = [token for token in tokens if token.kind in NAME_KINDS]
    if any(token.word == "@" for token in tokens) or any(
        token.name in USER_LOCK_FUNCTIONS or not token.value.isascii() for token in names
    ):
        return None
    return Mentions(
        names=frozenset(token.value for token in names),
        qualifiers=frozenset(
            token.value for token, after in pairwise(tokens) if token.kind in NAME_KINDS and after.word == "."
        ),
    )


def body_mentions(tokens: Sequence[Token]) -> Mentions | None:
    """Return what the body of a routine or trigger names, or None if it may leave state by itself."""
    mentions, assigned = query_mentions(tokens), set[str]()
    if mentions is None:
        return None
    for statement in map(_without_flow_control, between_semicolons(tokens)):
        if statement and statement[0].word == "SET":
            variables = _assigned(statement[1:])
            if variables is None:
                return None
            assigned |= variables
        elif not _is_stateless([token.word for token in statement]):
            return None
    return Mentions(names=mentions.names, qualifiers=mentions.qualifiers, assigned=frozenset(assigned))


def _is_stateless(words: list[str]) -> bool:
    match words:
        case ["START", "TRANSACTION"] | ["COMMIT" | "ROLLBACK"]:
            return True
        case ["DECLARE", _, "CURSOR", *rest]:
            return "SELECT" in rest  # otherwise it is the cursor of a prepared statement
        case ["DECLARE", *rest]:
            return "HANDLER" not in rest
        case ["OPEN", *rest]:
            return "FOR" not in rest
    return bool(words) and words[0] in _STATELESS


def _assigned(tokens: Sequence[Token]) -> set[str] | None:
    """Return the variables in the list of a SET, or None if it has another form, such as SET ROLE."""
    names = set()
    for item in Cursor(tokens).items():
        match item:
            case [Token(word="NEW"), Token(word="."), _, Token(word="=" | ":="), *_]:
                pass
            case [name, Token(word="=" | ":="), *_] if name.kind in NAME_KINDS and name.name != "PASSWORD":
                names.add(name.name)
            case _:
                return None
    return names


def _without_flow_control(tokens: Sequence[Token]) -> Sequence[Token]:
    """Return the statement that follows labels, conditions and the like; nothing if its start is unclear."""
    cursor = Cursor(tokens)
    while True:
        match [cursor.word(ahead) for ahead in range(4)]:
            case [_, ":", _, _]:
                cursor.at += 2
            case ["BEGIN", "NOT", "ATOMIC", _]:
                cursor.at += 3
            case [word, *_] if word in _BEFORE_STATEMENT:
                cursor.at += 1
            case [word, *_] if word in _END_OF_CONDITION:
                cursor.at += 1
                # The THEN of a CASE looks like that of the statement, and its END may be a name.
                cursor.until(_END_OF_CONDITION[word], "CASE")
                if not cursor.accept(_END_OF_CONDITION[word]):
                    return ()
            case ["DECLARE", "CONTINUE" | "EXIT", "HANDLER", "FOR"]:
                cursor.at += 4
                _pass_handled(cursor)
            case _:
                return cursor.rest()


def _pass_handled(cursor: Cursor) -> None:
    """Pass the conditions of a DECLARE HANDLER."""
    while True:
        cursor.at += 3 if cursor.sees("SQLSTATE", "VALUE") else 1 + (cursor.word() in ("SQLSTATE", "NOT"))
        if not cursor.accept(","):
            return
