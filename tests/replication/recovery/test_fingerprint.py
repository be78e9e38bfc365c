"""Each kind of statement either changes its fingerprint, or can be repeated without a trace."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.faults.crash_migrations import MIGRATIONS
from tests.faults.crash_oracle import read_state
from tests.support.single_server import ACCOUNT, fresh_node
from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.binlog.repetition import repeatable
from wolfscale.replication.recovery.fingerprint import fingerprint

OTHERS = (
    "CREATE SCHEMA other",
    "ALTER DATABASE other CHARSET latin1",
    "/* ä */ CREATE /*!50001 TABLE*/`ä`(a INT)",
    "ALTER TABLE `ä` ADD b INT /*" + " " * 20_000 + "*/",
    "CREATE SEQUENCE s",
    "ALTER SEQUENCE s RESTART 7",
    "CREATE USER user@localhost, second@localhost",
    "CREATE ROLE reader",
    "GRANT SELECT, INSERT ON app.* TO user@localhost",
    "REVOKE INSERT ON app.* FROM user@localhost",
    "SET PASSWORD FOR user@localhost = PASSWORD('table')",
    "ALTER USER user@localhost ACCOUNT LOCK",
    "RENAME USER user@localhost TO third, second@localhost TO user@localhost, third TO second@localhost",
    "SET STATEMENT sql_notes = 0 FOR CREATE DEFINER = user@localhost FUNCTION f() RETURNS INT RETURN 1",
    "ALTER FUNCTION f COMMENT 'one'",
    "CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DO 1",
    "ALTER EVENT e RENAME TO g",
    "CREATE ALGORITHM = MERGE VIEW v AS SELECT a FROM `ä`",
    "ALTER VIEW v AS SELECT b FROM `ä`",
    "RENAME TABLE v TO w",
    "DROP VIEW w",
    "DROP EVENT g",
    "DROP FUNCTION f",
    "DROP ROLE reader",
    "DROP USER user@localhost, second@localhost",
    "DROP TABLES `ä`, s",
    "DROP DATABASE other",
)


@pytest.mark.mariadb
async def test_statement_changes_its_fingerprint_or_can_run_twice():
    async with fresh_node() as node:
        await node.boot()
        database = node.database
        access = database.socket_path, ACCOUNT.user, ACCOUNT.password

        async def state():
            return read_state(access, "app"), (await database.query("SELECT * FROM mysql.db")).rows

        async with await database.connect() as session:
            for statements in (*MIGRATIONS.values(), OTHERS):
                await session.query("CREATE OR REPLACE DATABASE app")
                await session.query("USE app")
                for sql in statements:
                    statement = Statement(database="app", sql=sql, is_utf8=True)
                    before = await fingerprint(database, statement)
                    await session.query(sql)
                    if sql.startswith(("INSERT", "UPDATE", "DELETE", "CALL")):
                        continue
                    if before:
                        assert await fingerprint(database, statement) != before, sql
                    else:
                        once = await state()
                        await session.query(repeatable(sql.encode()))
                        assert await state() == once, sql


@given(st.lists(st.sampled_from(" ".join(OTHERS).encode().split()) | st.binary(max_size=3), max_size=8))
def test_any_text_gets_nothing_but_one_guard(words):
    sql = b" ".join(words)
    guards = (b"", b" IF EXISTS", b" IF NOT EXISTS", b" OR REPLACE")
    assert sql in {repeatable(sql).replace(guard, b"", 1) for guard in guards}
