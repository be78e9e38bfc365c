"""Statements that are addressed to the proxy: which they are, and what is no such thing."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.session.admin.proxy_statements import (
    Choose,
    ChooseNode,
    Explain,
    Hint,
    ProxyStatement,
    ShowLevel,
    ShowMembers,
    ShowReplicas,
    ShowSettings,
    ShowStatements,
    ShowStatus,
    is_like,
    may_address_proxy,
    parse_proxy_statement,
)

MODE = LexerMode()


def parsed(sql: str) -> ProxyStatement | None:
    assert may_address_proxy(sql.encode())
    return parse_proxy_statement(sql.encode(), MODE)


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("WOLFSCALE EXPLAIN SELECT 1", Explain(b"SELECT 1")),
        ("wolfscale  explain\n INSERT INTO t VALUES (';')", Explain(b"INSERT INTO t VALUES (';')")),
        ("SHOW WOLFSCALE STATUS", ShowStatus(None)),
        ("show wolfscale status;", ShowStatus(None)),
        ("SHOW WOLFSCALE STATUS LIKE 'wolfscale_l%'", ShowStatus("wolfscale_l%")),
        ("SHOW WOLFSCALE MEMBERS", ShowMembers()),
        ("SHOW WOLFSCALE SETTINGS", ShowSettings()),
        ("SET wolfscale_node = 'Node-2'", ChooseNode("Node-2")),
        ("SET wolfscale_node = local", ChooseNode("local")),
        ("SET wolfscale_node = ''", ChooseNode("")),
        ("SET wolfscale_node = DEFAULT", ChooseNode(None)),
        ("SHOW WOLFSCALE STATEMENTS", ShowStatements("total_seconds", 1000)),
        ("show wolfscale statements order by `Load` desc limit 5;", ShowStatements("load", 5)),
        ("SHOW SLAVE HOSTS", ShowReplicas()),
        ("show replica  hosts;", ShowReplicas()),
        ("SET wolfscale_consistency = 'strong'", Choose(Level.STRONG)),
        ("SET SESSION wolfscale_consistency = eventual;", Choose(Level.EVENTUAL)),
        ("SET @@session.WOLFSCALE_CONSISTENCY := 'Leader'", Choose(Level.LEADER)),
        ("SET @@wolfscale_consistency = DEFAULT", Choose(None)),
        ("SELECT @@wolfscale_consistency", ShowLevel("@@wolfscale_consistency")),
        ("SELECT @@session.wolfscale_consistency AS level", ShowLevel("level")),
        ("SELECT /* wolfscale_consistency = strong */ 1", Hint(Level.STRONG)),
        ("/*wolfscale_consistency='eventual'*/ SELECT 1", Hint(Level.EVENTUAL)),
    ],
)
def test_proxy_statement_is_recognised(sql: str, expected: ProxyStatement) -> None:
    assert parsed(sql) == expected


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT '/* wolfscale_consistency = eventual */'",
        "SELECT `/* wolfscale_consistency = eventual */` FROM t",
        "SET @wolfscale_consistency = 'strong'",
        "SELECT wolfscale_consistency FROM t",
        "INSERT INTO notes VALUES ('wolfscale explain')",
    ],
)
def test_other_statement_is_left_alone(sql: str) -> None:
    assert parsed(sql) is None


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        (
            "SET wolfscale_consistency = 'strnog'",
            "use one of cluster, node, session, eventual, strong, leader",
        ),
        ("SET GLOBAL wolfscale_consistency = 'strong'", "wolfscale.toml"),
        ("SET wolfscale_consistency = 'strong', autocommit = 1", "a statement of its own"),
        ("SELECT @@wolfscale_consistency, 1", "a statement of its own"),
        ("SELECT /* wolfscale_consistency = always */ 1", "use one of"),
        ("SET wolfscale_node = node-2", "in quotes"),
        ("SET GLOBAL wolfscale_node = 'a'", "session variable"),
        ("SHOW WOLFSCALE STATE", "SHOW WOLFSCALE STATUS"),
        ("WOLFSCALE EXPLAIN", "followed by a statement"),
    ],
)
def test_wrong_proxy_statement_says_what_is_right(sql: str, message: str) -> None:
    with pytest.raises(ProxyError, match=message):
        parsed(sql)


@pytest.mark.parametrize("sql", [b"SELECT wolfscale_id()", b"SELECT * FROM wolfscale.term", b"SELECT 1"])
def test_what_cannot_be_meant_is_not_looked_at(sql: bytes) -> None:
    assert not may_address_proxy(sql)


@given(st.text())
def test_any_text_is_read_or_refused(text: str) -> None:
    for sql in (
        text,
        f"SET wolfscale_node = {text}",
        f"SET wolfscale_consistency {text}",
        f"SELECT @@wolfscale_consistency {text}",
    ):
        with contextlib.suppress(ProxyError):
            parse_proxy_statement(sql.encode(errors="replace"), MODE)


@given(st.text(), st.text())
def test_pattern_without_wildcards_is_like_itself_only(name: str, other: str) -> None:
    pattern = "".join(f"\\{character}" for character in name)
    assert is_like(name, pattern)
    assert is_like(name, "%")
    if other.lower() != name.lower() and other.upper() != name.upper():
        assert not is_like(other, pattern)


@given(st.lists(st.sampled_from(["ORDER BY", "calls", "x", "ASC", "LIMIT", "0", "1001", "9" * 5000, "-"])))
def test_clauses_of_show_statements_are_understood_or_explained(words):
    clauses = " ".join(words)
    if clauses in ("", "ORDER BY calls", "LIMIT 0", "ORDER BY calls LIMIT 0"):
        assert parsed(f"SHOW WOLFSCALE STATEMENTS {clauses}").limit == (0 if "0" in words else 1000)
    else:
        with pytest.raises(ProxyError, match="at most 1000 rows"):
            parse_proxy_statement(f"SHOW WOLFSCALE STATEMENTS {clauses}".encode(), MODE)


def test_like_pattern_with_many_wildcards_does_not_backtrack():
    assert not is_like("refused_statements" * 2, "%" * 100 + "x")
    assert is_like("refused_statements", "%" * 100 + "S")
