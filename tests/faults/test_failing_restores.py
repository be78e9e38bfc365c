"""A restore that fails within the log names the cause, and leaves neither data nor an open file."""

import gc
import os
import shutil
import signal
from dataclasses import replace

import pytest

from tests.support.cluster.backups import backing_up, planned, wait_uploaded
from tests.support.cluster.commands import run
from tests.support.loop_disk import LoopDisk
from tests.support.mariadb import scratch_directory
from tests.support.requirements import Requirement
from tests.support.waiting import until_blocking
from wolfscale.backup import window
from wolfscale.backup.errors import BackupError
from wolfscale.backup.restore import restore
from wolfscale.backup.selection import Until
from wolfscale.backup.store.choice import choose
from wolfscale.backup.store.rclone import Remote
from wolfscale.cli.common.store import only_cluster
from wolfscale.cli.common.transfer import Steps
from wolfscale.replication.mariadb.server.managed import RUN_NAME, ManagedServer
from wolfscale.replication.mariadb.server.process import Account

pytestmark = [pytest.mark.cluster, pytest.mark.faults, pytest.mark.requires(Requirement.MOUNTS)]


@pytest.fixture
def disk():
    place = scratch_directory()
    made = LoopDisk(place / "image", place / "data", size_mb=1000)  # less than `has_room` asks for
    yield made
    made.remove()
    shutil.rmtree(place)


async def restore_with(fault, store, directory):
    """Restore a store, and call a function before the first file of its log is read."""

    def after_fault(files):
        fault()
        yield from files

    cluster = only_cluster(Remote(target=str(store)))
    with cluster.plan(choose(cluster.catalog, Until()), store, apply_threads=2) as plan:
        log = plan.log_after(None)
        faulty = replace(plan, log_after=lambda _: replace(log, files=after_fault(log.files)))
        await restore(faulty, ManagedServer(directory, account=Account(password="")), Steps())


async def test_restore_that_loses_its_server_or_its_room_names_the_cause(tmp_path, disk, monkeypatch, caplog):
    async with planned(1, backing_up(str(tmp_path))) as cluster:
        await cluster.start()
        await wait_uploaded(cluster, 1)
        await run(cluster, 1, ["CREATE TABLE orders (id INT PRIMARY KEY) SELECT seq id FROM seq_1_to_10000"])
        await wait_uploaded(cluster, 1)
    directory = disk.mount_point
    monkeypatch.setattr(window, "WINDOW_BYTES", 1)  # the reader waits for the server within a file

    def kill():
        os.kill(int((directory / RUN_NAME / "mysql.pid").read_text()), signal.SIGKILL)

    def fill():
        until_blocking(lambda: "the disk is nearly full" in caplog.text)
        disk.fill()

    with pytest.raises(BackupError, match=r"(?s)MariaDB has exited .* restored data.*says:.*\[Note\]"):
        await restore_with(kill, tmp_path, directory)
    assert not list(directory.glob("mysql*"))
    with pytest.raises(BackupError, match=f"the disk of {directory} was full"):
        await restore_with(fill, tmp_path, directory)
    assert not list(directory.glob("mysql*"))
    gc.collect()  # a reader that was left open fails now
