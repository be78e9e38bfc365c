"""A restore gives what the cluster had, or says why it may not; a drill proves that."""

import shutil
from pathlib import Path

import msgspec
import pymysql
import pytest
import trio

from tests.support.cluster.backups import backing_up, planned, wait_backup, wait_uploaded
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.damage import damage, verify, wait_graded, wait_sound
from tests.support.cluster.scraping import scrape
from tests.support.cluster.writing import writers_running
from tests.support.held_alters import PROCESSES
from tests.support.mariadb import ScratchMariaDB, scratch_directory
from tests.support.waiting import TIMEOUT, until
from wolfscale.backup.drill.drill import CUT_SHORT
from wolfscale.backup.drill.leader import reaching_leader
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.store.suspects import against
from wolfscale.cli.common.exits import Exit
from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.identity import peer_dialer
from wolfscale.config import find_secret, load
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.reader import ReaderLost
from wolfscale.replication.comparison.remote import COMPARE_STREAM, Opening, RemoteReader

pytestmark = pytest.mark.cluster

ORDERS = (
    "CREATE TABLE orders (id INT PRIMARY KEY, n INT)",
    "INSERT INTO orders SELECT seq, 0 FROM seq_1_to_1000",
)
LOSS = "DELETE FROM orders WHERE id > 900"
COUNT = "SELECT COUNT(*) FROM orders"
PRECISION = "--div-precision-increment=7"
MIGRATIONS = (
    "CREATE TABLE paid (at TIMESTAMP NULL, n INT)",
    "INSERT INTO paid VALUES ('2024-05-01 12:00:00', 1), ('2024-12-01 12:00:00', 2)",
    "ALTER TABLE paid MODIFY at DATETIME, ADD third VARCHAR(30) DEFAULT (n / 3)",
    "SET GLOBAL innodb_default_row_format = compact",
    "CREATE TABLE packed (n INT)",
    "SET GLOBAL innodb_default_row_format = DEFAULT",
    "CREATE TABLE usual (n INT)",
)
"""Each statement runs in a session of its own, and depends on a setting that the binary log lacks."""
RESULTS = (
    "SELECT * FROM paid ORDER BY n",
    "SELECT row_format FROM information_schema.tables WHERE table_schema = 'demo' "
    "AND table_name IN ('packed', 'usual') ORDER BY table_name",
)


def catalog_of(store):
    [directory] = cluster_directories(Remote(target=str(store)))
    return Path(directory.path), read_catalog(directory)


async def fail_at_orders(drill):
    code, _, words = await wolfscale(*drill)
    assert (code, "demo.orders differs from the leader's" in words) == (Exit.FAILED, True), words
    return words


async def wait_trusted(store):
    """Wait until nothing is held against the newest backup, and return it."""

    def trusted():
        _, catalog = catalog_of(store)
        return not against(catalog, catalog.backups[-1]) and catalog.backups[-1]

    return await until(lambda: trio.to_thread.run_sync(trusted), seconds=3 * TIMEOUT, every=1)


async def wait_replaced_and_repair(cluster, store, damaged):
    """Check that the cluster finds the damaged member by itself, and backs another one up."""
    assert (await wait_trusted(store)).member != f"node-{damaged}"
    await wait_graded(cluster, dict.fromkeys(cluster.numbers, "sound") | {damaged: "damaged"})
    await cluster.wait_level()
    code, _, words = await verify(cluster, "demo.orders", "--repair")
    assert code == Exit.OK, words
    await wait_sound(cluster)
    await wait_trusted(store)
    seen = await wait_backup(cluster, damaged, lambda seen: seen.failed_drill and seen.suspect)
    assert {each.tables for each in seen.suspect} == {("demo.orders",)}


