"""A crash or a failing row puts some tables in doubt, and these are repaired without a clone."""

import contextlib
import itertools
import threading

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
ENGINES = ("MyISAM", "Aria", "MEMORY")
WORK = {
    "engines": [
        statement
        for engine in ENGINES
        for statement in (
            f"INSERT INTO {engine} SELECT seq FROM seq_1_to_20",
            f"UPDATE {engine} SET a = a + 1 LIMIT 10",
            f"DELETE FROM {engine} LIMIT 19",
        )
    ],
    "ddl": [
        "INSERT INTO one (a) SELECT seq FROM seq_1_to_50",
        "ALTER TABLE one ADD IF NOT EXISTS b INT DEFAULT 7, ALGORITHM=COPY",
        "RENAME TABLE one TO swap, other TO one, swap TO other",
        "ANALYZE TABLE one",
        "GRANT SELECT ON doubted.one TO doubted",
        "ALTER TABLE one DROP IF EXISTS b",
        "TRUNCATE one",
        "REVOKE SELECT ON doubted.one FROM doubted",
    ],
    "ddl_in_a_procedure": ["CALL swap()"],
}


@pytest.fixture(autouse=True)
def nobody_cloned(cluster):
    schema = [
        "CREATE OR REPLACE DATABASE doubted",
        "CREATE OR REPLACE USER doubted",
        "USE doubted",
        *(f"CREATE TABLE {engine} (a INT) ENGINE={engine}" for engine in ENGINES),
        *(f"CREATE TABLE {name} (id INT AUTO_INCREMENT PRIMARY KEY, a INT)" for name in ("one", "other")),
        "CREATE PROCEDURE put() INSERT INTO one (a) VALUES (1)",
        "CREATE PROCEDURE swap() BEGIN CALL put(); "
        "RENAME TABLE one TO swap, other TO one, swap TO other; END",
        "FLUSH TABLES",  # or Aria's recovery would write the new accounts and procedures again
    ]
    trio.run(cluster.on_writable, schema)
    trio.run(cluster.wait_level)
    for number in cluster.numbers:
        # This makes a checkpoint, or that recovery would also repeat an earlier test's changes of events.
        trio.run(cluster.query, number, "SET GLOBAL aria_checkpoint_interval = DEFAULT")
        cluster.plant(number)
    yield
    assert not any(map(cluster.was_cloned, cluster.numbers))


@contextlib.asynccontextmanager
async def repeating(cluster, number, statements, first=20):
    """Run statements through a node again and again; the block begins when the first ones have succeeded."""
    begun, over = threading.Event(), threading.Event()

    def work():
        endless = enumerate(itertools.cycle(statements))
        while not over.wait(0.05):
            with (
                contextlib.suppress(pymysql.MySQLError),
                cluster.clients.connect(number, database="doubted") as client,
            ):
                while not over.is_set():
                    count, statement = next(endless)
                    client.cursor().execute(statement)
                    if count >= first:
                        begun.set()
                    cluster.nobody_awaited.wait(0.2)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, work)
        try:
            assert await trio.to_thread.run_sync(begun.wait, TIMEOUT)
            yield
        finally:
            over.set()


async def test_leader_killed_while_a_procedure_changes_innodb_rows_is_not_in_doubt(cluster):
    leader = await cluster.wait_writable()
    async with repeating(cluster, cluster.followers(leader)[0], ["CALL put()"]):
        for _ in range(2):  # the first checkpoint may be as old as the DDL before it
            await cluster.wait_checkpointed(leader, (await cluster.status_of(leader)).applied.index + 1)
        cluster.kill(leader)
    cluster.launch(leader)
    await assert_identical(cluster)
    assert cluster.doubts(leader) == []


@pytest.mark.parametrize("work", WORK)
async def test_nodes_killed_during_statements_without_transactions_are_repaired(cluster, work):
    chance = chance_from(41)
    for turn in range(8 if CHAOS else 2):
        leader = await cluster.wait_writable()
        follower, bystander = cluster.followers(leader)
        victim = follower if turn % 2 else leader
        async with repeating(cluster, bystander, WORK[work], chance.randrange(10, 40)):
            cluster.kill(victim)
            cluster.launch(victim)
            await cluster.wait_serving()
        await assert_identical(cluster)
    assert any(map(cluster.doubts, cluster.numbers))


async def test_leader_killed_long_after_the_first_row_of_a_statement_does_not_keep_it(cluster):
    await cluster.on_writable(["INSERT doubted.MyISAM VALUES (0), (1)"])
    leader = await cluster.wait_writable()
    sleeping = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'"

    def update():
        with cluster.clients.connect(leader, database="doubted") as client, pytest.raises(pymysql.Error):
            client.query("UPDATE MyISAM SET a = 7 + SLEEP(a * 1000) ORDER BY a")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, update)
        await until(lambda: cluster.query(leader, sleeping), "the second row")
        async with repeating(cluster, leader, ["INSERT one (a) VALUES (1)"]):
            for _ in range(2):
                await cluster.wait_checkpointed(leader, (await cluster.status_of(leader)).applied.index + 1)
        cluster.kill(leader)
    cluster.launch(leader)
    await assert_identical(cluster)
    assert await cluster.query(leader, "SELECT a FROM doubted.MyISAM ORDER BY a") == ((0,), (1,))


async def test_leader_frozen_during_ddl_is_repaired(cluster):
    leader = await cluster.wait_writable()
    async with repeating(cluster, cluster.followers(leader)[0], WORK["ddl"]):
        cluster.pause(leader)
        await cluster.wait_successor(leader)
        server = cluster.mariadb_process_ids(leader)
        cluster.resume(leader)
        await cluster.wait_dead(server)
    await assert_identical(cluster)


async def test_row_that_all_followers_lack_is_taken_from_the_log(cluster):
    leader = await cluster.wait_writable()
    await cluster.on_writable(["DROP TABLE doubted.MEMORY"])
    await cluster.run_on(leader, ["SET sql_log_bin = 0", "INSERT INTO doubted.one VALUES (1, 1)"])
    async with writers_running(cluster, 2) as writers:
        await cluster.on_writable(["UPDATE doubted.one SET a = a + 1"] * 3)
        await cluster.wait_for(lambda _: all(map(cluster.doubts, cluster.followers(leader))), "error 1032")
        await cluster.wait_serving()
    await assert_nothing_lost(cluster, writers)
    await assert_identical(cluster)
    for number in cluster.followers(leader):
        assert await cluster.query(number, "SELECT * FROM doubted.one") == ((1, 4),)
