"""The proxy names the grantee of a role that is granted to CURRENT_USER or CURRENT_ROLE (pure).

MariaDB logs such a statement without saying who that was (mysql_grant_role, 10.11 and 11.8). Replicas grant
the role to the anonymous account instead, and create that without a password. Each dump with
--system=users has such a statement.
"""

from collections.abc import Sequence

from wolfscale.mysql.lexer import LexerMode, Token, quoted, sql_of, words_of


def _identifier(expression: str) -> str:
    return f"CONCAT('`',REPLACE({expression},'`','``'),'`')"


_USER, _HOST = "REGEXP_SUBSTR(CURRENT_USER,'.*(?=@)')", "SUBSTRING_INDEX(CURRENT_USER,'@',-1)"
_GRANTEES = {
    "CURRENT_USER": f"{_identifier(_USER)},'@',{_identifier(_HOST)}",
    # Without a role, MariaDB gives its own error.
    "CURRENT_ROLE": f"IF(CURRENT_ROLE IS NULL,'CURRENT_ROLE',{_identifier('CURRENT_ROLE')})",
}


def with_named_grantees(text: str, statement: Sequence[Token], mode: LexerMode) -> str:
    """Return SQL that builds and runs a GRANT or REVOKE of a role, or "" if the statement needs none."""
    if not {"ON", "ALL"}.isdisjoint(words_of(statement)):
        return ""
    parts: list[str] = []
    start = 0
    for place, token in enumerate(statement):
        if token.word in _GRANTEES and statement[place - 1].word in ("TO", "FROM", ","):
            parts += [quoted(f"{sql_of(text, statement[start:place])} ", mode), _GRANTEES[token.word]]
            start = place + (
                3 if [each.word for each in statement[place + 1 : place + 3]] == ["(", ")"] else 1
            )
    if not parts:
        return ""
    rest = quoted(f" {sql_of(text, statement[start:])}", mode)
    return f"EXECUTE IMMEDIATE CONCAT({','.join(parts)},{rest});"
