"""SET SESSION AUTHORIZATION (MariaDB 12.0): the leader's connection becomes another account's."""

from typing import Any

import pymysql
import pytest

from tests.support.proxy.pair import Pair, cluster, rows
from wolfscale.mysql.lexer import tokenize
from wolfscale.proxy.rules import classification
from wolfscale.proxy.rules.statement import Effect, Kind, Statement

pytestmark = pytest.mark.mariadb

BECOMES = "SET SESSION AUTHORIZATION clerk@localhost"
STANDS_IN = "SET @becomes = 'another'"


async def test_session_becomes_another_account_everywhere(servers: Pair) -> None:
    servers.need((12, 0), "SET SESSION AUTHORIZATION")
    servers.primary.execute(
        "CREATE OR REPLACE USER clerk@localhost", "GRANT SELECT ON demo.* TO clerk@localhost"
    )
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                assert rows(connection, "SELECT CURRENT_USER()") == [("app@%",)]
                rows(connection, BECOMES)
                assert rows(connection, "SELECT CURRENT_USER(), DATABASE()") == [("clerk@localhost", None)]

        await proxy.run(client)


async def test_session_of_another_account_goes_on_with_the_leader_alone(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What follows it in the proxy; another SET stands in for the statement, which older servers lack."""
    classified = classification._classify_set

    def classify_set(tokens: Any, mode: Any, node_account: str, *, parses: bool) -> Statement:
        if tuple(tokens) == tokenize(STANDS_IN, mode).tokens:
            return Statement(kind=Kind.OTHER, reason="", effects=Effect.NEW_ACCOUNT, cacheable=False)
        return classified(tokens, mode, node_account, parses=parses)

    monkeypatch.setattr(classification, "_classify_set", classify_set)
    async with cluster(servers) as proxy:
        connection = await proxy.run(proxy.connect)
        read = "SELECT v FROM demo.t WHERE id = 1"
        assert await proxy.run(rows, connection, read) == [("one",)]
        local = proxy.listener.statistics.local_statements
        assert local
        await proxy.run(rows, connection, STANDS_IN)
        assert await proxy.run(rows, connection, read) == [("one",)]
        assert proxy.listener.statistics.local_statements == local
        proxy.change(term=2)
        with pytest.raises(pymysql.err.MySQLError) as ended:
            await proxy.run(rows, connection, read)
        assert ended.value.args[0] == 1927
        connection._force_close()


async def test_session_stays_who_it_is_where_the_statement_fails(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                with pytest.raises(pymysql.err.MySQLError):
                    rows(connection, "SET SESSION AUTHORIZATION nobody@nowhere")
                local = proxy.listener.statistics.local_statements
                assert rows(connection, "SELECT v FROM t WHERE id = 1") == [("one",)]
                assert proxy.listener.statistics.local_statements == local + 1

        await proxy.run(client)
