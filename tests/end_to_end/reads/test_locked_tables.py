"""No read shows the half-done work of a session that holds LOCK TABLES ... WRITE."""

import math
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.mariadb import ScratchMariaDB
from tests.support.proxy.raw_client import RawClient
from tests.support.waiting import until, until_blocking
from wolfscale.demo import Part
from wolfscale.demo.accounts import ACCOUNT, PASSWORD
from wolfscale.mysql.client import Connection
from wolfscale.proxy.cluster import write_locks

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}
FILL = "INSERT INTO prices VALUES (1), (2), (3)"
COUNT = "SELECT COUNT(*) FROM prices"
SCHEMA = (
    "CREATE OR REPLACE TABLE prices (id INT PRIMARY KEY)",
    "CREATE OR REPLACE TABLE gate (n INT PRIMARY KEY) SELECT 0 n",
    "CREATE OR REPLACE VIEW priced AS SELECT id FROM prices",
    "CREATE OR REPLACE VIEW gated AS SELECT n FROM gate",
    FILL,
)
READ_ONLY = "START TRANSACTION READ ONLY"
STARTS = ((), (READ_ONLY,), ("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", READ_ONLY))


def run(client, *statements):
    for sql in statements:
        rows(client, sql)


def outcome(client, sql):
    try:
        return rows(client, sql)
    except pymysql.MySQLError as error:
        return error.args[0]


def reads_at(client, table="prices"):
    return rows(client, f"WOLFSCALE EXPLAIN SELECT * FROM {table}")[0][0]


def wait_local(client):
    until_blocking(lambda: reads_at(client) != "leader", "reads to be local")


def wait_moved(client):
    """Wait until a member has heard of a lock; until then it shows the rows from before."""
    until_blocking(lambda: reads_at(client) == "leader", "reads to move")


def kill_workers(cluster, number):
    for worker in cluster.process_ids(number, Part.NODE)[1:]:
        os.kill(worker, signal.SIGKILL)


@pytest.fixture
def followers(cluster):
    return cluster.followers(trio.run(cluster.wait_writable))


@pytest.fixture
def job(cluster, followers):
    with cluster.clients.connect(followers[1], client_flag=CLIENT.MULTI_STATEMENTS) as job:
        run(job, *SCHEMA)
        trio.run(cluster.wait_level)
        yield job


@pytest.fixture
def reader(cluster, followers, job):
    with cluster.clients.connect(followers[0]) as reader:
        wait_local(reader)
        yield reader


def refills(job, connect, before=lambda _reader: None, locked=lambda _reader: None):
    """Return what a reader that does not wait gets during and after refills, in each kind of transaction."""
    seen = []
    for start in STARTS:
        with connect() as reader:
            before(reader)
            run(reader, "SET lock_wait_timeout = 0", *start)
            run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
            locked(reader)
            seen += [outcome(reader, f"SELECT COUNT(*) FROM {name}") for name in ("prices", "priced")]
            run(job, FILL, "UNLOCK TABLES")
            seen += [outcome(reader, COUNT), outcome(reader, "COMMIT")]
    return seen


async def test_reads_wait_for_a_write_lock_as_on_a_plain_server(cluster, followers, job):
    with ScratchMariaDB() as plain:
        plain.execute("CREATE DATABASE shop")
        connect = partial(plain.pymysql, database="shop")
        with connect() as plain_job:
            run(plain_job, *SCHEMA)
            expected = refills(plain_job, connect)
    assert expected[:3] == [1205, 1205, [(3,)]]
    for number in followers:
        assert refills(job, partial(cluster.clients.connect, number), wait_local, wait_moved) == expected
    async with standalone_proxy(cluster) as proxy:
        assert refills(job, proxy.connect, wait_local) == expected


PREPARED = "PREPARE s FROM 'LOCK TABLES prices WRITE'"
BUILDS = (
    "CREATE OR REPLACE PROCEDURE p(s TEXT, fails INT) "
    "BEGIN EXECUTE IMMEDIATE s; IF fails THEN SIGNAL SQLSTATE '45000'; END IF; END"
)
HIDDEN_LOCKS = {
    "EXECUTE": (PREPARED, "EXECUTE s", "DELETE FROM prices"),
    "EXECUTE after UNLOCK": (PREPARED, "UNLOCK TABLES; EXECUTE s", "DELETE FROM prices"),
    "EXECUTE after another lock": (PREPARED, "LOCK TABLES gate WRITE", "EXECUTE s", "DELETE FROM prices"),
    "CALL": ("CALL p('LOCK TABLES prices WRITE', 0)", "DELETE FROM prices"),
    "CALL that fails": ("CALL p('LOCK TABLES prices WRITE', 1)", "DELETE FROM prices"),
}


