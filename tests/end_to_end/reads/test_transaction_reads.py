"""A transaction reads on a follower before its first write, and behaves as on a single MariaDB."""

from contextlib import nullcontext, suppress
from types import SimpleNamespace

import pymysql
import pytest
from pymysql.constants import CLIENT

from tests.support.cluster.proxy import rows, standalone_proxy, status
from tests.support.cluster.scene import attempts, scene_in
from tests.support.proxy.raw_client import raw_client
from wolfscale.demo.accounts import PASSWORD
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import LexerMode
from wolfscale.mysql.mariadb_versions import REPORTS_EACH_OPTION, parse_version
from wolfscale.proxy.rules.classifier import Classifier

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}
COUNTERS = ("relayed_statements", "local_transaction_reads")


@pytest.fixture
def scene(cluster):
    with scene_in(cluster, client_flag=CLIENT.MULTI_STATEMENTS) as scene:
        yield scene


@pytest.mark.parametrize("autocommit", [False, True])
def test_reads_and_writes_share_one_snapshot(scene, autocommit):
    scene.client.autocommit(autocommit)
    scene.split("a", "b", start="BEGIN" if autocommit else "COMMIT")
    rows(scene.other, "UPDATE a, b, C SET a.n = 1, b.n = 1, C.n = 1")
    assert [scene.read("a"), scene.read("b"), scene.read("demo.C")[0]] == [(0, True), (0, True), 0]
    assert scene.run("WOLFSCALE EXPLAIN SELECT * FROM a")[0][0] == "this node"
    scene.run("INSERT INTO a VALUES (2, 5)")
    assert scene.run("SELECT n FROM a ORDER BY id") == [(0,), (5,)]
    assert scene.read("b") == (0, False)
    scene.run("COMMIT")
    assert scene.run("SELECT n FROM a ORDER BY id") == [(1,), (5,)]


def test_snapshot_has_what_another_node_has_just_acknowledged(scene):
    for n in range(20):
        scene.split("a")
        scene.run("COMMIT")
        rows(scene.other, f"UPDATE a SET n = {n}")
        assert scene.first_read("a")[0] == n


