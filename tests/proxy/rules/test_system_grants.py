"""The proxy refuses a GRANT or REVOKE only if it could open a system schema to a database pattern."""

import pytest

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.refusals import compound_refusal

REFUSED = (
    "GRANT ALL ON `%`.* TO a_role",
    "grant select, update on table my_ql . * to a",
    r"GRANT INSERT ON `mysq\l`.* TO a",
    "GRANT CREATE VIEW ON `WOLF%`.* TO a",
    "GRANT ALL ON * TO a",
    "BEGIN NOT ATOMIC GRANT ALL ON `%`.* TO a; END",
    "REVOKE SELECT, SHOW VIEW ON `mysql`.* FROM a",
    "REVOKE SHOW VIEW ON TABLE * FROM a",
    "PREPARE s FROM 'REVOKE SHOW VIEW ON sys.* FROM a'",
)
ALLOWED = (
    "GRANT ALL ON *.* TO a",
    "GRANT ALL ON mysql.* TO a",
    "GRANT ALL ON `shop%`.* TO a",
    r"GRANT ALL ON `my\_ql`.* TO a",
    "GRANT ALL ON `*`.* TO a",
    f"GRANT ALL ON `{'%' * 63}x`.* TO a",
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
