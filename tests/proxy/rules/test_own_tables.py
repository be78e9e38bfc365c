"""The nodes' own tables can be read, but not changed."""

import random

import pytest

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.own_tables import own_tables_refusal

REFUSED = [
    ("shop", "DROP DATABASE IF EXISTS `wolfscale`"),
    ("shop", "/*!40000 DROP DATABASE mysql */"),
    ("shop", "CREATE OR REPLACE SCHEMA wolfscale"),
    ("shop", "INSERT IGNORE wolfscale.term VALUES (1)"),
    ("shop", "UPDATE LOW_PRIORITY t, wolfscale.term SET id = 1"),
    ("shop", "DELETE QUICK FROM `mysql`.`gtid_slave_pos` WHERE 1"),
    ("shop", "DELETE x FROM wolfscale.term x"),
    ("shop", "LOAD DATA INFILE 'f' INTO TABLE wolfscale.term"),
    ("shop", "RENAME TABLE a TO b, wolfscale.term TO c"),
    ("shop", "SET STATEMENT max_statement_time = 1 FOR TRUNCATE wolfscale.term"),
    ("shop", "EXECUTE IMMEDIATE 'DROP TABLE mysql.db'"),
    ("shop", "CREATE PROCEDURE p() BEGIN DO 1; DELETE FROM wolfscale.term; END"),
    ("shop", "USE wolfscale; DROP TABLE term"),
    ("wolfscale", "REPLACE INTO term VALUES (1)"),
    ("mysql", "DROP TABLE IF EXISTS `column_stats`"),
    ("mysql", "TRUNCATE global_priv"),
    ("mysql", "DELETE FROM user"),
    ("mysql", "UPDATE global_priv SET Priv = '{}' WHERE User = 'node'"),
]
ALLOWED = [
    ("shop", "INSERT INTO saved SELECT * FROM wolfscale.term"),
    ("shop", "CREATE TABLE saved AS SELECT * FROM mysql.global_priv"),
    ("shop", "CREATE TABLE saved LIKE mysql.global_priv"),
    ("shop", "DELETE FROM t WHERE name IN (SELECT User FROM mysql.user)"),
    ("shop", "UPDATE user SET mysql = 'wolfscale'"),
    ("shop", "CREATE DATABASE IF NOT EXISTS wolfscale"),
    ("shop", "GRANT INSERT, UPDATE, DELETE, DROP ON mysql.* TO a"),
    ("wolfscale", "SELECT * FROM term FOR UPDATE"),
    ("wolfscale", "DELETE FROM shop.t"),
    ("wolfscale", "USE shop; DROP TABLE term"),
    ("mysql", "DELETE FROM global_priv WHERE User = ''"),
    ("mysql", "OPTIMIZE TABLE global_priv"),
    ("mysql", "TRUNCATE TABLE time_zone"),
    ("mysql", "ALTER TABLE time_zone ENGINE = InnoDB"),
    ("mysql", "INSERT INTO servers VALUES ('s')"),
    ("mysql", "DROP TABLE slow_log_backup"),
]


def _is_refused(schema: str, sql: str) -> bool:
    return own_tables_refusal(tokenize(sql, LexerMode()).tokens, schema, "node") is not None


@pytest.mark.parametrize(("schema", "sql"), REFUSED)
def test_change_of_what_the_nodes_need_is_refused(schema: str, sql: str) -> None:
    assert _is_refused(schema, sql)


@pytest.mark.parametrize(("schema", "sql"), ALLOWED)
def test_other_use_of_the_system_schemas_is_allowed(schema: str, sql: str) -> None:
    assert not _is_refused(schema, sql)


def test_mangled_sql_is_refused_only_if_it_can_reach_a_system_schema() -> None:
    chance = random.Random(1)
    statements = [sql.replace(".", " . ").split() for _, sql in REFUSED + ALLOWED]
    for _ in range(3000):
        words = [word for word in chance.choice(statements) if chance.random() < 0.7]
        sql = " ".join(words + chance.choice(statements)[: chance.randrange(4)])
        assert not _is_refused("shop", sql) or "mysql" in sql or "wolfscale" in sql, sql
