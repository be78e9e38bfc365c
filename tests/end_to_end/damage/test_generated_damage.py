"""One member is damaged among crashes, elections and clones; in the end all equal a plain MariaDB.

The writes do not depend on the rows that they replace, so a damaged leader acknowledges what the plain server
does. Under `make chaos` the rounds go on for an hour, or for WOLFSCALE_DAMAGE_SECONDS.
"""

import itertools
import os
import shutil
from contextlib import suppress

import pymysql
import pytest
import trio

from tests.support.cluster.damage import acknowledged, compare, corrupt, damage, wait_result, wait_sound
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import switch_over
from wolfscale.api.errors import ApiError
from wolfscale.api.verify_client import VerifyClient, repair_plan

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
SEEDS = (48, 49, 50) if CHAOS else (48,)
"""No single test may take an hour."""
CHAOS_SECONDS = float(os.environ.get("WOLFSCALE_DAMAGE_SECONDS", "3600")) / len(SEEDS)
KINDS = ("lost", "changed", "corrupt")
ROWS = 120
COLUMNS = {
    "ENUM('👍', '👎') COLLATE utf8mb4_bin DEFAULT '👎'": ("'👍'", "'👎'"),
    "SET('🐺', '🦊', 'é') COLLATE utf8mb4_bin DEFAULT '🦊'": ("'🐺,é'", "''"),
    "VARCHAR(9) CHARSET utf8mb4 DEFAULT '📁'": ("'🎉 '", r"'\\''\0'"),
    "VARCHAR(9) CHARSET latin1 DEFAULT 'Größe'": ("'ÿ€'", "' '"),
    "CHAR(4) COLLATE utf8mb4_nopad_bin DEFAULT 'a\t'": (r"'a\t'", "'a'"),
    "TEXT CHARSET utf16": ("'🐺'", "''"),
    "VARCHAR(4) CHARSET sjis DEFAULT '表'": ("'ソ'", "'能'"),
    "VARBINARY(4) DEFAULT X'FF00FE'": ("X'80271A'", "X'00'"),
    "FLOAT DEFAULT 1.2345678": ("3.4028234e38", "1.17549435e-38", "16777217"),
    "DOUBLE DEFAULT 0.1e0": ("4.9e-324", "1 / 3e0"),
    "DECIMAL(65, 30) DEFAULT 1e-30": ("-1 / 7", "1e34"),
    "BIT(64) DEFAULT b'101'": ("~0", "0"),
    "DATETIME(6) DEFAULT '0000-00-00'": ("'9999-12-31 23:59:59.999999'", "'2020-00-00'"),
    "TIME(3) DEFAULT '-838:59:59'": ("'-00:00:00.001'",),
    "JSON DEFAULT '[1]'": ("""'{"a":  "🐺"}'""",),
    "INET6 DEFAULT '::1'": ("'::ffff:1.2.3.4'",),
    "POINT": ("POINT(1 / 3e0, 2)",),
}


