"""A reload changes a running node or proxy, and its open sessions, without an error for any client."""

import itertools
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.proxy import reads_at, rows, standalone_proxy
from tests.support.forked_nodes import run_command
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.demo.accounts import ACCOUNT

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 2}}
SCHEMA = [
    "CREATE OR REPLACE TABLE demo.reloaded (id INT PRIMARY KEY, n INT NOT NULL)",
    "INSERT INTO demo.reloaded SELECT seq, 0 FROM demo.seq_1_to_20",
    "CREATE OR REPLACE USER reports IDENTIFIED BY 'secret'",
    "GRANT SELECT ON demo.* TO reports",
]
INCREMENT = "UPDATE reloaded SET n = n + 1 WHERE id = 1"
CHANGES = (
    {"consistency": "leader", "write_wait_ms": 20_000},
    {"user_consistency": {ACCOUNT: "strong"}, "max_staleness_seconds": 30, "server_connections": 1},
    {"users_without_fallback": [ACCOUNT], "max_lag": 1000, "read_wait_ms": 0},
    {"user_consistency": {ACCOUNT: "leader"}, "local_transaction_reads": False},
    {"consistency": "session", "max_staleness_seconds": 10, "server_connections": 0},
    {},
)
run = trio.to_thread.run_sync


async def reload(cluster, number, /, **sections):
    node = cluster.node(number)
    cluster.plan.write_node(replace(node, settings=sections))
    code, output, errors = await run_command("reload", "--config", str(node.config_path))
    return code, output.decode() + errors


@pytest.fixture
def roles(cluster):
    """Yield the leader and a follower, and restore every node's configuration afterwards."""
    trio.run(cluster.on_writable, SCHEMA)
    trio.run(cluster.wait_level)
    leader = trio.run(cluster.wait_writable)
    yield leader, cluster.followers(leader)[0]
    for number in cluster.numbers:
        assert trio.run(reload, cluster, number)[0] == 0


def level(client):
    return rows(client, "SELECT @@wolfscale_consistency")[0][0]


async def test_reloads_under_load_cost_no_client_an_error(cluster, roles):
    stop, rounds = threading.Event(), dict.fromkeys(range(2, 8), 0)

    def work(row, number):
        read = f"SELECT n FROM reloaded WHERE id = {row}"
        with cluster.clients.connect(number) as client:
            for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                for sql in ("START TRANSACTION READ ONLY", read, read, "COMMIT", "BEGIN", read):
                    assert rows(client, sql) in ([], [(n,)])
                rows(client, f"UPDATE reloaded SET n = n + 1 WHERE id = {row}")
                rows(client, "COMMIT")
                assert rows(client, read) == [(n + 1,)]
                cluster.clients.connect(number).close()
                rounds[row] += 1

    def have_worked(before):
        assert not any(each.done() and each.result() for each in clients)
        return all(rounds[row] > count + 1 for row, count in before.items())

    processes = [cluster.process_ids(number) for number in cluster.numbers]
    with ThreadPoolExecutor(len(rounds)) as threads:
        clients = [threads.submit(work, *pair) for pair in zip(rounds, itertools.cycle(cluster.numbers))]
        try:
            for keys, number in itertools.product(CHANGES, cluster.numbers):
                tuning = {"flow_control_lag_ms": 3000 + len(keys), "verify_percent": len(keys)}
                code, output = await reload(cluster, number, proxy=keys, cluster=tuning)
                assert code == 0, output
                assert f"node node-{number} has applied" in output
                await until(lambda before=dict(rounds): have_worked(before))
        finally:
            stop.set()
    assert [each.result() for each in clients] == [None] * len(rounds)
    assert [cluster.process_ids(number) for number in cluster.numbers] == processes


async def test_open_session_takes_its_users_level_after_its_transaction(cluster, roles):
    _, follower = roles
    connect = cluster.clients.connect
    with (
        connect(follower, user="reports") as reports,
        connect(follower) as other,
        connect(follower, user="reports") as chooser,
    ):
        rows(chooser, "SET wolfscale_consistency = 'session'")
        rows(reports, "START TRANSACTION READ ONLY")
        before = rows(reports, "SELECT n FROM reloaded")
        rows(other, INCREMENT)
        assert (await reload(cluster, follower, proxy={"user_consistency": {"reports": "leader"}}))[0] == 0
        assert rows(reports, "SELECT n FROM reloaded") == before
        rows(reports, "COMMIT")
        assert [level(client) for client in (reports, other, chooser)] == ["leader", "cluster", "session"]
        assert [reads_at(client) for client in (reports, other)] == ["leader", "this node"]
        rows(chooser, "SET wolfscale_consistency = DEFAULT")
        assert level(chooser) == "leader"


