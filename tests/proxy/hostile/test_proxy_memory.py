"""What sessions cost in memory: a proxy in a process of its own, measured from outside."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from tests.support.mariadb import ScratchMariaDB
from tests.support.proxy.memory import (
    FILE_CLIENT,
    LARGE_MEBIBYTES,
    MEBIBYTE,
    SESSIONS,
    SMALL_MEBIBYTES,
    Uploader,
    bulk,
    load_data,
    long_data,
    proxy_process,
    server,
)
from tests.support.proxy.pair import PASSWORD
from tests.support.proxy.raw_client import RawClient, execution
from wolfscale.demo.processes import resident_bytes
from wolfscale.mysql.buffer import lenenc_int
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import ColumnType, Command

mariadb = server
pytestmark = pytest.mark.mariadb

AT_ONCE = 50
MAX_BYTES_EACH = 60 * 1024
MAX_COMMAND_MEBIBYTES = 512
MAX_GROWTH = 8 * MEBIBYTE
ROWS = "SELECT REPEAT('x', 1048576) FROM seq_1_to_4096 LIMIT {}"
"""A result of so many mebibytes, made as it is sent."""
SMALL = "SELECT {}"


async def client_of(port: int) -> RawClient:
    return RawClient(
        await Connection.connect(
            user="app",
            password=PASSWORD,
            host="127.0.0.1",
            port=port,
            database="demo",
            capabilities=FILE_CLIENT,
        )
    )


@asynccontextmanager
async def clients_of(port: int, count: int) -> AsyncIterator[list[RawClient]]:
    """Logged-in clients, each of which has read something."""
    clients: list[RawClient] = []
    limit = trio.CapacityLimiter(AT_ONCE)

    async def open_one() -> None:
        async with limit:
            client = await client_of(port)
            await client.query(SMALL.format(1))
            clients.append(client)

    try:
        async with trio.open_nursery() as nursery:
            for _ in range(count):
                nursery.start_soon(open_one)
        yield clients
    finally:
        for client in clients:
            await client.packets.aclose_forcefully()


async def test_idle_connections_cost_less_than_60_kib_each(mariadb: ScratchMariaDB) -> None:
    with proxy_process(mariadb) as (process, port):
        async with clients_of(port, AT_ONCE):
            before = resident_bytes(process)
            with trio.fail_after(120):
                async with clients_of(port, SESSIONS) as clients:
                    each = (resident_bytes(process) - before) / SESSIONS
                    # They are alive all the same.
                    for client in clients[::100]:
                        assert (await client.query(SMALL.format(2)))[-2][1:] == b"2"
            assert each < MAX_BYTES_EACH, f"{each / 1024:.1f} KiB each"


async def test_large_result_goes_through_in_bounded_memory_beside_small_reads(
    mariadb: ScratchMariaDB,
) -> None:
    with proxy_process(mariadb) as (process, port):
        async with clients_of(port, 3) as (greedy, modest, stuck):
            for client in (greedy, stuck):
                await client.query(ROWS.format(1))
            before = resident_bytes(process)
            # Nobody reads this one: it stands still, and what it holds is bounded.
            await stuck.send(bytes((Command.QUERY,)) + ROWS.format(2000).encode())
            await greedy.send(bytes((Command.QUERY,)) + ROWS.format(LARGE_MEBIBYTES).encode())
            received, reads, most = 0, 0, 0
            buffer_bytes = 4 * MEBIBYTE

            async def drain(scope: trio.CancelScope) -> None:
                nonlocal received
                while received < LARGE_MEBIBYTES * MEBIBYTE:
                    received += len(await greedy.packets.stream.receive_some(buffer_bytes))
                scope.cancel()

            with trio.fail_after(300):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(drain, nursery.cancel_scope)
                    while True:
                        assert (await modest.query(SMALL.format(reads)))[-2][1:] == str(reads).encode()
                        reads += 1
                        most = max(most, resident_bytes(process) - before)
            assert reads > 100
            assert most < MAX_GROWTH, f"{most / MEBIBYTE:.1f} MiB more than before"


async def _query(uploader: Uploader, mebibytes: int) -> None:
    """So much in statements as long as MariaDB takes them without much memory of its own."""
    each = min(mebibytes, MAX_COMMAND_MEBIBYTES)
    for _ in range(mebibytes // each):
        await uploader.send(b"\x03SELECT LENGTH('", each, b"')")
        assert (await uploader.client.read_response(Command.QUERY))[-2][1:] == b"%d" % (each * MEBIBYTE)


async def _execute(uploader: Uploader, mebibytes: int) -> None:
    """Likewise in executions of a prepared statement."""
    statement = await uploader.client.prepare("SELECT LENGTH(?)")
    head = execution(statement, [b""])[:-1].replace(
        bytes((ColumnType.VAR_STRING,)), bytes((ColumnType.BLOB,))
    )
    each = min(mebibytes, MAX_COMMAND_MEBIBYTES)
    for _ in range(mebibytes // each):
        await uploader.send(head + lenenc_int(each * MEBIBYTE), each)
        packets = await uploader.client.read_response(Command.STMT_EXECUTE)
        assert int.from_bytes(packets[-2][2:], "little") == each * MEBIBYTE


@pytest.mark.parametrize("upload", [load_data, _query, _execute, long_data, bulk])
async def test_large_uploads_are_taken_in_bounded_memory(
    mariadb: ScratchMariaDB, upload: Callable[[Uploader, int], Awaitable[None]]
) -> None:
    with proxy_process(mariadb) as (process, port):
        async with clients_of(port, 1) as (client,):
            before = resident_bytes(process)
            uploader = Uploader(client, lambda: resident_bytes(process) - before)
            with trio.fail_after(300):
                await upload(uploader, LARGE_MEBIBYTES if upload is load_data else SMALL_MEBIBYTES)
            assert uploader.most < MAX_GROWTH, f"{uploader.most / MEBIBYTE:.1f} MiB more than before"


def _peak_since(process: int) -> int:
    """The most memory that a process has had since `_forget_peak`, bytes."""
    status = Path(f"/proc/{process}/status").read_text(encoding="ascii")
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


def _forget_peak(process: int) -> None:
    Path(f"/proc/{process}/clear_refs").write_text("5", encoding="ascii")


CLASSIFIED_MEBIBYTES = 20


@pytest.mark.parametrize(
    ("head", "inside", "tail"),
    [
        (b"SET @a = '", b"it\\'s data;", b"'"),
        (b"EXECUTE IMMEDIATE 'SELECT LENGTH(\"", b"it''s data; ", b"\")'"),
        (b"SELECT 1; SELECT LENGTH('", b"x", b"')"),
        (b"SET @a = 5; INSERT INTO lengths VALUES (1)", b",(12345678)", b""),
        (b"CREATE OR REPLACE TABLE other (a INT) /* ", b"it's; -- ", b" */"),
    ],
    ids=["set", "immediate", "several", "rows", "comment"],
)
async def test_text_that_is_classified_whole_costs_little_more_than_twice_its_length(
    mariadb: ScratchMariaDB, head: bytes, inside: bytes, tail: bytes
) -> None:
    mariadb.execute("CREATE OR REPLACE TABLE demo.lengths (n INT)")
    text = head + inside * (CLASSIFIED_MEBIBYTES * MEBIBYTE // len(inside)) + tail
    with proxy_process(mariadb) as (process, port):
        async with clients_of(port, 1) as (client,):
            await client.query("SET @b = 5")
            before = resident_bytes(process)
            _forget_peak(process)
            with trio.fail_after(120):
                await client.command(bytes((Command.QUERY,)) + text)
            assert client.tracker.error is None
            grown = _peak_since(process) - before
            # The beginning of a long row change is read word by word.
            assert grown < 2 * len(text) + 16 * MEBIBYTE, f"{grown / len(text):.2f} times its length"
