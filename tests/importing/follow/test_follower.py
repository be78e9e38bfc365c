"""The follower leaves on a plain MariaDB what the source has."""

import threading
import tracemalloc
from contextlib import suppress

import pymysql
import pytest
import trio
from msgspec.structs import replace

from tests.support.followed import contents, followed
from tests.support.importing import SOURCE_ARGUMENTS, USER, as_source, source_server
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.importing.commands.controls import compare_again, resume
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.follow import transactions
from wolfscale.importing.records import Attempt, Trouble, storing

pytestmark = pytest.mark.mariadb

TABLES = (
    "CREATE DATABASE shop",
    "CREATE DATABASE other",
    "USE shop",
    "CREATE SEQUENCE s NOCACHE",
    "CREATE TABLE p (id INT PRIMARY KEY, n INT, s VARCHAR(50), f FLOAT, at TIMESTAMP(6), b LONGBLOB)",
    "CREATE TABLE c (id INT AUTO_INCREMENT PRIMARY KEY, p INT REFERENCES p (id) ON DELETE CASCADE)",
    "CREATE TABLE keyless (n INT)",
    "CREATE TABLE other.t (n INT)",
    "CREATE TABLE other.isam (n INT) ENGINE=MyISAM",
    "CREATE TRIGGER noted AFTER INSERT ON p FOR EACH ROW INSERT INTO keyless VALUES (NEW.id % 5)",
    "CREATE TRIGGER told AFTER UPDATE ON p FOR EACH ROW INSERT INTO other.t VALUES (NEW.id)",
)
STEPS = (
    *("BEGIN", "COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT a", "ROLLBACK TO A", "FLUSH BINARY LOGS"),
    *["INSERT INTO p VALUES ({n}, NEXTVAL(s), 'ü😀', RAND(), NOW(6), UNHEX(MD5(RAND())))"] * 4,
    "REPLACE INTO p (id, b) VALUES ({n}, REPEAT('x', IF({n} > 50, 300000, 9)))",
    "INSERT INTO c (p) SELECT id FROM p WHERE id > {n}",
    "UPDATE p SET n = n + 1, f = RAND() WHERE id < {n}",
    "DELETE FROM p WHERE id = {n}",
    "DELETE FROM keyless WHERE n = {n} % 5 LIMIT 1",
    "INSERT INTO other.isam VALUES ({n})",
    "INSERT INTO other.t VALUES ({n})",
    "SET foreign_key_checks = {n} % 4 > 0",
    "SET GLOBAL binlog_checksum = IF({n} % 2, 'NONE', 'CRC32')",
)
NAMES = ("a", "A", "s{m}", "`ä``{m}`", "`Ä``{m}`")
NESTED = (
    *(f"{verb} {name}" for verb in ("SAVEPOINT", "SAVEPOINT", "ROLLBACK TO") for name in NAMES),
    *["INSERT INTO p (id, b) VALUES (NEXTVAL(s), REPEAT('x', {n} * {n}))"] * 6,
    *["INSERT INTO other.isam VALUES ({n})"] * 2,  # After this the source logs each ROLLBACK TO.
    "UPDATE p SET n = IFNULL(n, 0) + 1 WHERE id % 60 = {n}",
    "DELETE FROM keyless WHERE n = {m} LIMIT 1",
    "RELEASE SAVEPOINT s{m}",
    "SET sql_mode = IF({n} % 2, 'ANSI_QUOTES', ''), sql_quote_show_create = {m} % 2",
    "SET unique_checks = {n} % 2",
    "IF {m} THEN COMMIT AND CHAIN; ELSE ROLLBACK AND CHAIN; END IF",
)
SETTINGS = (
    "SET sql_mode = DEFAULT",
    "SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,REAL_AS_FLOAT'",
    "SET explicit_defaults_for_timestamp = {n} % 2",
    "SET time_zone = '+0{m}:30'",
    "SET collation_connection = utf8mb4_bin",
    "SET auto_increment_increment = {m} + 1",
    "SET binlog_alter_two_phase = {n} % 2",
    "USE shop",
    "USE shop",
    "USE other",
)
DDL = (
    "CREATE TABLE {t} (id INT PRIMARY KEY, r REAL, at TIMESTAMP, s TEXT CHARSET utf8mb4 DEFAULT 'a\\b')",
    "CREATE TABLE {t} (id INT PRIMARY KEY) SELECT seq AS id FROM shop.seq_1_to_{n}",
    "CREATE OR REPLACE TABLE shop.t{m} LIKE shop.p",
    "CREATE TABLE other.t{m} LIKE shop.p",
    "CREATE TEMPORARY TABLE temporary{m} (n INT)",
    "INSERT INTO {t} (id) VALUES ({n})",
    "INSERT INTO {t} (id) VALUES ({n} + 100)",
    "ALTER TABLE {t} ADD added{m} DATETIME(6) DEFAULT NOW(6)",
    "ALTER TABLE {t} ADD number INT AUTO_INCREMENT UNIQUE",
    "ALTER TABLE {t} ADD CHECK (id < 0)",
    "ALTER TABLE shop.t{m} RENAME TO shop.t{k}",
    "RENAME TABLE shop.t{m} TO shop.swap, shop.t{k} TO shop.t{m}, shop.swap TO shop.t{k}",
    "CREATE INDEX i{m} ON {t} (id)",
    "TRUNCATE {t}",
    "DROP TABLE {t}",
    "OPTIMIZE TABLE {t}",
    "CREATE OR REPLACE VIEW shop.v{m} AS SELECT 'ä' AS `table`, id FROM shop.p",
    "CREATE OR REPLACE PROCEDURE {t}() BEGIN SELECT 'ä\\n'; DROP TABLE other.t; END",
    "DROP PROCEDURE IF EXISTS {t}",
    "ALTER DATABASE shop COLLATE utf8mb4_unicode_ci",
    "CREATE USER IF NOT EXISTS u{m} IDENTIFIED BY 'shop'",
    "CREATE OR REPLACE EVENT shop.e ON SCHEDULE EVERY 1 DAY DO DELETE FROM shop.p",
)