class Round:
    """A round makes a table on both sides, damages one member, and disturbs the cluster."""

    def __init__(self, cluster, oracle, chance, name):
        self.cluster, self.oracle, self.chance, self.name = cluster, oracle, chance, name
        self.types = chance.sample(sorted(COLUMNS), 6)
        self.columns = [f"c{place}" for place in range(len(self.types))]
        self.serial = itertools.count(1000)
        self.replaced = set()

    async def write(self, statement):
        running = [number for number in self.cluster.numbers if self.cluster.is_running(number)]
        await acknowledged(self.cluster, self.chance.choice(running), statement)
        self.oracle.execute("USE demo", statement)

    def replacing(self, ids):
        def row(key):
            values = [self.chance.choice((*COLUMNS[kind], "NULL", "DEFAULT")) for kind in self.types]
            return f"({key}, {next(self.serial)}, REPEAT('x', 600), {', '.join(values)})"

        return (
            f"REPLACE {self.name} (id, n, pad, {', '.join(self.columns)}) VALUES {', '.join(map(row, ids))}"
        )

    def reading(self):
        shown = [
            f"CAST({column} AS DOUBLE)" if kind.startswith(("FLOAT", "DOUBLE")) else f"HEX(CONCAT({column}))"
            for column, kind in zip(self.columns, self.types, strict=True)
        ]
        return f"SELECT id, n, MD5(pad), label, twice, {', '.join(shown)} FROM {self.name} ORDER BY id"

    def scans(self):
        return [self.reading(), f"SELECT SUM(n) FROM {self.name}"]

    async def create(self):
        columns = ", ".join(f"{column} {kind}" for column, kind in zip(self.columns, self.types, strict=True))
        index = self.chance.choice(("", ", KEY (n)", ", UNIQUE (n)"))
        await self.write(
            f"CREATE OR REPLACE TABLE {self.name} (id INT PRIMARY KEY, n INT, pad TEXT, label VARCHAR(20), "
            f"twice BIGINT AS (2 * n) STORED, {columns}{index}) CHARSET utf8mb4"
        )
        await self.write(
            f"CREATE OR REPLACE TRIGGER {self.name} BEFORE INSERT ON {self.name} FOR EACH ROW "
            "SET NEW.label = CONCAT('new 🎉', _binary'x' <> 'X')"
        )
        await self.write(self.replacing(range(1, ROWS + 1)))
        await self.settle()

    async def settle(self):
        """Wait for a checkpoint, after which a crash puts no earlier DDL in doubt."""
        await self.cluster.wait_level()
        index = max(status.applied.index for status in (await self.cluster.statuses()).values() if status)
        await self.cluster.wait_for(
            lambda found: all(one and one.applied.settled_index >= index for one in found.values()),
            "checkpoints",
        )

    async def write_some(self):
        """Write rows that may be damaged, but for the last, and rows that are not."""
        key = self.chance.randrange(1, ROWS // 2)
        statements = [
            self.replacing(self.chance.sample(range(1, ROWS), 2)),
            f"REPLACE {self.name} (id) VALUES ({next(self.serial)})",
            f"UPDATE {self.name} SET n = {next(self.serial)} WHERE id = {key}",
            f"DELETE FROM {self.name} WHERE id = {key}",
        ]
        for statement in self.chance.sample(statements, 2):
            await self.write(statement)

    async def elect(self, number):
        with suppress(ApiError):  # the cluster may be moving the leadership itself
            await switch_over(self.cluster.node(number).endpoint, f"node-{number}", timeout_seconds=TIMEOUT)

    async def crash(self, number):
        self.cluster.kill(number)
        self.cluster.launch(number)

    async def clone(self, number):
        await self.cluster.terminate(number)
        shutil.rmtree(self.cluster.node(number).data_dir / "mysql")
        self.replaced.add(number)
        self.cluster.launch(number)

    async def crash_in_ddl(self, number):
        self.replaced.add(number)
        await self.write(f"ALTER TABLE {self.name} COMMENT '{next(self.serial)}'")
        await self.crash(number)
        await self.settle()

    async def run(self, kind, *, on_leader):
        cluster, chance = self.cluster, self.chance
        await self.create()
        leader = await cluster.wait_writable()
        victim = leader if on_leader else chance.choice(cluster.followers(leader))
        print(self.name, kind, f"node-{victim}", "leads" if on_leader else "follows")
        if kind == "corrupt":
            await corrupt(cluster, victim, self.name, chance.choice)
            if on_leader:
                await self.elect(victim)
        else:
            verb = "DELETE FROM {}" if kind == "lost" else "UPDATE {} SET pad = 'wrong'"
            await damage(cluster, victim, f"{verb.format(self.name)} WHERE id > {ROWS // 2}")
        # A second loss of a sound copy could leave none.
        events = [self.elect, self.crash, self.crash, chance.choice((self.clone, self.crash_in_ddl))]
        for event in chance.sample(events, chance.randint(1, 3 if CHAOS else 2)):
            await self.write_some()
            number = chance.choice(cluster.numbers)
            print(" ", event.__name__, f"node-{number}")
            await event(number)
            await self.write_some()
            await cluster.wait_serving()
        await self.reveal(kind, victim)
        await self.check()

    async def reveal(self, kind, victim):
        """Let the damage show; an operator acts only where the manual says that one must."""
        if kind == "changed" or (kind == "lost" and self.replaced - {victim}):
            await self.repair(min(set(self.cluster.numbers) - self.replaced - {victim}))
        elif kind == "lost":
            await self.write(self.replacing([ROWS]))
        await self.cluster.wait_level()  # a new session need not see the writes of others before
        with trio.fail_after(2 * TIMEOUT):
            while not await self.is_readable(victim):
                for sql in self.scans():
                    assert await acknowledged(self.cluster, victim, sql) == self.oracle.execute(
                        "USE demo", sql
                    )
                await trio.sleep(0.5)

    async def is_readable(self, number):
        try:
            return await self.cluster.run_on(number, self.scans(), "demo")
        except pymysql.MySQLError:
            return False

    async def repair(self, sound):
        with trio.fail_after(2 * TIMEOUT):
            while True:
                await self.cluster.wait_level()
                with suppress(ApiError):  # the cluster may be at it already
                    if (report := await compare(self.cluster, self.name)).is_equal:
                        return
                    if not (report.error or report.left_out):
                        is_decided = all(each.sound for each in report.differences)
                        assert is_decided or self.replaced, report
                        plan = repair_plan(report, None if is_decided else f"node-{sound}")
                        await VerifyClient(self.cluster.node(sound).endpoint).repair(plan, print)

    async def check(self):
        wanted = self.oracle.execute("USE demo", self.reading())
        for number in self.cluster.numbers:
            await wait_result(self.cluster, number, self.reading(), wanted)
        await wait_sound(self.cluster)
        trial = [
            "USE demo",
            "SET sql_log_bin = 0",
            "BEGIN",
            f"INSERT {self.name} (id) VALUES (0)",
            self.reading(),
        ]
        wanted = self.oracle.execute(*trial)
        for number in self.cluster.numbers:
            assert (await self.cluster.run_on(number, [*trial, "ROLLBACK"]))[-2] == wanted, f"node-{number}"
        await self.write(f"DROP TABLE IF EXISTS {self.name}")


@pytest.mark.parametrize("seed", SEEDS)
async def test_members_equal_a_plain_server_after_damage_to_one(cluster, seed):
    chance = chance_from(seed)
    cases = chance.sample(list(itertools.product(KINDS, (True, False))), 2 * len(KINDS))
    deadline = trio.current_time() + (CHAOS_SECONDS if CHAOS else 0)
    async with ScratchMariaDB() as oracle:
        oracle.execute("CREATE DATABASE demo")
        for count, (kind, on_leader) in enumerate(itertools.cycle(cases)):
            if count >= len(cases) and trio.current_time() > deadline:
                break
            await Round(cluster, oracle, chance, f"t{count}").run(kind, on_leader=on_leader)
