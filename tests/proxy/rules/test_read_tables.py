"""A query's tables count as known only if every name in it is certain."""

import pytest

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.classifier import Classifier


@pytest.mark.parametrize(
    "sql",
    [
        "WITH a AS (SELECT * FROM a) SELECT * FROM a",
        "SELECT * FROM größe",
        "SELECT * FROM `a``b`",
        "SELECT * FROM a, information_schema.tables",
        "SELECT * FROM a, JSON_TABLE('[]', '$' COLUMNS (x INT PATH '$')) t",
        "SELECT * FROM a FOR UPDATE",
        "EXPLAIN SELECT * FROM a",
    ],
)
def test_query_with_a_name_in_doubt_has_no_known_tables(sql):
    assert Classifier().classify(sql.encode(), LexerMode()).reads is None
