"""A cluster with a `[backup]` section uploads by itself, and is restored after all of its nodes are lost."""

import itertools
import os
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

import pymysql
import pytest
import trio

from tests.support.cluster.backups import backing_up, planned, uploader_processes, wait_backup, wait_uploaded
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.scraping import scrape
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.object_store import ENVIRONMENT, TARGET, ObjectStore
from tests.support.requirements import Requirement
from tests.support.waiting import POLL_SECONDS, until
from wolfscale.api.models import BackupStatus
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

NOTES = "CREATE TABLE demo.notes (id INT PRIMARY KEY, text LONGBLOB)"
IDS = "SELECT id FROM demo.notes"
MARKER = "a-row-in-clear"


class Writer:
    """One client inserts numbered rows through a node, and notes when each began and was acknowledged."""

    def __init__(self, cluster: ClusterUnderTest) -> None:
        self.through = 1
        self.began: dict[int, float] = {}
        self.acknowledged: dict[int, float] = {}
        self.stopped = threading.Event()
        self._cluster = cluster

    def write(self) -> None:
        numbers = itertools.count(1)
        while not self.stopped.wait(POLL_SECONDS):
            with suppress(pymysql.MySQLError), self._cluster.clients.connect(self.through) as connection:
                while not self.stopped.wait(POLL_SECONDS):
                    self.began[number := next(numbers)] = time.time()
                    connection.cursor().execute(f"INSERT INTO demo.notes VALUES ({number}, '{MARKER}')")
                    self.acknowledged[number] = time.time()

    async def wait_more(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        await until(lambda: len(self.acknowledged) >= wanted, f"{count} more rows")


def number_of(name: str) -> int:
    return int(name.removeprefix("node-"))


async def disturb(cluster: ClusterUnderTest, store: ObjectStore, writer: Writer) -> BackupStatus:
    """Let each thing fail once, while commits continue; return the status from before the store went down."""
    leader = await cluster.wait_writable()
    await wait_backup(cluster, leader, lambda seen: seen.keeper not in ("", f"node-{leader}"))
    await wait_uploaded(cluster, leader)
    with store.stalled():
        await writer.wait_more(100)
    with store.full():
        first = await wait_backup(cluster, leader, lambda seen: seen.problem)
        await wait_backup(cluster, leader, lambda seen: seen.keeper not in ("", first.keeper))
    early = await wait_uploaded(cluster, leader)
    store.kill()
    await wait_backup(cluster, leader, lambda seen: "connection refused" in seen.problem)
    _, told, _ = await wolfscale("status", *config_of(cluster, leader))
    assert b"restorable from " in told
    await store.start()
    uploader = number_of((await wait_uploaded(cluster, leader)).keeper)
    for process in uploader_processes(cluster, uploader):
        os.kill(process, signal.SIGKILL)
    await wait_uploaded(cluster, leader)
    leader = await cluster.wait_writable()
    writer.through = cluster.followers(leader)[0]
    cluster.kill(leader)
    leader = await cluster.wait_writable(other_than=leader)
    await writer.wait_more(10)
    await wait_backup(cluster, leader, lambda seen: seen.keeper not in ("", f"node-{leader}"))
    return early


@pytest.mark.requires(Requirement.S3_SERVER)
async def test_cluster_that_is_lost_entirely_is_restored_to_a_chosen_second(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    store = ObjectStore(tmp_path)
    request.addfinalizer(store.kill)
    await store.start()
    settings = backing_up(TARGET, rclone_config=str(store.config))
    async with planned(3, settings) as cluster, trio.open_nursery() as nursery:
        await cluster.start()
        await run(cluster, 1, [NOTES])
        writer = Writer(cluster)
        nursery.start_soon(trio.to_thread.run_sync, writer.write)
        try:
            early = await disturb(cluster, store, writer)
            second = int(time.time()) + 1
            last = await wait_backup(cluster, writer.through, lambda seen: (seen.restorable_to or 0) > second)
        finally:
            writer.stopped.set()
        assert last.gaps == 0
        assert last.backup_at == early.backup_at, "no failure has cost another backup"
        cluster.kill_together([number for number in cluster.numbers if cluster.is_running(number)])
    assert not any(
        MARKER.encode() in path.read_bytes() for path in store.objects.rglob("*") if path.is_file()
    )

    async with planned(1, settings) as restored:
        config = config_of(restored, 1)
        code, _, words = await wolfscale("restore", TARGET, "--until", shown_time(second), *config)
        assert code == Exit.OK, words
        await restored.start()
        [rows] = await run(restored, 1, [IDS])
        found = {number for (number,) in rows}
        assert found >= {number for number, at in writer.acknowledged.items() if at < second}
        assert found <= {number for number, at in writer.began.items() if at < second}

        # The restored cluster is a second one with the same target.
        new = await wait_backup(restored, 1, lambda seen: seen.place)
        code, told, _ = await wolfscale("backup", "list", *config)
        assert code == Exit.OK
        assert f"{last.place} (node-1" in told.decode()
        assert f"{new.place} (node-1): restorable from" in told.decode()
        assert new.place != last.place
        code, _, words = await wolfscale("backup", "verify", TARGET, *config)
        assert (code, "has the backups of 2 clusters" in words) == (Exit.USAGE, True)


async def test_log_that_is_purged_before_its_upload_leads_to_a_new_backup(tmp_path: Path) -> None:
    mount, target = tmp_path / "mount", tmp_path / "mount" / "store"
    (tmp_path / "disk" / "store").mkdir(parents=True)
    mount.symlink_to("disk")
    settings = {**backing_up(str(target)), "wal": {"segment_size_mb": 1, "max_size_mb": 4}}
    noise = f"CONCAT({', '.join(['RANDOM_BYTES(1000)'] * 10)})"
    async with planned(1, settings) as cluster:
        await cluster.start()
        config = config_of(cluster, 1)
        await wait_backup(cluster, 1, lambda seen: seen.backup_at)
        await run(cluster, 1, [NOTES, "INSERT INTO demo.notes VALUES (0, 'first')"])
        before = await wait_uploaded(cluster, 1)

        (tmp_path / "disk").rename(tmp_path / "away")
        await wait_backup(cluster, 1, lambda seen: seen.problem)
        await run(cluster, 1, [f"INSERT INTO demo.notes SELECT seq, {noise} FROM demo.seq_1_to_800"])
        await run(cluster, 1, ["DELETE FROM demo.notes WHERE id > 1"])
        # A purge alone is no gap: the uploader may hold a copy from before it, which the store would take.
        await wait_backup(cluster, 1, lambda seen: seen.gaps)
        (tmp_path / "away").rename(tmp_path / "disk")
        after = await wait_backup(cluster, 1, lambda seen: seen.backup_at != before.backup_at)
        assert after.gaps == 1
        assert after.restorable_from > before.restorable_to
        await run(cluster, 1, ["INSERT INTO demo.notes VALUES (2, 'last')", "DROP TABLE demo.notes"])
        await wait_uploaded(cluster, 1)
        metrics = await scrape(cluster, 1)
        assert metrics.pop("backup_restorable_to_timestamp_seconds") >= after.restorable_from
        assert {name: value for name, value in metrics.items() if name.startswith("backup_")} == {
            "backup_restorable_from_timestamp_seconds": after.restorable_from,
            "backup_timestamp_seconds": after.backup_at,
            "backup_stale": 0,
            "backup_gaps": 1,
            "backup_failing": 0,
            "backup_suspect": 0,
            "backup_drill_timestamp_seconds": 0,
            "backup_drill_duration_seconds": 0,
            "backup_drill_failed": 0,
        }
        code, told, words = await wolfscale("archive", "find", str(target), "drop table", *config)
        assert code == Exit.OK, words

    assert {path.stat().st_mode & 0o077 for path in target.rglob("*")} == {0}
    async with planned(1, {}) as restored:
        config = config_of(restored, 1)
        in_gap = shown_time(after.restorable_from - 1)
        code, _, words = await wolfscale("restore", str(target), "--until", in_gap, *config)
        assert (code, f"does not reach {in_gap}" in words) == (Exit.FAILED, True), words
        code, _, words = await wolfscale("restore", str(target), "--until", told.split()[2].decode(), *config)
        assert code == Exit.OK, words
        await restored.start()
        assert await run(restored, 1, [IDS]) == [((0,), (1,), (2,))]
