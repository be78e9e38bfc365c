"""The nodes close an import's databases, show it, and run its follower; its state is written by hand."""

import os
import signal
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import pymysql
import pytest
import trio
from msgspec.structs import replace
from pymysql.constants import CLIENT

from tests.support.cluster.clients import Client, Clients
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.prepared import execute
from tests.support.waiting import TIMEOUT, until
from wolfscale.cluster.identity import find_secret, peer_dialer
from wolfscale.config import load
from wolfscale.demo.plan import LOOPBACK
from wolfscale.importing.keys import import_account
from wolfscale.importing.node.target import ClusterTarget, open_target
from wolfscale.importing.records import CREATE_TABLE, TABLE, Copying, Phase, Plan, storing
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError

pytestmark = pytest.mark.cluster

PLAN = Plan(id="1", phase=Phase.COPYING, address="old.invalid:3306", databases=("shop", "blog"), sealed=b"")
SUPERUSER = {"user": "boss", "password": "boss"}
WRITE = "UPDATE shop.t SET n = n + 1"
SET_UP = [
    "CREATE DATABASE shop",
    "CREATE TABLE shop.t (id INT PRIMARY KEY, n INT) SELECT 1 AS id, 0 AS n",
    "CREATE TABLE demo.open (note LONGTEXT, id INT AUTO_INCREMENT PRIMARY KEY)",
    f"CREATE PROCEDURE shop.p() {WRITE}",
    "GRANT ALL ON *.* TO boss@'%' IDENTIFIED BY 'boss' WITH GRANT OPTION",
]
REFUSED = [
    WRITE,
    "CALL shop.p()",
    "CREATE DATABASE blog",
    "DROP DATABASE shop",
    "LOAD DATA LOCAL INFILE '/dev/null' INTO TABLE shop.t",
    f"SELECT 1; {WRITE}",
    "EXECUTE IMMEDIATE CONCAT('DELETE FROM sh', 'op.t')",
]


def assert_refused(client: Client, sql: str) -> None:
    with pytest.raises(pymysql.OperationalError, match=r"1290.*is being imported"):
        rows(client, sql)


def assert_closed(client: Client) -> None:
    for sql in REFUSED:
        assert_refused(client, sql)
    rows(client, "INSERT INTO demo.open (note) VALUES ('shop.t')")
    rows(client, "USE shop")
    rows(client, "BEGIN")
    before = rows(client, "SELECT n FROM t")
    assert_refused(client, "DELETE FROM t")
    assert rows(client, "SELECT n FROM t FOR UPDATE") == before
    rows(client, "COMMIT")
    rows(client, "GRANT SELECT ON shop.* TO boss@'%'")
    rows(client, "USE demo")


def follows_source(pid: int) -> bool:
    with suppress(OSError):
        return b"importing.process" in Path(f"/proc/{pid}/cmdline").read_bytes()
    return False


async def followers_of_source(cluster: ClusterUnderTest, count: int, *, but: int = 0) -> list[int]:
    """Wait until so many processes of the nodes follow the source, and return their ids."""
    found: list[int] = []

    def are_so_many() -> bool:
        pids = (pid for number in cluster.numbers for pid in cluster.process_ids(number))
        found[:] = [pid for pid in pids if pid != but and follows_source(pid)]
        return len(found) == count

    await until(are_so_many, lambda: f"{found} follow the source, not {count} processes")
    return found


async def test_import_closes_its_databases_everywhere_until_it_is_finished(cluster: ClusterUnderTest) -> None:
    config = load(cluster.node(1).config_path)
    secret = find_secret(config)
    addresses = [cluster.node(number).peer_address for number in cluster.numbers]
    await cluster.on_writable(SET_UP)
    await cluster.wait_level()
    async with open_target(peer_dialer(config, secret, "test"), addresses, import_account(secret)) as target:
        with trio.fail_after(4 * TIMEOUT):
            await _close_and_open(cluster, target)
    await cluster.on_writable([f"DROP TABLE {TABLE}"])


async def _close_and_open(cluster: ClusterUnderTest, target: ClusterTarget) -> None:
    run, http = trio.to_thread.run_sync, Http(cluster)
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    options = {"client_flag": CLIENT.MULTI_STATEMENTS, "local_infile": True, **SUPERUSER}
    clients = [await run(partial(Clients(cluster).connect, each, **options)) for each in (leader, follower)]
    for client in clients * 2:  # The relay takes a statement that it has seen before.
        await run(rows, client, WRITE)

    await target.check_closable(PLAN.databases)
    await cluster.on_writable([CREATE_TABLE, storing(PLAN), storing(Copying(at=time.time(), share=0.25))])
    await target.wait_closed(PLAN.databases)
    async with standalone_proxy(cluster) as proxy:
        with await run(partial(proxy.connect, **options)) as remote:
            for client in (remote, *clients):
                await run(assert_closed, client)
    await run(assert_refused, clients[0], f"{WRITE} WHERE '{'x' * (17 << 20)}' = ''")
    with await _connected(cluster, follower) as fresh:
        await run(assert_refused, fresh, WRITE)
        await run(rows, fresh, "INSERT INTO open (note) VALUES ('after a refusal')")
    port = cluster.node(follower).mysql_port
    async with await Connection.connect(**SUPERUSER, host=LOOPBACK, port=port, database="shop") as binary:
        with pytest.raises(ServerError, match="is being imported"):
            await execute(binary, "UPDATE t SET n = ?", [9])
        assert (await execute(binary, "SELECT n FROM t WHERE id = ?", [1])).rows[0][0] == 4
    row = {"database": "shop", "table": "t", "values": {"id": 2}}
    assert (await http.post(follower, "/write/insert", row)).problem[:2] == (403, "read_only")
    assert (await http.post(leader, "/write/ddl", {"ddl": "DROP TABLE shop.t"})).problem[0] == 403
    await http.done(follower, "/write/insert", {"database": "demo", "table": "open", "values": {"note": ""}})
    await cluster.wait_for(
        lambda found: all(one and one.importing and one.importing.copied_share for one in found.values()),
        "all nodes to show the copy",
    )

    # The leader restarts the process, and so does the next one, which knows the list before any write.
    await cluster.on_writable([storing(replace(PLAN, phase=Phase.FOLLOWING))])
    [first] = await followers_of_source(cluster, 1)
    with suppress(ProcessLookupError):
        os.kill(first, signal.SIGKILL)
    await followers_of_source(cluster, 1, but=first)
    cluster.kill_together(cluster.numbers)
    for number in cluster.numbers:
        cluster.launch(number)
    client = await _connected(cluster, follower)
    await run(assert_refused, client, WRITE)
    await followers_of_source(cluster, 1)

    await cluster.on_writable([storing(replace(PLAN, phase=Phase.FINISHED))])
    await target.wait_closed(())
    await followers_of_source(cluster, 0)
    await run(rows, client, WRITE)
    assert await run(rows, client, "SELECT n FROM shop.t") == [(5,)]
    assert (await cluster.status_of(follower)).importing is None
    for each in (client, *clients):
        each.close()
    await cluster.wait_level()


async def _connected(cluster: ClusterUnderTest, number: int) -> Client:
    def connect() -> Client | None:
        with suppress(pymysql.OperationalError):
            return Clients(cluster).connect(number, **SUPERUSER)
        return None

    return await until(lambda: trio.to_thread.run_sync(connect), f"a login at node-{number}")
