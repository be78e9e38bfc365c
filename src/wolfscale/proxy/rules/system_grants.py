"""These rules find a GRANT or REVOKE that would open the system schemas to a database pattern (pure).

An administrator has all privileges on the pattern `%`. Only a narrower grant on each system schema keeps it
from changing them, because MariaDB uses the most specific row of mysql.db alone. MariaDB would let it grant
the pattern to an account without those rows, and revoke its own.
"""

import fnmatch
import glob
import re
from collections.abc import Sequence

from wolfscale.mysql.lexer import Token, starts_with
from wolfscale.mysql.privileges import SHIELDED

_READING = frozenset({"USAGE", "SELECT", "SHOW", "VIEW", "LOCK", "TABLES", ","})
_WILDCARDS = {"%": "*", "_": "?"}


def why_not_granted(tokens: Sequence[Token]) -> str | None:
    """Return the reason why a GRANT or REVOKE is refused, or None for any statement that is allowed."""
    grants = starts_with(tokens, ("GRANT",))
    if not (grants or starts_with(tokens, ("REVOKE",))):
        return None
    on = next((number for number, token in enumerate(tokens) if token.word == "ON"), len(tokens))
    privileges = {token.word for token in tokens[1:on]}
    # Each narrower grant includes SHOW VIEW, and so lasts as long as that privilege does.
    is_harmless = privileges <= _READING if grants else not privileges >= {"SHOW", "VIEW"}
    if is_harmless:
        return None
    level = tokens[on + 1 :]
    if starts_with(level, ("TABLE",)):
        level = level[1:]
    words = [token.word for token in level[:3]]
    if words[:1] == ["*"] and words[1:2] != ["."]:
        return "ON * could affect a system schema; name the database: ON name.*"
    if words[1:] != [".", "*"]:
        return None
    database = level[0].value.lower()
    if not grants and database in SHIELDED:
        return (
            "SHOW VIEW on a system schema keeps an account's database patterns from applying there; revoke "
            "the other privileges, or use REVOKE ALL PRIVILEGES, GRANT OPTION"
        )
    if grants and database not in SHIELDED and _matches_system_schema(database):
        return (
            "this pattern matches a system schema, in which an account could give itself any privilege; name "
            "the databases, or use `wolfscale account create --administrator`"
        )
    return None


def _matches_system_schema(pattern: str) -> bool:
    """Return whether a database pattern, with its wildcards and backslashes, matches a system schema."""
    parts = re.findall(r"\\?.", pattern, re.DOTALL)
    # Unlike a plain regular expression, fnmatch does not backtrack over a row of wildcards.
    return bool(
        fnmatch.filter(SHIELDED, "".join(_WILDCARDS.get(part) or glob.escape(part[-1]) for part in parts))
    )
