"""A leader that serves no clients itself does for the other nodes' proxies all that any leader does."""

import pymysql
import pytest
import trio

from tests.support.cluster.proxy import rows
from tests.support.waiting import until
from wolfscale.api.client import switch_over
from wolfscale.mysql.error_numbers import Errno

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
WAITING = "SELECT GET_LOCK('held', 60)"


async def test_set_global_and_kill_reach_a_leader_without_proxy_workers(cluster):
    former = await cluster.wait_writable()
    await cluster.on_writable(["CREATE USER boss IDENTIFIED BY 'a secret'", "GRANT ALL ON *.* TO boss"])
    leader, _ = cluster.followers(former)
    await cluster.terminate(leader)
    cluster.configure(leader, {"proxy": {"enabled": False}, "api": {"serve_data": False}})
    cluster.launch(leader)
    await until(lambda: cluster.status(leader))
    await cluster.wait_level()
    await switch_over(cluster.node(former).endpoint, f"node-{leader}", timeout_seconds=120)

    def connect():
        return cluster.clients.connect(former, user="boss", password="a secret", database=None)

    def wait_for_lock(client):
        try:
            return rows(client, WAITING)
        except pymysql.MySQLError as error:
            return error.args[0]

    async def be_killed():
        assert await trio.to_thread.run_sync(wait_for_lock, victim) in ([(None,)], Errno.QUERY_INTERRUPTED)

    with await trio.to_thread.run_sync(connect) as boss, await trio.to_thread.run_sync(connect) as victim:
        await trio.to_thread.run_sync(rows, boss, "SET GLOBAL long_query_time = 3")
        for number in cluster.numbers:
            assert await cluster.query(number, "SELECT @@GLOBAL.long_query_time") == ((3,),)
        await trio.to_thread.run_sync(rows, boss, "DO GET_LOCK('held', 0)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(be_killed)
            waits = "SELECT id FROM information_schema.processlist WHERE state = 'User lock'"
            await cluster.wait_row_count(leader, waits, 1)
            await trio.to_thread.run_sync(rows, boss, f"KILL QUERY {victim.thread_id()}")
