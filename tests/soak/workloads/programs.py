"""These workloads call a procedure, run batch jobs, read their results through a view, and log visits."""

import random

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Ledger, Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

KEPT_BATCHES = 3


class Calls(Workload):
    """A procedure commits a row, whose trigger counts it, and returns the count."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS programs",
        "CREATE DATABASE programs",
        "USE programs",
        "CREATE TABLE calls (id INT AUTO_INCREMENT PRIMARY KEY, token INT NOT NULL)",
        "CREATE TABLE counted (id INT PRIMARY KEY, n INT NOT NULL) SELECT 1 AS id, 0 AS n",
        "CREATE DEFINER = app TRIGGER counts AFTER INSERT ON calls FOR EACH ROW UPDATE counted SET n = n + 1",
        "CREATE DEFINER = app PROCEDURE book(given INT) BEGIN INSERT INTO calls (token) VALUES (given); "
        "SELECT COUNT(*) FROM calls WHERE token = given; END",
    )
    DATABASE = "programs"
    CLIENTS = 2
    PAUSE_SECONDS = 0.6
    RISKS = Risks(failover={1180, 1317, 1927, 2013})
    """A CALL is not looked up in the log. After any DDL it is not known to be stateless, and the leader may
    then die before the proxy has read the user variables. A loss after its result set ends the session."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self.ledger = Ledger()

    def step(self, client: Client, chance: random.Random) -> None:
        with self.ledger.writing() as token:
            assert rows(client, f"CALL book({token})") == [(1,)], token

    async def check(self, leader: int) -> None:
        self.ledger.check(tokens := await self.rows_on(leader, "SELECT token FROM calls"))
        assert await self.rows_on(leader, "SELECT n FROM counted") == ((len(tokens),),)


class Batches(Workload):
    """A job inserts and updates a thousand rows in a transaction, and purges older ones by a cascade."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS jobs",
        "CREATE DATABASE jobs",
        "USE jobs",
        "CREATE TABLE done (token INT NOT NULL)",
        "CREATE TABLE batches (id INT PRIMARY KEY, total INT NOT NULL)",
        "CREATE TABLE items (batch INT, n INT, amount INT NOT NULL, noise VARBINARY(60), "
        "PRIMARY KEY (batch, n), FOREIGN KEY (batch) REFERENCES batches (id) ON DELETE CASCADE)",
        "CREATE DEFINER = app VIEW sums AS SELECT batch, SUM(amount) AS total FROM items GROUP BY batch",
    )
    DATABASE = "jobs"
    PAUSE_SECONDS = 2.0
    IS_HEAVY = True

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()

    def step(self, client: Client, chance: random.Random) -> None:
        count = chance.randint(100, 1500)
        with self._ledger.writing() as batch:
            for sql in (
                "BEGIN",
                f"INSERT INTO batches VALUES ({batch}, {count + count // 5})",
                f"INSERT INTO items SELECT {batch}, seq, 1, UNHEX(SHA2(UUID(), 384)) FROM seq_1_to_{count}",
                f"UPDATE items SET amount = 2 WHERE batch = {batch} AND n % 5 = 0",
                f"DELETE FROM batches WHERE id <= {batch - KEPT_BATCHES}",
                f"INSERT INTO done VALUES ({batch})",
                "COMMIT",
            ):
                rows(client, sql)

    async def check(self, leader: int) -> None:
        self._ledger.check(await self.rows_on(leader, "SELECT token FROM done"))


class Reports(Workload):
    """A report reads a table and a view in one transaction, and must see each batch whole or not at all."""

    DATABASE = "jobs"
    CLIENTS = 2
    PAUSE_SECONDS = 0.6
    RISKS = Risks(failover={1213}, lost_reader={1213})
    """A replayed read may find newer rows."""

    def step(self, client: Client, chance: random.Random) -> None:
        rows(client, chance.choice(("BEGIN", "START TRANSACTION READ ONLY")))
        declared = rows(client, "SELECT id, total FROM batches ORDER BY id")
        summed = rows(client, "SELECT batch, total FROM sums ORDER BY batch")
        rows(client, "COMMIT")
        assert declared == summed, f"one transaction saw {declared} and {summed}"


class Visits(Workload):
    """Rows go into an Aria table without a key, where a copy can lack or repeat one without any error."""

    SCHEMA = ("CREATE TABLE IF NOT EXISTS demo.visits (page INT) ENGINE=Aria",)
    PAUSE_SECONDS = 1.0
    RISKS = Risks(failover={1180, 1317})
    """No rollback undoes a change of an Aria table."""

    def step(self, client: Client, chance: random.Random) -> None:
        rows(client, f"INSERT INTO visits VALUES ({chance.randrange(10)})")