@pytest.fixture(scope="module")
def servers():
    with source_server("--sync-binlog=0") as source, ScratchMariaDB(arguments=SOURCE_ARGUMENTS) as target:
        yield source, as_source(source), target


def with_follower(test):
    """Give a test the scene of a follower that runs beside it."""

    async def run(servers):
        async with followed(*servers, ("shop",)) as scene:
            await scene.on_source(*TABLES)
            await test(scene)

    return run


def run_generated(server, statements, chance, count):
    """Run statements chosen by chance, of which many fail; return how many have not."""
    done = 0
    with server.pymysql(database="shop") as connection, connection.cursor() as cursor:
        for _ in range(count):
            m, k = chance.randrange(4), chance.randrange(4)
            table = chance.choice([f"t{m}", f"shop.t{m}", f"`shop`.`t{m}`"])
            with suppress(pymysql.OperationalError, pymysql.IntegrityError, pymysql.ProgrammingError):
                cursor.execute(chance.choice(statements).format(n=chance.randrange(1, 60), m=m, k=k, t=table))
                done += 1
    return done


def assert_equal(scene):
    assert contents(scene.target_server.execute, "shop") == contents(scene.server.execute, "shop")
    assert not scene.target_server.execute("SHOW DATABASES LIKE 'other'")


