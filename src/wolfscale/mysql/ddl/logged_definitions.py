"""These rules say whether the definition that MariaDB has logged for a new table may lack something (pure).

For `CREATE TABLE ... SELECT`, and for `CREATE TABLE ... LIKE` a temporary table, the log has what
`SHOW CREATE TABLE` prints in place of the client's statement (MARIADB.md, 31.2, 31.3 and 38.1).
"""

import itertools
import re
from collections.abc import Sequence

from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token, TokenKind, tokenize

_LOSSY_MODES = (1 << 19) - (1 << 8)
"""These bits of sql_mode, from POSTGRESQL to ANSI, are `table_definitions.LOSSY_MODES`."""
_PRINTED = re.compile(
    rb"CREATE (?:OR REPLACE )?TABLE [^\n]+ \(\n  .*\n\)(?P<options>(?: [^\n]*)?)(?:\n .*)?", re.DOTALL
)
_FLOAT_DIGITS = 6


def why_incomplete(query: Query, *, has_rows: bool) -> str:
    """Return what a logged CREATE TABLE may lack of the primary's table, or "" if it is whole.

    Args:
        query: the statement.
        has_rows: whether its event group goes on after it, as only that of CREATE TABLE ... SELECT does.
    """
    if not query.sql.startswith(b"CREATE ") or not (has_rows or _is_copy_of_temporary(query)):
        return ""
    if query.number(Variable.SQL_MODE) & _LOSSY_MODES:
        return "the session's sql_mode has kept the table's options out of the log"
    if not has_rows:
        return "the log lacks the character set of the temporary table that was copied"
    if query.codec != "utf-8" and not query.sql.isascii():
        return "the definition is logged in UTF-8, and read in the client's character set"
    tokens = query.tokens
    start = next((place for place, token in enumerate(tokens) if token.word == "("), 0)
    for column in Cursor(tokens, start + 1).items():
        if _has_replaced_characters(column):
            return "the logged definition has a '?' that may stand for another character"
        if _has_rounded_default(column):
            return "the logged definition may have rounded the default of a FLOAT"
    return ""


def created_table(query: Query) -> TableName:
    """Return the table of a definition that MariaDB has printed, which it does in UTF-8."""
    head = tokenize(query.sql.partition(b"\n")[0].decode(errors="replace"), query.mode).tokens
    match head[-4:]:
        case [schema, Token(word="."), name, _]:
            return TableName(schema.value, name.value)
    return TableName(query.database, head[-2].value)


def _is_copy_of_temporary(query: Query) -> bool:
    # A stored program keeps the flag for its later statements, so the text must look printed too.
    printed = _PRINTED.fullmatch(query.sql) if query.is_thread_specific else None
    return printed is not None and b"CHARSET=" not in printed["options"]


def _has_replaced_characters(column: Sequence[Token]) -> bool:
    """Return whether a value has a '?'; a comment is stored as it is printed."""
    return any(
        token.kind is TokenKind.STRING and "?" in token.value and before.word != "COMMENT"
        for before, token in itertools.pairwise(each for each in column if each.word != "=")
    )


def _has_rounded_default(column: Sequence[Token]) -> bool:
    """Return whether a FLOAT's default uses all the digits that are printed."""
    words = [token.word for token in column]
    if words[1:2] != ["FLOAT"] or words[2:3] == ["("] or "DEFAULT" not in words:
        return False
    value = column[words.index("DEFAULT") + 1 :][:2]
    digits = "".join(token.value for token in value if token.kind is TokenKind.NUMBER)
    return len(digits.partition("e")[0].replace(".", "").lstrip("0")) >= _FLOAT_DIGITS