@pytest.mark.parametrize("start", [None, "START TRANSACTION READ ONLY"])
async def test_read_without_fallback_waits_for_its_replica_and_then_fails(cluster, roles, start):
    leader, follower = roles
    keys = {"users_without_fallback": ["reports"], "read_wait_ms": 0}
    read = "SELECT n FROM reloaded WHERE id = 1"
    assert (await reload(cluster, follower, proxy=keys | {"write_wait_ms": 1000}))[0] == 0
    with (
        ThreadPoolExecutor() as threads,
        cluster.clients.connect(follower, user="reports") as reports,
        cluster.clients.connect(follower) as other,
        closing(await cluster.admin(follower)) as admin,
    ):
        rows(admin, "BEGIN")
        rows(admin, "SELECT n FROM demo.reloaded FOR UPDATE")
        if start:
            rows(reports, start)
        rows(other, INCREMENT)
        assert rows(other, read) == [(1,)]
        with pytest.raises(pymysql.MySQLError, match=r"1290.*users_without_fallback"):
            await run(rows, reports, read)
        assert (await reload(cluster, follower, proxy=keys | {"write_wait_ms": 600_000}))[0] == 0
        waiting = threads.submit(rows, reports, read)
        await until(lambda: is_waiting(cluster, follower))
        rows(admin, "ROLLBACK")
        assert waiting.result(TIMEOUT) == [(1,)]
    with cluster.clients.connect(leader, user="reports") as reports:
        assert (await reload(cluster, leader, proxy=keys))[0] == 0
        assert rows(reports, read) == [(1,)]


def is_waiting(cluster, number):
    with cluster.clients.connect(number, user="reports") as client:
        return "to catch up" in str(rows(client, "SHOW PROCESSLIST"))


async def test_read_without_fallback_outlasts_the_restart_of_its_replica(cluster, roles):
    leader, follower = roles
    keys = {"users_without_fallback": ["reports"], "write_wait_ms": 600_000}
    sessions = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'reports'"
    await until_equal(partial(cluster.query, leader, sessions), ((0,),))
    assert (await reload(cluster, follower, proxy=keys))[0] == 0
    with cluster.clients.connect(follower, user="reports") as reports:
        assert rows(reports, "SELECT n FROM reloaded WHERE id = 1") == [(0,)]
        await cluster.kill_server(follower)
        assert await run(rows, reports, "SELECT n FROM reloaded WHERE id = 1") == [(0,)]
        assert await cluster.query(leader, sessions) == ((0,),)


async def test_sighup_to_all_processes_reloads_and_a_wrong_file_changes_nothing(cluster, roles):
    _, follower = roles
    node, status = cluster.node(follower), await cluster.status_of(follower)
    processes = set(cluster.process_ids(follower)) - set(cluster.mariadb_process_ids(follower))
    assert status.process.process_id in processes
    with cluster.clients.connect(follower) as client:
        cluster.plan.write_node(replace(node, settings={"proxy": {"consistency": "node"}}))
        for process in processes:
            os.kill(process, signal.SIGHUP)
        await until(lambda: level(client) == "node")
        code, output = await reload(cluster, follower, proxy={"consistency": "strong", "max_lag": -1})
        assert (code, level(client)) == (2, "node")
        assert "proxy.max_lag: must be at least 0" in output
        code, output = await reload(cluster, follower, proxy={"workers": 3, "require_tls": True})
        assert (code, level(client)) == (0, "cluster")
        assert "needs a restart for proxy.workers" in output
    with pytest.raises(pymysql.MySQLError, match="3159"):
        cluster.clients.connect(follower, ssl_disabled=True)


async def test_higher_priority_moves_the_leadership(cluster, roles):
    _, follower = roles
    assert (await reload(cluster, follower, node={"priority": 9}))[0] == 0

    async def leads():
        return await cluster.wait_writable() == follower

    await until(leads, every=0.5)


async def test_standalone_proxy_reloads(cluster, roles):
    async with standalone_proxy(cluster) as proxy:
        with proxy.connect() as client:
            assert level(client) == "cluster"
            with proxy.config_path.open("a") as file:
                file.write(f'user_consistency = {{ {ACCOUNT} = "leader" }}\n')
            code, output, _ = await run_command("reload", "--config", str(proxy.config_path))
            assert (code, reads_at(client)) == (0, "leader")
            assert b"has applied proxy.user_consistency" in output
    assert (await run_command("reload", "--config", str(proxy.config_path)))[0] == 3
