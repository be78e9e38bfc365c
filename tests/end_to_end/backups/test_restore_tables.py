"""After `restore-tables` and the manual's merge, the cluster equals a MariaDB without the mistake."""

import itertools
import re
import shutil
from functools import partial
from pathlib import Path

import pytest
import trio

from tests.support.cluster.backups import backing_up, planned, wait_uploaded
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.forked_nodes import ForkedCommand
from tests.support.mariadb import ScratchMariaDB, scratch_directory
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.member_guard import MemberGuard
from wolfscale.backup.drill.scratch import PREFIX
from wolfscale.cli.common.exits import Exit
from wolfscale.importing.tables.new_database import UNFINISHED, USER_PREFIX

pytestmark = pytest.mark.cluster

SHOP = (
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, customer CHAR(9))",
    "CREATE TABLE items (id INT AUTO_INCREMENT PRIMARY KEY, order_id INT, article CHAR(9), "
    "CONSTRAINT of_order FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)",
    "CREATE TRIGGER tidy BEFORE INSERT ON items FOR EACH ROW SET NEW.article = UPPER(NEW.article)",
    "INSERT INTO orders SELECT seq, 'early' FROM seq_1_to_100",
    "INSERT INTO items SELECT seq, 1 + seq % 100, 'early' FROM seq_1_to_300",
)
ORDER = (
    "INSERT INTO shop.orders (customer) VALUES ('later')",
    "INSERT INTO shop.items (order_id, article) VALUES (LAST_INSERT_ID(), 'later')",
)
AFTER_CASCADE = (
    "BEGIN",
    "INSERT INTO shop.orders SELECT * FROM earlier.orders WHERE id <= 50",
    "INSERT INTO shop.items SELECT * FROM earlier.items "
    "WHERE order_id IN (SELECT id FROM earlier.orders WHERE id <= 50)",
    "COMMIT",
    "DROP DATABASE earlier",
)
AFTER_DROP = "RENAME TABLE earlier.items TO shop.items"
STATE = ("SELECT * FROM shop.orders ORDER BY id", "SELECT * FROM shop.items ORDER BY id")


@pytest.fixture
def scratch():
    directory = scratch_directory()
    yield directory
    left = list(directory.glob(f"{PREFIX}*"))
    shutil.rmtree(directory)
    assert not left


def script_of(output):
    return Path(re.search("written to (.*):", output)[1]).read_bytes()


async def run_script(cluster, output):
    with cluster.clients.connect(1) as app:
        login = (f"-h{app.host}", f"-P{app.port}", b"-u" + app.user, b"-p" + app.password)
    await trio.run_process(["mariadb", "--no-defaults", "--comments", *login], stdin=script_of(output))


def restoring(cluster, number, scratch):
    options = ("--directory", str(scratch), "--buffer-pool-mb", "32", *config_of(cluster, number))
    return "restore-tables", "--into", "earlier", *options


async def test_merges_after_a_cascade_and_after_a_drop_lose_no_row_and_reuse_no_id(tmp_path, scratch):
    settings = backing_up(str(tmp_path), archive_every_seconds=5)
    async with ScratchMariaDB() as plain, planned(1, settings) as cluster:
        await cluster.start()
        await wait_uploaded(cluster, 1)
        command = restoring(cluster, 1, scratch)

        async def on_both(*statements):
            plain.execute(*statements)
            await run(cluster, 1, statements)

        async def undone(mistake, table, *later):
            [_, [(gtid,)]] = await run(cluster, 1, [mistake, "SELECT @@last_gtid"])
            await on_both(*later)
            code, told, words = await wolfscale(*command, table, "--until", gtid)
            assert code == Exit.OK, words
            return told.decode()

        await on_both(*SHOP)
        later = (*ORDER * 3, "DELETE FROM shop.orders WHERE id = 70")
        told = await undone("DELETE FROM shop.orders WHERE id <= 50", "shop.orders", *later)
        assert "items: 300 rows of shop.items, which a cascade reaches" in told
        assert "the trigger `shop`.`tidy`" in told
        for arguments, refusal in {
            ("shop",): "the database earlier exists",
            ("gone", "--into", "gone"): "a name for a new database",
            ("mysql.db",): "is a system schema",
            ("a.b.c",): "is not the name",
            ("shop", "--into", "other", "--until", "0-1-999999"): "does not reach",
            ("shop.typo", "--into", "other"): "shop.typo did not exist then",
        }.items():
            code, _, words = await wolfscale(*command, *arguments)
            assert (code != Exit.OK, refusal in words) == (True, True), words
        await run(cluster, 1, AFTER_CASCADE)
        await on_both(*ORDER * 2, "DELETE FROM shop.items ORDER BY id DESC LIMIT 1")
        assert await run(cluster, 1, STATE) == list(map(plain.execute, STATE))

        told = await undone("DROP TABLE shop.items", "shop.items", ORDER[0])
        await run(cluster, 1, [AFTER_DROP])
        await run_script(cluster, told)
        await on_both(*ORDER, "DELETE FROM shop.orders WHERE id = 7")
        assert await run(cluster, 1, STATE) == list(map(plain.execute, STATE))