@pytest.mark.parametrize("way", HIDDEN_LOCKS)
async def test_read_waits_for_a_lock_that_the_proxy_does_not_see(cluster, followers, job, reader, way):
    run(job, BUILDS)
    run(reader, "SET lock_wait_timeout = 0")
    for sql in HIDDEN_LOCKS[way]:
        outcome(job, sql)
    await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
    assert outcome(reader, COUNT) == 1205
    run(job, FILL, "CALL p('UNLOCK TABLES', 0)")
    wait_local(reader)


async def test_read_waits_for_a_lock_that_is_executed_in_the_query_of_its_work(
    cluster, followers, job, reader
):
    work = f"EXECUTE s; DELETE FROM prices; DO GET_LOCK('pause', 60); {FILL}; UNLOCK TABLES"
    run(job, PREPARED)
    run(reader, "SET lock_wait_timeout = 0")
    with ThreadPoolExecutor() as threads, cluster.clients.connect(followers[0]) as other:
        run(other, "DO GET_LOCK('pause', 0)")
        done = threads.submit(run, job, work, "DO 0")
        await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
        assert outcome(reader, COUNT) == 1205
    done.result()
    wait_local(reader)


@pytest.mark.parametrize("start", STARTS)
async def test_read_that_was_routed_before_the_lock_runs_again(cluster, followers, job, reader, start):
    waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT COUNT%FROM gate%'"
    run(reader, *start)
    with ThreadPoolExecutor() as threads, await cluster.admin(followers[0]) as replica:
        run(replica, "LOCK TABLES demo.gate WRITE")
        read = threads.submit(rows, reader, "SELECT COUNT(*) FROM gate, prices")
        await until(lambda: read.done() or rows(replica, waiting), "the read to reach the replica")
        if read.done():
            run(reader, "COMMIT")  # A starved replica has left it to the leader.
        run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
        await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
        run(replica, "UNLOCK TABLES")
        await cluster.wait_row_count(followers[0], waiting, 0)
        run(job, FILL, "UNLOCK TABLES")
        assert read.result() == [(3,)]


async def test_replica_that_is_amid_the_work_is_not_read_after_the_unlock(cluster, followers, job, reader):
    with await cluster.admin(followers[0]) as replica:
        run(replica, "BEGIN", "SELECT * FROM demo.gate LOCK IN SHARE MODE")
        run(job, "LOCK TABLES prices WRITE, gate WRITE", "DELETE FROM prices")
        await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
        run(job, "UPDATE gate SET n = 1", FILL, "UNLOCK TABLES")
        wait_local(job)
        run(job, "LOCK TABLES users WRITE", "UNLOCK TABLES")
        assert rows(reader, COUNT) == [(3,)]
        before = f"0-1-{(await cluster.status_of(followers[0])).applied.sequence}"
        assert await Http(cluster).rows(followers[0], COUNT, database="demo", after=before) == [[3]]
    wait_local(reader)


async def test_read_that_was_prepared_on_the_replica_waits(job, reader):
    stream = await trio.open_tcp_stream(reader.host, reader.port)
    async with await Connection.connect(user=ACCOUNT, password=PASSWORD, stream=stream) as connection:
        client = RawClient(connection)
        await client.query("SET lock_wait_timeout = 0")
        prepared = await client.prepare("SELECT CONCAT(COUNT(*)) FROM demo.prices")
        assert client.first_value(await client.execute(prepared)) == b"3"
        run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
        wait_moved(reader)
        await client.execute(prepared)
        assert client.tracker.error.errno == 1205
        other = await client.prepare("SELECT CONCAT(n) FROM demo.gate")
        assert client.first_value(await client.execute(other)) == b"0"


