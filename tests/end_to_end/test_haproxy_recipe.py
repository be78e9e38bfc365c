"""HAProxy with the manual's configuration prefers followers, and hides changes of leader and restarts."""

import csv
import re
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pymysql
import pytest
import sqlalchemy
import trio

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import StandaloneProxy, rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.paths import ROOT
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.demo.plan import LOOPBACK

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"proxy_protocol_networks": [LOOPBACK]}}
run = trio.to_thread.run_sync


@dataclass(frozen=True, kw_only=True)
class Balancer:
    """A running HAProxy takes clients at `front`, and commands at `admin`."""

    front: StandaloneProxy
    admin: tuple[str, int]

    def command(self, text: str) -> list[str]:
        with socket.create_connection(self.admin, TIMEOUT) as connection, connection.makefile() as response:
            connection.sendall(f"{text}\n".encode())
            return response.readlines()

    def column(self, backend: str, name: str) -> dict[int, str]:
        """Return a column of the statistics for each node's number."""
        return {
            int(row["svname"][2:]): row[name]
            for row in csv.DictReader(self.command("show stat"))
            if row["# pxname"] == backend and row["svname"].startswith("db")
        }

    async def wait_up(self, *numbers: int) -> None:
        """Wait until just these nodes get the new clients of the backend `preferred`."""

        async def up() -> dict[int, str]:
            states = await run(self.column, "preferred", "status")
            return {number: state for number, state in states.items() if state.startswith("UP")}

        # A state such as "UP 1/3" is about to change.
        await until_equal(up, dict.fromkeys(numbers, "UP"), every=0.1)

    async def used(self, backend: str) -> set[int]:
        """Return the nodes on which a backend has sessions."""
        return {number for number, count in (await run(self.column, backend, "scur")).items() if int(count)}


@contextmanager
def haproxy(cluster: ClusterUnderTest, directory: Path) -> Iterator[Balancer]:
    """Run the manual's configuration, with only its addresses replaced."""
    manual = (ROOT / "docs/connecting.md").read_text(encoding="utf-8")
    [recipe] = re.findall(r"    listen wolfscale\n(?:    .*\n|\n)+", manual)
    for node in cluster.plan.nodes:
        recipe = recipe.replace(
            f"db{node.number}:3307", f"{LOOPBACK}:{node.mysql_port} port {node.http_port}"
        )
    config, log = directory / "haproxy.cfg", directory / "haproxy.log"
    with (
        socket.create_server((LOOPBACK, 0)) as front,
        socket.create_server((LOOPBACK, 0)) as admin,
        log.open("w") as output,
    ):
        config.write_text(
            f"global\n maxconn 50\n stats socket fd@{admin.fileno()} level admin\n"
            # A machine that stalls must not fail a check.
            f"defaults\n timeout check {TIMEOUT:.0f}s\n" + recipe.replace("*:3306", f"fd@{front.fileno()}")
        )
        command = ["/usr/sbin/haproxy", "-db", "-f", config]
        with subprocess.Popen(command, pass_fds=[front.fileno(), admin.fileno()], stderr=output) as process:
            try:
                yield Balancer(front=StandaloneProxy(front.getsockname()[1], log), admin=admin.getsockname())
            finally:
                process.kill()
                print(log.read_text())


