"""A statement passes the lexer once, however many rewrites look at it."""

import pytest

from tests.support.proxy.pair import PASSWORD, Pair, cluster
from wolfscale.mysql import lexer
from wolfscale.mysql.client import Connection
from wolfscale.proxy.rules.classifier import Classifier

pytestmark = pytest.mark.mariadb
WORDS = "connection_id processlist wolfscale_id found_rows @@sql_mode PROCEDURE GRANT"
"""Each of these makes a rewrite look at the statement, and in a string none changes it."""


async def test_statement_that_every_rewrite_looks_at_is_scanned_once(servers: Pair) -> None:
    async with cluster(servers, leads=True) as proxy:
        host, port = proxy.address
        async with await Connection.connect(user="app", password=PASSWORD, host=host, port=port) as client:
            # The digest's own text is scanned once in a process, which an earlier test may have done.
            mode = lexer.LexerMode(server_version=lexer.version_number(client.server_version))
            Classifier().digests(mode, prepared=False).describe(b"SELECT 'a'", "")
            before = lexer._shared_scan.cache_info()
            assert (await client.query(f"SELECT '{WORDS}'")).value == WORDS
            after = lexer._shared_scan.cache_info()
    assert after.misses - before.misses == 1
    assert after.hits - before.hits >= 5
