"""Long SQL of each kind takes the proxy work and memory in proportion, and delays no other session."""

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.differential.client import Client
from tests.support.growth import FACTOR, Cost, assert_linear, counted
from tests.support.long_sql import DDL, SEVERAL, STATEMENTS
from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import OLD_CLIENT
from wolfscale.mysql import lexer
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability
from wolfscale.proxy.rules.digest import MAX_DIGESTED_BYTES, MAX_WHOLE_BYTES

pytestmark = pytest.mark.mariadb

KINDS = STATEMENTS | SEVERAL | DDL
PREPARED = ("rows", "rows with ids", "conditions", "variable", "table from a query")
each_kind = pytest.mark.parametrize(
    ("kind", "binary"), [*((kind, False) for kind in KINDS), *((kind, True) for kind in PREPARED)]
)
TERMS = 25
MAX_TURN_BYTECODES = 60_000
"""These take about a millisecond; tokenizing `FACTOR * TERMS` terms takes more."""
BUFFER_BYTES = 1 << 20
"""The buffers of the connections and a few thousand tokens take this much for SQL of any length."""
MEMORY_FACTOR = 15
"""The test's client has two of these copies."""
_in_proxy = re.compile(r"wolfscale/(proxy/|mysql/(?!client|transport|framing|result|buffer|commands))").search
"""The client's code is left out, since the test also polls the servers with it."""


class LongestTurn(trio.abc.Instrument):
    """This instrument finds the most bytecodes that the loop has run without serving other sessions."""

    def __init__(self, cost: Cost) -> None:
        self.bytecodes, self._cost, self._before = 0, cost, 0

    def after_io_wait(self, timeout: float) -> None:
        self.bytecodes = max(self.bytecodes, self._cost.own_bytecodes - self._before)
        self._before = self._cost.own_bytecodes


@asynccontextmanager
async def session(servers: Pair) -> AsyncIterator[Client]:
    """Connect to a new proxy, which has no classification yet."""
    async with cluster(servers, leads=True) as proxy:
        host, port = proxy.address
        async with await Connection.connect(
            user="app",
            password=PASSWORD,
            host=host,
            port=port,
            database="demo",
            capabilities=OLD_CLIENT | Capability.MULTI_STATEMENTS,
        ) as connection:
            yield Client(connection)


async def cost_of(servers: Pair, sql: str, *, binary: bool, memory: bool = False) -> tuple[Cost, int]:
    """Return the bytecodes or the memory that SQL takes, and the bytecodes of the loop's longest turn."""
    async with session(servers) as client:
        # The proxy reads these variables back, and then substitutes ROW_COUNT() in the next statement.
        await client.run("SET @a = RAND()")
        with counted(bytecodes=not memory, memory=memory, in_file=_in_proxy) as cost:
            trio.lowlevel.add_instrument(turn := LongestTurn(cost))
            results = await client.run(sql, binary=binary)
            await client.run("DO 1")  # The proxy notes a statement's effects after its response.
            trio.lowlevel.remove_instrument(turn)
    assert not results[-1].errno, results[-1]
    return cost, turn.bytecodes


@each_kind
async def test_ten_times_the_sql_takes_ten_times_the_bytecodes(
    servers: Pair, kind: str, binary: bool
) -> None:
    small, large = (KINDS[kind].of(terms, spaces=180) for terms in (TERMS, FACTOR * TERMS))
    assert MAX_WHOLE_BYTES < len(small) < len(large) < MAX_DIGESTED_BYTES
    (of_small, _), (of_large, _) = [await cost_of(servers, sql, binary=binary) for sql in (small, large)]
    assert_linear(of_small, of_large)


@each_kind
async def test_long_sql_never_holds_the_loop(servers: Pair, kind: str, binary: bool) -> None:
    sql = KINDS[kind].of(FACTOR * TERMS, spaces=300)
    assert len(sql) > MAX_DIGESTED_BYTES
    _, turn = await cost_of(servers, sql, binary=binary)
    assert turn <= MAX_TURN_BYTECODES


@each_kind
async def test_long_sql_takes_a_small_multiple_of_its_length(
    servers: Pair, kind: str, binary: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lexer, "MAX_UNPACKED_TOKENS", 256)
    sql = KINDS[kind].of(2500)
    cost, _ = await cost_of(servers, sql, binary=binary, memory=True)
    assert cost.peak_bytes <= BUFFER_BYTES + MEMORY_FACTOR * len(sql)
