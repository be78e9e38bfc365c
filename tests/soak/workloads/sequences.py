"""Invoices take their numbers from sequences, in the ways that MariaDB does not log."""

import random

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

_TABLES = ("referenced", "triggered")


class Sequences(Workload):
    """No number is issued twice, although no key would notice it."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS billing",
        "CREATE DATABASE billing",
        "CREATE SEQUENCE billing.up NOCACHE",
        "CREATE SEQUENCE billing.down INCREMENT -3 CACHE 7",
        "CREATE TABLE billing.referenced (id INT, line INT, number INT DEFAULT NEXTVAL(billing.up), "
        "PRIMARY KEY (id, line))",
        "CREATE TABLE billing.items (id INT KEY, FOREIGN KEY (id) REFERENCES billing.referenced (id))",
        "CREATE TABLE billing.triggered (id INT, line INT, number CHAR(20) "
        "DEFAULT (CONCAT('INV', NEXTVAL(billing.down))), PRIMARY KEY (id, line))",
        "CREATE TRIGGER billing.noting BEFORE INSERT ON billing.triggered FOR EACH ROW SET NEW.id = NEW.id",
    )
    DATABASE = "billing"
    CLIENTS = 2
    RISKS = Risks(failover={1180, 1213, 1927})
    """A statement that took a value is not replayed, and its session may have a `LASTVAL()`."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledgers = {table: Ledger() for table in _TABLES}

    def step(self, client: Client, chance: random.Random) -> None:
        table, lines = chance.choice(_TABLES), chance.choice([1, 1, 1, 60])
        with self._ledgers[table].writing() as key:
            rows(client, f"INSERT INTO {table} (id, line) SELECT {key}, seq FROM seq_1_to_{lines}")

    async def check(self, leader: int) -> None:
        for table, ledger in self._ledgers.items():
            ledger.check(await self.rows_on(leader, f"SELECT id FROM {table} WHERE line = 1"))
            # A member of the last release records its sequences only after the commit.
            if self.stage.cluster.shape.released is None:
                twice = f"SELECT number FROM {table} GROUP BY number HAVING COUNT(*) > 1"
                assert not (found := await self.rows_on(leader, twice)), f"issued twice in {table}: {found}"
