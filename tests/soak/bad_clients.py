"""One client's misbehaviour must cost the others no more than it would on a single MariaDB."""

import itertools
import re
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial

import pymysql
import trio

from tests.soak.attempts import last_attempt
from tests.soak.excuses import LOST_TWICE, Risks
from tests.soak.faults import Faults
from tests.soak.injections import Period
from tests.soak.timeline import log_events
from tests.soak.workloads.base import Stage, in_thread
from tests.support.cluster.commands import run
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import fetch_diagnosis
from wolfscale.api.errors import ApiError
from wolfscale.demo.cluster import Part
from wolfscale.mysql.error_numbers import Errno

_NOTES = (
    "CREATE OR REPLACE TABLE demo.unread (id INT KEY, note TEXT) "
    "SELECT seq id, REPEAT('x', 1000) note FROM demo.seq_1_to_300"
)
_HOLDERS = {
    "named lock": (["SELECT GET_LOCK('unread', 60)"], "SELECT GET_LOCK('unread', 0)"),
    "metadata lock": (
        ["SET autocommit = 0", "SELECT note FROM unread WHERE id = 1"],
        "ALTER TABLE unread WAIT 1 ADD IF NOT EXISTS added INT",
    ),
}
"""For each kind of lock, these statements take it, and this one needs it."""

MAX_DEATHS = 2
READ = ("SELECT SLEEP(30) AS {}",)
LEADERS_READ = ("SELECT SQL_CALC_FOUND_ROWS SLEEP(30) AS {}",)
TRANSACTION = ("BEGIN", "INSERT INTO doomed VALUES (1)", "INSERT INTO doomed SELECT SLEEP(30) AS {}")
_marks = (f"deadly_{number}_" for number in itertools.count())


@asynccontextmanager
async def stalled_readers(faults: Faults, number: int) -> AsyncIterator[None]:
    """Let clients with locks stop reading a long result, until `net_write_timeout` has freed the locks."""
    stage, cluster = faults.stage, faults.stage.cluster
    await cluster.on_writable([_NOTES])
    other = next(n for n in cluster.shape.servers if n != number)

    def stall(clients: ExitStack, statements: Sequence[str]) -> None:
        client = cluster.clients.connect(number)
        clients.callback(client._force_close)
        for sql in ("SET net_write_timeout = 3", *statements):
            rows(client, sql)
        client._execute_command(pymysql.constants.COMMAND.COM_QUERY, "SELECT x.note FROM unread x, unread y")

    def is_free(sql: str) -> bool:
        try:
            with cluster.clients.connect(other) as client:
                return rows(client, sql) != [(0,)]
        except pymysql.MySQLError as error:
            stage.availability.on_error("stalled", error.args, last_attempt(), Risks(conflicts=True))
            return False

    stage.timeline.tell("fault", f"two clients of node-{number} stop reading")
    with ExitStack() as clients:
        for statements, _ in _HOLDERS.values():
            await in_thread(stall, clients, statements)
        for lock, (_, sql) in _HOLDERS.items():
            await stage.expect(
                partial(in_thread, is_free, sql), f"a client that does not read loses its {lock}"
            )
        yield


