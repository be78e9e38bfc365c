"""These helpers upload through a proxy in a process of its own, and watch its memory."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.paths import ROOT
from tests.support.proxy.pair import PASSWORD
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient
from tests.support.seeds import CHAOS
from wolfscale.mysql.buffer import lenenc_int
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, Capability, ColumnType, Command
from wolfscale.mysql.framing import header
from wolfscale.mysql.prepared_commands import BULK_SEND_TYPES

FILE_CLIENT = int(
    (MODERN_CLIENT | Capability.LOCAL_FILES | Capability.MARIADB_STMT_BULK_OPERATIONS) & ~Capability.MYSQL
)
SESSIONS = 1000
MEBIBYTE = 1 << 20
LARGE_MEBIBYTES = 2048 if CHAOS else 128
"""This is a multiple of 64, and many times more than what may be in memory."""
SMALL_MEBIBYTES = 128 if CHAOS else 32
"""This is the least that has commands of several packets, of which a single one is too much for memory."""


@pytest.fixture(scope="module")
def server() -> Iterator[ScratchMariaDB]:
    arguments = (
        f"--max-connections={SESSIONS + 200}",
        "--back-log=1000",
        "--thread-stack=192K",
        "--max-allowed-packet=1G",
        "--local-infile=1",
    )
    with ScratchMariaDB(arguments=arguments) as started:
        started.execute(f"CREATE USER app@'%' IDENTIFIED BY '{PASSWORD}'", "GRANT ALL ON *.* TO app@'%'")
        started.execute("CREATE DATABASE demo")
        yield started


@contextmanager
def proxy_process(server: ScratchMariaDB, *options: str) -> Iterator[tuple[int, int]]:
    """Its process id and port."""
    command = [sys.executable, "-m", "tests.support.proxy.process", server.socket_path, *options]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            yield process.pid, int(process.stdout.readline())
        finally:
            process.kill()


class Uploader:
    """Sends commands without having them in memory, and looks at the proxy's memory all the time."""

    def __init__(self, client: RawClient, grown: Callable[[], int]) -> None:
        self.client = client
        self.most = 0
        self._grown = grown

    async def send(self, head: bytes, count: int, tail: bytes = b"", row: bytes = b"") -> None:
        """A command of this beginning, so many mebibytes of x that begin like a row, and this end."""
        left, number, chunk = len(head) + count * MEBIBYTE + len(tail), 0, row.ljust(MEBIBYTE, b"x")
        room = 0
        for part in (head, *[chunk] * count, tail):
            piece = part
            while piece:
                if not room:
                    room = min(left, MAX_PACKET_PAYLOAD)
                    await self.client.packets.send_raw(header(room, number))
                    number += 1
                await self.client.packets.send_raw(piece[:room])
                sent = min(len(piece), room)
                piece, room, left = piece[sent:], room - sent, left - sent
                self.look()

    def look(self) -> None:
        """Note how much memory has grown."""
        self.most = max(self.most, self._grown())


async def load_data(uploader: Uploader, mebibytes: int) -> None:
    """So much of a client's file, in packets of several lengths."""
    client = uploader.client
    await client.query("CREATE OR REPLACE TABLE lengths (n INT)")
    await client.send(b"\x03LOAD DATA LOCAL INFILE 'x' INTO TABLE lengths (@line) SET n = LENGTH(@line)")
    assert (await client.packets.read())[:1] == b"\xfb"
    line = b"x" * (MEBIBYTE - 1) + b"\n"
    half = min(mebibytes, 64) // 2
    for _ in range(mebibytes // (2 * half)):
        for lines, count in ((1, half), (half, 1)):
            for _ in range(count):
                await client.packets.write(line * lines)
                uploader.look()
    await client.packets.write(b"")
    assert (await client.packets.read())[:1] == b"\x00"
    [*_, row, _] = await client.query("SELECT SUM(n + 1) FROM lengths")
    assert row[1:] == str(mebibytes * MEBIBYTE).encode()


async def long_data(uploader: Uploader, mebibytes: int) -> None:
    """So much as parts of parameters, in commands of one packet and of two."""
    client = uploader.client
    statement = await client.prepare("SELECT LENGTH(?)")
    head = bytes((Command.STMT_SEND_LONG_DATA,)) + statement.to_bytes(4, "little") + b"\0\0"
    each = min(mebibytes, 512)
    for _ in range(mebibytes // each):
        for count in (8, 24) * (each // 32):
            await uploader.send(head, count)
        packets = await client.execute(statement, [b""])
        assert int.from_bytes(packets[-2][2:], "little") == each * MEBIBYTE


async def bulk(uploader: Uploader, mebibytes: int) -> None:
    """So much in executions of many rows each."""
    client, each = uploader.client, min(mebibytes, 64)
    await client.query("CREATE OR REPLACE TABLE lengths (n INT)")
    statement = await client.prepare("INSERT INTO lengths VALUES (LENGTH(?))")
    head = bytes((Command.STMT_BULK_EXECUTE,)) + statement.to_bytes(4, "little")
    head += BULK_SEND_TYPES.to_bytes(2, "little") + bytes((ColumnType.BLOB, 0))
    # An indicator and a length before each value.
    row = b"\0" + lenenc_int(MEBIBYTE - 5)
    for _ in range(mebibytes // each):
        await uploader.send(head, each, row=row)
        await client.read_response(Command.STMT_BULK_EXECUTE)
        assert client.tracker.error is None
    [*_, found, _] = await client.query("SELECT CONCAT_WS(',', COUNT(*), MIN(n), MAX(n)) FROM lengths")
    assert found[1:] == b"%d,%d,%d" % (mebibytes, MEBIBYTE - 5, MEBIBYTE - 5)
