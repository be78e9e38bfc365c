"""All features meet under faults that overlap; `make soak` runs this, and README.md describes it."""

import gc
import os
import random

import pytest
import trio

from tests.network.network_cluster import MARKS
from tests.soak.run import soak
from tests.support.requirements import Requirement

pytestmark = [*MARKS, pytest.mark.soak, pytest.mark.requires(Requirement.MOUNTS)]

SECONDS = float(os.environ.get("WOLFSCALE_SOAK_SECONDS") or 120)
ONLY = os.environ.get("WOLFSCALE_SOAK_FAULTS", "").replace(",", " ").split()


# An async test would have a fixed time limit, however long the run. The last round may begin just before the
# end, and restores every backup since the round before, which can take longer in each round.
@pytest.mark.timeout(2 * SECONDS + 1500)
def test_every_copy_holds_the_acknowledged_writes_after_overlapping_faults():
    seed = int(os.environ.get("WOLFSCALE_SEED") or random.SystemRandom().randrange(1 << 32))
    restores = trio.run(soak, seed, SECONDS, ONLY)
    gc.collect()
    assert restores.restored
