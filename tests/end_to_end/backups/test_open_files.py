"""mariadb-backup keeps each table open, so it needs more files than a shell allows."""

import resource
import subprocess
import sys
from functools import partial

import pytest
import trio

from tests.support.cluster.backups import planned
from tests.support.cluster.commands import config_of, run
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

FILES = 100


async def limited(hard, *arguments):
    command = partial(
        subprocess.run,
        [sys.executable, "-m", "wolfscale", *arguments],
        preexec_fn=partial(resource.setrlimit, resource.RLIMIT_NOFILE, (FILES, hard)),
        capture_output=True,
        text=True,
    )
    done = await trio.to_thread.run_sync(command)
    return done.returncode, done.stderr


async def test_backup_and_restore_raise_the_soft_limit_and_name_a_hard_one(tmp_path):
    backup, hard = tmp_path / "backup", resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    async with planned(1, {}) as cluster:
        await cluster.start()
        table = f"CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS {2 * FILES}"
        await run(cluster, 1, [table, f"INSERT INTO t SELECT seq FROM seq_1_to_{2 * FILES}"])
        code, words = await limited(hard, "backup", backup, "--leader", *config_of(cluster, 1))
        assert code == Exit.OK, words
    async with planned(1, {}) as restored:
        code, words = await limited(FILES, "restore", backup, *config_of(restored, 1))
        assert (code, "Too many open files" in words, "Raise the hard limit" in words) == (1, True, True)
        code, words = await limited(hard, "restore", backup, *config_of(restored, 1))
        assert code == Exit.OK, words
