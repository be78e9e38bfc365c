"""The soak's judge of availability fails a cluster that replays no transaction."""

import gc
import shutil
from functools import partial

import pytest
import trio

from tests.network.network_cluster import MARKS
from tests.soak.run import soak
from tests.soak.staging import SoakFailed
from tests.support.requirements import Requirement

pytestmark = [*MARKS, pytest.mark.soak, pytest.mark.requires(Requirement.MOUNTS)]


def test_soak_with_replay_switched_off_fails(monkeypatch):
    monkeypatch.setenv("TZ", "UTC0")  # the run sets it
    # On a busy machine one failover may outlast `write_wait_ms`, which excuses its errors.
    with pytest.raises(SoakFailed, match=r"FINDING +probes got \(1213, ") as failed:
        trio.run(partial(soak, 1, 0, ["freeze-leader", "kill-leader"], replays=False))
    shutil.rmtree(failed.value.directory)
    del failed
    gc.collect()
