"""An ALTER TABLE that each server would evaluate differently gives all of them the leader's result."""

import random
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.leftovers import HELPER_COLUMNS
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from tests.support.proxy.raw_client import raw_client
from tests.support.waiting import until
from wolfscale.proxy.execution.leader_rows import LeaderRows

pytestmark = pytest.mark.mariadb

KEY = "ADD id INT AUTO_INCREMENT PRIMARY KEY"
UUID = "ADD u CHAR(36) NOT NULL DEFAULT UUID()"
BOTH = f"ALTER TABLE moved {KEY}, {UUID}"
STEPS = ("ADD wolfscale", "UPDATE `moved`", "ORDER BY")


def _direct(servers: Pair) -> Any:
    return pymysql.connect(
        unix_socket=servers.primary.socket_path, user="app", password=PASSWORD, database="demo"
    )


def _create(servers: Pair, table: str = "moved", more: str = "") -> None:
    """Create a table whose rows are in another order on the replica."""
    with _direct(servers) as first, _direct(servers) as second:
        rows(first, f"CREATE OR REPLACE TABLE {table} (i INT, j INT{more})")
        rows(first, f"INSERT INTO {table} (i, j) VALUES (1, 9), (NULL, 3)")
        rows(second, f"INSERT INTO {table} (i, j) VALUES (1, 2), (NULL, 5)")
        second.commit()
        first.commit()


def _definition(shown: Any) -> str:
    """Return a definition without the next AUTO_INCREMENT value, which depends on InnoDB's row estimate."""
    [(table, definition)] = shown
    return re.sub(r" AUTO_INCREMENT=\d+", "", definition).replace(table, "moved")


def _state(servers: Pair, table: str = "moved", columns: str = "*") -> tuple[str, Any]:
    """Return a table's definition and rows, which must be the same on both servers."""
    servers.catch_up()
    primary, replica = (
        (
            _definition(server.execute(f"SHOW CREATE TABLE demo.{table}")),
            server.execute(f"SELECT {columns} FROM demo.{table} ORDER BY j"),
        )
        for server in (servers.primary, servers.replica)
    )
    assert primary == replica
    return primary


def _error(connection: Any, sql: str) -> tuple[int, str]:
    try:
        rows(connection, sql)
    except pymysql.err.MySQLError as error:
        return error.args[0], error.args[1]
    return 0, ""


def _model(servers: Pair, statement: str, more: str = "") -> tuple[int, str]:
    """Return the error and the definition that one MariaDB gives."""
    _create(servers, "model", more)
    with _direct(servers) as connection:
        errno, _ = _error(connection, statement.replace("moved", "model"))
        return errno, _definition(rows(connection, "SHOW CREATE TABLE model"))


@pytest.fixture(autouse=True)
def _tables(servers: Pair) -> Iterator[None]:
    _create(servers)
    yield
    servers.change("DROP TABLE IF EXISTS demo.moved_child, demo.moved, demo.model")


@asynccontextmanager
async def _session(servers: Pair, **options: Any) -> AsyncIterator[tuple[Cluster, Any]]:
    async with cluster(servers) as proxy:
        with await proxy.run(lambda: proxy.connect(**options)) as connection:
            yield proxy, connection


async def _run(servers: Pair, *statements: str, **options: Any) -> tuple[int, str]:
    """Run statements through the proxy, and return the error of the last."""
    async with _session(servers, **options) as (proxy, connection):
        for sql in statements[:-1]:
            await proxy.run(rows, connection, sql)
        error: tuple[int, str] = await proxy.run(_error, connection, statements[-1])
        await proxy.run(rows, connection, "DO 0")
    return error


