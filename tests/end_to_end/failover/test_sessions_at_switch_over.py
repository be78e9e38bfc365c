"""A switchover that waits spares the sessions whose state lives on the leader, through any node."""

import re
from contextlib import ExitStack

import pymysql
import pytest
import trio

from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import switch_over
from wolfscale.api.switching import SwitchOverFailed

pytestmark = pytest.mark.cluster

TABLE = "CREATE OR REPLACE TABLE demo.jobs (id INT PRIMARY KEY)"
JOBS = (
    ("SELECT GET_LOCK('migrations', 0)", "SELECT RELEASE_LOCK('migrations')"),
    ("CREATE TEMPORARY TABLE batch (id INT)", "DROP TEMPORARY TABLE batch"),
    ("PREPARE step FROM 'SELECT 1'", "DEALLOCATE PREPARE step"),
)


def named_in(text):
    return {int(id) for id in re.findall(r"\(session (\d+)\)", str(text))}


async def test_switchover_that_waits_names_sessions_with_state_and_lets_them_work(cluster):
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    successor, other = cluster.followers(leader)
    node, connect = cluster.node(successor), cluster.clients.connect

    async def switch(seconds):
        return await switch_over(node.endpoint, node.name, timeout_seconds=2 * TIMEOUT, wait_seconds=seconds)

    async with standalone_proxy(cluster) as proxy:
        with ExitStack() as stack:
            clients = [stack.enter_context(c) for c in (connect(other), connect(leader), proxy.connect())]
            for client, (first, _) in zip(clients, JOBS, strict=True):
                rows(client, first)
            with pytest.raises(SwitchOverFailed) as failure:
                await switch(0)
            assert (failure.value.status, failure.value.word) == (409, "busy_sessions")
            assert named_in(failure.value) == {client.thread_id() for client in clients}

            def finish_jobs():
                for number, (client, (_, last)) in enumerate(zip(clients, JOBS, strict=True)):
                    rows(client, f"ALTER TABLE jobs ADD c{number} INT")
                    rows(client, "SELECT SLEEP(1)")
                    rows(client, last)

            async with trio.open_nursery() as nursery:
                nursery.start_soon(switch, TIMEOUT)
                await trio.to_thread.run_sync(finish_jobs)
            assert await cluster.wait_writable() == successor
            for client in clients:
                rows(client, f"INSERT INTO jobs (id) VALUES ({clients.index(client)})")
    await cluster.wait_serving()


async def test_plain_switchover_ends_a_session_with_state_and_names_it(cluster):
    await cluster.on_writable([TABLE])
    follower = cluster.followers(await cluster.wait_writable())[0]
    endpoint, client = cluster.node(follower).endpoint, cluster.clients.connect(follower)
    rows(client, "CREATE TEMPORARY TABLE batch (id INT)")
    done = await switch_over(endpoint, None, timeout_seconds=TIMEOUT)
    assert named_in(done.running) == {client.thread_id()}
    await cluster.wait_serving()
    # The session has nothing left to lose.
    await switch_over(endpoint, None, timeout_seconds=TIMEOUT, wait_seconds=TIMEOUT / 2)
    with pytest.raises(pymysql.OperationalError, match=r"1927.*temporary tables"):
        rows(client, "INSERT INTO batch VALUES (1)")
    client._force_close()
    await cluster.wait_serving()
