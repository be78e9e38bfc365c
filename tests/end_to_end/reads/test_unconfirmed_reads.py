"""No client gets a response from data that no leader has confirmed, unless it has chosen old rows."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pymysql
import pytest
import trio

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows, status
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.health import RecentPast, health
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1, "write_wait_ms": 5000, "user_consistency": {"reports": "node"}}}
READ = "SELECT n FROM stock WHERE id = 1"
SCHEMA = (
    "CREATE OR REPLACE TABLE stock (id INT PRIMARY KEY, n INT) SELECT 1 id, 5 n",
    f"CREATE OR REPLACE FUNCTION in_stock() RETURNS INT READS SQL DATA RETURN ({READ})",
    f"CREATE OR REPLACE PROCEDURE show_stock() {READ}",
    *(f"CREATE OR REPLACE USER {user} IDENTIFIED BY 'secret'" for user in ("clerk", "reports", "boss")),
    "GRANT SELECT ON demo.* TO clerk, reports",
    "GRANT SELECT, CREATE USER, PROCESS, RELOAD ON *.* TO boss WITH GRANT OPTION",
)


@pytest.fixture
def leader(cluster):
    found = trio.run(cluster.wait_writable)
    trio.run(cluster.run_on, found, SCHEMA, "demo")
    trio.run(cluster.wait_level)
    return found


def refused(text=""):
    return pytest.raises(pymysql.MySQLError, match=rf"^\(1290,.*{text}")


async def test_node_without_a_leader_serves_only_those_who_choose_old_rows(cluster, leader):
    alone, other = cluster.followers(leader)

    def connect(user):
        return cluster.clients.connect(alone, user=user, password="secret")

    with connect("clerk") as clerk, connect("clerk") as in_transaction:
        for _ in range(3):
            assert rows(clerk, READ) == [(5,)]
        rows(in_transaction, "START TRANSACTION READ ONLY")
        for number in (leader, other):
            cluster.pause(number, Part.NODE)
        try:
            await cluster.wait_for(lambda seen: seen[alone].reads_unconfirmed, "the node to notice")
            for client in (clerk, in_transaction):
                for sql in (READ, "SHOW TABLES", "USE demo"):
                    with refused():
                        rows(client, sql)
            with refused("wolfscale_consistency = 'node'"):
                rows(clerk, READ)
            assert rows(clerk, "SELECT 1") == [(1,)]
            assert rows(clerk, f"{READ} /* wolfscale_consistency = node */") == [(5,)]
            rows(clerk, "SET wolfscale_consistency = 'node'")
            assert rows(clerk, READ) == [(5,)]

            with refused("user_consistency"):
                connect("clerk")
            with connect("reports") as reports:
                assert rows(reports, READ) == [(5,)]
            seen = await cluster.status_of(alone)
            assert not seen.read_lease
            assert not health(seen, past=RecentPast(had_writes=frozenset({seen.id}))).healthy
        finally:
            cluster.resume_all()
    await cluster.wait_serving()
    await cluster.wait_for(lambda seen: not seen[alone].reads_unconfirmed, "a leader to confirm reads")


async def test_administrator_gets_in_without_a_leader_and_is_checked_again_by_the_next(cluster, leader):
    alone, other = cluster.followers(leader)
    await cluster.terminate(alone)
    await cluster.run_on(leader, ["DROP USER boss, clerk"], "demo")
    for number in (leader, other):
        cluster.pause(number, Part.NODE)
    with ExitStack() as stack:
        try:
            cluster.launch(alone)
            await cluster.status_of(alone)

            def connect(user):
                try:
                    return cluster.clients.connect(alone, user=user, password="secret")
                except pymysql.OperationalError as error:
                    if error.args[0] != 2003:
                        raise

            boss = stack.enter_context(await until(lambda: connect("boss")))
            with refused():
                connect("clerk")
            assert status(boss, "writable") == "OFF"
            assert len(rows(boss, "SHOW WOLFSCALE MEMBERS")) == len(cluster.numbers)
            assert rows(boss, "SHOW WOLFSCALE SESSIONS")
            for _ in range(3):
                assert rows(boss, "SELECT 1") == [(1,)]
            with refused():
                rows(boss, READ)
        finally:
            cluster.resume_all()
        await cluster.wait_serving()
        await until(lambda: "no leader accepts" not in rows(boss, "WOLFSCALE EXPLAIN DO 1")[0][1])
        await until(lambda: rows(boss, "WOLFSCALE EXPLAIN SELECT 1")[0][0] == "leader")
        with pytest.raises(pymysql.MySQLError, match="the account has changed"):
            rows(boss, READ)


async def test_frozen_leader_shows_nothing_that_its_successor_has_changed(cluster, leader):
    outdated = {
        "SELECT in_stock()": ((5,),),
        "CALL show_stock()": ((5,),),
        f"{READ} FOR UPDATE": ((5,),),
        f"{READ} /* wolfscale_consistency = leader */": ((5,),),
        "DELETE FROM stock WHERE id = 2": 0,
        "INSERT INTO stock SELECT 1, n FROM stock WHERE n = 5": 1062,
        "SELECT IS_FREE_LOCK('stock')": ((1,),),
    }

    def outcome(client, sql):
        with client.cursor() as cursor:
            try:
                count = cursor.execute(sql)
            except pymysql.MySQLError as error:
                return error.args[0]
            return cursor.fetchall() if cursor.description else count

    with ExitStack() as stack, ThreadPoolExecutor(len(outdated) + 1) as threads:
        clients = {sql: stack.enter_context(cluster.clients.connect(leader)) for sql in outdated}
        for _ in range(3):
            assert {sql: outcome(client, sql) for sql, client in clients.items()} == outdated
        sql = f"{READ} /* in a transaction */"
        clients[sql], outdated[sql] = stack.enter_context(cluster.clients.connect(leader)), ((5,),)
        rows(clients[sql], "BEGIN")
        rows(clients[sql], "DO in_stock() + (SELECT n FROM stock WHERE id = 0 FOR UPDATE)")
        cluster.pause(leader, Part.NODE)
        try:
            successor = await cluster.wait_writable(other_than=leader)
            other = stack.enter_context(cluster.clients.connect(successor))
            rows(other, "REPLACE INTO stock VALUES (1, 4), (2, 0)")
            rows(other, "DO GET_LOCK('stock', 0)")
            found = {sql: threads.submit(outcome, client, sql) for sql, client in clients.items()}
        finally:
            cluster.resume(leader, Part.NODE)
        assert [sql for sql, old in outdated.items() if found[sql].result(TIMEOUT) == old] == []
    await cluster.wait_serving()


async def test_leader_without_its_followers_responds_to_no_http_request_from_its_own_data(cluster, leader):
    for number in cluster.followers(leader):
        cluster.pause(number, Part.NODE)
    try:
        await cluster.wait_for(lambda seen: not seen[leader].read_lease, "the lease to end")
        requests = {
            "/query": {"sql": "SELECT n FROM demo.stock", "consistency": "leader"},
            "/write/delete": {"database": "demo", "table": "stock", "where_key": {"id": 2}},
        }

        async def send(path):
            assert (await Http(cluster).post(leader, path, requests[path])).problem[:2] == (503, "no_leader")

        async with trio.open_nursery() as nursery:
            for path in requests:
                nursery.start_soon(send, path)
    finally:
        cluster.resume_all()
    await cluster.wait_serving()
