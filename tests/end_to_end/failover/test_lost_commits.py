"""Leaders that die in the middle of commits: clients of other nodes are told what became of theirs.

MariaDB logs who has written a transaction from 11.5 on. Before that a marker or a tag tells.
"""

import itertools
import os
import threading
from collections import Counter

import pymysql
import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

KILLS = 200 if os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos" else 3
CLIENTS_A_NODE = 4
LOST_CONNECTION = frozenset({2003, 2006, 2013})


class Commits:
    """Clients that write rows, alone or in transactions, and remember what they are told."""

    def __init__(self, cluster: ClusterUnderTest, transaction_every: int) -> None:
        self._transaction_every = transaction_every
        self._cluster = cluster
        self._names = itertools.count(1)
        self._stop = threading.Event()
        self.told: dict[str, int] = {}
        """Names of rows, with the ids that their clients were told."""
        self.refused: set[str] = set()
        """Of which the client was told that they were not written (1213)."""
        self.errors: Counter[str] = Counter()

    def write(self, node: int) -> None:
        while not self._stop.is_set():
            try:
                connection = self._cluster.clients.connect(node)
            except pymysql.err.MySQLError:
                self._stop.wait(0.05)
                continue
            try:
                while not self._stop.is_set():
                    self._write_one(connection)
                    self._cluster.pace.rest()
            except pymysql.err.MySQLError as error:
                if error.args[0] not in LOST_CONNECTION:
                    self.errors[str(error)] += 1
            finally:
                connection._force_close()  # type: ignore[attr-defined]

    def _write_one(self, connection: Client) -> None:
        number = next(self._names)
        name = f"{threading.get_ident()}-{number}"
        with connection.cursor() as cursor:
            try:
                if number % self._transaction_every == 0:
                    cursor.execute("BEGIN")
                cursor.execute("INSERT INTO commits (name) VALUES (%s)", (name,))
                id = cursor.lastrowid
                if number % self._transaction_every == 0:
                    cursor.execute("COMMIT")
                self.told[name] = id
            except pymysql.err.OperationalError as error:
                if error.args[0] != 1213:
                    raise
                self.refused.add(name)

    async def wait_told(self, more: int) -> None:
        wanted = len(self.told) + more
        with self._cluster.pace.hurried():
            await until(lambda: len(self.told) >= wanted, lambda: f"more commits; {self.errors}")

    def stop(self) -> None:
        self._stop.set()


@pytest.mark.parametrize("transaction_every", [3, 1], ids=["autocommit", "transactions"])
async def test_clients_learn_what_became_of_their_commits(
    cluster: ClusterUnderTest, transaction_every: int
) -> None:
    await cluster.on_writable(
        ["CREATE OR REPLACE TABLE demo.commits (id INT AUTO_INCREMENT PRIMARY KEY, name CHAR(60) UNIQUE)"]
    )
    commits = Commits(cluster, transaction_every)
    async with trio.open_nursery() as nursery:
        for node in cluster.numbers:
            for _ in range(CLIENTS_A_NODE):
                nursery.start_soon(trio.to_thread.run_sync, commits.write, node)
        try:
            for _ in range(KILLS):
                await commits.wait_told(100)
                leader = await cluster.wait_writable()
                cluster.kill(leader, Part.BOTH)
                await cluster.wait_successor(leader)
                cluster.launch(leader)
                await cluster.wait_serving()
        finally:
            commits.stop()
    await cluster.wait_level()
    rows = dict(await cluster.query(1, "SELECT name, id FROM demo.commits"))
    assert {name: rows.get(name) for name, id in commits.told.items()} == commits.told
    assert not commits.refused & rows.keys()
    assert not commits.errors
