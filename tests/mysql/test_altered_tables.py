"""A schema change's text yields its tables, and nothing else of it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.altered_tables import altered_tables
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import identifier


@pytest.mark.parametrize(
    ("sql", "names"),
    [
        ("/* TABLE x */ alter online ignore table if exists e . `t``1` FORCE", ["e.t`1"]),
        ('ALTER TABLE "t" ADD c TEXT AS ("secret"), RENAME TO u', ["d.t"]),
        ("/*!40000 ALTER TABLE `t` ENABLE KEYS */", ["d.t"]),
        ("SET STATEMENT lock_wait_timeout=1 FOR ALTER TABLE t COMMENT 'cut of", ["d.t"]),
        ("CREATE OR REPLACE UNIQUE INDEX `on` USING BTREE ON e.t(a)", ["e.t"]),
        ("DROP INDEX IF EXISTS i ON t", ["d.t"]),
        ("OPTIMIZE LOCAL TABLE a, e.b, c WAIT 5", ["d.a", "e.b", "d.c"]),
        ("ALTER USER u IDENTIFIED BY 'secret'", []),
        ("CREATE TABLE t (a INT, INDEX (a)) SELECT 1 FROM u JOIN v ON b", []),
        ("SELECT 'ALTER TABLE t'", []),
        ("ALTER TABLE 'secret'", []),
        ("ALTER", []),
        ("", []),
    ],
)
def test_statement_yields_exactly_its_tables(sql, names):
    assert list(map(str, altered_tables(sql, "d"))) == names


@given(st.text(min_size=1), st.text())
def test_nothing_after_the_name_changes_the_result(name, rest):
    assert altered_tables(f"ALTER TABLE {identifier(name)} ADD {rest}", "d") == (TableName("d", name),)


WORDS = "ALTER CREATE DROP OPTIMIZE TABLE INDEX ON IF EXISTS SET STATEMENT FOR , . t `u` 'secret' /*! */"


@given(st.lists(st.sampled_from(WORDS.split())))
def test_any_sequence_of_words_is_read_without_its_strings(words):
    assert "secret" not in repr(altered_tables(" ".join(words), "d"))
