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
        "ALTER TABLE t COMMENT 'a\\', RENAME u -- '",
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
