"""Nodes that get a newer MariaDB one after the other, as an upgrade of Debian gives them, under writers."""

import dataclasses
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from tests.support.cluster.checkpoints import wait_checkpointed
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.damage import damage, wait_sound
from tests.support.cluster.health import get
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from tests.support.exact_repairs import BODY, TABLES
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import fetch_diagnosis, switch_over
from wolfscale.api.models import NodeStatus
from wolfscale.api.switching import SwitchOverFailed
from wolfscale.demo.conditions import level, serving
from wolfscale.demo.plan import Settings
from wolfscale.mysql.literals import identifier

OLDER = Path(os.environ.get("WOLFSCALE_OLDER_MARIADB", "/opt/older-mariadb")) / "usr"
"""Where docker/older-mariadb unpacks the packages of an older release."""

UPGRADE_SECONDS = 300.0
"""mariadb-upgrade makes hundreds of files and syncs each."""

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.skipif(not OLDER.exists(), reason="only make debian13 has two releases of MariaDB"),
]


@pytest.fixture(autouse=True)
def libraries_of_the_older_release(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LD_LIBRARY_PATH", str(OLDER / "lib/x86_64-linux-gnu"))


DEFINITIONS = """
CREATE TABLE {0}_plain (a INT PRIMARY KEY, b VARCHAR(20), c TEXT)
CREATE TABLE {0}_utf8mb4 (a VARCHAR(20), b CHAR(5) CHARACTER SET utf8mb4, UNIQUE (a)) CHARACTER SET utf8mb4
CREATE TABLE {0}_utf8mb3 (a VARCHAR(20)) CHARACTER SET utf8mb3
CREATE TABLE {0}_like LIKE {0}_utf8mb4
CREATE TABLE {0}_select AS SELECT 'é' AS a, CONVERT('x' USING utf8mb4) AS b, NOW() AS c
CREATE TABLE {0}_blob (a TEXT UNIQUE, b TIMESTAMP NULL, c UUID DEFAULT '01234567-0123-7123-8123-0123456789ab')
CREATE TABLE {0}_parts (a INT, b DATE) PARTITION BY RANGE (a) (PARTITION p VALUES LESS THAN MAXVALUE)
ALTER TABLE {0}_plain ADD d VARCHAR(9) CHARACTER SET utf8mb4, CONVERT TO CHARACTER SET utf8mb4
CREATE DATABASE {0}_schema CHARACTER SET utf8mb4
CREATE TABLE {0}_schema.t (a VARCHAR(20), g VARCHAR(30) AS (CONCAT(a, 'x')) STORED)
CREATE VIEW {0}_view AS SELECT a, CONVERT(b USING utf8mb4) AS c FROM {0}_utf8mb4
CREATE FUNCTION {0}_function (a CHAR(9) CHARACTER SET utf8mb4) RETURNS CHAR(9) CHARACTER SET utf8mb4 RETURN a
CREATE PROCEDURE {0}_procedure (a INT) BEGIN INSERT INTO {0}_plain (a, b) VALUES (a, 'called'); END
CREATE TRIGGER {0}_trigger BEFORE INSERT ON {0}_plain FOR EACH ROW SET NEW.c = CONCAT(NEW.b, NOW(6))
CREATE SEQUENCE {0}_sequence
CREATE EVENT {0}_event ON SCHEDULE EVERY 1 DAY DO DELETE FROM {0}_select
CREATE USER {0}_user@localhost IDENTIFIED BY 'secret'
GRANT SELECT, SHOW VIEW ON demo.* TO {0}_user@localhost
CREATE ROLE {0}_role
GRANT {0}_role TO {0}_user@localhost
INSERT INTO {0}_utf8mb4 VALUES ('ß', 'a'), ('t', 'b'), ('😀', 'c')
INSERT INTO {0}_blob (a, b) VALUES ('x', '2038-01-19 03:14:07')
CALL {0}_procedure (NEXTVAL({0}_sequence))
"""


def define(cluster: ClusterUnderTest, number: int, prefix: str) -> None:
    """Make one of each kind of object through a node."""
    with cluster.clients.connect(number) as client, client.cursor() as cursor:
        for statement in DEFINITIONS.strip().splitlines():
            cursor.execute(statement.format(prefix))


def older_settings(*options: str) -> Settings:
    """The keys that have a node run the older MariaDB."""
    return {
        "database": {
            "mariadbd": str(OLDER / "sbin/mariadbd"),
            "options": [f"--plugin-dir={OLDER / 'lib/mysql/plugin'}", *options],
        }
    }


@asynccontextmanager
async def older_cluster(nodes: int = 3, *options: str) -> AsyncIterator[ClusterUnderTest]:
    """Nodes that run the older MariaDB."""
    settings = dict.fromkeys(range(1, nodes + 1), older_settings(*options))
    cluster = ClusterUnderTest(nodes, node_settings=settings)
    try:
        await cluster.start()
        yield cluster
        await cluster.stop()
        cluster.remove_files()
    finally:
        await cluster.stop()


def needs_upgrade(seen: NodeStatus | None) -> bool:
    """Whether a node knows of a member whose MariaDB is too old to go on."""
    return seen is not None and any(member.database.needs_version for member in seen.members)


async def upgrade(cluster: ClusterUnderTest, number: int) -> None:
    """Stop a node if it runs, give it this system's own MariaDB, start it, and wait until all nodes serve."""
    if cluster.is_running(number):
        assert await cluster.terminate(number) == 0
    cluster.plan.write_node(dataclasses.replace(cluster.node(number), settings={}))
    cluster.launch(number)
    await cluster.wait_for(serving(*cluster.numbers), "an upgraded node to serve", UPGRADE_SECONDS)


async def test_nodes_upgraded_one_by_one_under_writers_lose_nothing_and_stay_identical() -> None:
    async with older_cluster() as cluster:
        leader = await cluster.wait_writable()
        first, second = cluster.followers(leader)
        define(cluster, leader, "before")
        async with writers_running(cluster) as writers:
            for number in (first, second, leader):
                cluster.plant(number)
                await upgrade(cluster, number)
                await writers.wait_acknowledged()
                if number != leader:
                    assert await cluster.wait_writable() == leader
                define(cluster, number, f"after_{number}")
        await assert_nothing_lost(cluster, writers)
        await assert_identical(cluster)
        assert all(cluster.keeps_its_data(number) for number in cluster.numbers)


async def test_last_old_leader_keeps_its_sessions_behind_a_load_balancer_while_it_stops() -> None:
    async with older_cluster() as cluster:
        leader = await cluster.wait_writable()
        for number in cluster.followers(leader):
            await upgrade(cluster, number)
        settings = {**older_settings(), "proxy": {"drain_seconds": int(TIMEOUT)}}
        cluster.plan.write_node(dataclasses.replace(cluster.node(leader), settings=settings))
        assert (await wolfscale("reload", *config_of(cluster, leader)))[0] == 0
        async with trio.open_nursery() as nursery:
            with cluster.clients.connect(leader) as session:
                session.query("CREATE TABLE t (id INT PRIMARY KEY)")
                nursery.start_soon(cluster.terminate, leader)
                await cluster.wait_successor(leader)
                session.query("INSERT INTO t VALUES (1)")
                await cluster.wait_for(lambda seen: needs_upgrade(seen[leader]), "the old server to wait")
                for check in ("/health?prefer=followers", "/health?role=member&prefer=any"):
                    assert (await get(cluster, leader, check))[0] == 404
                session.query("INSERT INTO t VALUES (2)")
                assert rows(session, "SELECT id FROM t") == [(1,), (2,)]


async def test_newer_server_leads_only_when_no_older_one_can_and_those_wait_for_their_upgrade() -> None:
    async with older_cluster() as cluster:
        leader = await cluster.wait_writable()
        first, last = cluster.followers(leader)
        async with writers_running(cluster) as writers:
            await upgrade(cluster, first)
            with pytest.raises(SwitchOverFailed, match="could not follow: upgrade the packages"):
                await switch_over(cluster.node(last).endpoint, f"node-{first}", timeout_seconds=TIMEOUT)
            cluster.kill(leader)
            assert await cluster.wait_successor(leader) == last
            # Its data was not left in good order by the older server.
            await upgrade(cluster, leader)
            cluster.plant(last)
            cluster.kill(last)
            successor = await cluster.wait_successor(last)
            cluster.launch(last)
            await cluster.wait_for(
                lambda statuses: needs_upgrade(statuses[successor]),
                "the older server to wait for its upgrade",
            )
            diagnosis = await fetch_diagnosis(cluster.node(successor).endpoint)
            expected = f"node-{last} runs MariaDB 10.11 and cannot apply what MariaDB 11.8 wrote"
            await writers.wait_acknowledged()
            assert await cluster.wait_writable() == successor
            assert expected in [finding.what for finding in diagnosis.findings]
            await upgrade(cluster, last)
        await assert_nothing_lost(cluster, writers)
        await assert_identical(cluster)
        assert cluster.keeps_its_data(last)


async def test_only_node_that_is_killed_and_then_upgraded_has_everything_that_was_acknowledged() -> None:
    async with older_cluster(1) as cluster:
        define(cluster, 1, "before")
        async with writers_running(cluster) as writers:
            await wait_checkpointed(cluster, 1)
            await writers.wait_acknowledged()
            cluster.kill(1)
            await upgrade(cluster, 1)
            await writers.wait_acknowledged()
        await assert_nothing_lost(cluster, writers)
        # Nothing was applied in doubt.
        assert "starts a forced recovery" not in cluster.node(1).log_path.read_text(encoding="utf-8")


async def test_objects_that_the_older_series_has_made_are_repaired_exactly():
    names = [identifier(name) for name in TABLES]
    # The upgrade drops this option, so the repair must keep what was computed in a former zone.
    async with older_cluster(3, "--default-time-zone=+05:00") as cluster:
        leader = await cluster.wait_writable()
        define(cluster, leader, "before")
        for name, definition in zip(names, TABLES.values(), strict=True):
            statements = [
                f"CREATE TABLE {name} {definition}",
                f"CREATE TRIGGER {name} BEFORE INSERT ON {name} FOR EACH ROW {BODY}",
                f"INSERT INTO {name} (id, vote) VALUES (1, '👍'), (2, '👎')",
            ]
            await run(cluster, leader, statements)
        readings = [f"SELECT *, CAST(rate AS DOUBLE) FROM {name} ORDER BY id" for name in names]
        readings.append("SELECT * FROM before_view ORDER BY c")
        # A follower would compute the rows that it has yet to apply in its new zone.
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        for number in (*cluster.followers(leader), leader):
            await upgrade(cluster, number)
        leader = await cluster.wait_writable()
        bad = cluster.followers(leader)[0]
        code, output, words = await wolfscale("verify", *config_of(cluster, leader))
        assert code == 0, (output, words)
        wanted = await cluster.run_on(bad, readings, "demo")
        wrong_rows = [f"UPDATE {name} SET rate = 0" for name in names]
        cluster.plant(bad)
        for statements in (wrong_rows, ["DROP DATABASE demo"]):
            await damage(cluster, bad, *statements)
            code, output, words = await wolfscale("verify", "--repair", *config_of(cluster, leader))
            assert code == 0, (output, words)
            await wait_sound(cluster)
            assert await cluster.run_on(bad, readings, "demo") == wanted
            if statements is wrong_rows:
                assert not cluster.was_cloned(bad)
        for name in names:
            trial = [
                "SET sql_log_bin = 0",
                f"INSERT INTO {name} () VALUES ()",
                f"SELECT * FROM {name} ORDER BY id",
            ]
            assert await cluster.run_on(bad, trial, "demo") == await cluster.run_on(leader, trial, "demo")