@pytest.mark.parametrize(
    "statement",
    [
        f"ALTER TABLE moved {KEY} FIRST",
        f"ALTER TABLE demo.moved WAIT 50 {KEY}, AUTO_INCREMENT = 100; ",
        "ALTER IGNORE TABLE moved ADD UNIQUE (i)",
        "ALTER IGNORE TABLE moved MODIFY i SERIAL",
        f"EXECUTE IMMEDIATE 'ALTER TABLE moved {KEY}'",
        f"EXECUTE IMMEDIATE CONCAT('ALTER TABLE moved ', '{KEY}')",
    ],
)
async def test_rows_without_a_key_are_numbered_and_chosen_as_on_one_server(
    servers: Pair, statement: str
) -> None:
    more = (
        ", `ä``'` TEXT DEFAULT 'x', f FLOAT DEFAULT 0.1, p POINT DEFAULT POINT(1, 2), a INET6 DEFAULT '::1', "
        "b BIT(3), e ENUM('a'), d JSON, s INT AS (j + 1) STORED, KEY (j), "
        "`ö` TIMESTAMP DEFAULT '2001-01-01' ON UPDATE NOW()"
    )
    _create(servers, more=more)
    _, definition = _model(servers, statement, more)
    assert await _run(servers, statement) == (0, "")
    assert _state(servers) == (definition, servers.primary.execute("SELECT * FROM demo.model ORDER BY j"))


@pytest.mark.parametrize(
    "change",
    [
        "ADD v CHAR(9) NOT NULL DEFAULT (j), ADD UNIQUE (v(3))",
        "ADD v TEXT NOT NULL DEFAULT (j), ADD UNIQUE (v)",
        "ADD v TEXT DEFAULT 'word', ADD FULLTEXT (v)",
        "PARTITION BY HASH (j) PARTITIONS 2",
        "ENGINE=MyISAM",
        "ENGINE=Aria, ADD PRIMARY KEY (j)",
        "ENGINE=MEMORY",
    ],
)
async def test_rows_are_numbered_alike_with_any_index_or_partitions(servers: Pair, change: str) -> None:
    servers.change(f"ALTER TABLE demo.moved {change}")
    assert await _run(servers, "ALTER TABLE moved ADD id INT AUTO_INCREMENT, ADD KEY (id)") == (0, "")
    servers.catch_up()
    # The definitions are not compared: after a table copy, a replica may have a higher AUTO_INCREMENT value.
    query = "SELECT * FROM demo.moved ORDER BY j"
    assert servers.primary.execute(query) == servers.replica.execute(query)


async def test_history_counts_as_rows(servers: Pair) -> None:
    servers.change("ALTER TABLE demo.moved ADD SYSTEM VERSIONING", "DELETE FROM demo.moved")
    assert (await _run(servers, "SET system_versioning_alter_history = KEEP", BOTH))[0] == 1235


async def test_statement_prepared_in_sql_runs_in_the_schema_of_its_prepare(servers: Pair) -> None:
    prepare = f"SET @s = 'ALTER TABLE moved {KEY}'", "PREPARE s FROM @s", "USE mysql"
    assert (await _run(servers, *prepare, "BEGIN NOT ATOMIC EXECUTE s; END"))[0] == 1235
    assert await _run(
        servers, *prepare, "PREPARE s FROM 'DO (SELECT 1 FROM demo.t LIMIT 1)'", "EXECUTE s"
    ) == (0, "")
    assert await _run(servers, *prepare, "EXECUTE S", "DEALLOCATE PREPARE s") == (0, "")
    assert _state(servers, columns="id")[1] == ((3,), (2,), (4,), (1,))


