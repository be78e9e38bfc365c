"""The database of a grant `ON name.*` is a pattern, in which `_` and `%` are wildcards (pure).

Of an account's patterns that match a database, only the most specific one holds. GRANT and REVOKE find
a pattern by its spelling, so a grant that is spelled otherwise escapes them, and may override them.
"""

import fnmatch
import functools
import glob
import re
from collections.abc import Iterable

_WILDCARDS = {"%": "*", "_": "?"}
_PART = re.compile(r"\\?.", re.DOTALL)


def matches(pattern: str, databases: Iterable[str]) -> bool:
    """Return whether a pattern matches any of some databases."""
    return any(map(_compiled(pattern).match, databases))


def deciding(patterns: Iterable[str], database: str, *, is_mysql: bool = False) -> str | None:
    """Return the pattern whose privileges hold in a database, if any matches."""

    def rank(pattern: str) -> tuple[int, ...]:
        parts = _PART.findall(pattern)
        many, single = parts.count("%"), parts.count("_")
        first = next((place for place, part in enumerate(parts) if part in _WILDCARDS), len(parts))
        if is_mysql:
            return not (many or single), first, len(parts) - many - single
        # MariaDB prefers the pattern that matches fewer names.
        return not many, len(parts) - many, -many, -single, -first

    return max((each for each in patterns if _compiled(each).match(database)), key=rank, default=None)


def escaped(database: str) -> str:
    """Return the pattern that matches nothing but one database."""
    return re.sub(r"[\\%_]", r"\\\g<0>", database)


def usual_pattern(database: str, others: Iterable[str]) -> str:
    """Return a database's name as people write it in a GRANT, or escaped if that matches another one."""
    is_wide = "%" in database or "\\" in database or matches(database, set(others) - {database})
    return escaped(database) if is_wide else database


@functools.cache
def _compiled(pattern: str) -> re.Pattern[str]:
    # Unlike a plain regular expression, fnmatch does not backtrack over a row of wildcards.
    parts = (_WILDCARDS.get(part) or glob.escape(part[-1]) for part in _PART.findall(pattern))
    return re.compile(fnmatch.translate("".join(parts)))
