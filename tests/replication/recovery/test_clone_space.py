"""The estimate of a clone's size counts only the files that are copied."""

import os
from pathlib import Path

from wolfscale.replication.recovery.clone_files import CLONE_DIRECTORY
from wolfscale.replication.recovery.clone_space import measure_data


def test_data_size_omits_logs_and_a_running_clone_and_needs_no_disk_for_holes(tmp_path: Path) -> None:
    for name in (
        "ibdata1",
        "app/t.ibd",
        "ib_logfile0",
        "binlog-cluster.000001",
        f"{CLONE_DIRECTORY}/ibdata1",
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(os.urandom(4096))
    os.truncate(tmp_path / "app/t.ibd", 1 << 30)
    size = measure_data(tmp_path)
    assert size.total_bytes == (1 << 30) + 4096
    assert size.disk_bytes < 1 << 24
