"""Random programs of DDL, DML, settings and failing statements leave all servers equal, and stop none."""

import re

import pymysql
import pytest
import trio

from tests.support.seeds import CHAOS, chance_from
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
PROGRAMS, STATEMENTS = (150 if CHAOS else 10), 40

GRAMMAR = {
    "table": ["t1", "t2", "t3"],
    "engine": ["InnoDB"] * 4 + ["MyISAM", "Aria", "MEMORY"],
    "key": ["id INT PRIMARY KEY", "id INT AUTO_INCREMENT PRIMARY KEY", "id INT", "id INT UNIQUE"],
    "type": ["INT", "TINYINT", "DOUBLE", "DECIMAL(6, 2)", "VARCHAR(40)", "CHAR(3) CHARSET latin1", "TEXT"],
    "number": [str(number) for number in range(8)],
    "value": ["{number}"] * 5 + ["NULL", "'é'", "RAND()", "UUID()", "1 / 3", "1 / 0", "NOW(6)", "1000", "@v"],
    "row": ["({number}, {value})", "(NULL, {value})"],
    "ignore": ["", "", "IGNORE"],
    "where": ["", "WHERE id > {number}", "WHERE RAND() < 0.5", "LIMIT 2"],
    "switch": ["0", "1"],
    "shape": ["({key}, a {type}) ENGINE={engine}", "({key}, a {type})"],
    "change": [
        "ADD b {type} DEFAULT ({value})",
        "ADD c TIMESTAMP(6) DEFAULT NOW(6) ON UPDATE NOW(6)",
        "ADD n INT AUTO_INCREMENT UNIQUE",
        "DROP b",
        "MODIFY a {type}",
        "ADD UNIQUE (a)",
        "ADD INDEX (a)",
        "DROP PRIMARY KEY",
        "ENGINE={engine}",
        "CONVERT TO CHARACTER SET utf8mb4",
        "ADD CHECK (id <> {number})",
        "ADD FOREIGN KEY (id) REFERENCES {table} (id) ON DELETE CASCADE ON UPDATE CASCADE",
    ],
    "dml": [
        *["INSERT {ignore} INTO {table} (id, a) VALUES {row}, {row}, {row}"] * 3,
        "INSERT {ignore} INTO {table} (id, a) SELECT id + {number}, a FROM {table} LIMIT 20",
        "INSERT INTO {table} (id, a) VALUES {row} ON DUPLICATE KEY UPDATE a = {value}",
        "REPLACE INTO {table} (id, a) VALUES {row}, {row}",
        "UPDATE {ignore} {table} SET a = {value} {where}",
        "UPDATE {ignore} {table} SET id = id + {number} {where}",
        "UPDATE {table} x, {table} y SET x.a = {value}, y.a = {value} WHERE x.id = y.id + 1",
        "DELETE FROM {table} {where}",
    ],
    "ddl": [
        *["ALTER {ignore} TABLE {table} {change}"] * 5,
        "CREATE OR REPLACE TABLE {table} {shape}",
        "CREATE OR REPLACE TABLE {table} ENGINE={engine} SELECT id, {value} AS a FROM {table}",
        "CREATE OR REPLACE TABLE {table} LIKE {table}",
        "RENAME TABLE t1 TO t0, t2 TO t1, t0 TO t2",
        "TRUNCATE {table}",
        "OPTIMIZE TABLE {table}",
        "CREATE OR REPLACE VIEW v AS SELECT * FROM {table}",
        "CREATE OR REPLACE TRIGGER g{number} AFTER DELETE ON {table} FOR EACH ROW {dml}",
        "CREATE OR REPLACE PROCEDURE p() BEGIN {dml}; {dml}; END",
    ],
    "setting": [
        "unique_checks = 0, foreign_key_checks = 0",
        "foreign_key_checks = {switch}",
        "check_constraint_checks = {switch}",
        "innodb_strict_mode = {switch}",
        "autocommit = {switch}",
        "sql_mode = ''",
        "sql_mode = 'TRADITIONAL,NO_AUTO_VALUE_ON_ZERO'",
        "sql_mode = 'ANSI'",
        "time_zone = '+0{number}:00'",
        "auto_increment_increment = 1 + {number}",
        "div_precision_increment = {number}",
        "default_storage_engine = {engine}",
        "max_heap_table_size = 16384 << (2 * {number})",
        "@v = {value}",
    ],
    "control": ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT s", "ROLLBACK TO s", "CALL p()"],
    "statement": ["{dml}"] * 5 + ["{ddl}", "{ddl}", "SET {setting}", "{control}"],
}


class Generator:
    """Each lookup expands one rule of the grammar at random."""

    def __init__(self, chance):
        self._chance = chance

    def __getitem__(self, rule):
        return self._chance.choice(GRAMMAR[rule]).format_map(self)


def run(cluster, number, program):
    """Run a program in one session, and return its statements with their error numbers."""
    outcomes = []
    with cluster.clients.connect(number) as connection, connection.cursor() as cursor:
        for statement in (
            "DROP DATABASE IF EXISTS generated",
            "CREATE DATABASE generated",
            "USE generated",
            *program,
            "COMMIT",
        ):
            if re.match("CREATE OR REPLACE TABLE .* SELECT", statement) and not connection.get_autocommit():
                continue  # docs/differences.md: if it fails, MariaDB does not log that the old table is gone
            try:
                cursor.execute(statement)
                outcomes.append((statement, 0))
            except pymysql.DatabaseError as error:
                outcomes.append((statement, error.args[0]))
    return outcomes


async def test_random_programs_leave_all_servers_equal(cluster):
    chance, failures, succeeded = chance_from(41), [], 0
    generator, client = Generator(chance), VerifyClient(cluster.node(1).endpoint)
    for _ in range(PROGRAMS):
        for number in cluster.numbers:
            cluster.plant(number)
        program = [f"CREATE TABLE {table} {generator['shape']}" for table in GRAMMAR["table"]]
        program += [generator["statement"] for _ in range(STATEMENTS)]
        outcomes = await trio.to_thread.run_sync(run, cluster, chance.choice(cluster.numbers), program)
        succeeded += sum(not errno for _, errno in outcomes)
        await cluster.wait_level()
        report = await client.compare(VerifyRequest(database="generated", percent=100))
        if not report.is_equal or not all(map(cluster.keeps_its_data, cluster.numbers)):
            doubts = {doubt for number in cluster.numbers for doubt in cluster.doubts(number)}
            failures.append([*map(str, report.differences), *report.left_out, report.error, *doubts])
            print(failures[-1], *(f"{sql}; -- {errno}" for sql, errno in outcomes), sep="\n")
    assert failures == []
    assert succeeded > PROGRAMS * STATEMENTS / 2
