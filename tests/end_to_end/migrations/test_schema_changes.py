"""The status follows a schema change from member to member, and the manual's online schema change works."""

import itertools
import re
import shlex
import shutil
import threading

import pymysql
import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.paths import ROOT
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.error_numbers import Errno

pytestmark = pytest.mark.cluster

LOCKED = "waiting for a lock"


async def wait_phases(cluster: ClusterUnderTest, phases: dict[int, str]) -> None:
    """Wait until every node shows these phases for the table, or no schema change if there are none."""
    wanted = [(("demo.watched",), {f"node-{number}": phase for number, phase in phases.items()})]

    def shows(status) -> bool:
        shown = [
            (change.tables, {each.name: each.phase for each in change.members})
            for change in status.schema_changes
        ]
        assert "a secret" not in status.model_dump_json()
        return shown == (wanted if phases else [])

    await cluster.wait_for(lambda statuses: all(one and shows(one) for one in statuses.values()), str(phases))


async def test_status_shows_a_procedures_alter_on_the_leader_and_then_on_a_follower(cluster):
    leader = await cluster.wait_writable()
    slow, quick = cluster.followers(leader)
    procedure = "CREATE PROCEDURE migrate() ALTER TABLE watched ADD v TEXT DEFAULT 'a secret'"
    await run(cluster, quick, ["CREATE TABLE watched (id INT PRIMARY KEY)", procedure])
    await cluster.wait_level()
    async with trio.open_nursery() as nursery:
        with await cluster.admin(leader) as on_leader, await cluster.admin(slow) as on_follower:
            for reader in (on_leader, on_follower):
                reader.query("LOCK TABLES demo.watched READ")
            nursery.start_soon(run, cluster, quick, ["CALL migrate()"])
            await wait_phases(cluster, {leader: LOCKED, slow: "not begun", quick: "not begun"})
            on_leader.query("UNLOCK TABLES")
            await wait_phases(cluster, {leader: "done", slow: LOCKED, quick: "done"})
    await wait_phases(cluster, {})


SHOP = (
    "CREATE TABLE users (id INT PRIMARY KEY) SELECT 1 id",
    "CREATE TABLE orders (id INT PRIMARY KEY, buyer INT, quantity INT, "
    "CONSTRAINT bought FOREIGN KEY (buyer) REFERENCES users (id) ON DELETE CASCADE)",
    "CREATE TABLE items (of_order INT PRIMARY KEY, "
    "CONSTRAINT ordered FOREIGN KEY (of_order) REFERENCES orders (id) ON DELETE CASCADE)",
    "CREATE TABLE audit (id INT PRIMARY KEY)",
    "CREATE TRIGGER audited AFTER INSERT ON orders FOR EACH ROW INSERT IGNORE INTO audit VALUES (NEW.id)",
    "INSERT INTO orders SELECT seq, 1, 0 FROM seq_1_to_3000",
    "INSERT INTO items SELECT id FROM orders",
)


def write_orders(client, stop: threading.Event, written: list[int]) -> None:
    for number in itertools.count(3001):
        try:
            client.begin()
            client.query(f"INSERT INTO orders VALUES ({number}, 1, 0)")
            client.query(f"UPDATE orders SET quantity = quantity + 1 WHERE id = {number * 7 % 3000 + 1}")
            client.commit()
            written.append(number)
        except pymysql.MySQLError as error:
            # The tool causes both on a single MariaDB too.
            if error.args[0] not in {Errno.LOCK_DEADLOCK, Errno.NO_SUCH_TABLE}:
                raise
            client.rollback()
        if stop.wait(0.005):
            return


@pytest.mark.skipif(not shutil.which("pt-online-schema-change"), reason="needs percona-toolkit")
async def test_manuals_online_schema_change_keeps_rows_triggers_and_foreign_keys(cluster):
    follower = cluster.followers(await cluster.wait_writable())[0]
    account = ["CREATE USER shop IDENTIFIED BY 'a password'", "GRANT ALL ON shop.* TO shop"]
    await run(cluster, follower, ["CREATE DATABASE shop", *account])
    page = (ROOT / "docs" / "migrations.md").read_text(encoding="utf-8").replace("\\\n", "")
    [line] = re.findall(r"^    (pt-online-schema-change .*)", page, re.MULTILINE)
    line = line.replace("h=db2,P=3307", f"h={LOOPBACK},P={cluster.node(follower).mysql_port}")
    stop, written = threading.Event(), []
    with cluster.clients.connect(follower, user="shop", password="a password", database="shop") as client:
        for statement in SHOP:
            client.query(statement)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, write_orders, client, stop, written)
            try:
                done = await trio.run_process(
                    shlex.split(line),
                    stdin=b"a password\n",
                    capture_stdout=True,
                    capture_stderr=True,
                    check=False,
                )
            finally:
                stop.set()
        assert done.returncode == 0, (done.stdout + done.stderr).decode()
        client.query("INSERT INTO orders VALUES (0, 1, 1 << 40)")
    orders, audited, keys = await run(
        cluster,
        follower,
        [
            "SELECT COUNT(*), SUM(quantity) FROM shop.orders",
            "SELECT COUNT(*) FROM shop.audit",
            "SELECT table_name, referenced_table_name, constraint_name FROM "
            "information_schema.referential_constraints WHERE constraint_schema = 'shop' ORDER BY 1",
        ],
    )
    assert written
    assert orders == ((3001 + len(written), (1 << 40) + len(written)),)
    assert audited == ((3001 + len(written),),)
    assert keys == (("items", "orders", "_ordered"), ("orders", "users", "_bought"))
    await assert_identical(cluster)
