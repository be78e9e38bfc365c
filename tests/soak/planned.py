"""Planned operations must fail neither the requests behind a load balancer, nor a dump or a job."""

import os
import re
import subprocess
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pymysql
import trio

from tests.soak.cluster import SoakCluster
from tests.soak.excuses import LOGIN_WAIT_SECONDS
from tests.soak.faults import Faults
from tests.soak.injections import Harm, Period
from tests.soak.workloads.base import Stage, in_thread
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.accounts import ACCOUNT, PASSWORD
from wolfscale.demo.plan import LOOPBACK

MANUAL = Path(__file__).parents[2] / "docs" / "connecting.md"
CHECKS_SECONDS = 7.0
"""In this time HAProxy checks each node three times."""
LONG_SECONDS = 3.0
"""A snapshot of this age is long work."""
DUMP_SECONDS = 12.0
"""A switchover that does not wait has ended an open transaction by then."""
JOB_SECONDS = 8.0
"""The job goes on for so long after the dump, by when a switchover would have ended it."""
_DUMPED = (
    "CREATE OR REPLACE DATABASE dumped",
    "CREATE TABLE dumped.orders (id INT KEY) SELECT seq id, REPEAT('x', 500) note FROM dumped.seq_1_to_1000",
    "CREATE TABLE dumped.users (id INT KEY) SELECT 1 id",
)


@asynccontextmanager
async def stopped_behind_balancer(faults: Faults, number: int) -> AsyncIterator[None]:
    """Restart a node while a client connects through the manual's HAProxy for each request."""
    stage, cluster = faults.stage, faults.stage.cluster
    await cluster.on_writable(["CREATE TABLE IF NOT EXISTS demo.hits (id SERIAL)"])
    (address := cluster.plan.directory / "haproxy.sock").unlink(missing_ok=True)
    (config := address.with_suffix(".cfg")).write_text(_recipe(cluster, address))
    async with trio.open_nursery() as balancer:
        await balancer.start(trio.run_process, ["haproxy", "-q", "-db", "-f", config])
        await until(address.exists, "HAProxy to listen")
        async with trio.open_nursery() as client:
            client.start_soon(_keep_requesting, stage, address, over := trio.Event())
            await trio.sleep(CHECKS_SECONDS)
            async with faults.stopped(number):
                yield
            await cluster.wait_whole()
            await trio.sleep(CHECKS_SECONDS)
            over.set()
        balancer.cancel_scope.cancel()


def _recipe(cluster: SoakCluster, address: Path) -> str:
    """Return the manual's configuration, without the PROXY header that the other clients do not send."""
    text = re.search(r"^    listen wolfscale\n(?:    .*\n|\n)+", MANUAL.read_text(), re.MULTILINE)[0]
    nodes = map(cluster.node, cluster.shape.servers)
    servers = "".join(f" server {n.name} {LOOPBACK}:{n.mysql_port} port {n.http_port}\n" for n in nodes)
    text = re.sub(r"( +server db.*\n)+", servers, text).replace("*:3306", str(address))
    return "global\n maxconn 100\n" + re.sub(" port 8080| send-proxy-v2", "", text)


async def _keep_requesting(stage: Stage, address: Path, over: trio.Event) -> None:
    def request() -> None:
        options = {"user": ACCOUNT, "password": PASSWORD, "autocommit": True, "read_timeout": TIMEOUT}
        with pymysql.connect(unix_socket=str(address), **options) as client:
            rows(client, "INSERT INTO demo.hits VALUES ()")

    count, failures = 0, []
    while not over.is_set():
        count, began = count + 1, time.time()
        try:
            await in_thread(request)
        except pymysql.MySQLError as error:
            stage.timeline.note("balancer", str(error))
            failures.append((Period(began=began, ended=time.time()), error))
        await trio.sleep(0.1)
    stage.timeline.tell("balancer", f"{len(failures)} of {count} requests have failed")
    for period, error in failures:
        # Only a long stall lets a login or HAProxy's checks time out.
        is_late = stage.faults.stalled_seconds(period) >= min(LOGIN_WAIT_SECONDS.values())
        stage.availability.demand(is_late, "a failed request behind HAProxy", error)


@asynccontextmanager
async def switched_beside_dump(faults: Faults, leader: int) -> AsyncIterator[None]:
    """Ask for a switchover that waits, beside a job and a dump whose reader rests in place of much data."""
    stage, cluster, began = faults.stage, faults.stage.cluster, time.time()
    followers = [n for n in cluster.shape.servers if n not in (leader, cluster.shape.learner)]
    await cluster.on_writable(_DUMPED)
    command = [
        *("mariadb-dump", "--no-defaults", "--skip-ssl", f"-h{LOOPBACK}", f"-u{ACCOUNT}"),
        *(f"-P{cluster.node(followers[-1]).mysql_port}", "--single-transaction", "dumped"),
    ]
    options = {
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "env": os.environ | {"MYSQL_PWD": PASSWORD},
    }
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_run_job, stage, followers[0], job_is_due := trio.Event())
        dump = await nursery.start(partial(trio.run_process, command, check=False, **options))
        async with dump.stdout:
            text = b""
            while b"INSERT" not in text and (more := await dump.stdout.receive_some()):
                text += more
            await trio.sleep(LONG_SECONDS)
            nursery.start_soon(faults.ask_for_switchover, leader, f"node-{followers[0]}", 2 * TIMEOUT, ())
            await trio.sleep(DUMP_SECONDS)
            text += b"".join([more async for more in dump.stdout])
        await trio.sleep(JOB_SECONDS)
        job_is_due.set()
    if dump.returncode or b"INSERT INTO `users`" not in text:
        detail = f"exit code {dump.returncode}, {text[-200:]}"
        elections = stage.faults.during(Period(began=began), Harm.FROZEN)
        stage.availability.demand(elections, "a failed dump", detail)
    yield


async def _run_job(stage: Stage, number: int, is_due: trio.Event) -> None:
    """Collect rows in a temporary table and run DDL under a named lock, and store the rows when due."""
    began = time.time()

    def run_job() -> None:
        with stage.cluster.clients.connect(number) as client:
            rows(client, "SELECT GET_LOCK('job', 0)")
            rows(client, "CREATE TEMPORARY TABLE batch (id INT)")
            count = 0
            while not is_due.is_set():
                count += 1
                rows(client, f"INSERT INTO batch VALUES ({count})")
                rows(client, "CREATE OR REPLACE TABLE job (id INT KEY)")
                time.sleep(1)
            rows(client, "INSERT INTO job SELECT id FROM batch")
            assert rows(client, "SELECT COUNT(*), RELEASE_LOCK('job') FROM job") == [(count, 1)]

    try:
        await in_thread(run_job)
    except pymysql.MySQLError as error:
        elections = stage.faults.during(Period(began=began), Harm.FROZEN)
        stage.availability.demand(elections, "a failed job", error)
    finally:
        is_due.set()  # a cancelled task leaves its thread running
