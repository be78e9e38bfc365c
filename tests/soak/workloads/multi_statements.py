"""These workloads send their transactions in multi-statement queries, or as pipelined commands."""

import random

import pymysql

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.framing import packet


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


class Pipelines(Workload):
    """A transaction stores a row, and counts it up by a batch of statements that are sent together."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS pipelined",
        "CREATE DATABASE pipelined",
        "CREATE TABLE pipelined.counts (token INT PRIMARY KEY, n INT NOT NULL)",
    )
    DATABASE = "pipelined"
    CAPABILITIES = int(Capability.MULTI_STATEMENTS)
    RISKS = Risks(failover={1180})
    """With autocommit, a commit that names no connection may be one of the batch's after a deadlock."""
    STATEMENTS = 20

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()

    def step(self, client: Client, chance: random.Random) -> None:
        with self._ledger.writing() as token, client.cursor() as cursor:
            cursor.execute(chance.choice(("BEGIN", "SET autocommit = 0")))
            cursor.execute(f"INSERT INTO counts VALUES ({token}, 0)")
            # Faults must find batches under way.
            count = f"UPDATE counts SET n = n + 1 + SLEEP(0.005) WHERE token = {token}"
            if chance.random() < 0.3:
                cursor.execute("; ".join([count] * self.STATEMENTS))
                while cursor.nextset():
                    pass
            else:
                _pipeline(client, count, self.STATEMENTS)
            cursor.execute("COMMIT")

    async def check(self, leader: int) -> None:
        rows = await self.rows_on(leader, "SELECT token, n FROM counts")
        self._ledger.check((token,) for token, _ in rows)
        assert not (wrong := [row for row in rows if row[1] != self.STATEMENTS]), (
            f"not run once each: {wrong}"
        )


def _pipeline(client: Client, sql: str, times: int) -> None:
    """Send a statement several times, read all responses, and raise the first error."""
    client._execute_command(pymysql.constants.COMMAND.COM_QUERY, sql)
    client._write_bytes(packet(b"\x03" + sql.encode(), 0) * (times - 1))
    errors = []
    while times and client.open:
        times, client._next_seq_id = times - 1, 1
        try:
            client._read_query_result()
        except pymysql.MySQLError as error:
            errors.append(error)
    if errors:
        raise errors[0]