async def test_script_gives_every_member_the_original_tables_of_other_engines(tmp_path, scratch):
    second = "(n INT CHECK (n > 0), id INT AUTO_INCREMENT, PRIMARY KEY (n, id))"
    tables = {
        "a": f"{second} ENGINE=MyISAM",
        "b": f"{second} ENGINE=Aria TRANSACTIONAL=0",
        "c": "(n INT KEY, id INT, FOREIGN KEY (id) REFERENCES c (n)) WITH SYSTEM VERSIONING",
    }
    made = ["CREATE DATABASE shop", "USE shop", "SET check_constraint_checks = 0"]
    for name, body in tables.items():
        made += f"CREATE TABLE {name} {body}", f"INSERT INTO {name} (n) VALUES (0), (1)"
    later = [f"INSERT INTO shop.{name} (n) VALUES (2), (3)" for name in tables]
    state = [f"{verb} shop.{name}" for name in tables for verb in ("SHOW CREATE TABLE", "SELECT * FROM")]
    settings = backing_up(str(tmp_path), archive_every_seconds=5)
    plain = ScratchMariaDB(
        arguments=["--character-set-server=utf8mb4", "--collation-server=utf8mb4_general_ci"]
    )
    async with plain, planned(3, settings) as cluster:
        await cluster.start()
        await wait_uploaded(cluster, 1)
        plain.execute(*made, *later)
        *_, [(gtid,)] = await run(cluster, 1, [*made, "DROP TABLE a, b, c", "SELECT @@last_gtid"])
        code, told, words = await wolfscale(*restoring(cluster, 1, scratch), "shop", "--until", gtid)
        assert code == Exit.OK, words
        await run(cluster, 1, [f"RENAME TABLE earlier.{name} TO shop.{name}" for name in tables])
        await run_script(cluster, told.decode())
        await run(cluster, 1, later)
        assert await run(cluster, 1, state) == list(map(plain.execute, state))
        await assert_identical(cluster)


def hold_third_statement(flag):
    """Make the command create a file amid its rows, and wait until that is removed."""
    pace, numbers = MemberGuard.pace, itertools.count(1)

    async def held(guard):
        if next(numbers) == 3:
            flag.touch()
            await until(lambda: not flag.exists(), "the test to go on")
        await pace(guard)

    MemberGuard.pace = held


async def test_copy_that_is_ended_never_looks_whole_and_one_outlasts_a_failover(tmp_path, scratch):
    flag, log, backup = tmp_path / "held", tmp_path / "log", str(tmp_path / "backup")
    tables = (
        *SHOP,
        "CREATE TABLE prices (n INT) WITH SYSTEM VERSIONING SELECT 1 AS n",
        "UPDATE prices SET n = 2",
        "CREATE EVENT purges ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM shop.orders",
        "CREATE TABLE demo.items (o INT, t TEXT, "
        "FOREIGN KEY (o) REFERENCES shop.orders (id) ON DELETE CASCADE)",
        "INSERT INTO demo.items SELECT 1, REPEAT(MD5(seq), 30) FROM seq_1_to_5000",
    )
    originals = {
        "orders": "shop.orders",
        "items": "shop.items",
        "prices": "shop.prices",
        "demo__items": "demo.items",
    }
    accounts = f"SELECT User FROM mysql.user WHERE User LIKE '{USER_PREFIX}%'"
    async with planned(3, {}) as cluster:
        await cluster.start()
        leader = await cluster.wait_writable()
        here, other = cluster.followers(leader)
        await run(cluster, leader, tables)
        await cluster.wait_level(*cluster.numbers)
        await until(partial(cluster.query, here, "SELECT 1 FROM wolfscale.enabled_event"), "the event's row")
        assert (await wolfscale("backup", backup, *config_of(cluster, here)))[0] == Exit.OK
        command = (*restoring(cluster, here, scratch), "shop", "--from", backup)

        async def half_way(act):
            process = ForkedCommand(command, log, patch=partial(hold_third_statement, flag))
            await until(flag.exists, lambda: log.read_text() if log.exists() else "", seconds=2 * TIMEOUT)
            act(process)
            flag.unlink()
            return await trio.to_thread.run_sync(process.wait, abandon_on_cancel=True)

        assert await half_way(ForkedCommand.terminate) == Exit.INTERRUPTED, log.read_text()
        assert await cluster.run_on(leader, ["SHOW DATABASES LIKE 'earlier'", accounts]) == [(), ()]
        assert not list(scratch.iterdir())

        await half_way(ForkedCommand.kill)
        left = await cluster.query(leader, "SHOW TABLES FROM earlier")
        assert {name[: len(UNFINISHED)] for (name,) in left} == {UNFINISHED}
        assert "has no finished table" in (await wolfscale(*command))[2]
        await run(cluster, leader, ["DROP DATABASE earlier"])

        assert await half_way(lambda _: cluster.kill(leader)) == Exit.OK, log.read_text()
        await cluster.wait_level(here, other)
        for number in (here, other):
            assert not await cluster.query(number, accounts)
            for name, original in originals.items():
                [(_, got), (_, wanted)] = await cluster.query(
                    number, f"CHECKSUM TABLE earlier.{name}, {original}"
                )
                assert got == wanted, name
        assert b" ENABLE DO DELETE" in script_of(log.read_text())
