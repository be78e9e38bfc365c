"""After generated DDL, each mark is that of the sequence which has its name on a plain MariaDB, or void."""

import pymysql
import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.lifecycle.sequence_ddl import marks_after
from wolfscale.replication.log.marks import Mark

pytestmark = pytest.mark.mariadb

NAMES = ("a", "d.a", "e.a", "`if`", "e . `to`", "restart", "`ä b`")
STATEMENTS = (
    *["CREATE SEQUENCE {} NOCACHE", "CREATE OR REPLACE SEQUENCE {}", "CREATE SEQUENCE IF NOT EXISTS {}"] * 2,
    "CREATE OR REPLACE TABLE {} LIKE {}",
    "DROP SEQUENCE IF EXISTS {}, {}",
    "DROP TABLE {}",
    "ALTER SEQUENCE {} RESTART",
    "SET STATEMENT lock_wait_timeout = 1 FOR ALTER SEQUENCE IF EXISTS {} NOCACHE RESTART WITH 1",
    "ALTER SEQUENCE {} MAXVALUE 999999999",
    "ALTER TABLE {} RENAME TO {}",
    "ALTER TABLE IF EXISTS {} COMMENT 'RESTART', RENAME {}",
    "RENAME TABLE {} TO {}",
    "/* x */ RENAME TABLES IF EXISTS {} WAIT 1 TO {}, {} TO {}",
    "RENAME TABLE {0} TO spare, {1} TO {0}, spare TO {1}",
)


def _marks(server: ScratchMariaDB) -> dict[TableName, Mark]:
    """Return the marks of the sequences that are not at their start."""
    values = {
        name: server.execute(f"SELECT next_not_cached_value FROM `{name.schema}`.`{name.name}`")[0][0]
        for name in _sequences(server)
    }
    return {name: Mark(cycle=0, value=value, reserved=value) for name, value in values.items() if value > 1}


def _sequences(server: ScratchMariaDB) -> list[TableName]:
    listing = (
        "SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema IN ('d', 'e')"
    )
    return [TableName(*row) for row in server.execute(listing)]


def test_marks_after_generated_ddl_follow_their_sequences() -> None:
    chance, moved = chance_from(1), 0
    with ScratchMariaDB() as server:
        server.execute("CREATE DATABASE d", "CREATE DATABASE e")
        for turn in range(1, 151):
            for place, name in enumerate(_sequences(server)):
                server.execute(f"DO SETVAL(`{name.schema}`.`{name.name}`, {100_000 * turn + 2000 * place})")
            before, sql = _marks(server), chance.choice(STATEMENTS).format(*chance.sample(NAMES, 4))
            try:
                server.execute("USE d", sql)
            except pymysql.MySQLError:
                continue
            changes = marks_after(Statement(database="d", sql=sql, is_utf8=True), before)
            assert {name: mark for name, mark in (before | changes).items() if mark} == _marks(server), sql
            moved += "RENAME" in sql and any(changes.values())
    assert moved > 3