async def test_backup_of_wrong_data_is_found_by_a_drill_and_replaced_by_a_sound_member(tmp_path):
    store, scratch = tmp_path / "store", scratch_directory()
    async with planned(3, {"cluster": {"verify_percent": 0}, **backing_up(str(store))}) as cluster:
        await cluster.start()
        leader = await cluster.wait_writable()
        drill = ("backup", "drill", "--directory", str(scratch), *config_of(cluster, leader))
        await run(cluster, leader, [*ORDERS, "CREATE TABLE cache (n INT) ENGINE=MEMORY SELECT 1 AS n"])
        # It is not known yet which follower will take the first backup.
        for follower in cluster.followers(leader):
            await damage(cluster, follower, LOSS)
        store.mkdir()
        await wait_uploaded(cluster, leader)
        [wrong] = catalog_of(store)[1].backups
        damaged = int(wrong.member.removeprefix("node-"))
        [other] = set(cluster.followers(leader)) - {damaged}
        await damage(cluster, other, "INSERT INTO orders SELECT seq, 0 FROM seq_901_to_1000")

        await fail_at_orders(drill)
        await cluster.terminate(leader)
        cluster.launch(leader)
        await wait_replaced_and_repair(cluster, store, damaged)

        leader = await cluster.wait_writable()
        if catalog_of(store)[1].backups[-1].member == f"node-{leader}":
            await cluster.terminate(leader)
            successor = await cluster.wait_successor(leader)
            cluster.launch(leader)
            leader = successor
        await damage(cluster, leader, LOSS)
        await fail_at_orders(drill)
        await wait_replaced_and_repair(cluster, store, leader)

        async with writers_running(cluster):
            code, told, words = await wolfscale(*drill)
        assert (code, b"not compared" in told) == (Exit.OK, False), (told, words)
        proven = await wait_backup(cluster, leader, lambda seen: seen.proof)
        assert (proven.proof.outcome, proven.failed_drill) == ("compared", None)
        assert (await scrape(cluster, leader))["backup_drill_timestamp_seconds"] == proven.proof.at
        assert b"a restore was last proven" in (await wolfscale("status", *config_of(cluster, leader)))[1]
    code, told, _ = await wolfscale("backup", "drill", str(store), "--directory", str(scratch))
    assert (code, b"not compared: this machine has no configuration" in told) == (Exit.OK, True)
    scratch.rmdir()

    async with planned(1, {}) as restored:
        name = wrong.name
        code, _, words = await wolfscale("restore", str(store), "--backup", name, *config_of(restored, 1))
        assert (code, "demo.orders may differ: the data of node-" in words) == (Exit.INEXACT, True), words
    async with planned(1, {}) as restored:
        code, _, words = await wolfscale("restore", str(store), *config_of(restored, 1))
        assert code == Exit.OK, words
        await restored.start()
        assert await run(restored, 1, [COUNT]) == [((1000,),)]


