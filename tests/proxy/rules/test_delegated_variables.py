"""Only listed variables and constants get from a client's SET GLOBAL into the node's own SQL."""

import re

import pytest

from tests.support.paths import ROOT
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.delegated_variables import DELEGATED, delegated_value
from wolfscale.proxy.sql.set_statement import parse_assignments


@pytest.mark.parametrize(
    ("assignment", "value"),
    [
        ("GLOBAL userstat = on", "'on'"),
        ("@@global.`userstat` := default", "DEFAULT"),
        ("GLOBAL log_output = 'DEFAULT'", "'DEFAULT'"),
        ("GLOBAL log_slow_filter = ''", "''"),
        ("GLOBAL long_query_time = 0.5e0", "0.5e0"),
        ("GLOBAL innodb_buffer_pool_size = 2*1024 /* KiB */ * 1024", "2 * 1024 * 1024"),
        ("long_query_time = 1", None),
        ("GLOBAL slow_query_log_file = 'a'", None),
        ("GLOBAL userstat = f()", None),
        ("GLOBAL userstat = @a", None),
        ("GLOBAL userstat = ?", None),
        ("GLOBAL userstat = 1 '*' 1", None),
        ("GLOBAL userstat = 'ON'',read_only=''ON'", None),
        (r"GLOBAL userstat = 'ON\\'", None),
    ],
)
def test_value_is_passed_on_only_if_it_is_a_constant(assignment: str, value: str | None) -> None:
    [parsed] = parse_assignments(tokenize(assignment, LexerMode()).tokens) or ()
    assert delegated_value(parsed) == value


def test_manual_lists_the_same_variables() -> None:
    page = (ROOT / "docs" / "differences.md").read_text(encoding="utf-8")
    table = page.partition("| purpose | variables |")[2].partition("\n\n")[0]
    assert set(re.findall(r"`(\w+)`", table)) == DELEGATED
