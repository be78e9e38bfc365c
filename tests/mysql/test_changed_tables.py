"""A statement's text names every table whose rows it may change, or is reported as unknown."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.changed_tables import MAX_CHARACTERS, TableName, changed_tables
from wolfscale.mysql.literals import identifier


@pytest.mark.parametrize(
    ("sql", "names"),
    [
        ("TRUNCATE t", {"d.t"}),
        ("/* TABLE x */ truncate table e . `t``1`", {"e.t`1"}),
        ("/*!40000 ALTER TABLE `t` DISABLE KEYS */", {"d.t"}),
        ('ALTER ONLINE TABLE IF EXISTS "t" RENAME e.u', {"d.t", "e.u"}),
        ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", {"d.t", "d.u"}),
        ("RENAME TABLE a TO b, c TO a", {"d.a", "d.b", "d.c"}),
        ("DROP TABLE IF EXISTS a, e.b", {"d.a", "e.b"}),
        ("CREATE OR REPLACE UNIQUE INDEX i ON t (a)", {"d.t"}),
        ("ALTER SEQUENCE s RESTART", {"d.s"}),
        (r"ALTER TABLE t COMMENT 'a\', RENAME u -- '", {"d.t", "d.u"}),
        (r'ALTER TABLE t COMMENT "a\"", RENAME u', {"d.t", "d.u"}),
        ("ALTER TABLE e.2024 RENAME = u", {"e.2024", "d.u"}),
    ],
)
def test_ddl_names_its_tables(sql, names):
    assert names <= set(map(str, changed_tables(sql, "d")))


@pytest.mark.parametrize("sql", ["GRANT ALL ON TABLE t TO a", "ANALYZE TABLE t", "CREATE VIEW v AS SELECT 1"])
def test_statement_that_changes_no_rows_names_nothing(sql):
    assert changed_tables(sql, "d") == frozenset()


@pytest.mark.parametrize(
    "sql",
    [
        "",
        "CALL p()",
        "EXECUTE IMMEDIATE 'DROP TABLE t'",
        "DROP TABLE a, [b]",
        "DROP TABLE " + "a, " * MAX_CHARACTERS + "b",
    ],
    ids=lambda sql: sql[:20],
)
def test_other_statements_are_unknown(sql):
    assert changed_tables(sql, "d") is None


def test_statement_with_settings_of_its_own_names_its_tables():
    sql = "SET STATEMENT sql_mode = 'FOR', lock_wait_timeout = 1 FOR ALTER TABLE t FORCE"
    assert changed_tables(sql, "d") == {("d", "t")}


@given(st.text(st.characters(exclude_characters="\\\0"), min_size=1), st.text("`'\"/*#-. \n,aTO"))
def test_quoted_name_is_found_whatever_follows(name, rest):
    assert TableName("e", name) in changed_tables(f"ALTER TABLE e.{identifier(name)} {rest}", "d")


def test_escaped_quote_adds_no_table():
    assert changed_tables(r"ALTER TABLE t COMMENT 'the owner\'s key to u'", "d") == {("d", "t")}


def test_comment_for_a_later_version_is_skipped():
    assert changed_tables("TRUNCATE /*!110800 u */ t", "d", server_version=101100) == {("d", "t")}


@pytest.mark.parametrize(
    ("sql", "names"),
    [
        (b"ALTER TABLE t COMMENT 'caf\xe9'", {("d", "t")}),
        (b"TRUNCATE `caf\xc3\xa9s`", None),
        (b"ALTER TABLE t COMMENT '\\'\x95\\', RENAME u", None),
    ],
)
def test_other_character_set_is_relied_on_for_ascii_only(sql, names):
    assert changed_tables(sql.decode(errors="replace"), "d", is_utf8=False) == names


def test_words_that_no_table_can_be_named_after_are_not_valid():
    found = changed_tables(f"RENAME TABLE a.b TO a.`c `, a.{'d' * 65} TO a.`é`", "")
    assert {str(name) for name in found if name.is_valid} == {"a.b", "a.é"}