@asynccontextmanager
async def deadly_statement(statements: Sequence[str], faults: Faults, number: int) -> AsyncIterator[None]:
    """Send these statements through a node, and kill each MariaDB on which the last one runs."""
    stage, cluster, mark = faults.stage, faults.stage.cluster, next(_marks)
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.doomed (id INT KEY)"])
    began, deaths, error = time.time(), [], None

    async def kill_servers(kills: AsyncExitStack, server: int) -> None:
        sql = f"SELECT id FROM processlist WHERE state = 'User sleep' AND INSTR(info, '{mark}')"
        while len(deaths) <= MAX_DEATHS:
            with suppress(pymysql.MySQLError, OSError):
                if await cluster.query(server, sql, "information_schema"):
                    deaths.append(server)
                    await kills.enter_async_context(faults.killed(server, Part.MARIADB))
            await trio.sleep(0.2)

    stage.timeline.tell("fault", f"a deadly statement through node-{number}: {statements[-1].format(mark)}")
    async with AsyncExitStack() as kills:
        async with trio.open_nursery() as nursery:
            for server in cluster.shape.servers:
                nursery.start_soon(kill_servers, kills, server)
            try:
                await run(cluster, number, [sql.format(mark) for sql in statements])
            except pymysql.MySQLError as caught:
                error = caught.args
            nursery.cancel_scope.cancel()
        stage.timeline.tell("fault", f"it has killed the MariaDB of {deaths}, and its client has got {error}")
        lacks_successor = stage.faults.lacks_successor(Period(began=began))
        if len(deaths) == MAX_DEATHS and _is_honest(error, may_lose_transaction=lacks_successor):
            await _check_reported(stage, number, mark, since=began)
        elif len(deaths) != 1 or not _is_of_last_resort(stage, error, since=began):
            stage.timeline.finding(f"a deadly statement has killed {deaths}, and its client has got {error}")
        yield
    await cluster.wait_whole()
    assert await cluster.on_writable(["SELECT id FROM demo.doomed"]) == [()], "a failed transaction has a row"


@asynccontextmanager
async def killed_statement(faults: Faults, number: int) -> AsyncIterator[None]:
    """Send a read through a node, and kill its connection at the socket of each server that runs it."""
    stage, cluster, mark = faults.stage, faults.stage.cluster, next(_marks)
    kills, error = [], None

    async def kill_connections(server: int) -> None:
        sql = f"SELECT id FROM processlist WHERE state = 'User sleep' AND INSTR(info, '{mark}')"
        while True:
            with suppress(pymysql.MySQLError, OSError):
                for (id,) in await cluster.query(server, sql, "information_schema"):
                    kills.append(server)
                    await cluster.query(server, f"KILL {id}")
            await trio.sleep(0.2)

    stage.timeline.tell("fault", f"a read through node-{number} is killed at its server's socket")
    async with trio.open_nursery() as nursery:
        for server in cluster.shape.servers:
            nursery.start_soon(kill_connections, server)
        try:
            await run(cluster, number, [sql.format(mark) for sql in READ])
        except pymysql.MySQLError as caught:
            error = caught.args
        nursery.cancel_scope.cancel()
    if len(kills) != 1 or error is None or error[0] != pymysql.constants.CR.CR_SERVER_LOST:
        stage.timeline.finding(f"a read was killed on {kills}, and its client has got {error}")
    yield


def _is_honest(error: Sequence | None, *, may_lose_transaction: bool) -> bool:
    numbers = [Errno.QUERY_INTERRUPTED, Errno.ERROR_DURING_COMMIT]
    numbers += [Errno.LOCK_DEADLOCK] if may_lose_transaction else []
    return error is not None and error[0] in numbers and LOST_TWICE in error[1]


def _is_of_last_resort(stage: Stage, error: Sequence | None, *, since: float) -> bool:
    """Return whether the statement was not repeated because its leader had taken a last resort."""
    is_lost = error is not None and error[0] in (Errno.LOCK_DEADLOCK, Errno.ERROR_DURING_COMMIT)
    return is_lost and bool(stage.faults.on_leader_of_last_resort(Period(began=since, ended=time.time())))


async def _check_reported(stage: Stage, number: int, mark: str, *, since: float) -> None:
    node = stage.cluster.node(number)

    def logged_digests() -> list[str]:
        lines = (line for line in log_events(node.name, node.log_path, [LOST_TWICE]) if line.at >= since)
        return [found[1] for line in lines if (found := re.search(r"\bdigest=(\w+)", line.text))]

    async def is_in_status() -> bool:
        with suppress(ApiError):
            findings = (await fetch_diagnosis(node.endpoint, timeout_seconds=TIMEOUT)).findings
            shown = " ".join(f"{each.what} {each.next_step}" for each in findings)
            # Status has only the newest few, and other statements may have lost the same two servers.
            return any(digest in shown for digest in logged_digests())
        return False

    if await stage.expect(logged_digests, f"the log of {node.name} has the digest of {mark}"):
        await stage.expect(is_in_status, f"the status of {node.name} has the digest of {mark}")