def test_read_committed_sees_each_commit(scene):
    scene.run("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
    scene.split("a")
    for n in range(20):
        rows(scene.other, f"UPDATE a SET n = {n}")
        assert scene.read("a")[0] == n
    assert scene.is_locked("a")


def test_leader_holds_the_metadata_locks_of_local_reads_and_no_row_lock(scene):
    scene.split("a", "b")
    assert [scene.is_locked(table) for table in "abC"] == [True, True, False]
    assert rows(scene.other, "SELECT a.n FROM a, b FOR UPDATE NOWAIT") == [(0,)]
    scene.run("COMMIT")
    assert not any(scene.is_locked(table) for table in "ab")


def test_table_that_earlier_transactions_have_read_is_not_locked_in_advance(scene):
    for _ in range(20):
        scene.read("a", "usual")
        assert not scene.is_locked("b")
        for _ in range(9):
            scene.run("SELECT n FROM b")
        scene.run("COMMIT")


def test_rejected_first_read_keeps_its_lock_and_an_earlier_savepoint(scene):
    for before, after in (("DO 0", "DO 0"), ("SAVEPOINT s", "ROLLBACK TO s")):
        scene.run(before)
        with pytest.raises(pymysql.OperationalError, match="1054"):
            scene.run("SELECT missing FROM a")
        assert scene.is_locked("a")
        scene.run(after)
        scene.run("COMMIT")


def test_read_of_a_locked_table_waits_as_long_as_the_session_says(scene):
    scene.run("SET lock_wait_timeout = 1")
    scene.split("a")
    rows(scene.other, "LOCK TABLES b WRITE")
    with pytest.raises(pymysql.OperationalError, match="1205"):
        scene.read("b")
    assert scene.run("SELECT @@lock_wait_timeout, @@in_transaction") == [(1, 1)]


def test_ddl_after_the_snapshot_shows_as_on_one_server(scene):
    scene.split("a")
    rows(scene.other, "ALTER TABLE b ADD more INT DEFAULT 7")
    assert scene.run("SELECT * FROM b") == [(1, 0, 7)]
    scene.split("a")
    rows(scene.other, "TRUNCATE b")
    with pytest.raises(pymysql.OperationalError, match="1412"):
        scene.read("b")


@pytest.mark.parametrize(("table", "seen"), [("viewed", 0), ("aria", 1), ("b FOR UPDATE", None)])
def test_views_other_engines_and_locking_reads_run_on_the_leader(scene, table, seen):
    assert scene.first_read(table) == (0, False)
    scene.split("a")
    if seen is not None:
        rows(scene.other, "UPDATE aria, b SET aria.n = 1, b.n = 1")
    assert scene.read(table) == (seen or 0, False)
    assert scene.run("SHOW WARNINGS") == []


def test_function_in_a_view_runs_once_and_its_write_is_seen(scene):
    rows(
        scene.other,
        "CREATE OR REPLACE FUNCTION bump() RETURNS INT BEGIN UPDATE a SET n = n + 1; RETURN 0; END",
    )
    rows(scene.other, "CREATE OR REPLACE VIEW viewed AS SELECT bump() AS n")
    for tables in ((), ("a",)):
        scene.split(*tables)
        scene.first_read("viewed")
        assert scene.read("a") == (1, False)


def test_savepoint_keeps_the_snapshot(scene):
    scene.split("a")
    rows(scene.other, "UPDATE a SET n = 1")
    for sql in ("SAVEPOINT s", "UPDATE b SET n = 2", "ROLLBACK TO s"):
        scene.run(sql)
    assert [scene.read("a"), scene.read("b")] == [(0, False), (0, False)]


@pytest.mark.parametrize(
    "before",
    [
        "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; BEGIN",
        "SET @@tx_isolation = 'SERIALIZABLE'; BEGIN",
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; SAVEPOINT s",
        "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; SELECT 1 FROM DUAL; SHOW COLUMNS FROM a",
        "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        "CREATE TEMPORARY TABLE a SELECT 0 n; COMMIT",
        "SET wolfscale_consistency = leader",
        "SET wolfscale_local_transaction_reads = OFF",
    ],
)
def test_session_state_keeps_a_transaction_on_the_leader(scene, before):
    for sql in before.split(";"):
        scene.run(sql)
    assert scene.run("WOLFSCALE EXPLAIN SELECT id FROM a")[0][0] == "leader"
    assert scene.first_read("a") == (0, False)
    assert scene.run("SELECT @@wolfscale_local_transaction_reads") == [("OFF" if "OFF" in before else "ON",)]


@pytest.mark.parametrize(
    ("first", "seen"),
    [
        ("SELECT 1", 1),
        ("SELECT n FROM aria", 1),
        ("SELECT n FROM b LIMIT 0", 1),
        ("SELECT n FROM b WHERE 1 != 1", 1),
        ("SELECT n FROM b WHERE id > 5 AND id < 3", 1),
        ("SELECT COUNT(*) FROM b WHERE id IS NULL", 1),
        ("SELECT n FROM a, b", 1),
        ("SELECT missing FROM b", 1),
        ("SELECT missing FROM a, aria", 1),
        ("SELECT n FROM b WHERE id = 9", 0),
        ("SELECT (SELECT n FROM viewed UNION SELECT 9)", 0),
    ],
)
def test_snapshot_is_taken_by_the_statement_that_takes_it_on_one_server(scene, first, seen):
    for switch in ("OFF", "ON"):
        rows(scene.other, "UPDATE a SET n = 0")
        scene.run(f"SET wolfscale_local_transaction_reads = {switch}")
        with suppress(pymysql.OperationalError):
            scene.run(first)
        rows(scene.other, "UPDATE a SET n = 1")
        assert scene.first_read("a")[0] == seen
        scene.run("COMMIT")


def test_diagnostics_are_those_of_the_local_read(scene):
    scene.split("a")
    scene.run("SELECT 1 / 0 FROM a UNION SELECT 2")
    assert scene.run("SELECT FOUND_ROWS()") == [(2,)]
    assert [code for _, code, _ in scene.run("SHOW WARNINGS")] == [1365]
    scene.run("COMMIT")
    assert [code for _, code, _ in scene.run("SHOW WARNINGS")] == [1365]


def test_first_read_that_finds_nothing_goes_straight_to_the_leader_for_a_while(scene):
    def explained():
        scene.run("COMMIT")
        return scene.run("WOLFSCALE EXPLAIN SELECT n AS once FROM a WHERE id = 1")[0][1]

    for _ in attempts():
        scene.run("SELECT n AS once FROM a WHERE id = 9")
        if "no row" in explained():
            break
    for _ in attempts():
        scene.run("SELECT n AS once FROM a WHERE id = 1")
        if "no row" not in explained():
            break


@pytest.mark.parametrize("first", ["SELECT COUNT(*) FROM C", "SELECT n FROM C WHERE id = 9"])
def test_reads_are_local_once_a_row_from_the_leader_has_shown_the_snapshot(scene, first):
    for _ in attempts():
        scene.run("ROLLBACK")
        scene.run(first.replace(" FROM", ", 1 AS late FROM"))
        if not scene.read("a")[1] and scene.read("b")[1]:
            break
    rows(scene.other, "UPDATE a, b SET a.n = 1, b.n = 1")
    assert [scene.read("a")[0], scene.read("b")] == [0, (0, True)]


@pytest.mark.parametrize(
    ("characteristics", "seen", "error"),
    [("READ ONLY", 0, "1792"), ("ISOLATION LEVEL READ COMMITTED", 1, None)],
)
def test_characteristics_of_one_transaction_hold_for_its_local_reads(scene, characteristics, seen, error):
    scene.split("a", start=f"SET TRANSACTION {characteristics}")
    rows(scene.other, "UPDATE a SET n = 1")
    assert next(value for _ in attempts() for value, is_local in [scene.read("a")] if is_local) == seen
    with pytest.raises(pymysql.OperationalError, match=error) if error else nullcontext():
        scene.run("UPDATE b SET n = 1")


def test_queries_without_tables_leave_later_reads_local(scene):
    scene.split("a", "b")  # a busy follower leaves a table's first read to the leader
    scene.split("a", start="BEGIN /* as MediaWiki sends it */")
    assert scene.run("SELECT GET_LOCK('page', 0), @@GLOBAL.read_only") == [(1, 0)]
    rows(scene.other, "UPDATE a SET n = 1")
    assert [scene.read("a"), scene.read("b")] == [(0, True), (0, True)]


def test_query_with_a_timeout_is_local_and_times_out(scene):
    scene.split("a")
    before = status(scene.client, "local_transaction_reads")
    assert scene.run("SET STATEMENT max_statement_time=30 FOR SELECT n FROM a") == [(0,)]
    assert status(scene.client, "local_transaction_reads") != before
    with pytest.raises(pymysql.OperationalError, match="1969"):
        scene.run("SET STATEMENT max_statement_time=0.01 FOR SELECT SLEEP(9) FROM a UNION SELECT n FROM a")
    assert scene.read("a") == (0, True)


@pytest.mark.parametrize(("level", "asked"), [("REPEATABLE READ", 2), ("READ COMMITTED", 1)])
def test_relay_serves_a_transaction_that_costs_the_leader_a_snapshot_at_most(scene, level, asked):
    def counts():
        [(_, queries)] = scene.run("SHOW SESSION STATUS LIKE 'Questions'")
        scene.run("COMMIT")
        return [int(queries), *(int(status(scene.client, name)) for name in COUNTERS)]

    def cost(*statements):
        before = counts()
        for sql in statements:
            scene.run(sql)
        return [after - first for after, first in zip(counts(), before, strict=True)]

    scene.run(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
    for _ in attempts():
        nothing, work = cost(), cost(*(f"SELECT n FROM {table}" for table in "abCab"), "COMMIT")
        if [each - idle for each, idle in zip(work, nothing, strict=True)] == [asked, 6, 5]:
            break


def test_relay_serves_a_transaction_that_writes_after_a_local_read(scene):
    def relayed(*statements):
        before = [int(status(scene.client, name)) for name in COUNTERS]
        for sql in statements:
            scene.run(sql)
        return [int(status(scene.client, name)) - first for name, first in zip(COUNTERS, before, strict=True)]

    [(version,)] = rows(scene.other, "SELECT VERSION()")
    if not REPORTS_EACH_OPTION.is_in(parse_version(version)):
        pytest.skip("the server may report sql_big_selects as autocommit, which needs the task")
    for _ in attempts():
        if relayed("SELECT n AS quiet FROM a", "UPDATE b SET n = n + 1", "COMMIT") == [3, 1]:
            break
        relayed("SELECT n AS quiet FROM a", "COMMIT")  # or such transactions would come to stay on the leader


def test_classifier_names_the_tables_that_mariadb_locks(scene):
    for sql in (
        "SELECT * FROM a, b AS x, `demo` . `C` c",
        "SELECT * FROM a STRAIGHT_JOIN b LEFT JOIN C ON 1",
        "SELECT STRAIGHT_JOIN SQL_NO_CACHE * FROM (a, b) LEFT JOIN (C) ON 1",
        "SELECT * FROM ((a JOIN b USING (id)) CROSS JOIN C)",
        "SELECT * FROM a JOIN b JOIN C ON 1 ON 1",
        "SELECT * FROM a USE INDEX (PRIMARY), b IGNORE INDEX FOR JOIN (PRIMARY), C",
        "SELECT (SELECT n FROM b) FROM a ORDER BY (SELECT n FROM C)",
        "SELECT n FROM a WHERE n > ALL (SELECT n FROM b) HAVING EXISTS (SELECT 1 FROM C)",
        "(SELECT n FROM a) UNION SELECT * FROM (SELECT n FROM b) d EXCEPT SELECT n FROM C",
        "SELECT EXTRACT(DAY FROM (SELECT n FROM a)), TRIM((SELECT n FROM b) FROM 'C') FROM DUAL",
        "SELECT SUM(n) OVER (ORDER BY (SELECT n FROM b)), NOW() + INTERVAL (SELECT n FROM C) DAY FROM a",
        "SELECT GROUP_CONCAT(n ORDER BY (SELECT n FROM b)), DATE_FORMAT(n, (SELECT n FROM C)) FROM a",
        "SELECT JSON_EXTRACT('1', (SELECT n FROM a)), WEEK(1, (SELECT n FROM b)), LOG(2, (SELECT n FROM C))",
        "SELECT STR_TO_DATE(1, (SELECT n FROM a)), FROM_UNIXTIME(1, (SELECT n FROM b)) FROM C",
    ):
        for each in ("BEGIN", sql):
            rows(scene.other, each)
        named = Classifier().classify(sql.encode(), LexerMode()).reads
        assert {table.name for table in named} == scene.held(), sql
    assert TableName("", "C") in named


async def test_prepared_read_is_local_only_in_the_schema_of_its_tables(scene):
    rows(scene.other, "CREATE OR REPLACE DATABASE second")
    rows(scene.other, "CREATE TABLE second.a SELECT 9 n")
    proxy = SimpleNamespace(address=(scene.client.host, scene.client.port))
    async with raw_client(proxy, password=PASSWORD) as client:
        read = await client.prepare("SELECT CONCAT(n) FROM a")

        async def local_reads():
            before = int(status(scene.client, "local_transaction_reads"))
            await client.query("ROLLBACK")
            await client.query("BEGIN")
            for _ in range(9):
                assert client.first_value(await client.execute(read)) == b"0"
            return int(status(scene.client, "local_transaction_reads")) - before

        for _ in attempts():
            if await local_reads() == 9:
                break
        await client.query("USE second")
        assert await local_reads() == 0
        assert [scene.is_locked("a"), scene.is_locked("second.a")] == [True, False]


@pytest.mark.parametrize(
    "queries",
    [
        ("SET session_track_schema = 0", "USE second"),
        ("SET session_track_schema = 0; USE second",),
        ("EXECUTE IMMEDIATE 'SET session_track_schema = 0'", "USE second"),
    ],
)
def test_both_servers_follow_a_use_that_the_client_does_not_track(cluster, queries):
    with scene_in(cluster, client_flag=CLIENT.MULTI_STATEMENTS) as scene:
        rows(scene.other, "CREATE OR REPLACE DATABASE second")
        rows(scene.other, "CREATE TABLE second.a SELECT 9 n")
        scene.split("a")
        for sql in ("COMMIT", *queries):
            scene.run(sql)
        scene.split("a")
        assert [scene.read("a"), scene.read("a FOR UPDATE")] == [(9, True), (9, False)]


async def test_table_that_only_the_replica_has_rebuilt_is_read_on_the_leader(cluster, scene):
    scene.split("a")
    await cluster.run_on(scene.follower, ["SET sql_log_bin = 0", "ALTER TABLE demo.b FORCE"])
    assert scene.read("b") == (0, False)


async def test_replica_runs_no_commit_marker(cluster, scene):
    count = "SHOW GLOBAL STATUS LIKE 'Com_savepoint'"
    await cluster.wait_level()
    before = await cluster.run_on(scene.follower, [count])
    scene.run("UPDATE a SET n = 1")
    scene.run("COMMIT")
    scene.split("a")
    assert scene.read("a") == (1, True)
    assert await cluster.run_on(scene.follower, [count]) == before


def test_reset_connection_leaves_no_snapshot(scene):
    scene.split("a")
    scene.client._execute_command(0x1F, b"")
    scene.client._read_ok_packet()
    scene.run("UPDATE a SET n = 1")
    assert scene.read("a") == (1, False)


async def test_standalone_proxy_reads_on_a_follower_unless_the_key_is_off(cluster, scene):
    async with standalone_proxy(cluster, local_transaction_reads="false") as proxy:
        with proxy.connect() as scene.client:
            scene.client.autocommit(False)
            assert scene.first_read("a") == (0, False)
            scene.run("SET wolfscale_local_transaction_reads = 1")
            scene.split("a", "b")
            rows(scene.other, "UPDATE a SET n = 1")
            assert scene.read("a")[0] == 0


async def test_transaction_continues_on_the_leader_when_its_replica_is_lost(cluster, scene):
    scene.split("a")
    rows(scene.other, "UPDATE a SET n = 1")
    await cluster.kill_server(scene.follower)
    assert [scene.read("a")[0], scene.read("a")] == [0, (0, False)]
    scene.run("COMMIT")
    await cluster.wait_serving()


@pytest.mark.parametrize("is_changed", [False, True])
async def test_local_reads_are_part_of_the_replay(cluster, scene, is_changed):
    leader = await cluster.wait_writable()
    scene.split("a", "b")
    rows(scene.other, f"UPDATE b SET n = {is_changed}")
    cluster.kill_together([leader])
    await cluster.wait_successor(leader)
    with pytest.raises(pymysql.OperationalError, match="1213") if is_changed else nullcontext():
        scene.run("UPDATE a SET n = n + 2; UPDATE a SET n = n + 3")
    scene.run("COMMIT")
    assert scene.read("a")[0] == (0 if is_changed else 5)
    cluster.launch(leader)
    await cluster.wait_serving()
