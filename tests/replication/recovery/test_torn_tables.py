"""A table counts as torn exactly if its .frm file is that of another definition than InnoDB's."""

import itertools

import pytest

from tests.support.single_server import fresh_node
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.recovery.torn_tables import is_torn

pytestmark = pytest.mark.mariadb

WHOLE = (
    "TABLE {} (a INT, b TEXT, UNIQUE (b), KEY (b(5), a DESC))",
    "TABLE {} (a INT NOT NULL UNIQUE, b VARCHAR(300) COMPRESSED, c VARBINARY(4) INVISIBLE, d VARCHAR(0))",
    "TABLE {} (a INT PRIMARY KEY, b INT AS (a + 1), c INT AS (a) STORED, KEY (b), KEY (c, b) IGNORED)",
    "TABLE {} (a INT PRIMARY KEY, b TEXT, c TEXT, FULLTEXT (c, b), d POINT NOT NULL, SPATIAL (d))",
    "TABLE {} (a INT PRIMARY KEY, b INT UNIQUE) WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME",
    "TABLE {} (a INT PRIMARY KEY, s TIMESTAMP(6) AS ROW START, e TIMESTAMP(6) AS ROW END, "
    "PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING",
    "TABLE {} (a INT, s DATE, e DATE, PERIOD FOR p (s, e), UNIQUE (a, p WITHOUT OVERLAPS))",
    "TABLE {} (`İÄ` VARCHAR(9) CHARSET utf16, b JSON, c TIMESTAMP, d BIT(3), KEY `İ` (`İÄ`) USING HASH)",
    "TABLE {} (a TINYINT, b SMALLINT, c MEDIUMINT, d BIGINT UNSIGNED, e FLOAT, f DOUBLE, g DATE, h TIME(3), "
    "i DATETIME(6), j DECIMAL(9, 2), k BINARY(3), l TINYBLOB, m LONGTEXT COMPRESSED, n ENUM('a'), "
    "o SET('a'), p YEAR, q UUID, r INET6, s CHAR(0), t BOOL) ROW_FORMAT=REDUNDANT",
    "TABLE {} (a CHAR(3) COLLATE utf8mb4_uca1400_ai_ci, b TEXT COLLATE utf8mb3_uca1400_swedish_as_cs, "
    "c VARCHAR(3) COLLATE latin1_bin, d CHAR(3) COLLATE utf8mb4_nopad_bin, e CHAR(2) CHARSET latin1)",
    "TABLE {} (a INT) ENGINE=Aria",
    "SEQUENCE {}",
    "VIEW {} AS SELECT 1",
)
TEXTS = "(a CHAR(5), b VARCHAR(5), c TEXT, d TINYTEXT, KEY (b)) CHARSET utf8mb3"
INSTANT = (
    "CONVERT TO CHARACTER SET utf8mb3 COLLATE utf8mb3_bin",
    "CONVERT TO CHARACTER SET utf8mb4",
    "MODIFY c TEXT CHARSET utf8mb4, MODIFY b VARCHAR(5) CHARSET utf8mb4",
    "MODIFY c TEXT COLLATE utf8mb3_bin FIRST, DROP a, ADD e DATE",
    "CHARSET latin1",
)
"""InnoDB makes some of these changes without a rebuild, and must still note them in its dictionary."""
CHANGES = (
    "ADD d INT FIRST",
    "DROP b",
    "RENAME COLUMN a TO b, RENAME COLUMN b TO a",
    "MODIFY b INT FIRST",
    "MODIFY b INT NOT NULL",
    "MODIFY c VARCHAR(20)",
    "MODIFY c VARCHAR(10) COLLATE utf8mb4_bin",
    "MODIFY c VARCHAR(10) COLLATE utf8mb4_uca1400_as_cs",
    "DROP c, ADD c INT",
    "MODIFY b BIGINT",
    "ADD INDEX (b)",
    "RENAME INDEX k TO l",
    "DROP INDEX k, ADD INDEX k (a, b)",
    "DROP INDEX k, ADD UNIQUE k (a)",
    "DROP INDEX k",
)


async def test_table_is_torn_only_with_the_frm_file_of_another_definition():
    async with fresh_node() as node:
        await node.boot()
        database, old = node.database, {}
        await database.query("CREATE DATABASE app")
        for number, definition in enumerate(WHOLE):
            await database.query("CREATE " + definition.format(f"app.`ü {number}`"))
            assert not await is_torn(database, TableName("app", f"ü {number}")), definition
        assert not await is_torn(database, TableName("app", "missing"))
        for row_format, change in itertools.product(("DYNAMIC", "REDUNDANT", "COMPRESSED"), INSTANT):
            table = TableName("app", "instant")
            await database.query(f"CREATE OR REPLACE TABLE {table} {TEXTS} ROW_FORMAT={row_format}")
            await database.query(f"ALTER TABLE {table} {change}")
            assert not await is_torn(database, table), (row_format, change)
        for number, change in enumerate(CHANGES):
            table, path = TableName("app", f"t{number}"), database.data_directory / f"app/t{number}.frm"
            columns = "a INT, b INT, c VARCHAR(10), KEY k (a)"
            await database.query(f"CREATE TABLE {table} ({columns}) CHARSET utf8mb4")
            old[change] = table, path, path.read_bytes()
            await database.query(f"ALTER TABLE {table} {change}")
            assert not await is_torn(database, table), change
        await database.query("FLUSH LOCAL TABLES")
        for change, (table, path, frm) in old.items():
            path.write_bytes(frm)
            assert await is_torn(database, table), change
            path.unlink()
            assert await is_torn(database, table)
