"""A run of pytest that is killed leaves no node and no server behind."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.waiting import until_blocking
from wolfscale.demo.processes import is_alive

pytestmark = pytest.mark.cluster

DOOMED_TEST = """
import json, pathlib, trio
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support import mariadb

async def hang():
    cluster = ClusterUnderTest(1)
    await cluster.start()
    cluster.pause(1)
    with mariadb.ScratchMariaDB() as server:
        directories = [str(cluster.plan.directory), str(server.directory), str(mariadb._template.parent)]
        pathlib.Path("new").write_text(json.dumps([[server.pid, *cluster.process_ids(1)], directories]))
        pathlib.Path("new").rename("started")
        await trio.sleep_forever()

def test_doomed():
    trio.run(hang)
"""


@pytest.mark.parametrize("way", [(), ("-p", "xdist.plugin", "-n", "1")], ids=["one process", "workers"])
def test_killed_run_leaves_neither_a_paused_node_nor_a_server(tmp_path, way):
    (tmp_path / "pytest.ini").write_text("")
    (tmp_path / "test_doomed.py").write_text(DOOMED_TEST)
    started = tmp_path / "started"
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", "-q", "-p", "tests.support.orphans", *way],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
    ) as run:
        try:
            until_blocking(lambda: started.exists() or run.poll() is not None, seconds=300)
            pids, directories = json.loads(started.read_text())
            assert len(pids) >= 3
            assert all(map(is_alive, pids))
        finally:
            run.kill()
    until_blocking(lambda: not any(map(is_alive, pids)), lambda: list(filter(is_alive, pids)))
    for directory in directories:
        shutil.rmtree(directory)
