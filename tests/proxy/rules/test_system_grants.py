"""A GRANT is refused only if it names a system schema in a way that no narrower grant can override."""

import pytest

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.refusals import compound_refusal

REFUSED = (
    r"GRANT INSERT ON `mysq\l`.* TO a",
    r"BEGIN NOT ATOMIC GRANT ALL ON TABLE `\sys`.* TO a; END",
)
ALLOWED = (
    "GRANT ALL ON `%`.* TO a_role",
    r"GRANT SELECT, SHOW VIEW ON `mysq\l`.* TO a",
    "GRANT ALL ON *.* TO a",
    "GRANT ALL ON mysql.* TO a",
    "GRANT ALL ON `shop%`.* TO a",
    r"GRANT ALL ON `my\_ql`.* TO a",
    "GRANT ALL ON `*`.* TO a",
    "GRANT ALL ON s_s.t TO a",
    "GRANT SELECT, SHOW VIEW ON `%`.* TO a",
    "GRANT a_role TO a",
    "GRANT ALL ON",
    "REVOKE SELECT ON sys.* FROM a",
    "REVOKE SHOW VIEW ON `%`.* FROM a",
    "REVOKE ALL PRIVILEGES, GRANT OPTION FROM a",
)


@pytest.mark.parametrize("sql", [*REFUSED, *ALLOWED])
def test_statement_is_refused_only_if_it_opens_a_system_schema(sql: str) -> None:
    assert (compound_refusal(tokenize(sql, LexerMode()).tokens) is not None) == (sql in REFUSED)
