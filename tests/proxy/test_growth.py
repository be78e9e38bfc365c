"""Long SQL of each kind takes the proxy work and memory in proportion, and delays no other session."""

import re
import threading
import traceback
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.differential.client import Client
from tests.support.growth import FACTOR, Cost, assert_linear, counted
from tests.support.long_sql import DDL, SEVERAL, STATEMENTS
from tests.support.proxy.pair import PASSWORD, Pair, cluster
from tests.support.proxy.raw_client import OLD_CLIENT
from wolfscale.mysql import lexer
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability
from wolfscale.proxy.rules.digest import MAX_DESCRIBED_BYTES, MAX_DIGESTED_BYTES, MAX_WHOLE_BYTES

pytestmark = pytest.mark.mariadb

KINDS = STATEMENTS | SEVERAL | DDL
PREPARED = ("rows", "rows with ids", "conditions", "variable", "table from a query")
each_kind = pytest.mark.parametrize(
    ("kind", "binary"), [*((kind, False) for kind in KINDS), *((kind, True) for kind in PREPARED)]
)
TERMS = 15
BUFFER_BYTES = 1 << 20
"""The buffers of the connections and a few thousand tokens take this much for SQL of any length."""
MEMORY_FACTOR = 15
"""The test's client has two of these copies."""
VARIABLE_BYTES = 1024
"""A session also keeps each variable that a SET assigns."""
_in_proxy = re.compile(r"wolfscale/(proxy/|mysql/(?!client|transport|framing|result|buffer|commands))").search
"""The client's code is left out, since the test also polls the servers with it."""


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


async def cost_of(servers: Pair, sql: str, *, binary: bool, memory: bool = False) -> Cost:
    """Return the bytecodes or the memory that SQL takes."""
    async with session(servers) as client:
        # The proxy reads this variable back, and then substitutes ROW_COUNT() in the next statement.
        await client.run("SET @a = RAND()")
        with counted(bytecodes=not memory, memory=memory, in_file=_in_proxy) as cost:
            results = await client.run(sql, binary=binary)
            await client.run("DO 1")  # The proxy notes a statement's effects after its response.
    assert not results[-1].errno, results[-1]
    return cost


@each_kind
async def test_ten_times_the_sql_takes_ten_times_the_bytecodes(
    servers: Pair, kind: str, binary: bool
) -> None:
    small, large = (KINDS[kind].of(terms, spaces=360) for terms in (TERMS, FACTOR * TERMS))
    assert MAX_WHOLE_BYTES < len(small) < len(large) < MAX_DIGESTED_BYTES
    assert_linear(*[await cost_of(servers, sql, binary=binary) for sql in (small, large)])


@each_kind
async def test_long_sql_takes_little_memory_and_is_tokenized_outside_the_loop(
    servers: Pair, kind: str, binary: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_loop, loop, scan = [], threading.get_ident(), lexer._scan

    def watched(text: str, mode: lexer.LexerMode) -> lexer.Tokens:
        if len(text) > MAX_DESCRIBED_BYTES and threading.get_ident() == loop:
            on_loop.append(traceback.format_stack(limit=4))
        return scan(text, mode)

    monkeypatch.setattr(lexer, "_scan", watched)
    monkeypatch.setattr(lexer, "MAX_UNPACKED_TOKENS", 256)
    sql = KINDS[kind].of(80_000 // len(KINDS[kind].term))
    cost = await cost_of(servers, sql, binary=binary, memory=True)
    assert not on_loop
    of_variables = VARIABLE_BYTES * sql.count("@") if kind == "variables" else 0
    assert cost.peak_bytes <= BUFFER_BYTES + MEMORY_FACTOR * len(sql) + of_variables
