"""Workers poll a queue beside a batch job, and handle in a transaction what the poll has shown."""

import random
import threading
import time

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

PRODUCERS = 4
BATCH_SECONDS = 8.0
"""A batch logs half a megabyte, so the job rests for this long on average."""
RUSH_STEPS = 40
"""A client takes at most so many steps without a pause, however long a batch needs."""
LOGIN_SECONDS = 10.0


class Pollers(Workload):
    """A transaction finds each row that its session has polled.

    A small commit that shares a group commit with a batch reaches the followers before the leader's MariaDB
    shows it. So all clients hurry while a batch runs, and do little otherwise.
    """

    SCHEMA = (
        "DROP DATABASE IF EXISTS queues",
        "CREATE DATABASE queues",
        "USE queues",
        *(
            f"CREATE TABLE {name} (id INT AUTO_INCREMENT PRIMARY KEY)"
            for name in ("jobs", "outbox", "archive")
        ),
        "CREATE TABLE orders (id INT PRIMARY KEY, n INT, noise VARBINARY(240))",
        "INSERT INTO orders SELECT seq, 0, RANDOM_BYTES(240) FROM seq_1_to_1000",
    )
    DATABASE = "queues"
    CLIENTS = 3 + PRODUCERS
    PAUSE_SECONDS = 1.5
    RISKS = Risks(conflicts=True, failover={1180})
    """The producers use autocommit, and the batch names no key."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._parts = (self._batch, self._load, self._archive, *[self._produce] * PRODUCERS)
        self._batch_begins = threading.Condition()
        self._is_batch_running = False
        self._next_batch_at = 0.0
        self._newest = {"jobs": 0, "outbox": 0}
        self._handled = 0

    def summary(self) -> str:
        return f"pollers {self._handled}"

    def _use(self, client: Client, number: int, place: int, chance: random.Random) -> None:
        part, end = self._parts[place], time.monotonic() + LOGIN_SECONDS
        if part == self._archive:
            rows(client, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
        while self._goes_on() and time.monotonic() < end:
            for _ in range(RUSH_STEPS):
                part(client, chance)
                self._steps[place] += 1
                if not self._is_batch_running:
                    break
                time.sleep(0.01 * chance.random())
            with self._batch_begins:
                self._batch_begins.wait(2 * self.PAUSE_SECONDS * chance.random())

    def _batch(self, client: Client, chance: random.Random) -> None:
        if time.monotonic() < self._next_batch_at:
            return
        with self._batch_begins:
            self._is_batch_running = True
            self._batch_begins.notify_all()
        try:
            rows(client, "UPDATE orders SET n = n + 1")
        finally:
            self._is_batch_running = False
            self._next_batch_at = time.monotonic() + 2 * BATCH_SECONDS * chance.random()

    def _produce(self, client: Client, chance: random.Random) -> None:
        rows(client, f"INSERT INTO {chance.choice(list(self._newest))} VALUES ()")

    def _load(self, client: Client, chance: random.Random) -> None:
        self._handle(client, "jobs", "SELECT id FROM jobs")

    def _archive(self, client: Client, chance: random.Random) -> None:
        self._handle(client, "outbox", "INSERT INTO archive SELECT id FROM outbox", "DELETE FROM outbox")

    def _handle(self, client: Client, queue: str, *statements: str) -> None:
        ids = [key for (key,) in rows(client, f"SELECT id FROM {queue} WHERE id > {self._newest[queue]}")]
        if not ids:
            return
        # No row is handled twice, since a transaction that has lost its client may still delete it.
        self._newest[queue] = max(ids)
        with client.cursor() as cursor:
            cursor.execute("BEGIN")
            counts = [cursor.execute(f"{sql} WHERE id IN %s", (ids,)) for sql in statements]
            cursor.execute("COMMIT")
        self._handled += 1
        assert set(counts) == {len(ids)}, (
            f"a poll has shown {ids}, and then {statements} found {counts} of these rows"
        )
