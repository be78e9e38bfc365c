"""Generated sequences go on where those of a plain MariaDB do, or later, after crashes and restores.

A lock keeps the leader's node from storing its marks as rows, so each fault meets the worst moment.
"""

import random
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cluster.backups import planned
from tests.support.cluster.commands import archiving, cluster_from, config_of, find, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from tests.support.waiting import until
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

CASES = 12
CHILD = "CREATE TABLE c{n} (id INT, FOREIGN KEY (id) REFERENCES t{n} (id))"
TRIGGER = "CREATE TRIGGER g{n} BEFORE INSERT ON t{n} FOR EACH ROW SET NEW.note = 1"
INSERT = "INSERT INTO t{n} (note) SELECT 0 FROM seq_1_to_{rows}"
WRITES = (
    [INSERT],
    ["BEGIN", INSERT, "COMMIT"],
    ["BEGIN", INSERT, "ROLLBACK", "INSERT INTO t{n} (number) VALUES (NEXTVAL(s{n}))"],
    ["CALL p{n}({rows})"],
)
CHANGES = (
    [],
    ["DO SETVAL(s{n}, {far})"],
    ["ALTER SEQUENCE s{n} RESTART"],
    ["ALTER SEQUENCE s{n} CACHE 3"],
    ["RENAME TABLE s{n} TO other{n}", "RENAME TABLE other{n} TO s{n}"],
    ["CREATE OR REPLACE SEQUENCE s{n} {options}"],
)


@dataclass(frozen=True, kw_only=True)
class Case:
    """A case is a sequence, and a table whose inserts advance it without a trace in the binlog."""

    n: int
    step: int
    cache: int
    cycles: bool

    def sql(self, statements: list[str], chance: random.Random) -> list[str]:
        limits = "MINVALUE -600 MAXVALUE 600 CYCLE" if self.cycles else ""
        options = f"INCREMENT {self.step} CACHE {self.cache} {limits}"
        values = {"n": self.n, "rows": chance.randint(1, 90), "far": 70 * self.step, "options": options}
        return [each.format(**values) for each in statements]

    def definitions(self, chance: random.Random) -> list[str]:
        default = chance.choice(["NEXTVAL(s{n})", "(MD5(CONCAT('INV-', NEXTVAL(s{n}))))"])
        statements = [
            "CREATE SEQUENCE s{n} {options}",
            f"CREATE TABLE t{{n}} (id INT AUTO_INCREMENT KEY, number CHAR(32) DEFAULT {default}, note INT)",
            chance.choice([CHILD, TRIGGER]),
            "CREATE PROCEDURE p{n}(count INT) FOR i IN 1..count DIV 20 DO INSERT t{n} VALUES (); END FOR",
        ]
        return self.sql(statements, chance)

    def next_place(self) -> str:
        """Return a query for the cycle and the next value, in the order in which they are issued."""
        return (
            f"BEGIN NOT ATOMIC DO NEXTVAL(s{self.n}); "
            f"SELECT cycle_count, LASTVAL(s{self.n}) * SIGN(increment) FROM s{self.n}; END"
        )


class Both:
    """The same statements run on a cluster and on a plain MariaDB."""

    def __init__(self, cluster: ClusterUnderTest, plain: ScratchMariaDB, chance: random.Random) -> None:
        self.cluster, self.plain, self.chance = cluster, plain, chance
        self.cases = [
            Case(
                n=n,
                step=chance.choice([1, 7, -1, -5]),
                cache=chance.choice([0, 0, 5, 20]),
                cycles=n % 4 == 3,
            )
            for n in range(CASES)
        ]

    async def run(self, statements: list[str]) -> None:
        self.plain.execute("USE demo", *statements)
        await self.cluster.on_writable(["USE demo", *statements])

    async def write(self) -> None:
        for case in self.cases:
            await self.run(case.sql(self.chance.choice(WRITES), self.chance))

    async def change(self) -> None:
        for case in self.cases:
            await self.run(case.sql(CHANGES[case.n % len(CHANGES)], self.chance))

    def expected(self) -> list[tuple[int, int]]:
        """Return where the sequences of the plain server go on after a restart."""
        query = "SELECT cycle_count, next_not_cached_value * SIGN(increment) FROM demo.s{}"
        return [self.plain.execute(query.format(case.n))[0] for case in self.cases]

    async def check(self, cluster: ClusterUnderTest, expected: list[tuple[int, int]]) -> None:
        for case, theirs in zip(self.cases, expected, strict=True):
            *_, [ours] = await cluster.on_writable(["USE demo", case.next_place()])
            assert ours >= theirs, case
        # No reserve is this large, so a restart was not undone.
        assert (await cluster.on_writable(["SELECT NEXTVAL(demo.restarted) < 1000000"]))[0] == ((1,),)


async def _stored_marks(cluster: ClusterUnderTest) -> int:
    return (await cluster.on_writable(["SELECT COUNT(*) FROM wolfscale.sequence_value"]))[0][0][0]


async def test_sequences_after_crashes_and_restores_repeat_no_value(tmp_path: Path) -> None:
    async with planned(3, {}) as cluster, ScratchMariaDB() as plain:
        await cluster.start()
        plain.execute("CREATE DATABASE demo")
        both = Both(cluster, plain, chance := chance_from(1))
        await both.run([each for case in both.cases for each in case.definitions(chance)])
        await both.run(
            ["CREATE SEQUENCE restarted", "DO SETVAL(restarted, 5000000)", "CREATE TABLE last (i INT)"]
        )
        await both.write()

        async def are_stored() -> bool:
            return await _stored_marks(cluster) == CASES + 1

        await until(are_stored)
        leader = await cluster.wait_writable()
        follower = cluster.followers(leader)[0]
        backup, archive = tmp_path / "backup", tmp_path / "archive"
        with await cluster.admin(leader) as locker:
            locker.query("LOCK TABLES wolfscale.sequence_value READ")
            await both.change()
            await both.write()
            await both.run(["ALTER SEQUENCE restarted RESTART"])
            await cluster.wait_level()
            at_backup = both.expected()
            code, _, words = await wolfscale("backup", str(backup), *config_of(cluster, follower))
            assert code == Exit.OK, words
            await both.write()
            await both.run(["DROP TABLE last"])
            async with archiving(cluster, follower, archive):
                await find(archive, "DROP TABLE `last`")
            await both.run(["RENAME TABLE s0 TO moved"])
            cluster.kill(leader)
        await cluster.wait_successor(leader)
        await both.run(["RENAME TABLE moved TO s0"])
        await both.check(cluster, at_crash := both.expected())

        with await cluster.admin(await cluster.wait_writable()) as locker:
            locker.query("LOCK TABLES wolfscale.sequence_value READ")
            await both.write()
            cluster.kill_together(cluster.followers(leader))
        for number in cluster.numbers:
            cluster.launch(number)
        await both.check(cluster, both.expected())

    async with cluster_from(backup) as restored:
        await both.check(restored, at_backup)
    async with cluster_from(backup, "--archive", str(archive)) as restored:
        await both.check(restored, at_crash)