async def test_read_that_was_prepared_in_another_schema_runs_again(cluster, followers, job, reader):
    waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT CONCAT%FROM gate%'"
    sql = "SELECT CONCAT(COUNT(*)) FROM gate, prices"
    run(job, "CREATE OR REPLACE DATABASE twin", "USE twin", *SCHEMA, "USE demo")
    await cluster.wait_level()
    stream = await trio.open_tcp_stream(reader.host, reader.port)
    async with await Connection.connect(user=ACCOUNT, password=PASSWORD, stream=stream) as connection:
        client = RawClient(connection)
        await client.query("USE demo")
        prepared = await client.prepare(sql)
        for each in "USE twin", sql:
            await client.query(each)

        async def read():
            assert client.first_value(await client.execute(prepared)) == b"3"

        await read()
        with await cluster.admin(followers[0]) as replica:
            run(replica, "LOCK TABLES demo.gate WRITE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(read)
                await until(lambda: not nursery.child_tasks or rows(replica, waiting), "the read to wait")
                run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
                await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
                run(replica, "UNLOCK TABLES")
                await cluster.wait_row_count(followers[0], waiting, 0)
                run(job, FILL, "UNLOCK TABLES")


async def test_reads_of_other_tables_stay_on_the_replica(cluster, followers, job):
    # Each replica's own row shows where a read has run.
    for number in followers:
        with await cluster.admin(number) as replica:
            run(replica, "SET sql_log_bin = 0", "UPDATE demo.gate SET n = 7")
    async with standalone_proxy(cluster) as proxy:
        run(job, "LOCK TABLES priced WRITE, gate READ", "DELETE FROM priced")
        await cluster.wait_level()
        for connect in partial(cluster.clients.connect, followers[0]), proxy.connect:
            with connect() as reader:
                run(reader, "SET lock_wait_timeout = 0")
                assert outcome(reader, COUNT) == 1205
                until_blocking(partial(reads_own_row, reader), "a local read")


def reads_own_row(reader):
    return rows(reader, "SELECT * FROM gate, gated") == [(7, 7)]


@pytest.mark.parametrize("before", [0, 1])
async def test_transaction_that_begins_amid_the_work_gets_what_one_server_gives(cluster, job, reader, before):
    start = READ_ONLY, "SELECT * FROM gate"
    run(reader, "SET lock_wait_timeout = 0", *start[:before])
    run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
    await cluster.wait_level()
    run(reader, *start[before:])
    assert outcome(reader, COUNT) == 1205


async def test_snapshot_from_before_the_lock_shows_the_locked_table(cluster, job, reader):
    run(reader, READ_ONLY, "SELECT * FROM gate")
    run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
    await cluster.wait_level()
    run(job, "UNLOCK TABLES")
    assert rows(reader, COUNT) == [(3,)]


TRIGGER = "CREATE TRIGGER t AFTER DELETE ON a FOR EACH ROW"
FUNCTION = "CREATE FUNCTION f() RETURNS INT DETERMINISTIC BEGIN DELETE FROM b; RETURN 1; END"
MERGE = (
    "ALTER TABLE {0} ENGINE=MyISAM; CREATE OR REPLACE TABLE {1} (n INT PRIMARY KEY) ENGINE=MERGE UNION=({0})"
)
REACHES = {
    "trigger": f"{TRIGGER} DELETE FROM b",
    "procedure": f"CREATE PROCEDURE `p é`() DELETE FROM reach.b; {TRIGGER} CALL `P é`",
    "function of a view": f"{FUNCTION}; CREATE VIEW v AS SELECT f() n; {TRIGGER} SET @n = (SELECT n FROM v)",
    "cascade": "ALTER TABLE b ADD FOREIGN KEY (n) REFERENCES a (n) ON DELETE CASCADE",
    "part of a MERGE table": MERGE.format("a", "b"),
    "MERGE table": MERGE.format("b", "a"),
}


@pytest.mark.parametrize("way", REACHES)
async def test_lock_moves_the_reads_of_what_it_reaches(cluster, job, reader, way):
    run(job, "CREATE OR REPLACE DATABASE reach", "USE reach")
    run(job, *(f"CREATE TABLE {name} (n INT PRIMARY KEY) SELECT 1 n" for name in "ab"))
    run(job, "LOCK TABLES a WRITE", "UNLOCK TABLES")
    await cluster.wait_level()
    run(reader, "SELECT * FROM reach.b", "SET lock_wait_timeout = 0")
    run(job, REACHES[way], "LOCK TABLES a WRITE", "DELETE FROM a")
    await cluster.wait_level()
    # MariaDB itself lets readers into an InnoDB table that is locked only implicitly.
    assert outcome(reader, "SELECT * FROM reach.b") == (1205 if "MERGE" in way else [])
    assert reads_at(reader, "reach.b") == "leader"
    assert (reads_at(reader) == "leader") == (way == "MERGE table")
    run(job, "UNLOCK TABLES", "DROP TABLE b, a")


async def test_lock_covers_a_trigger_that_was_created_while_it_waited(cluster, followers, job, reader):
    waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'LOCK TABLES%'"
    with ThreadPoolExecutor() as threads, cluster.clients.connect(followers[0]) as other:
        run(other, "LOCK TABLES gate WRITE")
        work = threads.submit(run, job, "LOCK TABLES gate WRITE", "DELETE FROM gate")
        await cluster.wait_row_count(await cluster.wait_writable(), waiting, 1)
        run(
            other, "CREATE TRIGGER late AFTER DELETE ON gate FOR EACH ROW DELETE FROM prices", "UNLOCK TABLES"
        )
        work.result()
    await cluster.wait_level()
    assert reads_at(reader) == "leader"


@pytest.mark.parametrize(
    "end", ["UNLOCK TABLES", "BEGIN", "LOCK TABLES prices READ", "LOCK TABLES gate WRITE; UNLOCK TABLES"]
)
def test_reads_return_to_the_replica_however_the_lock_ends(job, reader, end):
    run(job, "UNLOCK TABLES; LOCK TABLES prices WRITE")
    wait_moved(reader)
    assert rows(reader, "SELECT /* wolfscale_consistency = eventual */ COUNT(*) FROM prices") == [(3,)]
    run(job, end)
    wait_local(reader)


def test_lock_that_fails_keeps_no_read_on_the_leader(job):
    assert outcome(job, "LOCK TABLES missing WRITE, prices WRITE") == 1146
    wait_local(job)


async def test_new_worker_knows_of_the_lock_which_lapses_with_its_own(cluster, followers, job):
    run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
    await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
    kill_workers(cluster, followers[0])
    with cluster.clients.connect(followers[0]) as reader:
        run(reader, "SET lock_wait_timeout = 0")
        assert outcome(reader, COUNT) == 1205
        kill_workers(cluster, followers[1])
        wait_local(reader)


def stop_renewals():
    write_locks.RENEW_SECONDS = math.inf


async def test_lock_outlasts_the_silence_of_its_worker(cluster, followers, job, reader):
    run(reader, "SET lock_wait_timeout = 0")
    async with standalone_proxy(cluster, patch=stop_renewals) as proxy:
        with proxy.connect() as silent:
            run(silent, "LOCK TABLES prices WRITE", "DELETE FROM prices")
            run(job, "LOCK TABLES gate WRITE")
            await until(lambda: reads_at(reader, "gate") == "leader", "the later lock")
            kill_workers(cluster, followers[1])
            await until(lambda: reads_at(reader, "gate") != "leader", "the later lock to lapse")
            assert outcome(reader, COUNT) == 1205
            run(silent, "UNLOCK TABLES")
            wait_local(reader)


async def test_node_without_a_leader_refuses_the_locked_table(cluster, followers, job, reader):
    lost = [await cluster.wait_writable(), followers[1]]
    run(reader, "SET wolfscale_consistency = 'node'")
    run(job, "LOCK TABLES prices WRITE")
    wait_moved(reader)
    cluster.kill_together(lost)
    # The node cannot tell a lost leader from one that still works under the lock.
    assert outcome(reader, f"{COUNT} /* wolfscale_consistency = node */") == 1290
    for number in lost:
        cluster.launch(number)
    await cluster.wait_serving()
    with cluster.clients.connect(cluster.followers(await cluster.wait_writable())[0]) as later:
        wait_local(later)


NO_SNAPSHOT = (
    "SAVEPOINT a",
    "COMMIT AND CHAIN",
    "SELECT * FROM gate WHERE FALSE",
    "SELECT * FROM missing",
)


@pytest.mark.parametrize("ends", [False, True])
@pytest.mark.parametrize("first", NO_SNAPSHOT)
async def test_snapshot_that_is_taken_amid_the_work_is_not_shown(
    cluster, followers, job, reader, first, ends
):
    # After error 1213, the user's transactions that start with the same text begin on the leader.
    run(reader, READ_ONLY + " " * (1 + 2 * NO_SNAPSHOT.index(first) + ends))
    outcome(reader, first)
    assert reads_at(reader) != "leader"
    run(job, "LOCK TABLES prices WRITE", "DELETE FROM prices")
    await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
    if ends:
        assert rows(reader, "SELECT * FROM gate") == [(0,)]
        run(job, FILL, "UNLOCK TABLES")
        await cluster.wait_level()
    assert outcome(reader, COUNT) == 1213


# This test comes last, since the user's next read-only transactions begin on the leader.
async def test_long_report_outlasts_locks_of_other_tables(cluster, followers, job, reader):
    report = "SELECT REPEAT('x', 1000000) FROM gated, seq_1_to_5"
    waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT REPEAT%'"
    run(reader, report, READ_ONLY)
    with ThreadPoolExecutor() as threads, await cluster.admin(followers[0]) as replica:
        run(replica, "LOCK TABLES demo.gate WRITE")
        read = threads.submit(rows, reader, report)
        await until(lambda: read.done() or rows(replica, waiting), "the read to reach the replica")
        run(
            job, "LOCK TABLES prices WRITE", "DELETE FROM prices", "UNLOCK TABLES", "LOCK TABLES prices WRITE"
        )
        await cluster.wait_row_count(followers[0], "SELECT * FROM demo.prices", 0)
        run(replica, "UNLOCK TABLES")
        assert len(read.result()) == 5
    run(job, FILL, "UNLOCK TABLES")
    wait_local(job)
    assert rows(reader, "SELECT * FROM gated") == [(0,)]
    # The snapshot has the half-done work.
    assert outcome(reader, "SELECT COUNT(*) FROM priced") == 1213
    run(reader, READ_ONLY)
    assert rows(reader, COUNT) == [(3,)]
