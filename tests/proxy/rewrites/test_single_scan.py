"""A statement passes the lexer once, however many rewrites look at it."""

import functools

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster
from wolfscale.mysql import lexer
from wolfscale.mysql.client import Connection

pytestmark = pytest.mark.mariadb
WORDS = "connection_id processlist wolfscale_id found_rows @@sql_mode PROCEDURE GRANT"
"""Each of these makes a rewrite look at the statement, and in a string none changes it."""


async def test_statement_that_every_rewrite_looks_at_is_scanned_once(servers: Pair, monkeypatch) -> None:
    sql, scanned = f"SELECT '{WORDS}'", []

    @functools.lru_cache(**lexer._shared_scan.cache_parameters())
    def scan(text, mode):
        scanned.append(text)
        return lexer._scan(text, mode)

    async with cluster(servers, leads=True) as proxy:
        host, port = proxy.address
        async with await Connection.connect(user="app", password=PASSWORD, host=host, port=port) as client:
            monkeypatch.setattr(lexer, "_shared_scan", scan)
            assert (await client.query(sql)).value == WORDS
    # Its digest and its structure are other texts, which a process scans once for all such statements.
    assert [text for text in scanned if WORDS in text] == [sql]
    assert scan.cache_info().hits >= 5
