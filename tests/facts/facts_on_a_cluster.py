"""Three real nodes with proxies, asked through PyMySQL, an independent client. Everything here blocks."""

from collections.abc import Sequence
from typing import Any

import pymysql
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT
from wolfscale.demo.accounts import PASSWORD


class FactCluster:
    """One test's view of `nodes`; `mighty` is an account with GRANT ALL, which nobody's read_only stops."""

    def __init__(self, nodes: ClusterUnderTest) -> None:
        self.nodes = nodes
        self.numbers = nodes.numbers
        self._clients: list[Client] = []
        if not self.on_server(self.leader(), "SELECT 1 FROM mysql.global_priv WHERE user = 'mighty'"):
            grant = f"GRANT ALL ON *.* TO mighty@'%' IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION"
            self.on_server(self.leader(), grant)
        self.settle()

    def leader(self) -> int:
        return trio.run(self.nodes.wait_writable)

    def followers(self) -> list[int]:
        return self.nodes.followers(self.leader())

    def follower(self) -> int:
        return self.followers()[0]

    def settle(self) -> None:
        """Wait until all nodes serve and have applied the same."""
        trio.run(self.nodes.wait_level)

    def client(self, number: int, **options: Any) -> Client:
        """A client of a node's proxy; closed after the test."""
        self._clients.append(self.nodes.clients.connect(number, read_timeout=int(TIMEOUT), **options))
        return self._clients[-1]

    def close_clients(self) -> None:
        while self._clients:
            self._clients.pop()._force_close()

    def on_server(self, number: int, *statements: str) -> tuple[tuple[Any, ...], ...]:
        """Run statements on a node's own MariaDB, past the proxy; the rows of the last."""
        return trio.run(self.nodes.run_on, number, statements)[-1]

    def on_all_servers(self, *statements: str) -> list[tuple[tuple[Any, ...], ...]]:
        """The same on each, once all are level."""
        self.settle()
        return [self.on_server(number, *statements) for number in self.numbers]

    def same_everywhere(self, *statements: str) -> tuple[tuple[Any, ...], ...]:
        """The rows, which all servers agree about."""
        first, *others = self.on_all_servers(*statements)
        assert all(other == first for other in others), (first, others)
        return first


def error_of(connection: Client, sql: str) -> tuple[int, str]:
    """The error that a statement gets; (0, "") when it is executed."""
    try:
        rows(connection, sql)
    except pymysql.err.MySQLError as error:
        return error.args[0], str(error.args[1])
    return 0, ""


def run_all(connection: Client, statements: Sequence[str]) -> None:
    for statement in statements:
        rows(connection, statement)