async def test_drill_of_a_single_node_fails_at_a_stale_store_an_unread_table_and_a_difference(tmp_path):
    store, stale = tmp_path / "store", tmp_path / "stale"
    async with planned(1, backing_up(str(store))) as cluster:
        await cluster.start()
        await run(cluster, 1, [*ORDERS, "CREATE TABLE held (n INT) ENGINE=MyISAM"])
        store.mkdir()
        await wait_uploaded(cluster, 1)
        await cluster.terminate(1)
        shutil.copytree(store, stale)
        drill = ("backup", "drill", "--directory", str(cluster.plan.directory), *config_of(cluster, 1))
        code, told, words = await wolfscale(*drill, "--no-compare")
        assert (code, b"not all data was compared" in told) == (Exit.OK, True), words
        cluster.launch(1)
        await cluster.wait_writable()

        async def fail(target, failure):
            code, _, words = await wolfscale(*drill, str(target))
            assert (code, f"has failed:\n  {failure}" in words) == (Exit.FAILED, True), words
            assert not catalog_of(target)[1].suspicions

        with cluster.clients.connect(1) as holder:
            holder.query("LOCK TABLES held WRITE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fail, stale, "the store lacks the log after")
                await fail(store, f"{CUT_SHORT}: demo.held: other sessions keep it locked")
                holder.query("UNLOCK TABLES")

        before = await wait_trusted(store)
        await damage(cluster, 1, LOSS)
        assert f"the right rows may be those of the backup {before.name}" in await fail_at_orders(drill)
        await until(lambda: catalog_of(store)[1].backups[-1] != before, "a new backup", every=1)
        async with planned(1, {}) as restored:
            code, _, words = await wolfscale("restore", str(store), *config_of(restored, 1))
        assert (code, "demo.orders may differ: a drill found" in words) == (Exit.INEXACT, True), words
        assert len(catalog_of(store)[1].backups) == 2

        for said in (b"accepted: demo.orders", b"nothing to accept"):
            code, told, words = await wolfscale("accept-data", *config_of(cluster, 1))
            assert (code, said in told) == (Exit.OK, True), words
            assert await wait_trusted(store) != before


async def test_ddl_of_the_log_runs_with_the_settings_that_the_cluster_had(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    async with ScratchMariaDB(arguments=[PRECISION]) as plain:
        plain.execute("CREATE DATABASE demo")
        wanted = [plain.execute("USE demo", statement) for statement in (*MIGRATIONS, *RESULTS)][-2:]
    assert wanted[1][0] != wanted[1][1]
    async with planned(1, {"database": {"options": [PRECISION]}, **backing_up(str(tmp_path))}) as cluster:
        await cluster.start()
        await wait_uploaded(cluster, 1)
        code, _, words = await wolfscale(
            "account",
            "create",
            "root",
            "--superuser",
            "--password-file",
            password_file(cluster),
            *config_of(cluster, 1),
        )
        assert code == Exit.OK, words
        for statement in MIGRATIONS:
            with cluster.clients.connect(1, user="root", password="word") as connection:
                connection.query(statement)
        await run(cluster, 1, ["CREATE EVENT purge_all ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1"])
        days = "CREATE TABLE days (at TIMESTAMP, day DATE AS (DATE(at)), KEY (day)) ENGINE=MyISAM"
        await run(cluster, 1, [days, "INSERT days (at) VALUES ('2026-01-01 00:30')"])
        before = await wait_uploaded(cluster, 1)
        scratch = ("--directory", str(cluster.plan.directory))
        code, _, words = await wolfscale("backup", "drill", *scratch, *config_of(cluster, 1))
        assert code == Exit.OK, words

        monkeypatch.setenv("TZ", "UTC0")
        await cluster.terminate(1)
        cluster.launch(1)
        await cluster.wait_writable()
        await wait_backup(cluster, 1, lambda seen: (seen.backup_at or 0) > before.backup_at)
    _, catalog = catalog_of(tmp_path)
    assert [each.reason.rpartition(": ")[2] for each in catalog.suspicions] == ["the time zone"]
    async with planned(1, {}) as restored:
        options = ("--backup", catalog.backups[0].name, "--disable-events", *config_of(restored, 1))
        code, told, words = await wolfscale("restore", str(tmp_path), *options)
        assert (code, "settings have changed" in words) == (Exit.INEXACT, True), words
        assert b"unlike this machine" in told
        assert f"should get too: {PRECISION}\n".encode() in told
        await restored.start()
        events = "SELECT status FROM information_schema.events"
        assert await run(restored, 1, [*RESULTS, events]) == [*wanted, (("DISABLED",),)]


def password_file(cluster):
    (path := cluster.plan.directory / "password").write_text("word")
    return str(path)


async def test_restore_gets_past_what_a_follower_would_and_stops_at_damage_with_its_data(tmp_path):
    store, key = (
        tmp_path / "store",
        "ALTER TABLE visits ADD CONSTRAINT its_order FOREIGN KEY (n) REFERENCES orders (id)",
    )
    endless = "ADD h CHAR(128) AS (SHA2(REPEAT(n, 1000000), 512)) PERSISTENT"
    async with planned(1, backing_up(str(store))) as cluster:
        await cluster.start()
        keyless = (
            "CREATE TABLE visits (id INT, n INT)",
            "INSERT INTO visits SELECT seq, 1 FROM seq_1_to_60000",
        )
        await run(cluster, 1, [*ORDERS, *keyless])
        await damage(cluster, 1, "DELETE FROM orders WHERE id = 7")

        async def alter():
            with pytest.raises(pymysql.OperationalError, match="interrupted"):
                await run(cluster, 1, [f"{key}, {endless}"])

        async with trio.open_nursery() as nursery:
            nursery.start_soon(alter)
            [(altering,)] = await until(lambda: cluster.query(1, f"{PROCESSES} state = 'copy to tmp table'"))
            store.mkdir()
            await wait_backup(cluster, 1, lambda seen: seen.backup_at)
            await cluster.query(1, f"KILL QUERY {altering}")
        await damage(cluster, 1, "INSERT INTO orders VALUES (7, 0)")
        await run(cluster, 1, ["UPDATE visits SET n = 2", key, "UPDATE orders SET n = 1"])
        await wait_uploaded(cluster, 1)
        good = len(catalog_of(store)[1].files)
        for number in (1001, 1002):
            await run(cluster, 1, [f"INSERT INTO orders VALUES ({number}, 1)"])
            await wait_uploaded(cluster, 1)
    assert (await wolfscale("backup", "verify", str(store)))[0] == Exit.OK
    place, catalog = catalog_of(store)
    path = place / catalog.files[good].name
    data = path.read_bytes()
    path.write_bytes(data[:50] + bytes((data[50] ^ 1,)) + data[51:])
    code, _, words = await wolfscale("backup", "verify", str(store))
    assert (code, f"{path.name} of the log is damaged" in words) == (Exit.FAILED, True), words

    async with planned(1, {}) as restored:
        code, _, words = await wolfscale("restore", str(store), *config_of(restored, 1))
        assert code == Exit.INEXACT, words
        assert f"the restore ends with {catalog.files[good - 1].last}" in words
        assert "\n  demo.orders may differ: changes of the log did not fit" in words
        await restored.start()
        sums = (
            "SELECT COUNT(*), SUM(n) FROM orders",
            "SELECT SUM(n) FROM visits",
            "SHOW CREATE TABLE visits",
        )
        orders, visits, [(_, definition)] = await run(restored, 1, sums)
        assert (orders, visits) == (((1000, 1000),), ((120_000,),))
        assert ("FOREIGN KEY" in definition, "wolfscale" in definition) == (True, False)
    path.unlink()
    code, _, words = await wolfscale("backup", "verify", str(store))
    assert (code, f"has a gap after {catalog.files[good - 1].last}" in words) == (Exit.FAILED, True), words


async def test_guest_that_stops_responding_with_a_lock_loses_it(cluster):
    leader = await cluster.wait_writable()
    await run(cluster, leader, ["CREATE TABLE locked_by_guest (n INT) ENGINE=MyISAM"])
    config = load(cluster.node(leader).config_path)
    opening = msgspec.msgpack.encode(Opening(member="", term=0, primary=True, yields=True))
    async with (
        reaching_leader(
            peer_dialer(config, find_secret(config), "drill"), known_addresses(config)
        ) as open_leader,
        await open_leader(COMPARE_STREAM, opening) as stream,
    ):
        reader = RemoteReader(stream, trio.CancelScope)
        await reader.freeze(0, [TableName("demo", "locked_by_guest")])
        await run(cluster, leader, ["INSERT INTO locked_by_guest VALUES (1)", "DROP TABLE locked_by_guest"])
        with pytest.raises(ReaderLost):
            await reader.newest()
