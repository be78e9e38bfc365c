"""This workload sends its transactions in multi-statement queries."""

import random

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from wolfscale.mysql.constants import Capability


class MultiStatements(Workload):
    """A transaction stores an order with two items, in queries that begin and end at any statement."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS several",
        "CREATE DATABASE several",
        "USE several",
        "CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, token INT NOT NULL)",
        "CREATE TABLE items (parent INT, token INT, n INT, KEY (token))",
    )
    DATABASE = "several"
    CAPABILITIES = int(Capability.MULTI_STATEMENTS)
    CLIENTS = 2
    RISKS = Risks(failover={1213})
    """The other client may take an id before the replay."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()
        self._shown: set[tuple[int, int]] = set()

    def step(self, client: Client, chance: random.Random) -> None:
        with self._ledger.writing() as token, client.cursor() as cursor:
            queries, shown = [chance.choice(("BEGIN", "SET autocommit = 0"))], []
            for sql in (
                f"SELECT n FROM items WHERE token = {token}",
                f"INSERT INTO orders (token) VALUES ({token})",
                f"INSERT INTO items VALUES (LAST_INSERT_ID(), {token}, 1)",
                f"SELECT parent, token FROM items WHERE token = {token}",
                f"INSERT INTO items VALUES (LAST_INSERT_ID(), {token}, 2)",
                "COMMIT",
            ):
                queries.append(f"{queries.pop()}; {sql}" if chance.random() < 0.7 else sql)
            for query in queries:
                # Faults must find transactions open.
                self.stopping.wait(self.PAUSE_SECONDS * chance.random())
                cursor.execute(query)
                shown += cursor.fetchall()
                while cursor.nextset():
                    shown += cursor.fetchall()
        assert len(shown) == 1, shown
        self._shown.update(shown)

    async def check(self, leader: int) -> None:
        orders = await self.rows_on(leader, "SELECT id, token FROM orders ORDER BY id")
        self._ledger.check((token,) for _, token in orders)
        assert not (moved := self._shown.difference(orders)), f"stored under another id: {moved}"
        items = await self.rows_on(leader, "SELECT parent, token, n FROM items ORDER BY parent, n")
        assert items == tuple((*order, n) for order in orders for n in (1, 2)), "an order is not whole"
