"""These rules find a GRANT or REVOKE that bears on the system schemas through a database pattern (pure).

An administrator has all privileges on the pattern `%`. Only a narrower grant on each system schema keeps it
from changing them, because MariaDB uses the most specific row of mysql.db alone. `rewrites.pattern_grants`
gives other accounts such grants too.
"""

import fnmatch
import glob
import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token
from wolfscale.mysql.privileges import SHIELDED

_BEFORE_ACCOUNTS = {"GRANT": "TO", "REVOKE": "FROM"}
_WILDCARDS = {"%": "*", "_": "?"}


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseGrant:
    """This record holds the parts of a GRANT or REVOKE at the database level.

    Attributes:
        revokes: whether the statement is a REVOKE.
        privileges: the names of the listed privileges, in upper case.
        pattern: the database pattern, or None for `ON *`, which takes the default database as one.
        head: the tokens before ON.
        level: the tokens from ON to the TO or FROM.
        accounts: the tokens of each account, with its authentication.
        options: the tokens of REQUIRE and WITH.
    """

    revokes: bool
    privileges: frozenset[str]
    pattern: str | None
    head: Sequence[Token]
    level: Sequence[Token]
    accounts: Sequence[Sequence[Token]]
    options: Sequence[Token]

    @property
    def system_schema(self) -> str | None:
        """Return the system schema that the pattern names without wildcards, if any."""
        name = re.sub(r"\\(.)", r"\1", self.pattern or "").lower()
        return name if name in SHIELDED else None


def parse_grant(tokens: Sequence[Token]) -> DatabaseGrant | None:
    """Split the tokens of one statement, or return None if it is no GRANT or REVOKE on databases."""
    if not tokens or tokens[0].word not in _BEFORE_ACCOUNTS:
        return None
    words = [token.word for token in tokens]
    on = words.index("ON") if "ON" in words else len(words)
    name = on + 1 + (words[on + 1 : on + 2] == ["TABLE"])
    is_named = words[name + 1 : name + 2] == ["."] and words[name] != "*"
    start = name + 2 + 2 * is_named
    if words[start - 2 : start] != ["*", _BEFORE_ACCOUNTS[words[0]]]:
        return None
    end = end_of_accounts(tokens, start)
    accounts = list(Cursor(tokens[start:end]).items())
    if not accounts or not all(accounts):
        return None
    names = (" ".join(token.word for token in item) for item in Cursor(tokens[1:on]).items())
    return DatabaseGrant(
        revokes=words[0] == "REVOKE",
        privileges=frozenset(name.removesuffix(" PRIVILEGES") for name in names),
        pattern=tokens[name].value if is_named else None,
        head=tokens[:on],
        level=tokens[on:start],
        accounts=accounts,
        options=tokens[end:],
    )


def end_of_accounts(tokens: Sequence[Token], start: int) -> int:
    """Return the index after the list of accounts that begins at `start` in a GRANT or REVOKE."""
    for end in range(start, len(tokens)):
        word, last = tokens[end].word, tokens[end - 1].word
        if word == "REQUIRE" or (word == "WITH" and last != "IDENTIFIED"):
            return end
    return len(tokens)


def open_privileges(schema: str) -> frozenset[str]:
    """Return the privileges that an administrator has in a system schema."""
    reading = frozenset({"SELECT", "SHOW VIEW", "EVENT", "LOCK TABLES", "GRANT OPTION"})
    return reading | {"EXECUTE"} if schema == "sys" else reading


def why_not_granted(tokens: Sequence[Token]) -> str | None:
    """Return the reason why a GRANT is refused, or None for any statement that is allowed."""
    grant = parse_grant(tokens)
    if grant is None or grant.revokes or grant.system_schema is None or "\\" not in (grant.pattern or ""):
        return None
    # MariaDB checks this spelling against the grantor's `%`, and no grant is narrower than it.
    if grant.privileges - {"USAGE"} <= open_privileges(grant.system_schema):
        return None
    return "this pattern matches nothing but a system schema; write its name without the backslash"


def matched_schemas(pattern: str) -> list[str]:
    """Return the system schemas that a database pattern matches, with its wildcards and backslashes."""
    parts = re.findall(r"\\?.", pattern, re.DOTALL)
    # Unlike a plain regular expression, fnmatch does not backtrack over a row of wildcards.
    return fnmatch.filter(SHIELDED, "".join(_WILDCARDS.get(part) or glob.escape(part[-1]) for part in parts))