@with_follower
async def test_generated_transactions_count_once_through_lost_sessions_and_restarts_of_the_source(scene):
    chance, over = chance_from(1), threading.Event()
    assert await scene.stop_or_end() is None

    def kill_sessions():
        others = "SELECT id FROM information_schema.processlist WHERE user = 'root' AND id <> CONNECTION_ID()"
        while not over.wait(0.7):
            for (session,) in scene.target_server.execute(others):
                with suppress(pymysql.Error):
                    scene.target_server.execute(f"KILL {session}")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, kill_sessions)
        try:
            for kill in (False, True):
                assert await trio.to_thread.run_sync(run_generated, scene.server, STEPS, chance, 400) > 200
                await trio.to_thread.run_sync(lambda kill=kill: scene.server.restart(kill=kill))
            await trio.to_thread.run_sync(run_generated, scene.server, STEPS, chance, 100)
        finally:
            over.set()
    assert await scene.stop_or_end() is None
    assert_equal(scene)


@with_follower
async def test_generated_savepoints_undo_what_they_undid_on_the_source_and_never_reach_the_target(scene):
    def logged(server):
        return [
            event[-1]
            for event in server.execute(
                f"SHOW BINLOG EVENTS IN '{server.execute('SHOW MASTER STATUS')[0][0]}'"
            )
        ]

    chance = chance_from(3)
    for batch_bytes in (1, 4000, transactions.BATCH_BYTES):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(transactions, "BATCH_BYTES", batch_bytes)
            await trio.to_thread.run_sync(run_generated, scene.server, NESTED, chance, 1000)
            assert await scene.stop_or_end() is None
        assert_equal(scene)
    assert sum(sql.startswith("ROLLBACK TO") for sql in logged(scene.server)) > 30
    passed_on = {sql for sql in logged(scene.target_server) if sql.startswith(("SAVEPOINT", "BINLOG"))}
    assert passed_on <= {"SAVEPOINT `time_zone`"}  # which follows DDL


@with_follower
async def test_generated_ddl_makes_what_it_made_on_the_source(scene):
    chance = chance_from(2)
    for _ in range(3):
        assert await trio.to_thread.run_sync(run_generated, scene.server, SETTINGS + DDL, chance, 130) > 60
        assert await scene.stop_or_end() is None
        assert_equal(scene)
    assert not scene.target_server.execute(
        "SELECT 1 FROM mysql.event UNION SELECT 1 FROM mysql.user WHERE User LIKE 'u_'"
    )


@with_follower
async def test_large_transaction_takes_little_memory(scene):
    assert await scene.stop_or_end() is None
    insert = "INSERT INTO shop.p (id, b) SELECT seq, REPEAT('x', 100000) FROM shop.seq_"
    tracemalloc.start()
    try:
        await scene.on_source(
            *("BEGIN", insert + "1_to_200", "SAVEPOINT a", insert + "201_to_400", "SAVEPOINT a"),
            *("INSERT INTO other.isam VALUES (1)", insert + "401_to_450", "ROLLBACK TO a", "COMMIT"),
        )
        assert await scene.stop_or_end() is None
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert scene.target_server.execute("SELECT SUM(LENGTH(b)) FROM shop.p") == ((40_000_000,),)
    assert peak < 15_000_000


@with_follower
async def test_statement_that_cannot_be_followed_stops_until_the_operator_decides(scene):
    await scene.on_source("INSERT INTO shop.p (id) VALUES (1)")
    cases = [
        (["RENAME TABLE other.t TO shop.t"], "inside and outside", "CREATE TABLE shop.t (n INT)"),
        (["CREATE TABLE shop.m (n INT) ENGINE=Aria"], "not InnoDB", "CREATE TABLE shop.m (n INT)"),
        (["SET binlog_format = STATEMENT", "DELETE FROM shop.p WHERE id = 4711"], "binlog_format", ""),
        (["SET sql_mode = ANSI_QUOTES", 'ALTER TABLE shop."m" ADD u UUID DEFAULT UUID()'], "cannot", ""),
        (["CREATE VIEW shop.v AS SELECT * FROM other.isam"], "1146", ""),
    ]
    for number, (statements, reason, instead) in enumerate(cases):
        await scene.on_source(*statements)
        await scene.on_source(f"INSERT INTO shop.keyless VALUES ({number} + 10)")
        for decision in (None, instead):
            stop = await scene.stop_or_end()
            assert reason in stop.reason
            assert "4711" not in stop.reason
            assert statements[-1].split()[0] in stop.statement
            assert scene.target_server.execute("SELECT COUNT(*) FROM shop.keyless") == ((number + 1,),)
            await resume(scene.cluster, instead=decision, password=None, same_server=False)
        assert await scene.stop_or_end() is None
    assert scene.target_server.execute("SELECT COUNT(*) FROM shop.t, shop.m") == ((0,),)
    with pytest.raises(ImportFailed, match="has not stopped"):
        await resume(scene.cluster, instead="", password=None, same_server=False)