async def test_sessions_go_to_followers_and_outlive_lag_and_changes_of_leader(
    cluster: ClusterUnderTest, tmp_path: Path
) -> None:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.balanced (id SERIAL)"])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    successor, other = cluster.followers(leader)
    with haproxy(cluster, tmp_path) as balancer, ExitStack() as stack:
        await balancer.wait_up(successor, other)
        clients = [stack.enter_context(client) for client in await balancer.front.clients(4)]
        assert await balancer.used("preferred") == {successor, other}

        async def write_once_up(*numbers: int) -> None:
            await balancer.wait_up(*numbers)
            for client in clients:
                await run(rows, client, "INSERT INTO balanced () VALUES ()")

        with await cluster.admin(successor) as one, await cluster.admin(other) as another:
            for admin in (one, another):
                admin.query("LOCK TABLES demo.balanced READ")
            await cluster.on_writable(["INSERT INTO demo.balanced () VALUES ()"])
            await balancer.wait_up(leader)
        await write_once_up(successor, other)
        for old, new in ((leader, successor), (successor, leader)):
            await Http(cluster).done(old, "/cluster/leader", {"to": cluster.node(new).name})
            await write_once_up(old, other)
        cluster.kill(leader)
        await cluster.wait_successor(leader)
        await write_once_up(successor, other)
        assert await run(
            rows, clients[0], "SELECT /* wolfscale_consistency = strong */ COUNT(*) FROM balanced"
        ) == [(17,)]
    cluster.launch(leader)
    await cluster.wait_level()


async def test_leader_gets_clients_when_haproxy_has_no_follower(
    cluster: ClusterUnderTest, tmp_path: Path
) -> None:
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    with haproxy(cluster, tmp_path) as balancer:
        for number in cluster.followers(leader):
            for backend in ("wolfscale", "preferred"):
                await run(balancer.command, f"disable server {backend}/db{number}")
        await balancer.wait_up()
        with await run(balancer.front.connect):
            assert await balancer.used("wolfscale") == {leader}


async def test_rolling_restart_fails_no_request(cluster: ClusterUnderTest, tmp_path: Path) -> None:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.hits (id SERIAL)"])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    insert, read = "INSERT INTO hits () VALUES ()", "SELECT MAX(id) FROM hits"
    done, errors, ended = Counter[int](), [], threading.Event()

    def work(execute: Callable[[str], object]) -> None:
        for sql in (insert, read, insert):
            time.sleep(0.03)  # the application's own work, so that a stop falls into a request
            execute(sql)

    def connecting() -> None:
        with balancer.front.connect() as client:
            client.ping(reconnect=False)
            work(lambda sql: rows(client, sql))

    def pooled(level: str) -> Callable[[], None]:
        engine = sqlalchemy.create_engine(
            "mysql+pymysql://", creator=balancer.front.connect, pool_pre_ping=True, isolation_level=level
        )
        stack.callback(engine.dispose)

        def request() -> None:
            with engine.begin() as connection:
                work(connection.exec_driver_sql)

        return request

    def repeat(index: int, request: Callable[[], None]) -> None:
        while not ended.is_set():
            try:
                request()
                done[index] += 1
            except (pymysql.MySQLError, sqlalchemy.exc.DBAPIError) as error:
                errors.append((index, error))

    async def restart(number: int) -> None:
        assert await cluster.terminate(number) == 0
        cluster.launch(number)
        await cluster.wait_serving()
        await balancer.wait_up(*cluster.followers(await cluster.wait_writable()))
        assert not errors

    with haproxy(cluster, tmp_path) as balancer, ExitStack() as stack:
        # A node knows a load balancer from its second check, and a server that is down needs two to be up.
        for number in cluster.followers(leader):
            await run(balancer.command, f"set server preferred/db{number} health down")
        await balancer.wait_up(*cluster.followers(leader))
        requests = 2 * [connecting, pooled("AUTOCOMMIT"), pooled("REPEATABLE READ")]
        async with trio.open_nursery() as nursery:
            try:
                for index, request in enumerate(requests):
                    nursery.start_soon(run, repeat, index, request)
                await until(lambda: len(done) == len(requests))
                for number in (*cluster.followers(leader), leader):
                    await restart(number)
                # This leader has been a follower, so it has pooled sessions of its own.
                await restart(await cluster.wait_writable())
            finally:
                ended.set()
    assert not errors
    count = await cluster.query(await cluster.wait_writable(), "SELECT COUNT(*) FROM demo.hits")
    assert count == ((2 * done.total(),),)
