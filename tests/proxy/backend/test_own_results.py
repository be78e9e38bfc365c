"""The proxy reads the results of its own queries, however their bytes are cut."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.proxy.pair import PASSWORD, Pair
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Status
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.results import Column
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend import connection as backend
from wolfscale.proxy.backend.connection import RECEIVE_BYTES, BackendConnection

pytestmark = [
    pytest.mark.mariadb,
    pytest.mark.parametrize("capabilities", [OLD_CLIENT, MODERN_CLIENT], ids=["old", "modern"]),
    pytest.mark.parametrize("size", [1, 7, 50, RECEIVE_BYTES]),
]

RESULTS = {
    b"DO 0": [],
    b"SELECT 1 LIMIT 0": [],
    b"SELECT '', NULL, REPEAT('x', 300)": [(b"", None, b"x" * 300)],
    b"SELECT NULL UNION ALL SELECT ''": [(None,), (b"",)],
    b"SELECT 1" + b",1" * 251: [(b"1",) * 252],
    b"BEGIN NOT ATOMIC SELECT 1; SELECT 2 LIMIT 0; SELECT 3, 4; END": [(b"1",), (b"3", b"4")],
    b"SELECT seq * 1000 FROM seq_1_to_40": [(b"1000",), (b"2000",), (b"3000",)],
    b"SELECT 'last'": [(b"last",)],
}


@asynccontextmanager
async def connected(servers: Pair, capabilities: int, size: int) -> AsyncIterator[BackendConnection]:
    """Open a connection that receives at most `size` bytes at a time."""
    async with await Connection.connect(
        user="app",
        password=PASSWORD,
        host="127.0.0.1",
        port=servers.primary.port,
        database="demo",
        capabilities=capabilities,
    ) as client:
        yield BackendConnection(
            PacketStream(client.packets.stream, receive_bytes=size),
            capabilities=client.capabilities,
            status=Status.AUTOCOMMIT,
            connection_id=client.greeting.connection_id,
            term=1,
            leader=True,
            server_version=client.greeting.server_version,
        )


async def test_each_command_gets_its_own_rows_up_to_the_limit(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, capabilities: int, size: int
) -> None:
    monkeypatch.setattr(backend, "MAX_ROWS", 3)
    async with connected(servers, capabilities, size) as connection:
        assert await connection.run_all(b"\3" + sql for sql in RESULTS) == list(RESULTS.values())
        assert not connection.packets.buffered_bytes


async def test_error_after_rows_leaves_the_connection_usable(
    servers: Pair, capabilities: int, size: int
) -> None:
    columns: list[Column] = []
    async with connected(servers, capabilities, size) as connection:
        with pytest.raises(ServerError, match="out of range"):
            await connection.run((b"\3SELECT 2 - seq FROM seq_1_to_5", b"\3SELECT 0"))
        rows = await connection.run((b"\3DO 0", b"\3SELECT 1 a LIMIT 0", b"\3SELECT 2 b, 3 c"), columns)
    assert (rows, [column.name for column in columns]) == ([(b"2", b"3")], [b"a", b"b", b"c"])