@with_follower
async def test_rows_that_differ_are_found_by_the_comparison_and_stop_their_next_change(scene):
    await scene.on_source("INSERT INTO shop.p (id) VALUES (1), (2)")
    assert await scene.stop_or_end() is None
    assert not (
        await scene.until(lambda state: state.comparison and state.comparison.ended_at)
    ).comparison.differing
    scene.target_server.execute("DELETE FROM shop.p WHERE id = 2")
    await compare_again(scene.cluster)
    state = await scene.until(lambda state: state.comparison and state.comparison.ended_at)
    assert ["`p`" in each for each in state.comparison.differing] == [True]
    await scene.on_source("UPDATE shop.p SET n = 1")
    assert "1032" in (await scene.stop_or_end()).reason
    assert scene.target_server.execute("SELECT n FROM shop.p") == ((None,),)


@with_follower
async def test_prepared_xa_transaction_stops_only_if_it_changes_imported_rows(scene):
    def xa(table):
        return (
            "XA START 'x'",
            f"INSERT INTO {table} VALUES (1)",
            "XA END 'x'",
            "XA PREPARE 'x'",
            "XA ROLLBACK 'x'",
        )

    await scene.on_source(*xa("other.t"))
    assert await scene.stop_or_end() is None
    await scene.on_source(*xa("shop.keyless"))
    assert "XA" in (await scene.stop_or_end()).reason
    assert_equal(scene)


@with_follower
async def test_source_with_another_password_or_identity_is_followed_again_after_a_resume(scene):
    assert await scene.stop_or_end() is None
    await resume(scene.cluster, instead=None, password=None, same_server=True)
    changes = f"ALTER USER {USER} IDENTIFIED BY 'newer'", "SET GLOBAL server_id = 7", f"KILL USER {USER}"
    await scene.on_source(*changes, "INSERT INTO shop.keyless VALUES (1)")
    try:
        state = await scene.until(lambda state: state.trouble and "1045" in state.trouble.reason)
        assert not state.trouble.has_stopped
        with pytest.raises(ImportFailed, match="load balancer"):
            await resume(scene.cluster, instead=None, password="newer", same_server=False)
        await resume(scene.cluster, instead=None, password="newer", same_server=True)
        await scene.until(lambda state: state.trouble is None)
        scene.source = replace(scene.source, password="newer")
        assert await scene.stop_or_end() is None
        assert_equal(scene)
    finally:
        scene.server.execute(f"DROP USER {USER}", "SET GLOBAL server_id = 1")
        as_source(scene.server)


@with_follower
async def test_ddl_whose_attempt_is_unknown_runs_only_after_a_resume_at_that_statement(scene):
    assert await scene.stop_or_end() is None
    attempt = Attempt(term=1, connection_id=1, after=0)
    stop = Trouble(reason="for another cause", has_stopped=True)
    await scene.cluster.change(
        lambda state: [storing(replace(state.applied, attempt=attempt)), storing(stop)]
    )
    await scene.on_source("CREATE TABLE shop.t (n INT)")
    await resume(scene.cluster, instead=None, password=None, same_server=False)
    assert "may have run" in (await scene.stop_or_end()).reason
    assert not scene.target_server.execute("SHOW TABLES FROM shop LIKE 't'")
    await resume(scene.cluster, instead=None, password=None, same_server=False)
    assert await scene.stop_or_end() is None
    assert_equal(scene)
