"""What sessions get from a proxy that has lost its leader, while the term goes on."""

import socket

import pytest
import trio

from tests.support.proxy.pair import Pair, cluster
from tests.support.proxy.raw_client import raw_client
from tests.support.waiting import until
from wolfscale.mysql.results import parse_error, parse_ok
from wolfscale.proxy.cluster.limits import SessionLimits

pytestmark = pytest.mark.mariadb

TIMEOUT = 60.0
ENDLESS = SessionLimits(leader_seconds=100 * TIMEOUT, outcome_seconds=100 * TIMEOUT)


async def test_ok_that_waits_for_its_commit_becomes_an_unknown_outcome_and_the_next_write_is_refused(
    servers: Pair,
) -> None:
    async with cluster(servers, limits=ENDLESS) as proxy, raw_client(proxy) as client:
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")
        proxy.hold_commits = True
        before = servers.primary.execute("SELECT @@gtid_binlog_pos")
        await client.send(b"\x03INSERT INTO t (v) VALUES ('y')")
        with trio.fail_after(TIMEOUT):
            await until(lambda: servers.primary.execute("SELECT @@gtid_binlog_pos") != before)
            proxy.change(leader=None, writable=False, cut_off=True)
            (response,) = await client.read_response(3)
            assert parse_error(response).errno == 1180
            await client.send(b"\x03INSERT INTO t (v) VALUES ('z')")
            (response,) = await client.read_response(3)
            assert parse_error(response).errno == 1290
        proxy.hold_commits = False
        proxy.change(leader="leader", writable=True, cut_off=False)
        assert servers.primary.execute("SELECT COUNT(*) FROM demo.t WHERE v = 'z'") == ((0,),)
        await client.query("DELETE FROM t WHERE id > 3")


async def test_write_that_waited_for_the_leader_is_not_sent_on_a_connection_that_broke_meanwhile(
    servers: Pair,
) -> None:
    async with cluster(servers, limits=ENDLESS) as proxy, raw_client(proxy) as client:
        await client.query("UPDATE t SET v = 'one' WHERE id = 1")
        proxy.change(writable=False)
        await client.send(b"\x03UPDATE t SET v = 'two' WHERE id = 1")
        with trio.fail_after(TIMEOUT):
            await proxy.until_sessions(
                lambda found: [row["State"] for row in found] == ["Waiting for a leader"]
            )
            proxy.leader_streams[-1].plain_socket.shutdown(socket.SHUT_RDWR)
            proxy.change(writable=True)
            (response,) = await client.read_response(3)
        assert parse_ok(response, client.connection.capabilities).affected_rows == 1
