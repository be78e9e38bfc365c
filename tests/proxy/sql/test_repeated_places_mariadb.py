"""A place is found to be repeated if a plain MariaDB evaluates a function there more than once."""

from itertools import product

import pytest

from tests.support.proxy.pair import Pair
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.sql.repeated_places import is_any_repeated

pytestmark = pytest.mark.mariadb

STATEMENTS = (
    "SELECT {}",
    "SELECT {} FROM three",
    "SELECT {} FROM three LIMIT 1",
    "SELECT {} FROM three LIMIT 1, 2",
    "SELECT {} FROM three FOR UPDATE",
    "SELECT SUM({}) FROM three LIMIT 1",
    "SELECT 1 FROM three WHERE {} < 0 LIMIT 1",
    "SELECT 1 FROM three UNION SELECT {}",
    "WITH RECURSIVE c (n) AS (SELECT 0 UNION SELECT {} FROM c WHERE n < 2) SELECT * FROM c",
    "SET @a = {}",
    "SET @a = (SELECT MAX({}) FROM three)",
    "UPDATE three SET value = {}",
    "UPDATE three SET value = {} WHERE id > 1 LIMIT 1",
    "UPDATE three SET value = (SELECT 1 LIMIT 1) + {}",
    "SET STATEMENT max_statement_time = 9 FOR UPDATE three SET value = {}",
    "DELETE FROM three WHERE {} > 0",
    "DELETE FROM three RETURNING {}",
    "INSERT three VALUES (8, (SELECT 1 FROM three t LIMIT 1)), (9, {})",
    "INSERT three VALUES (8, 1), (9, {}) ON DUPLICATE KEY UPDATE value = 1",
    "INSERT IGNORE three (id, value) SELECT id + 3, {} FROM three",
    "INSERT IGNORE three (SELECT id + 3, {} FROM three)",
    "INSERT three SELECT 9, {} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM three WHERE id = 9)",
    *(
        f"INSERT three {rows} {clause}"
        for rows, clause in product(
            (
                "VALUES (1, 1)",
                "(id) VALUES (1), (2)",
                "SET value = 1, id = 1",
                "SELECT seq, 1 FROM seq_1_to_3 WHERE seq",
            ),
            ("ON DUPLICATE KEY UPDATE value = {}", "ON DUPLICATE KEY UPDATE value = 2 RETURNING {}"),
        )
    ),
    "INSERT three VALUES (1, 1) ON DUPLICATE KEY UPDATE value = VALUES(value), id = 9 + {}",
)
PLACES = ("counted()", "(1 + counted())", "(SELECT counted())", "TRIM(LEADING 'x' FROM counted())")


def test_place_is_repeated_if_a_plain_server_evaluates_it_again(servers: Pair) -> None:
    servers.change(
        "CREATE TABLE demo.three (id INT KEY, value INT) SELECT seq id, 0 value FROM demo.seq_1_to_3",
        "CREATE FUNCTION demo.counted() RETURNS INT NO SQL RETURN @calls := @calls + 1",
    )
    wrong = []
    for statement, place in product(STATEMENTS, PLACES):
        sql = statement.format(place)
        steps = ("USE demo", "SET @calls = 0", "BEGIN", sql, "ROLLBACK", "SELECT @calls")
        [(calls,)] = servers.primary.execute(*steps)
        is_found = is_any_repeated(tokenize(sql, LexerMode()).tokens, {sql.index("counted")})
        # Where a call stands by itself, nothing that is right is refused.
        if is_found != (calls > 1) and (not is_found or place == PLACES[0]):
            wrong.append(f"{calls} calls: {sql}")
    servers.change("DROP TABLE demo.three", "DROP FUNCTION demo.counted")
    assert not wrong, "\n".join(wrong)
