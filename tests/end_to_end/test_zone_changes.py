"""Rows are applied in the global time zone of their place in the log, however late and on any machine."""

import os
import random

import pytest

from tests.support.cluster.backups import backing_up, planned, wait_uploaded
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.mariadb import ScratchMariaDB
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.accounts import ACCOUNT

pytestmark = pytest.mark.cluster

# With such a unique key, a replica of any series computes the stored column again (MARIADB.md, 40.3).
COLUMNS = "id INT KEY, at TIMESTAMP NULL, local TIME AS (at) STORED, u BLOB UNIQUE"
ENGINES = ("InnoDB", "MyISAM")
RESULTS = [f"SELECT id, CONCAT(local) FROM demo.{engine} ORDER BY id" for engine in ENGINES]


def statements(zones):
    """Yield inserts between changes of the global zone. Each statement is for a session of its own."""
    chance = random.Random(os.environ.get("WOLFSCALE_SEED", "1"))
    for number in range(60):
        if number == 0 or chance.random() < 0.3:
            yield f"SET GLOBAL time_zone = {chance.choice(zones)}"
        [engine] = chance.choices(ENGINES, weights=(4, 1))
        yield f"INSERT demo.{engine} (id, at) VALUES ({number}, FROM_UNIXTIME({chance.randrange(1, 2**31)}))"


@pytest.mark.parametrize(
    ("zones", "later_machine_zone"),
    [(("'+09:07'", "'-03:00'", "DEFAULT"), "UTC0"), (("'+00:00'",), "IST-5:30")],
    ids=["the global zone changes", "the machine's zone changes"],
)
async def test_late_follower_and_restore_compute_what_a_plain_server_does(
    tmp_path, monkeypatch, zones, later_machine_zone
):
    monkeypatch.setenv("TZ", "UTC0")
    tables = [f"CREATE TABLE demo.{engine} ({COLUMNS}) ENGINE={engine}" for engine in ENGINES]
    writes = list(statements(zones))
    async with ScratchMariaDB() as plain:
        for sql in ("CREATE DATABASE demo", *tables, *writes):
            plain.execute(sql)
        wanted = [plain.execute(sql) for sql in RESULTS]

    store = tmp_path / "store"
    async with planned(3, backing_up(str(store))) as cluster:
        await cluster.start()
        leader = await cluster.wait_writable()
        await cluster.on_writable([f"GRANT SUPER ON *.* TO {ACCOUNT}", *tables])
        await cluster.wait_level()
        store.mkdir()
        await wait_uploaded(cluster, leader)
        late = cluster.followers(leader)[0]
        await cluster.terminate(late)
        for sql in writes:
            await run(cluster, leader, [sql])
        await wait_uploaded(cluster, leader)
        monkeypatch.setenv("TZ", later_machine_zone)
        async with planned(1, {}) as restored:
            code, _, words = await wolfscale("restore", str(store), *config_of(restored, 1))
            assert code == Exit.OK, words
            await restored.start()
            found = {"restore": await restored.run_on(1, RESULTS)}
        cluster.launch(late)
        await cluster.wait_level()
        found |= {number: await cluster.run_on(number, RESULTS) for number in cluster.numbers}
    assert [name for name, rows in found.items() if rows != wanted] == []
