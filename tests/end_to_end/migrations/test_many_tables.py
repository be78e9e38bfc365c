"""Many clients create tables, and the leader dies: its successor has little to apply, and it is repaired."""

import threading
from collections import Counter

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.slowing import stop_for
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.seeds import CHAOS
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.cluster import Part
from wolfscale.proxy.cluster.standing_marks import FEW_STATEMENTS
from wolfscale.replication.capture.throttler import MAX_UNCHECKPOINTED

pytestmark = pytest.mark.cluster

CLIENTS_A_NODE = 3
MAX_LAG = MAX_UNCHECKPOINTED + 3 * CLIENTS_A_NODE * FEW_STATEMENTS
"""A client waits only when it needs a new DDL marker, so each may first use up the one that it has."""
DEFINITIONS = 3 * MAX_LAG
UNKNOWN_OUTCOME, LOST_CONNECTION = 1180, frozenset({2003, 2006, 2013})


class Definitions:
    """Clients that make tables anew, and what they were told."""

    def __init__(self, cluster: ClusterUnderTest) -> None:
        self._cluster = cluster
        self.stop = threading.Event()
        self.done = 0
        self.errors: Counter[str] = Counter()

    def run(self, node: int, table: str) -> None:
        while not self.stop.is_set():
            try:
                with self._cluster.clients.connect(node) as connection, connection.cursor() as cursor:
                    while not self.stop.is_set():
                        cursor.execute(f"CREATE OR REPLACE TABLE demo.{table} (id INT PRIMARY KEY, v INT)")
                        self.done += 1
            except pymysql.err.MySQLError as error:
                if error.args[0] not in LOST_CONNECTION:
                    self.errors[str(error)] += 1
                self.stop.wait(0.05)

    async def wait_more(self, count: int) -> None:
        wanted = self.done + count
        await until(lambda: self.done >= wanted, lambda: f"more DDL; {self.errors}", seconds=3 * TIMEOUT)


async def slow_down(cluster, number, stop):
    """Let a node run a third of the time, like one on a weaker machine than the others."""
    while not stop.is_set():
        pids = cluster.process_ids(number)
        for _ in range(30):
            await stop_for(pids, 0.02)
            await trio.sleep(0.01)


@pytest.mark.parametrize("returns_slower", [False, True] if CHAOS else [False])
async def test_successor_is_there_soon_whatever_clients_define(
    cluster: ClusterUnderTest, returns_slower
) -> None:
    definitions = Definitions(cluster)
    leader = await cluster.wait_writable()
    async with trio.open_nursery() as nursery:
        for node in cluster.numbers:
            for client in range(CLIENTS_A_NODE):
                nursery.start_soon(trio.to_thread.run_sync, definitions.run, node, f"made_{node}_{client}")
        try:
            await definitions.wait_more(DEFINITIONS)
            lags = [(await cluster.status_of(node)).applied.lag_groups for node in cluster.followers(leader)]
            cluster.kill(leader, Part.BOTH)
            await cluster.wait_successor(leader)
            await definitions.wait_more(MAX_UNCHECKPOINTED)
            cluster.launch(leader)
            if returns_slower:
                nursery.start_soon(slow_down, cluster, leader, definitions.stop)
            await cluster.wait_serving()
        finally:
            definitions.stop.set()
    assert min(lags) <= MAX_LAG
    assert all(str(UNKNOWN_OUTCOME) in error for error in definitions.errors), definitions.errors
    await assert_identical(cluster)
