"""The statement of a client that leaves ends as it does on a plain MariaDB."""

import contextlib
import functools
import itertools
import socket
from collections.abc import AsyncIterator

import pytest
import trio

from tests.support.proxy.compressed_client import CompressedClient
from tests.support.proxy.logins import offered
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient
from tests.support.waiting import until
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.framing import packet
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.session import departure

pytestmark = pytest.mark.mariadb

READS, LOCKS, WRITES = "SELECT * FROM {t}", "LOCK TABLES {t} WRITE", "UPDATE {t} SET v = 2"
DROP, UPDATE = "ALTER TABLE {t} DROP v", "UPDATE {t} SET v = 3"
IN_STEPS = "ALTER TABLE {t} ADD u CHAR(36) DEFAULT UUID()"
_numbers = itertools.count()


async def _until_running(server: Connection, table: str, *, count: int, ms: int = 100) -> None:
    # The list may lack the text of a statement that another session is listing at the same moment.
    unknown = "" if count else " OR (INFO IS NULL AND COMMAND IN ('Query', 'Busy'))"
    running = f"(INFO LIKE '%{table}%'{unknown}) AND USER = 'app' AND TIME_MS >= {ms}"
    sql = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {running}"

    async def so_many_run() -> bool:
        return len((await server.query(sql)).rows) == count

    await until(so_many_run, every=0.1)


async def _until_empty(proxy: Cluster) -> None:
    await until(lambda: not proxy.listener.statistics.sessions)
    assert not proxy.listener.statistics.sessions_failed


@contextlib.asynccontextmanager
async def _client(
    port: int, *, compressed: bool = False
) -> AsyncIterator[tuple[RawClient, trio.SocketStream]]:
    """Yield a client and its stream, which is closed without COM_QUIT."""
    capabilities = MODERN_CLIENT | (Capability.COMPRESS if compressed else 0)
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        connection = await Connection.connect(
            user="app", password=PASSWORD, database="demo", stream=stream, capabilities=capabilities
        )
        yield (CompressedClient if compressed else RawClient)(connection), stream


@contextlib.asynccontextmanager
async def _held(servers: Pair, hold: str) -> AsyncIterator[tuple[Connection, str]]:
    """Yield a connection to the primary that holds a lock, and the new table that it concerns."""
    table = f"left_{next(_numbers):03}"
    async with await servers.primary.connect(database="demo") as holder:
        for sql in ("CREATE TABLE {t} (id INT PRIMARY KEY, v INT) SELECT 1 id, 1 v", "BEGIN", hold):
            await holder.query(sql.format(t=table))
        yield holder, table


async def _outcome(servers: Pair, port: int, hold: str, sql: str, way: str) -> object:
    """Leave during a wait for a lock, and return the last packet that was read and the table's rows."""
    heard = None
    async with _held(servers, hold) as (holder, table):
        async with _client(port, compressed="compressed" in way) as (client, stream):
            if "relayed" in way:
                await client.query("SET lock_wait_timeout = 0")
                await client.query(sql.format(t=table))
                await client.query("SET lock_wait_timeout = 600")
            if "begin" in way:
                await client.query("BEGIN")
            await client.send(b"\3" + sql.format(t=table).encode())
            await _until_running(holder, table, count=1)
            if "quit" in way:
                await client.send(b"\1")
            if "half" in way:
                await stream.send_eof()
                heard = (await client.read_response(Command.QUERY))[-1][:3]
        if hold == WRITES or "quit" in way:
            await _until_running(holder, table, count=1, ms=2200)
            await holder.query("BEGIN")
        await _until_running(holder, table, count=0)
        await holder.query("BEGIN")
        return heard, (await holder.query(READS.format(t=table))).rows


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_waiting_statement_of_a_client_that_leaves_ends_as_on_mariadb(
    servers: Pair, leads: bool
) -> None:
    cases = [
        *((READS, DROP, way) for way in ("close", "half", "quit", "compressed", "compressed quit")),
        *((LOCKS, UPDATE, f"relayed {way}") for way in ("close", "half", "quit", "begin", "begin half")),
        (READS, IN_STEPS, "close"),
        (READS, f"SELECT 1; {DROP}", "close"),
        (WRITES, UPDATE, "close"),
        ("DO GET_LOCK('{t}', 0)", "SELECT GET_LOCK('{t}', 600)", "half"),
    ]
    plain, proxied = {}, {}

    async def run(outcomes: dict, port: int, case: tuple[str, str, str]) -> None:
        with trio.fail_after(120):
            outcomes[case] = await _outcome(servers, port, *case)

    async with cluster(servers, leads=leads) as proxy:
        async with trio.open_nursery() as nursery:
            for case in cases:
                nursery.start_soon(run, plain, servers.primary.port, case)
                nursery.start_soon(run, proxied, proxy.address[1], case)
        await _until_empty(proxy)
    assert proxied == plain
    assert not proxy.interrupted


