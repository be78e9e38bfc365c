"""The end of a client's stream reaches the server that runs its statement, on any node."""

import socket

import pymysql
import pytest
from pymysql.constants.COMMAND import COM_QUERY

from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.recovery.node_record import RECORD_FILE, decode_record

pytestmark = pytest.mark.cluster

TABLE = "CREATE OR REPLACE TABLE demo.abandoned (id INT PRIMARY KEY, v INT) SELECT 1 id, 1 v"
READ = "SELECT * FROM demo.abandoned"
WAITING = "SELECT id FROM information_schema.processlist WHERE state LIKE '%metadata lock'"
ALTERING = "SELECT id FROM information_schema.processlist WHERE info LIKE 'ALTER TABLE abandoned%'"


def _send(client: Client, sql: str) -> Client:
    client._execute_command(COM_QUERY, sql)
    return client


async def test_cancelled_ddl_is_not_executed_and_leaves_no_ddl_marker(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable([TABLE])
    leader = await cluster.wait_writable()
    record = cluster.node(leader).data_dir / RECORD_FILE
    with await cluster.admin(leader) as holder:
        holder.begin()
        holder.query(READ)
        clients = [_send(cluster.clients.connect(n), "ALTER TABLE abandoned DROP v") for n in cluster.numbers]
        await cluster.wait_row_count(leader, WAITING, len(clients))
        await cluster.wait_row_count(leader, ALTERING, len(clients))
        assert decode_record(record.read_bytes()).intent
        for client in clients:
            client._force_close()
        # When one ALTER ends, the next stops waiting for a moment, and would run if the holder left then.
        await cluster.wait_row_count(leader, ALTERING, 0)
    await until(lambda: not decode_record(record.read_bytes()).intent, "the intent mark to go")
    assert await cluster.query(leader, READ) == ((1, 1),)


async def test_read_on_a_follower_times_out_when_its_client_half_closes(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    home, away = cluster.followers(await cluster.wait_writable())
    async with standalone_proxy(cluster) as proxy:
        local, *choosing = clients = [*map(cluster.clients.connect, (home, away)), proxy.connect()]
        for client in choosing:
            client.query(f"SET wolfscale_node = '{cluster.node(home).name}'")
        with await cluster.admin(home) as holder:
            holder.query("LOCK TABLES demo.abandoned WRITE")
            for client in clients:
                _send(client, READ)
            await cluster.wait_row_count(home, WAITING, len(clients))
            local._force_close()
            for client in choosing:
                socket.socket.shutdown(client._sock, socket.SHUT_WR)
            await cluster.wait_row_count(home, WAITING, 0)
        for client in choosing:
            with pytest.raises(pymysql.OperationalError) as failure:
                client._read_query_result()
            client._force_close()
            assert failure.value.args[0] == Errno.LOCK_WAIT_TIMEOUT
