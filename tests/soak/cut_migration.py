"""A migration of the crash-point test is under way when all machines lose power."""

import random
import time

import pymysql
import trio

from tests.faults.crash_migrations import MIGRATIONS
from tests.faults.crash_oracle import creation_of, describe_difference, plain_states, read_state
from tests.soak.excuses import NOT_RUN, Attempt, Risks
from tests.soak.workloads.base import Stage, in_thread
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT

DATABASE = "interrupted"


class CutMigration:
    """Its client repeats nothing, so the database stays as the recovery has left it until the round ends."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self._stage = stage
        self._name = chance.choice(sorted(MIGRATIONS))
        statements = MIGRATIONS[self._name]
        self._statements = statements[: chance.randint(len(statements) // 3, len(statements))]
        self._entrance = chance.choice(stage.cluster.shape.entrances)
        self._acknowledged = self._sent = 0

    async def prepare(self) -> None:
        """Make the database anew; no fault is under way."""
        await self._stage.cluster.on_writable([f"DROP DATABASE IF EXISTS {DATABASE}", *creation_of(DATABASE)])

    async def run(self, at_last_statement: trio.Event) -> None:
        """Run the migration up to a random statement, and set the event as that is sent, or at an error."""
        clients, began = self._stage.cluster.clients, time.time()
        try:
            with await in_thread(
                lambda: clients.connect(self._entrance, database=DATABASE, read_timeout=int(3 * TIMEOUT))
            ) as client:
                for statement in self._statements:
                    self._stage.timeline.note(DATABASE, statement)
                    self._sent += 1
                    if self._sent == len(self._statements):
                        at_last_statement.set()
                    await in_thread(rows, client, statement)
                    self._acknowledged += 1
        except pymysql.MySQLError as error:
            attempt = Attempt(began=began, ended=time.time(), node=self._entrance)
            self._stage.availability.on_error(DATABASE, error.args, attempt, Risks())
            if error.args[0] in NOT_RUN:
                self._sent = self._acknowledged
        at_last_statement.set()

    async def check(self, leader: int) -> None:
        """Compare the leader with a plain MariaDB, with or without the statement that was in flight."""
        cluster = self._stage.cluster
        found = await in_thread(read_state, cluster.access(cluster.node(leader).data_dir), DATABASE)
        allowed = (await in_thread(plain_states))[self._name][self._acknowledged : self._sent + 1]
        assert found in allowed, (
            f"after {self._acknowledged} acknowledged statements of the migration {self._name}, "
            f"the cluster and a plain MariaDB differ:{describe_difference(found, allowed[0])}"
        )
