"""A client that stalls in the middle of a command loses its session and its locks, as on a plain MariaDB."""

import contextlib
import itertools
import socket
from collections.abc import AsyncIterator

import pytest
import trio

from tests.support.proxy.compressed_client import CompressedClient
from tests.support.proxy.logins import offered
from tests.support.proxy.pair import PASSWORD, Pair, cluster, rows
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient, execution
from tests.support.waiting import until
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Capability, Command
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.framing import header
from wolfscale.proxy.session import reaper

pytestmark = pytest.mark.mariadb

LARGE = "SELECT v FROM noise"
"""These 12 MB fit into no buffer, with or without compression."""
LOAD = "LOAD DATA LOCAL INFILE 'file' INTO TABLE {name} (id)"
_numbers = itertools.count()


@pytest.fixture(autouse=True)
def _quick_reaper(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reaper, "POLL_SECONDS", 0.1)


@pytest.fixture(autouse=True, scope="module")
def _noise(servers: Pair) -> None:
    servers.change(
        "USE demo",
        "CREATE TABLE noise (id INT PRIMARY KEY, v BLOB)",
        "INSERT INTO noise SELECT seq, RANDOM_BYTES(1000) FROM seq_1_to_12000",
    )


@contextlib.asynccontextmanager
async def _client(
    servers: Pair, port: int, *settings: str, compressed: bool = False
) -> AsyncIterator[tuple[RawClient, str]]:
    """Yield a client that holds a named lock, and the name of that lock and of a new table."""
    name = f"stalled_{next(_numbers)}"
    await trio.to_thread.run_sync(servers.change, f"CREATE TABLE demo.{name} (id INT PRIMARY KEY)")
    capabilities = MODERN_CLIENT | Capability.LOCAL_FILES | (Capability.COMPRESS if compressed else 0)
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        connection = await Connection.connect(
            user="app", password=PASSWORD, database="demo", stream=stream, capabilities=capabilities
        )
        client = (CompressedClient if compressed else RawClient)(connection)
        for sql in (f"DO GET_LOCK('{name}', 0)", *settings):
            assert (await client.query(sql.format(name=name)))[-1][0] != 0xFF
        yield client, name


async def _until_unlocked(servers: Pair, name: str) -> None:
    async with await servers.primary.connect(database="demo") as other:
        assert await other.value(f"SELECT GET_LOCK('{name}', 50)") == "1"
        await other.query(f"ALTER TABLE {name} WAIT 50 ADD v INT")
        assert await other.value(f"SELECT COUNT(*) FROM {name}") == "0"


async def _stop_reading(servers: Pair, port: int, way: str) -> None:
    settings = ["SET @@net_write_timeout = 1", "SELECT COUNT(*) FROM noise"]
    if "transaction" in way:
        settings += ["SET autocommit = 0", "SELECT * FROM {name}"]
    if "written" in way:
        settings += ["INSERT INTO {name} VALUES (1)"]
    if "scoped" in way:
        settings += ["SET STATEMENT net_write_timeout = 3600 FOR SELECT COUNT(*) FROM noise"]
    async with _client(servers, port, *settings, compressed="compressed" in way) as (client, name):
        if "prepared" in way:
            command = execution(await client.prepare(LARGE), [])
        else:
            command = b"\3" + ("DO 0; " * ("several" in way) + LARGE).encode()
        if "relayed" in way:
            await client.query("SET net_write_timeout = 3600")
            await client.command(command)
            await client.query("SET net_write_timeout = 1")
        await client.send(command)
        await _until_unlocked(servers, name)
        with pytest.raises(ConnectionLost):
            await client.read_response(command[0])


async def _stop_sending(servers: Pair, port: int, way: str) -> None:
    timeout = "net_read_timeout = 1" if "file" in way else "wait_timeout = 2"
    settings = ("BEGIN", "INSERT INTO {name} VALUES (1)", f"SET {timeout}")
    async with _client(servers, port, *settings, compressed="compressed" in way) as (client, name):
        if "file" in way:
            await client.send(b"\3" + LOAD.format(name=name).encode())
            assert await client.packets.read() == b"\xfbfile"
            await client.packets.write(b"2\n")
        else:
            length = {"short": 100, "collected": 4 << 20, "streamed": MAX_PACKET_PAYLOAD}[way]
            begun = f"\3INSERT INTO {name} VALUES (2)".encode().ljust(length // 2)
            await client.packets.send_raw(header(length, 0) + begun)
        with pytest.raises(ConnectionLost):
            await client.packets.read()
        await _until_unlocked(servers, name)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_client_that_stalls_loses_its_session_and_its_locks(servers: Pair, leads: bool) -> None:
    reading = (
        *("task", "relayed", "prepared", "relayed prepared", "compressed", "several", "scoped"),
        *("transaction", "relayed transaction written", "compressed transaction written"),
    )
    sending = ("file", "compressed file", "short", "collected", "streamed")
    async with cluster(servers, leads=leads) as proxy:
        with trio.fail_after(120):
            async with trio.open_nursery() as nursery:
                for port in (servers.primary.port, proxy.address[1]):
                    for way in reading:
                        nursery.start_soon(_stop_reading, servers, port, way)
                    for way in sending:
                        nursery.start_soon(_stop_sending, servers, port, way)
        await until(lambda: not proxy.listener.statistics.sessions)
        assert not proxy.listener.statistics.sessions_failed


async def test_tls_client_that_stops_reading_loses_its_session(servers: Pair) -> None:
    async with cluster(servers, tls=offered()) as proxy:
        client = await proxy.run(lambda: proxy.connect(ssl={"check_hostname": False}))
        await proxy.run(rows, client, "SET net_write_timeout = 1")
        client._execute_command(Command.QUERY, LARGE)
        await until(lambda: not proxy.listener.statistics.sessions)
        client._force_close()


async def _read_slowly(servers: Pair, port: int, way: str) -> None:
    """Take longer than the session's timeout for a response: in short pauses, or in one that is allowed."""
    sql, pauses = LARGE, dict.fromkeys(range(0, 12_000, 2000), 0.6)
    if "scoped" in way:
        sql, pauses = f"SET STATEMENT net_write_timeout = 600 FOR {LARGE}", {0: 3.6}
    elif "several" in way:
        sql, pauses = f"SET net_write_timeout = 60 * 10; {LARGE}", {0: 3.6}
    settings = ("SET net_write_timeout = 3", "BEGIN")
    async with _client(servers, port, *settings, compressed="compressed" in way) as (client, _):
        await client.send(b"\3" + sql.encode())
        count = 0
        while count < 12_000:
            if pause := pauses.pop(count, 0):
                await trio.sleep(pause)
            count += len(await client.packets.read()) > 1000


async def _send_slowly(servers: Pair, port: int) -> None:
    """Take longer than the session's timeout for one packet of a file."""
    async with _client(servers, port, "SET net_read_timeout = 3") as (client, name):
        await client.send(b"\3" + LOAD.format(name=name).encode())
        await client.packets.read()
        await client.packets.send_raw(header(14, 2))
        for number in range(7):
            await client.packets.send_raw(b"%d\n" % number)
            await trio.sleep(0.5)
        await client.packets.write(b"", sequence=3)
        assert (await client.packets.read())[:2] == b"\0\7"


async def test_slow_client_keeps_its_session(servers: Pair) -> None:
    async with cluster(servers) as proxy, trio.open_nursery() as nursery:
        for port in (servers.primary.port, proxy.address[1]):
            nursery.start_soon(_send_slowly, servers, port)
            for way in ("plain", "compressed", "scoped", "several"):
                nursery.start_soon(_read_slowly, servers, port, way)