async def test_statement_prepared_by_a_driver_is_executed(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        prepared = await client.prepare(BOTH)
        await client.execute(prepared)
        await client.query("DO 0")
    assert _state(servers)[0] == _model(servers, BOTH)[1]


CLAUSES = (
    KEY,
    UUID + " UNIQUE COMMENT 'a, \\' FIRST'",
    "ADD COLUMN uuid BINARY(16) DEFAULT (UNHEX(REPLACE(UUID(), '-', ''))) FIRST",
    "ADD r DOUBLE DEFAULT (j + RAND()) CHECK (r > 0) AFTER j",
    "ADD COLUMN (a INT, `b``ü` BIGINT UNSIGNED DEFAULT UUID_SHORT(), KEY (a))",
    "ADD IF NOT EXISTS c TIMESTAMP(6) /*!50000 NOT NULL DEFAULT */ SYSDATE(6) ON UPDATE NOW(6) -- c\n",
    "ADD IF NOT EXISTS Q INT DEFAULT RAND()",
    "ADD w TEXT DEFAULT CURRENT_USER COLLATE utf8mb4_bin",
    "ADD k DOUBLE DEFAULT CASE WHEN j IS NOT NULL THEN RAND() END NOT NULL",
    "ADD first INT DEFAULT 7, ADD second INT AFTER first",
    "ADD x INT AFTER j",
    "ADD y DOUBLE DEFAULT RAND(), ADD z DOUBLE DEFAULT (y) AFTER y",
    "ADD m INT, CHANGE i n BIGINT AFTER m",
    "ADD INDEX (j)",
    "COMMENT='c'",
)


@pytest.mark.parametrize("more", [", q INT", ", q INT NOT NULL DEFAULT (j) UNIQUE"])
async def test_new_columns_have_one_server_s_definition_and_equal_values(servers: Pair, more: str) -> None:
    chance = random.Random(more)
    for clause in CLAUSES:
        clauses = list(dict.fromkeys([*chance.sample(CLAUSES, 3), clause, *chance.sample(CLAUSES, 1)]))
        statement = f"ALTER TABLE moved {', '.join(clauses)}"
        _create(servers, more=more)
        errno, message = await _run(servers, statement)
        assert (errno, _state(servers)[0]) == _model(servers, statement, more), (statement, message)


@pytest.mark.parametrize(
    "setting",
    [
        "autocommit = 0, completion_type = CHAIN",
        "sql_safe_updates = 1, sql_select_limit = 0, max_join_size = 1",
        "sql_mode = 'ORACLE,NO_BACKSLASH_ESCAPES,EMPTY_STRING_IS_NULL,ONLY_FULL_GROUP_BY'",
        "character_set_results = utf16, character_set_connection = utf16",
        "unique_checks = 0, foreign_key_checks = 0, profiling = 1",
    ],
)
async def test_settings_of_the_session_change_nothing(servers: Pair, setting: str) -> None:
    _create(servers, more=", at TIMESTAMP DEFAULT '2001-01-01' ON UPDATE NOW()")
    assert await _run(servers, f"SET {setting}", BOTH, "DELETE FROM t WHERE id = 0") == (0, "")
    assert len({row[-1] for row in _state(servers)[1]}) == 4
    assert _state(servers, columns="id, YEAR(at)")[1] == ((3, 2001), (2, 2001), (4, 2001), (1, 2001))


async def test_null_for_a_not_null_column_is_replaced_alike_with_a_warning(servers: Pair) -> None:
    _create(servers, more=", PRIMARY KEY (j)")
    async with _session(servers) as (proxy, connection):
        await proxy.run(rows, connection, "SET sql_mode = ''")
        await proxy.run(rows, connection, "ALTER TABLE moved ADD r DOUBLE NOT NULL DEFAULT (i * RAND())")
        assert await proxy.run(rows, connection, "SHOW WARNINGS")
    assert [row[2] == 0 for row in _state(servers)[1]] == [False, True, True, False]


async def test_triggers_and_foreign_keys_survive_and_do_nothing(servers: Pair) -> None:
    _create(servers, more=", KEY (j), FOREIGN KEY (i) REFERENCES t (id)")
    servers.change(
        "CREATE TABLE demo.moved_child (j INT, FOREIGN KEY (j) REFERENCES moved (j) ON DELETE CASCADE)",
        "INSERT INTO demo.moved_child VALUES (2), (3)",
        "CREATE TRIGGER demo.moved_in AFTER INSERT ON demo.moved FOR EACH ROW INSERT moved_child SET j = 9",
    )
    assert await _run(servers, BOTH, "DELETE FROM moved WHERE j = 2", "INSERT moved SET j = 7") == (0, "")
    assert "REFERENCES `t`" in _state(servers)[0]
    assert _state(servers, "moved_child")[1] == ((3,), (9,))


@pytest.mark.parametrize(
    ("before", "statement", "errno", "reason"),
    [
        ("CREATE TRIGGER moved_up BEFORE UPDATE ON moved FOR EACH ROW SET NEW.j = 0", BOTH, 1235, "trigger"),
        ("ALTER TABLE moved ADD SYSTEM VERSIONING", BOTH, 1235, "versioning"),
        ("ALTER TABLE moved ADD v INT AS (i)", BOTH, 1235, "virtual"),
        ("INSERT INTO moved SELECT 0, 0 FROM seq_1_to_5000", BOTH, 1235, "rows are identical"),
        ("LOCK TABLES moved READ", BOTH, 1235, "UNLOCK"),
        ("DELETE FROM moved", "ALTER TABLE moved ADD n INT DEFAULT NEXTVAL(s)", 1235, "sequence"),
        ("DO 0", f"{BOTH}; DO 0", 1235, "of its own"),
        ("DO 0", f"EXECUTE IMMEDIATE CONCAT('{BOTH}')", 1235, "of its own"),
        ("DO 0", f"SET STATEMENT max_statement_time = 0 FOR ALTER TABLE moved {KEY}", 1235, "of its own"),
        ("DO 0", "ALTER TABLE moved ADD a INT, ADD b INT DEFAULT (a + RAND())", 1235, "split"),
        ("DO 0", "ALTER TABLE moved ADD u INT DEFAULT RAND()), j = (0", 1064, "j = (0"),
        ("DO 0", "ALTER TABLE moved ADD u CHAR(3) DEFAULT UUID()", 1406, "too long"),
        ("DO 0", f"{BOTH}, ADD UNIQUE (i)", 1062, "Duplicate"),
        ("DO 0", f"ALTER TABLE missing {UUID}", 1146, "missing"),
        ("DO 0", f"ALTER TABLE IF EXISTS missing {UUID}", 0, ""),
        ("CREATE TEMPORARY TABLE moved SELECT 1", BOTH, 0, ""),
    ],
)
async def test_statement_that_is_refused_or_fails_leaves_the_table_as_it_was(
    servers: Pair, before: str, statement: str, errno: int, reason: str
) -> None:
    async with _session(servers) as (proxy, connection):
        await proxy.run(rows, connection, before)
        state = _state(servers)
        number, message = await proxy.run(_error, connection, statement)
        assert (number, reason in message) == (errno, True), message
        await proxy.run(rows, connection, "DO 0")
        assert _state(servers) == state


@pytest.mark.parametrize("lacking", ["ALTER", "LOCK TABLES", "SELECT", "TRIGGER", "UPDATE", "DROP, DELETE"])
async def test_privileges_of_the_client_decide(servers: Pair, lacking: str) -> None:
    servers.change(
        f"CREATE OR REPLACE USER mover IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON demo.* TO mover",
        f"REVOKE {lacking} ON demo.* FROM mover",
    )
    state = _state(servers)
    errno, _ = await _run(servers, BOTH, user="mover")
    servers.change("DROP USER mover")
    assert (errno, _state(servers) == state) == ((0, False) if "DROP" in lacking else (1235, True))


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("fault", ["KILL QUERY", "KILL", "lost", "none"])
async def test_fault_after_any_step_loses_no_write_and_a_second_run_finishes(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, step: str, fault: str
) -> None:
    run, reached, released = LeaderRows._run, trio.Event(), trio.Event()
    leader_ids = []

    async def pausing(self: LeaderRows, sql: str, **options: Any) -> None:
        await run(self, sql, **options)
        if step in sql:
            leader_ids.append(self._writer.connection_id)
            reached.set()
            await released.wait()

    async def interfere() -> None:
        await reached.wait()
        nursery.start_soon(proxy.run, rows, other, "INSERT INTO moved (i, j) VALUES (7, 7)")
        waiting = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for table meta%'"
        await until(lambda: servers.primary.execute(waiting))
        if fault == "lost":
            servers.primary.execute(f"KILL {leader_ids[0]}")
        elif fault != "none":
            with await proxy.run(proxy.connect) as killer:
                await proxy.run(rows, killer, f"{fault} {connection.thread_id()}")
        released.set()

    monkeypatch.setattr(LeaderRows, "_run", pausing)
    async with _session(servers) as (proxy, connection):
        with await proxy.run(proxy.connect) as other, trio.fail_after(60):
            await proxy.run(rows, connection, "BEGIN")
            await proxy.run(rows, connection, "INSERT INTO moved VALUES (8, 8)")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(interfere)
                errno, _ = await proxy.run(_error, connection, BOTH)
            assert (
                errno
                in {"KILL QUERY": (1317,), "KILL": (1927, 2013), "lost": (1213, 1180), "none": (0,)}[fault]
            )
            assert ("wolfscale" in _state(servers)[0]) == (fault in ("KILL", "lost"))
            if errno:
                await proxy.run(rows, other if fault == "KILL" else connection, BOTH)
    definition, found = _state(servers)
    assert "wolfscale" not in definition
    assert [row[1] for row in found] == [2, 3, 5, 7, 8, 9]
    assert len({row[3] for row in found}) == 6


NUMBER = "ALTER TABLE moved ADD id SERIAL"
LOCK = "LOCK TABLES moved WRITE"


@pytest.mark.parametrize(
    ("lacking", "statements", "errno"),
    [
        ("LOCK TABLES", [NUMBER], 0),
        ("UPDATE", [f"{NUMBER}, ORDER BY i -- c"], 0),
        ("TRIGGER", [f"PREPARE s FROM '{NUMBER}'", "EXECUTE s"], 0),
        ("USAGE", ["CREATE TRIGGER moved_up BEFORE UPDATE ON moved FOR EACH ROW SET NEW.j = 0", NUMBER], 0),
        (
            "USAGE",
            [LOCK, "ALTER TABLE moved ADD id INT AUTO_INCREMENT, ADD KEY (id) PARTITION BY KEY (j)"],
            0,
        ),
        ("USAGE", [f"DO 0; {NUMBER}; ALTER TABLE moved {UUID}"], 0),
        ("USAGE", [f"SET STATEMENT max_statement_time = 0 FOR /*! {NUMBER} */"], 0),
        ("USAGE", [f"IF 1 THEN {NUMBER}; END IF"], 0),
        ("USAGE", ["ALTER TABLE moved ADD wide VARBINARY(65513)", NUMBER], 0),
        ("USAGE", [f"IF 1 THEN {NUMBER}; GRANT ALL ON `%`.* TO mover; END IF"], 1235),
        ("USAGE", ["SET NAMES gbk", NUMBER], 0),
        ("USAGE", [LOCK, f"{NUMBER}, ENGINE=InnoDB"], 1235),
        ("TRIGGER", ["ALTER TABLE moved MODIFY j INT NULL", NUMBER], 1235),
    ],
)
async def test_myisam_table_with_a_key_is_numbered_alike_without_the_steps(
    servers: Pair, lacking: str, statements: list[str], errno: int
) -> None:
    servers.create_account("mover")
    servers.change(
        "ALTER TABLE demo.moved ENGINE=MyISAM, MODIFY j INT NOT NULL UNIQUE",
        f"REVOKE {lacking} ON demo.* FROM mover",
    )
    error = await _run(servers, *statements, user="mover", client_flag=CLIENT.MULTI_STATEMENTS)
    servers.change("DROP USER mover")
    definition, _ = _state(servers)
    assert (error[0], "`id`" in definition, "wolfscale" in definition) == (errno, not errno, False), error


async def test_helper_columns_that_were_left_do_not_block_drop_column(servers: Pair) -> None:
    servers.change(f"ALTER TABLE demo.moved {HELPER_COLUMNS}")
    assert await _run(servers, "ALTER TABLE moved DROP COLUMN i") == (0, "")
    assert _state(servers)[0] == _model(servers, "ALTER TABLE moved DROP COLUMN i")[1]
