"""These rules find CREATE TABLE and CREATE SEQUENCE statements that use the session's default engine (pure).

MariaDB logs such a statement as it was sent. Replicas then use their own default, whatever the session's
`default_storage_engine` was, and so may silently choose another engine.
"""

import itertools
from collections.abc import Sequence

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token

REPLICAS_ENGINE = "InnoDB"
"""A server uses this default engine unless it was started with another one."""

REMOTE_ENGINES = frozenset({"FEDERATED", "SPIDER", "CONNECT", "SPHINX", "S3"})
"""These engines keep a table's rows on another server, or in files that are not the server's own."""

_ENGINE_WORDS = frozenset({"ENGINE", "TYPE"})
_MODIFIERS = frozenset({"OR", "REPLACE", "ONLINE", "IGNORE"})
_BEFORE_COLUMN = frozenset({"CHANGE", "COLUMN", "EXISTS"})


def keeps_rows_elsewhere(tokens: Sequence[Token]) -> bool:
    """Return whether DDL makes a non-temporary table in one of `REMOTE_ENGINES`.

    Replicas have that table too, and would send every change that they apply to the remote server again.
    """
    match [token.word for token in tokens[:4] if token.word not in _MODIFIERS]:
        case ["CREATE" | "ALTER", "TABLE" | "SEQUENCE", *_]:
            return names_remote_engine(tokens)
    return False


def names_remote_engine(tokens: Sequence[Token]) -> bool:
    """Return whether a table's definition names one of `REMOTE_ENGINES` for the table or a partition."""
    depth, in_partitions = 0, False
    for number, (before, token) in enumerate(itertools.pairwise(tokens), start=1):
        word = "" if before.word == "." else token.word
        if word == "SELECT":
            break
        depth += (word == "(") - (word == ")")
        in_partitions |= word == "PARTITION"
        if word == "ENGINE" and (in_partitions or not depth) and before.word not in _BEFORE_COLUMN:
            engine = next((each.value for each in tokens[number + 1 : number + 3] if each.word != "="), "")
            if engine.upper().rstrip() in REMOTE_ENGINES:
                return True
    return False


def engine_place(tokens: Sequence[Token], after_name: int, *, sequence: bool) -> int | None:
    """Return the offset at which ENGINE = ... has to be inserted, or None if the statement names an engine.

    Args:
        tokens: the tokens of the SQL.
        after_name: the index of the token after the name of the new table.
        sequence: whether the statement creates a sequence.
    """
    cursor = Cursor(tokens, after_name)
    place = name_end = tokens[after_name - 1].end
    for token in cursor.outside():
        if token.word == ";" or (token.word == "(" and _begins_query(tokens, cursor.at + 1)):
            break
        if token.word in _ENGINE_WORDS:
            return None
        if not sequence and token.word != "(" and (token.word == "AS" or _begins_query(tokens, cursor.at)):
            break
        # Sequence options precede table options, and so do the columns.
        if sequence or (token.word == ")" and place == name_end):
            place = token.end
    return place


def _begins_query(tokens: Sequence[Token], number: int) -> bool:
    match tokens[number : number + 2]:
        case [Token(word="SELECT" | "VALUES" | "("), *_]:
            return True
        case [Token(word="WITH"), Token(word=following)]:
            return following != "SYSTEM"  # WITH SYSTEM VERSIONING is a table option
    return False


def with_engine(sql: bytes, place: int, engine: str) -> bytes:
    """Return the SQL with an ENGINE clause inserted at an offset."""
    return sql[:place] + f" ENGINE={engine} ".encode("ascii") + sql[place:]
