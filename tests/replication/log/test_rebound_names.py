"""Only statements that may give a name other SQL rebind it, so a long ALTER leaves reads local."""

import pytest

from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.rebound_names import rebound_names

VIEW = "ALGORITHM=UNDEFINED DEFINER=`app`@`%` SQL SECURITY DEFINER VIEW"


@pytest.mark.parametrize(
    ("sql", "is_rebound"),
    [
        (f"CREATE OR REPLACE {VIEW} `t` AS SELECT 1", True),
        (f'CREATE {VIEW} IF NOT EXISTS "d"."t"("a") AS SELECT 1', True),
        (f"ALTER {VIEW} t AS SELECT 1", True),
        ("/*!50000rename table v to t */", True),
        ("ALTER TABLE u RENAME t", True),
        ("CREATE TABLE t LIKE u", True),
        ("ALTER TABLE t ADD b INT AS (@x)", True),
        (f"CREATE {VIEW} `v` AS SELECT * FROM t", False),
        (f"CREATE {VIEW} `other`.`t` AS SELECT 1", False),
        ("ALTER TABLE t RENAME COLUMN a TO b, ADD h INT AS (a + 1) PERSISTENT, FORCE", False),
        ("TRUNCATE t", False),
        ("RENAME USER a@b TO t", False),
    ],
)
def test_logged_statement_rebinds_only_the_names_that_it_defines(sql: str, is_rebound: bool) -> None:
    names = rebound_names(Statement(database="d", sql=sql, is_utf8=True))
    assert (TableName("d", "t") in names) is is_rebound
