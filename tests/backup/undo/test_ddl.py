"""DDL that an undo takes for harmless leaves rows and columns in place on a plain MariaDB."""

import math
from contextlib import suppress

import pymysql
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.backup.undo.ddl import keeps_rows, unmoved_columns
from wolfscale.mysql.binlog.events import Statement

HEADS = (
    "ALTER TABLE t",
    "alter online table `d`.`t` NOWAIT",
    "ALTER IGNORE TABLE t",
    "/* x */ ALTER TABLE d.t",
)
OF_INDEXES = (
    *("ADD INDEX i (a, b)", "ADD UNIQUE (a)", "ADD CONSTRAINT `u` UNIQUE KEY (a) COMMENT ', DROP b'"),
    *("DROP KEY k", "RENAME INDEX k TO l", "FORCE", "ENGINE = InnoDB", "ALGORITHM=COPY", "LOCK SHARED"),
)
OTHERS = (
    *(
        "ADD keyword INT",
        "ADD `index` INT FIRST",
        "ADD y INT AFTER id",
        "ADD (v INT, w INT)",
        "ADD UNIQUE (b)",
    ),
    *(
        "DROP a",
        "DROP COLUMN id",
        "DROP `key`",
        "MODIFY id INT AFTER b",
        "MODIFY b INT FIRST",
        "MODIFY a BIT(9)",
    ),
    *("CHANGE b c BIGINT", "ALTER b SET DEFAULT 1", "RENAME TO u", "ENGINE=Aria", "ADD SYSTEM VERSIONING"),
    *("ADD KEY (a) /*!50000 , DROP b */", r"ADD KEY (a) COMMENT '\'', DROP b", "TRUNCATE PARTITION p0"),
)
WHOLE = ("OPTIMIZE TABLE t", "CREATE UNIQUE INDEX n ON t (a)", "DROP INDEX k ON t")


def statement(sql):
    return Statement(database="d", sql=sql, is_utf8=True)


def test_changes_of_indexes_are_recognized():
    for sql in (*WHOLE, *(f"{head} {clause}" for head in HEADS[:2] for clause in OF_INDEXES)):
        assert (keeps_rows(statement(sql)), unmoved_columns(statement(sql))) == (True, math.inf), sql


@pytest.mark.mariadb
def test_generated_ddl_moves_no_more_than_is_said():
    chance, counts = chance_from(1), set()
    generated = (
        f"{chance.choice(HEADS)} {', '.join(chance.sample(OF_INDEXES + OTHERS, chance.randint(1, 2)))}"
        for _ in range(250)
    )
    with ScratchMariaDB() as server:
        for sql in (*WHOLE, "TRUNCATE t", "DROP TABLE t", *generated):
            before = server.execute(
                *("CREATE OR REPLACE DATABASE d", "USE d"),
                "CREATE TABLE t (id INT, a INT, b INT, `key` INT, KEY k (id))"
                + " PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (9))" * ("PARTITION" in sql),
                *("INSERT INTO t VALUES (1, 3, 5, 6), (2, 4, 5, 7)", "SELECT * FROM t"),
            )
            with suppress(pymysql.Error):
                server.execute("USE d", sql)
            counts.add(count := min(4, unmoved_columns(statement(sql))))
            if keeps_rows(statement(sql)):
                assert server.execute("SELECT * FROM d.t") == before, sql
            elif count and "BIT" not in sql:
                after = server.execute("SELECT * FROM d.t")
                assert [row[:count] for row in after] == [row[:count] for row in before], sql
    assert counts == {0, 1, 4}


@given(st.lists(st.sampled_from((*HEADS, *OF_INDEXES, *OTHERS, *"(),;'`")) | st.text(max_size=4)))
def test_any_text_gets_an_answer_that_is_consistent(parts):
    text = statement(" ".join(parts))
    assert unmoved_columns(text) in ((math.inf,) if keeps_rows(text) else (0, 1, math.inf))
