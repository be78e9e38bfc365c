"""DDL and LOCK TABLES wait for transactions that read locally, or else those never get a wrong row."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pymysql
import pytest

from tests.support.cluster.proxy import rows
from tests.support.cluster.scene import attempts, scene_in
from tests.support.waiting import TIMEOUT
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}
LEVELS = ("REPEATABLE READ", "READ COMMITTED")
SWAP = "RENAME TABLE b TO swapped, C TO b, swapped TO C"


@pytest.fixture
def scene(cluster):
    with scene_in(cluster) as scene:
        rows(scene.other, "UPDATE C SET n = 5")
        yield scene


def event_for(scene, ddl):
    """Return a function that has an event run DDL, of which no proxy knows, and waits until it has."""
    rows(scene.other, "DO GET_LOCK('start', 600)")
    rows(
        scene.other,
        "CREATE OR REPLACE EVENT unseen ON SCHEDULE AT NOW() ON COMPLETION PRESERVE DO "
        f"BEGIN DO GET_LOCK('start', 600); {ddl}; UPDATE aria SET n = 1; END",
    )

    def run():
        rows(scene.other, "DO RELEASE_LOCK('start')")
        for _ in attempts():
            if rows(scene.other, "SELECT n FROM aria") == [(1,)]:
                return

    return run


@contextmanager
def unresponsive_proxy(cluster, number):
    _node, *workers = cluster.process_ids(number, Part.NODE)
    for worker in workers:
        os.kill(worker, signal.SIGSTOP)
    try:
        yield
    finally:
        for worker in workers:
            os.kill(worker, signal.SIGCONT)


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("sql", ["ALTER TABLE b FORCE", "LOCK TABLES b WRITE", "CALL empty()"])
def test_statement_that_needs_a_deferred_lock_waits_for_the_transaction(scene, level, sql):
    rows(scene.other, "CREATE OR REPLACE PROCEDURE empty() TRUNCATE b")
    rows(scene.other, "SET lock_wait_timeout = 0")
    scene.run(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
    scene.deferring("b")
    with pytest.raises(pymysql.OperationalError, match="1205"):
        rows(scene.other, sql)
    assert scene.read("b") == (0, True)
    scene.run("UPDATE b SET n = 1")
    scene.run("COMMIT")
    assert not scene.is_locked("b")
    # InnoDB's purge of the update takes a metadata lock that holds up DDL, though not LOCK TABLES.
    rows(scene.other, f"SET lock_wait_timeout = {TIMEOUT:.0f}")
    rows(scene.other, sql)


def test_locks_are_taken_while_a_local_read_runs(scene, cluster):
    scene.deferring("b")
    running = "SELECT id FROM information_schema.processlist WHERE info LIKE 'SELECT SLEEP(600) FROM a'"
    with ThreadPoolExecutor() as threads:
        read = threads.submit(scene.run, "SELECT SLEEP(600) FROM a")
        [(session,)] = next(found for _ in attempts() if (found := rows(scene.other, running)))
        assert scene.is_locked("b")
        rows(scene.other, f"KILL QUERY {session}")
        read.exception()
    assert scene.read("b") == (0, True)


def test_first_write_takes_the_deferred_locks(scene):
    scene.deferring("b")
    scene.run("UPDATE C SET n = 1")
    assert scene.held() == {"a", "b", "C"}


def test_table_that_may_not_be_read_has_no_deferred_lock(scene, cluster):
    rows(scene.other, "CREATE OR REPLACE USER limited IDENTIFIED BY 'secret'")
    rows(scene.other, "GRANT SELECT, UPDATE ON a TO limited")
    rows(scene.other, "GRANT SELECT (n) ON b TO limited")
    scene.split("a")
    scene.run("COMMIT")
    with cluster.clients.connect(scene.follower, user="limited", password="secret") as scene.client:
        scene.client.autocommit(False)
        scene.deferring("b")
        with pytest.raises(pymysql.OperationalError, match="1142"):
            scene.read("C")
        scene.run("UPDATE a SET n = 1")
        scene.run("COMMIT")


@pytest.mark.parametrize("level", LEVELS)
def test_transaction_that_an_event_has_overtaken_gets_its_rows_or_1213(scene, level):
    scene.run(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
    swap = event_for(scene, SWAP)
    scene.deferring("b")
    swap()
    if level == "REPEATABLE READ":
        assert scene.read("b") == (0, True)
    with pytest.raises(pymysql.OperationalError, match="1213"):
        scene.run("SELECT n FROM b FOR UPDATE")
    assert scene.read("b")[0] == 5


def test_ddl_of_an_event_on_other_tables_costs_a_transaction_nothing(scene):
    alter = event_for(scene, "ALTER TABLE C ADD more INT DEFAULT 7")
    scene.deferring("b")
    alter()
    assert scene.run("SELECT * FROM C") == [(1, 5, 7)]
    scene.run("UPDATE b SET n = 1")
    scene.run("COMMIT")


@pytest.mark.parametrize("sql", [SWAP, "LOCK TABLES b WRITE; UPDATE b SET n = 5; UNLOCK TABLES"])
def test_unresponsive_proxy_holds_no_statement_up_and_its_transaction_cannot_write(scene, cluster, sql):
    scene.deferring("b")
    with unresponsive_proxy(cluster, scene.follower):
        for each in sql.split(";"):
            rows(scene.other, each)
    assert scene.read("b") == (0, True)
    with pytest.raises(pymysql.OperationalError, match="1213"):
        scene.run("UPDATE b SET n = n + 1")
    assert scene.read("b")[0] == 5


async def test_transaction_that_defers_locks_is_replayed(cluster, scene):
    leader = await cluster.wait_writable()
    scene.deferring("b")
    cluster.kill_together([leader])
    await cluster.wait_successor(leader)
    scene.run("UPDATE b SET n = n + 5")
    scene.run("COMMIT")
    assert scene.read("b")[0] == 5
    cluster.launch(leader)
    await cluster.wait_serving()