@pytest.mark.parametrize("notifies", [False, True])
async def test_ddl_of_a_tls_client_that_leaves_is_not_executed(servers: Pair, notifies: bool) -> None:
    async with cluster(servers, tls=offered()) as proxy, _held(servers, READS) as (holder, table):
        client = await proxy.run(functools.partial(proxy.connect, ssl={"check_hostname": False}))
        client._execute_command(Command.QUERY, DROP.format(t=table))
        await _until_running(holder, table, count=1)
        if notifies:
            client._sock.setblocking(False)
            with contextlib.suppress(OSError):
                client._sock.unwrap()
        client._force_close()
        await _until_empty(proxy)
        await _until_running(holder, table, count=0)


async def test_commands_that_a_tls_client_sends_before_it_leaves_are_executed(servers: Pair) -> None:
    async with cluster(servers, tls=offered()) as proxy, _held(servers, READS) as (holder, table):
        client = await proxy.run(functools.partial(proxy.connect, ssl={"check_hostname": False}))
        client._execute_command(Command.QUERY, DROP.format(t=table))
        await _until_running(holder, table, count=1)
        client._sock.sendall(packet(f"\3INSERT INTO {table} VALUES (2)".encode(), 0))
        client._sock.shutdown(socket.SHUT_WR)
        await _until_running(holder, table, count=1, ms=1200)
        await holder.query("COMMIT")
        await _until_empty(proxy)
        client._force_close()
        assert await holder.value(f"SELECT COUNT(*) FROM {table}") == "2"


async def test_write_sent_just_before_the_close_is_executed(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(departure, "WAITING_SECONDS", 60)  # an overloaded machine logs in slowly
    async with cluster(servers) as proxy, _held(servers, "COMMIT") as (holder, table):
        async with _client(proxy.address[1]) as (client, _):
            await client.send(b"\3" + UPDATE.format(t=table).encode())
        await _until_empty(proxy)
        assert await holder.value(f"SELECT v FROM {table}") == "3"


async def test_write_that_waits_for_a_leader_is_given_up(servers: Pair) -> None:
    limits = SessionLimits(leader_seconds=600)
    async with cluster(servers, limits=limits) as proxy, _held(servers, "COMMIT") as (holder, table):
        async with _client(proxy.address[1]) as (client, _):
            proxy.change(writable=False)
            await client.send(b"\3" + UPDATE.format(t=table).encode())
        await _until_empty(proxy)
        assert await holder.value(f"SELECT v FROM {table}") == "1"


async def test_alter_in_steps_that_has_its_lock_is_finished(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(departure, "RUNNING_SECONDS", 0)
    async with cluster(servers) as proxy, _held(servers, "COMMIT") as (holder, table):
        await holder.query(f"INSERT INTO {table} SELECT seq, 1 FROM seq_2_to_10")
        async with _client(proxy.address[1]) as (client, _):
            await client.send(
                f"\3ALTER TABLE {table} ADD u TEXT DEFAULT SHA2(REPEAT(UUID(), 400000), 512)".encode()
            )
            await until(lambda: proxy.ddl_markers)
        await _until_empty(proxy)
        assert [row[0] for row in (await holder.query(f"DESCRIBE {table}")).rows] == ["id", "v", "u"]


async def test_commit_that_waits_for_its_ack_is_not_forced(servers: Pair) -> None:
    async with cluster(servers) as proxy, _held(servers, "COMMIT") as (holder, table):
        await holder.query(
            "SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, "
            "GLOBAL rpl_semi_sync_master_timeout = 600000, GLOBAL rpl_semi_sync_master_enabled = 1"
        )
        try:
            async with _client(proxy.address[1]) as (client, _):
                await client.send(b"\3" + UPDATE.format(t=table).encode())
                await _until_running(holder, table, count=1)
            await _until_running(holder, table, count=1, ms=2200)
            assert await holder.value(f"SELECT v FROM {table}") == "1"
        finally:
            servers.primary.execute("SET GLOBAL rpl_semi_sync_master_enabled = 0")
        await _until_empty(proxy)
        assert await holder.value(f"SELECT v FROM {table}") == "3"
