"""These rules tell whether the SQL of a stored program leaves state in the session that runs it (pure).

A program is stateless if it has only queries, DML, flow control, assignments to its own variables, and
START TRANSACTION, COMMIT and ROLLBACK without options, and if all that it names is stateless too. MariaDB has
checked its syntax, so the rules only find where each statement begins. All else counts as state.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import Token, TokenKind, split_list
from wolfscale.proxy.rules.traits import USER_LOCK_FUNCTIONS

_NAMES = (TokenKind.WORD, TokenKind.QUOTED)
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
    if tokens[0].word != "CALL":
        return None
    end = next((number for number, token in enumerate(tokens) if token.word == "("), len(tokens))
    for before, token in pairwise(tokens[end:]):
        if token.word == "(" or (
            token.kind in _NAMES and before.word != "@" and token.word not in _CONSTANT_WORDS
        ):
            return None
    if not all(token.value.isascii() for token in tokens[:end]):
        return None
    match tokens[1:end]:
        case [name] if name.kind in _NAMES:
            return TableName("", name.value)
        case [schema, Token(word="."), name] if schema.kind in _NAMES and name.kind in _NAMES:
            return TableName(schema.value, name.value)
    return None


def query_mentions(tokens: Sequence[Token]) -> Mentions | None:
    """Return what the query of a view names, or None if it may leave state by itself."""
    names = [token for token in tokens if token.kind in _NAMES]
    if any(token.word == "@" for token in tokens) or any(
        token.name in USER_LOCK_FUNCTIONS or not token.value.isascii() for token in names
    ):
        return None
    return Mentions(
        names=frozenset(token.value for token in names),
        qualifiers=frozenset(
            token.value for token, after in pairwise(tokens) if token.kind in _NAMES and after.word == "."
        ),
    )


def body_mentions(tokens: Sequence[Token]) -> Mentions | None:
    """Return what the body of a routine or trigger names, or None if it may leave state by itself."""
    mentions, assigned = query_mentions(tokens), set[str]()
    if mentions is None:
        return None
    for is_delimiter, part in groupby(tokens, lambda token: token.word == ";"):
        if is_delimiter:
            continue
        statement = _without_flow_control(list(part))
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
    for item in split_list(tokens):
        match item:
            case [Token(word="NEW"), Token(word="."), _, Token(word="=" | ":="), *_]:
                pass
            case [name, Token(word="=" | ":="), *_] if name.kind in _NAMES and name.name != "PASSWORD":
                names.add(name.name)
            case _:
                return None
    return names


def _without_flow_control(tokens: list[Token]) -> list[Token]:
    """Return the statement that follows labels, conditions and the like; nothing if its start is unclear."""
    words, start = [token.word for token in tokens], 0
    while start < len(words):
        match words[start : start + 4]:
            case [_, ":", *_]:
                start += 2
            case ["BEGIN", "NOT", "ATOMIC", *_]:
                start += 3
            case [word, *_] if word in _BEFORE_STATEMENT:
                start += 1
            case [word, *_] if word in _END_OF_CONDITION:
                start = _after_condition(words, start + 1, _END_OF_CONDITION[word])
            case ["DECLARE", "CONTINUE" | "EXIT", "HANDLER", "FOR"]:
                start = _after_handled(words, start + 4)
            case _:
                break
    return tokens[start:]


def _after_condition(words: list[str], start: int, last_word: str) -> int:
    depth = 0
    for number in range(start, len(words)):
        word = words[number]
        depth += (word == "(") - (word == ")")
        if not depth and word == last_word:
            return number + 1
        if not depth and word == "CASE":
            break  # Its THEN looks like that of the statement, and its END may be a name.
    return len(words)


def _after_handled(words: list[str], start: int) -> int:
    """Return the index after the conditions of a DECLARE HANDLER."""
    while True:
        match words[start : start + 2]:
            case ["SQLSTATE", "VALUE"]:
                start += 3
            case ["SQLSTATE" | "NOT", _]:
                start += 2
            case _:
                start += 1
        if words[start : start + 1] != [","]:
            return start
        start += 1
