"""ANALYZE TABLE is told from the statements that may need the limit for MEMORY tables."""

import pytest

from wolfscale.replication.mariadb.replica.applier_limits import is_analyze


@pytest.mark.parametrize("before", [b"", b" /* a\n */ -- b\n# c\n", b"SET STATEMENT a=1 FOR ", b"/*!50000 "])
def test_analyze_table_is_recognized_by_its_first_word(before: bytes) -> None:
    assert is_analyze(before + b"analyze TABLE t PERSISTENT FOR ALL")
    assert not is_analyze(before + b"ALTER TABLE t COMMENT '*/ analyze for analyze'")
    assert not is_analyze(before + b"-- ANALYZE\nTRUNCATE t")
