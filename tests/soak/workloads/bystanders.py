"""A bystander reads a table that nothing changes, and is not harmed by the work on other tables."""

import random
from contextlib import closing
from functools import partial

import trio

from tests.soak.excuses import Risks
from tests.soak.workloads.base import Stage, Workload, in_thread
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows, status
from tests.support.waiting import until
from wolfscale.demo.conditions import writable_node

PAGES = 20
PAGE = "SELECT id FROM pages WHERE id = 1"
REPORT = "SELECT id, REPEAT('x', 16000) FROM pages"
"""A proxy cannot hold back so long a result, to run the query again."""
BRAKED = "UPDATE brake SET n = n + 1"
"""A follower on which that row is locked applies nothing from here on."""
HEAVY_WORK = {
    "LOCK TABLES": ["LOCK TABLES heavy WRITE", "INSERT INTO heavy () VALUES ()"],
    "a migration": [
        "ALTER TABLE heavy ADD INDEX by_n (n)",
        "DROP INDEX by_n ON heavy",
        "OPTIMIZE TABLE heavy",
    ],
    "a commit of over 4 MiB": [
        "INSERT INTO heavy (noise) SELECT REPEAT('x', 60000) FROM seq_1_to_72",
        "TRUNCATE heavy",
    ],
}
HOLDS, READS_A_HOLD = 3, 20
"""A starved node may leave any one read to the leader, or miss which tables an entry changes."""


class Bystanders(Workload):
    """Each node has a reader."""

    SCHEMA = (
        "DROP DATABASE IF EXISTS site",
        "CREATE DATABASE site",
        "USE site",
        f"CREATE TABLE pages (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_{PAGES}",
        "CREATE TABLE heavy (id INT AUTO_INCREMENT PRIMARY KEY, n INT, noise BLOB)",
        "CREATE TABLE brake (id INT PRIMARY KEY, n INT) SELECT 1 AS id, 0 AS n",
    )
    DATABASE = "site"
    PAUSE_SECONDS = 1.0
    RISKS = Risks(lost_reader={1213, 2013})
    """A client that has a part of a result loses its connection."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self._cluster, self._shape = stage.cluster, stage.cluster.shape
        self.CLIENTS = len(self._shape.entrances)
        super().__init__(stage, chance)
        self._connect = partial(stage.cluster.clients.connect, database=self.DATABASE)

    def step(self, client: Client, chance: random.Random) -> None:
        _visit(client, reports=chance.random() < 0.3)

    async def check_beside_heavy_work(self) -> None:
        """Check that a follower serves the bystander itself while it cannot apply each kind of work.

        Such a read has not waited for the work. No other workload may run: their account statements
        rightly hold all reads, and their reads would be counted as the bystander's.
        """
        for name, statements in HEAVY_WORK.items():
            for _ in range(HOLDS):
                leader = writable_node(await self._cluster.wait_at_rest())
                voters = [n for n in self._shape.servers if n not in (leader, self._shape.learner)]
                follower = self._chance.choice(voters)
                self.stage.timeline.tell(self.name, f"node-{follower} is kept from applying {name}")
                if await self._gets_response_beside(statements, leader, follower):
                    break
            else:
                self.stage.timeline.problem(f"a read of another table waits for {name} on node-{follower}")

    async def _gets_response_beside(self, statements: list[str], leader: int, follower: int) -> bool:
        cluster, is_local = self._cluster, partial(in_thread, self._is_local, follower)
        with closing(await cluster.admin(follower)) as brake, await in_thread(self._connect, leader) as job:
            await until(is_local, f"node-{follower} to answer a read")
            for sql in ("BEGIN", "SELECT n FROM site.brake FOR UPDATE"):
                await in_thread(rows, brake, sql)
            await cluster.run_on(leader, [BRAKED], self.DATABASE)
            for sql in statements:
                # Only a proxy announces a lock, but it would make the other work wait for the follower.
                if statements[0].startswith("LOCK"):
                    await in_thread(rows, job, sql)
                else:
                    await cluster.run_on(leader, [sql], self.DATABASE)
            for _ in range(READS_A_HOLD):
                if has_response := await is_local():
                    break
                await trio.sleep(0.1)
            for number in self._shape.entrances:
                with await in_thread(self._connect, number) as client:
                    await in_thread(partial(_visit, client, reports=True))
            return has_response

    def _is_local(self, number: int) -> bool:
        with self._connect(number) as client:
            before = status(client, "local_statements")
            _visit(client, reports=False)
            return status(client, "local_statements") != before

    def _entrance(self, place: int, chance: random.Random) -> int:
        return self._shape.entrances[place]


def _visit(client: Client, *, reports: bool) -> None:
    assert rows(client, PAGE) == [(1,)]
    if reports:
        rows(client, "START TRANSACTION READ ONLY")
        assert len(rows(client, REPORT)) == PAGES
        assert rows(client, PAGE) == [(1,)]
        rows(client, "COMMIT")
