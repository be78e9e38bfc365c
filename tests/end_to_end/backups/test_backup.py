"""A follower's backup, taken while clients write, and the new cluster that is made from it."""

import io
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from tests.support.cluster.commands import cluster_from, config_of, run, wolfscale
from tests.support.cluster.comparing import Contents, assert_identical, contents
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import writers_running, written_wholly
from wolfscale.backup.errors import BackupUnreadable
from wolfscale.backup.reader import BackupReader
from wolfscale.cli.common.exits import Exit
from wolfscale.host.children import server_owner
from wolfscale.replication.mariadb.server.data_directory import run_statements
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.recovery.backup_programs import prepare_copy, unpacking
from wolfscale.replication.recovery.clone_files import finish

pytestmark = pytest.mark.cluster

OBJECTS = (
    "CREATE DATABASE IF NOT EXISTS shop",
    "CREATE TABLE shop.orders (id INT AUTO_INCREMENT PRIMARY KEY, item TEXT, FULLTEXT (item))",
    "INSERT INTO shop.orders (item) VALUES ('tea'), ('Käse')",
    "CREATE TABLE shop.old (id INT PRIMARY KEY) ENGINE=MyISAM",
    "INSERT INTO shop.old VALUES (1), (2)",
    "CREATE VIEW shop.items AS SELECT item FROM shop.orders",
    "CREATE SEQUENCE shop.numbers",
    "CREATE EVENT shop.hourly ON SCHEDULE EVERY 1 HOUR STARTS '2037-01-01' DO DELETE FROM shop.old",
    "CREATE EVENT shop.never ON SCHEDULE EVERY 1 HOUR STARTS '2037-01-01' DISABLE DO DELETE FROM shop.old",
    "CREATE USER clerk@'%' IDENTIFIED BY 'of the shop'",
    "GRANT SELECT ON shop.items TO clerk@'%'",
)


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    return tmp_path / "backup"


async def test_backup_under_writers_becomes_a_new_cluster(cluster: ClusterUnderTest, backup: Path) -> None:
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    await run(cluster, follower, OBJECTS)
    before = await cluster.status_of(follower)
    async with writers_running(cluster) as writers:
        acknowledged = set(writers.record.acknowledged)
        await cluster.wait_serving()
        code, stream, words = await wolfscale("backup", "-", *config_of(cluster, follower))
        assert code == Exit.OK, words
        await writers.wait_acknowledged(100)
    after = await cluster.status_of(follower)
    assert after.database.process_id == before.database.process_id, "the node has restarted its MariaDB"

    await trio.Path(backup).write_bytes(stream)
    code, told, words = await wolfscale("backup", "verify", str(backup))
    assert code == Exit.OK, words
    position = await position_in(backup)
    assert f" {position}\n" in told.decode()

    async with cluster_from(backup) as restored:
        first, second = restored.numbers
        assert await written_wholly(restored, first, writers) >= acknowledged
        assert clients_part(await contents(restored, first)) == clients_part(
            await contents(cluster, follower)
        )
        [states] = await run(
            restored,
            await restored.wait_writable(),
            [
                "SELECT event_name, status FROM information_schema.events WHERE event_schema = 'shop' "
                "ORDER BY event_name"
            ],
        )
        assert states == (("hourly", "ENABLED"), ("never", "SLAVESIDE_DISABLED"))
        await run(restored, second, ["INSERT INTO shop.orders (item) VALUES ('new')"])
        rows = await trio.to_thread.run_sync(clerks_items, restored, first)
        assert rows == (("tea",), ("Käse",), ("new",))
        await assert_identical(restored)


async def test_backup_on_the_leader_is_refused_unless_wanted(cluster: ClusterUnderTest, backup: Path) -> None:
    leader = await cluster.wait_writable()
    code, _, words = await wolfscale("backup", str(backup), *config_of(cluster, leader))
    assert code == Exit.FAILED
    assert f"run it on {' or '.join(f'node-{number}' for number in cluster.followers(leader))}" in words
    assert not await trio.Path(backup).exists()
    code, _, words = await wolfscale("backup", "--leader", str(backup), *config_of(cluster, leader))
    assert code == Exit.OK, words
    assert (await wolfscale("backup", "verify", str(backup)))[0] == Exit.OK
    code, _, words = await wolfscale("restore", str(backup), *config_of(cluster, leader))
    assert code == Exit.FAILED
    assert "another wolfscale process uses" in words


async def test_backup_ends_when_its_follower_begins_to_lead(cluster: ClusterUnderTest) -> None:
    successor = cluster.followers(await cluster.wait_writable())[0]
    process = await trio.lowlevel.open_process(
        [sys.executable, "-m", "wolfscale", "backup", "-", *config_of(cluster, successor)],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert process.stdout is not None
    assert process.stderr is not None
    async with process.stdout, process.stderr:
        # Nobody reads on, so that it cannot come to its end.
        stream = bytearray(await process.stdout.receive_some())
        code, _, words = await wolfscale(
            "switch-over", "--to", cluster.node(successor).name, *config_of(cluster, successor)
        )
        assert code == Exit.OK, words
        async for piece in process.stdout:
            stream += piece
        told = b"".join([piece async for piece in process.stderr]).decode()
        assert await process.wait() == Exit.FAILED
    assert "became or ceased to be the leader" in told
    with pytest.raises(BackupUnreadable, match="is truncated"):
        list(BackupReader(io.BytesIO(stream), "the backup").pieces())


def clerks_items(cluster: ClusterUnderTest, number: int) -> tuple[tuple[object, ...], ...]:
    """What an account of the old cluster reads with its old password."""
    with cluster.clients.connect(number, user="clerk", password="of the shop", database="shop") as connection:
        cursor = connection.cursor()
        cursor.execute("SELECT item FROM items")
        return tuple(cursor.fetchall())


async def position_in(backup: Path) -> str:
    """Where the replicated data itself says that it stands."""
    directory = backup.parent / "data"
    directory.mkdir()
    response = directory / "position"
    with backup.open("rb") as file:
        async with unpacking(find_program("mbstream"), directory) as sink:
            for piece in BackupReader(file, "the backup").pieces():
                await sink.send_all(piece)
    await prepare_copy(find_program("mariadb-backup"), directory)
    owner = server_owner()
    finish(directory, owner)
    for parent in directory.parents:
        if parent.stat().st_uid == 0 and parent != Path("/") and not parent.stat().st_mode & 1:
            parent.chmod(parent.stat().st_mode | 0o011)
    await run_statements(
        directory,
        [
            "SELECT CONCAT_WS('-', domain_id, server_id, seq_no) FROM mysql.gtid_slave_pos "
            f"ORDER BY seq_no DESC LIMIT 1 INTO OUTFILE '{response}';"
        ],
        program=find_program("mariadbd"),
        options=[],
        owner=owner,
    )
    return response.read_text().strip()


OWN_TABLES = ("`wolfscale`.`term`", "`wolfscale`.`enabled_event`", "`wolfscale`.`sequence_value`")


def clients_part(found: Contents) -> Contents:
    """All but what writers went on to change, and what belongs to the cluster itself."""
    kept = {
        label: value
        for label, value in found.items()
        if not label.startswith("checksum of `demo`") and not any(name in label for name in OWN_TABLES)
    }
    return {
        label: [row for row in value if "wolfscale" not in repr(row)] if isinstance(value, list) else value
        for label, value in kept.items()
    }
