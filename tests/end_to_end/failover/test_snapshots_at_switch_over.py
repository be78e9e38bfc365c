"""A switchover that waits spares the long reads that it would end for good, and no others."""

import re
from contextlib import ExitStack

import pymysql
import pytest
import trio

from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.client import switch_over
from wolfscale.api.switching import SwitchOverFailed
from wolfscale.replication.lifecycle.long_work import LONG_SECONDS
from wolfscale.replication.lifecycle.promotion import OPEN_TRANSACTIONS_RETRY_SECONDS

pytestmark = pytest.mark.cluster

TABLE = "CREATE OR REPLACE TABLE demo.dumped (id INT PRIMARY KEY) SELECT seq id FROM demo.seq_1_to_1000"
READ = "SELECT COUNT(*) FROM dumped"
DUMP = "START TRANSACTION WITH CONSISTENT SNAPSHOT"


def begun(stack, client, start):
    stack.enter_context(client)
    rows(client, start)
    rows(client, READ)
    return client


async def until_all_are_long(cluster):
    async def are_long():
        await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)  # or InnoDB never renews its list
        sql = "SELECT TIMESTAMPDIFF(SECOND, MAX(trx_started), NOW()) FROM information_schema.innodb_trx"
        [[[seconds]]] = await cluster.on_writable([sql])
        return (seconds or 0) > LONG_SECONDS

    await until(are_long)


def named_in(text):
    return {int(id) for id in re.findall(r"\(session (\d+)\)", text)}


async def test_switchover_that_waits_spares_only_reads_that_it_would_end(cluster):
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    successor, other = cluster.followers(leader)
    node, connect = cluster.node(successor), cluster.clients.connect
    async with standalone_proxy(cluster) as proxy:
        with ExitStack() as stack:
            survivors = [
                begun(stack, each, "BEGIN") for each in (connect(leader), connect(other), proxy.connect())
            ]
            survivors.append(begun(stack, connect(successor), f"{DUMP}, READ ONLY"))
            spared = [begun(stack, each, DUMP) for each in (connect(leader), connect(other), proxy.connect())]
            spared.append(begun(stack, connect(leader), f"{DUMP}, READ ONLY"))
            spared.append(stack.enter_context(connect(leader)))
            with spared[-1].cursor(pymysql.cursors.SSCursor) as export:
                export.execute("SELECT REPEAT('x', 50000), id FROM dumped")
                await until_all_are_long(cluster)
                with pytest.raises(SwitchOverFailed) as failure:
                    await switch_over(node.endpoint, node.name, timeout_seconds=TIMEOUT, wait_seconds=0)
            assert named_in(str(failure.value)) == {client.thread_id() for client in spared}
            for client in spared:
                client.commit()
            await switch_over(node.endpoint, node.name, timeout_seconds=TIMEOUT, wait_seconds=30)
            assert all(rows(client, READ) == [(1000,)] for client in survivors)
    await cluster.wait_serving()


async def test_plain_switchover_ends_a_snapshot_and_names_it(cluster):
    await cluster.on_writable([TABLE])
    follower = cluster.followers(await cluster.wait_writable())[0]
    with ExitStack() as stack:
        client = begun(stack, cluster.clients.connect(follower), DUMP)
        await until_all_are_long(cluster)
        done = await switch_over(cluster.node(follower).endpoint, None, timeout_seconds=TIMEOUT)
        assert named_in(str(done.running)) == {client.thread_id()}
        with pytest.raises(pymysql.OperationalError, match=r"1213.*leader changed"):
            rows(client, "SET SESSION character_set_results = 'binary'")  # as mariadb-dump after a table
    await cluster.wait_serving()
