"""The rule for the databases that an import has closed."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, decode_sql, tokenize
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.closed_databases import MAX_CHARACTERS, closed_database

MODE = LexerMode()
CLOSED = ("shop", "Büro", "a`b")
PADDING = "x" * MAX_CHARACTERS
WORDS = ["USE", "SET STATEMENT", "FOR", "PREPARE", "x'1", "x'2e'", "'", "`", "shop", ".", ";", "/*!", "DROP"]

WRITES = [
    "INSERT INTO {}t VALUES (1)",
    "/*!40000 REPLACE INTO {}t VALUES (1) */",
    "UPDATE other.u JOIN {}t SET t.a = 1",
    "DELETE FROM {}1t",
    "LOAD DATA LOCAL INFILE 'f' INTO TABLE {}t",
    "TRUNCATE {}t",
    "CREATE TABLE {}t (a INT)",
    "CREATE INDEX i ON {}t (a)",
    "RENAME TABLE other.u TO {}t",
    "DROP VIEW {}v",
    "OPTIMIZE TABLE {}t",
    "CREATE PROCEDURE {}p() SELECT 1",
    "CALL {}p()",
    "SELECT {}f()",
    "SELECT NEXT VALUE FOR {}s",
    "SET @a = {}f()",
    "DO {}f()",
    "ANALYZE DELETE FROM {}t",
    "SELECT 1; DELETE FROM {}t",
    "SET STATEMENT max_statement_time = 1 FOR DELETE FROM {}t",
    "BEGIN NOT ATOMIC DELETE FROM {}t; END",
    "BEGIN NOT ATOMIC EXECUTE IMMEDIATE 'DELETE FROM {}t'; END",
    "PREPARE s FROM 'DELETE FROM {}t'",
    "EXECUTE IMMEDIATE 'DELETE FROM {}t'",
    "INSERT INTO {}t VALUES ('PADDING')",
    "INSERT INTO other.u VALUES ('PADDING'); DELETE FROM {}t",
]


def verdict(sql: str, schema: str = "other") -> str | None:
    text = decode_sql(sql.replace("PADDING", PADDING).encode())
    return closed_database(classify_tokens(tokenize(text, MODE), MODE, ""), text, schema, CLOSED, MODE)


@pytest.mark.parametrize("sql", WRITES)
def test_write_is_refused_only_in_a_closed_database_or_with_its_name(sql: str) -> None:
    assert verdict(sql.format(""), "shop") == "shop"
    assert verdict(sql.format("shop.")) == verdict(sql.format("`SHOP` /* */ . "), "") == "shop"
    assert verdict(sql.format("Büro.")) == "Büro"
    assert verdict(sql.format("`a``b`.")) == "a`b"
    assert verdict(sql.format("")) is verdict(sql.format("other.")) is None


@pytest.mark.parametrize(
    "sql",
    [
        "DROP DATABASE shop",
        "CREATE SCHEMA IF NOT EXISTS `shop`",
        "ALTER DATABASE shop COMMENT 'x'",
        "USE shop; DELETE FROM t",
        f"EXECUTE IMMEDIATE CONVERT(x'{b'DELETE FROM shop.t'.hex()}' USING utf8mb4)",
    ],
)
def test_database_is_found_without_a_qualified_name(sql: str) -> None:
    assert verdict(sql) == "shop"


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT COUNT(*) FROM shop.t FOR UPDATE",
        "SELECT /*!40001 SQL_NO_CACHE */ * FROM `t`",
        "/*!40101 SET NAMES utf8mb4 */",
        "SET sql_mode = CONCAT(@@sql_mode, ',ANSI'), @a = 1; SELECT 1; SHOW TABLES",
        "START TRANSACTION /*!40100 WITH CONSISTENT SNAPSHOT */",
        "LOCK TABLES t READ /*!32311 LOCAL */",
        "ANALYZE FORMAT=JSON SELECT * FROM t",
        "EXPLAIN DELETE FROM t",
        "CHECK TABLE t",
        "COMMIT",
        "GRANT ALL ON shop.* TO app",
        "CREATE OR REPLACE USER app IDENTIFIED BY 'x'",
        "ALTER USER app ACCOUNT LOCK",
        "SET PASSWORD FOR app = PASSWORD('x')",
        "SET DEFAULT ROLE r FOR app",
        "FLUSH PRIVILEGES",
        "USE other; INSERT INTO u (shop) VALUES ('www.shop.example')",
    ],
)
def test_reads_settings_and_account_statements_pass_in_a_closed_database(sql: str) -> None:
    assert verdict(sql, "shop") is None


def test_values_that_name_a_closed_database_do_not_count() -> None:
    assert verdict("INSERT INTO u (shop) VALUES ('shop.t'), ('PADDING shop.t')") is None


def test_read_that_a_replica_has_found_to_write_is_refused() -> None:
    sql = "SELECT * FROM v"
    misjudged = replace(classify_tokens(tokenize(sql, MODE), MODE, ""), may_write=True)
    assert closed_database(misjudged, sql, "shop", CLOSED, MODE) == "shop"


@given(st.lists(st.sampled_from(WORDS)))
def test_any_sql_gets_a_verdict(words: list[str]) -> None:
    assert verdict(" ".join(words)) in (None, "shop")
