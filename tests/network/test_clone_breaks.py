"""A clone resumes after a break of the network, and turns to another donor when its own is lost."""

import shutil
from collections.abc import Callable

import pytest
import trio

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.support.cluster.comparing import assert_identical
from tests.support.seeds import CHAOS
from wolfscale.api.models import CloneStatus

pytestmark = MARKS

RECIPIENT = 3


async def wait_clone(cluster: NetworkCluster, condition: Callable[[CloneStatus], object], what: str) -> None:
    await cluster.wait_for(
        lambda statuses: bool(
            (status := statuses[RECIPIENT]) and (clone := status.database.clone) and condition(clone)
        ),
        what,
    )


async def restart_without_data(cluster: NetworkCluster) -> None:
    await cluster.terminate(RECIPIENT)
    node = cluster.node(RECIPIENT)
    shutil.rmtree(node.data_dir / "mysql")
    node.config_path.write_text(
        node.config_path.read_text().replace("[cluster]", "[cluster]\nclone_mb_per_second = 2")
    )
    node.log_path.write_text("")
    cluster.launch(RECIPIENT)


@pytest.mark.parametrize("fault", ["break", "dead donor", "silent donor"] if CHAOS else ["break"])
async def test_throttled_clone_outlasts_a_fault(fault: str) -> None:
    async with network_cluster() as cluster:
        await restart_without_data(cluster)
        await wait_clone(cluster, lambda clone: clone.seconds_left and clone.total_bytes, "an estimate")
        clone = (await cluster.status_of(RECIPIENT)).database.clone
        donor = int(clone.donor.removeprefix("node-"))
        assert donor != await cluster.wait_writable()
        if fault == "break":
            cluster.network.isolate(RECIPIENT)
            await wait_clone(cluster, lambda clone: clone.phase == "reconnecting", "the break to be noticed")
            await cluster.on_writable(["CREATE TABLE demo.meanwhile (id INT PRIMARY KEY) SELECT 1 AS id"])
            await trio.sleep(60 if CHAOS else 0)
        else:
            (cluster.kill if fault == "dead donor" else cluster.network.isolate)(donor)
            await wait_clone(cluster, lambda other: other.donor != clone.donor, "another donor")
            if fault == "dead donor":
                cluster.launch(donor)
        cluster.network.heal()
        await cluster.wait_serving()
        await assert_identical(cluster)
        restarted = "restarting MariaDB after a failure" in cluster.node(RECIPIENT).log_path.read_text()
        assert restarted == (fault != "break")
