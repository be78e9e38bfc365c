"""A cluster whose nodes have disks of their own, which can lose power; and what must hold of its data."""

import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio

from tests.faults.fault_workload import SCHEMA, Workload, connect_to
from tests.support.cluster.logs import DOUBTS
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import assert_nothing_lost
from tests.support.loop_disk import LoopDisk
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.comparison import compare_servers
from wolfscale.demo.conditions import serving
from wolfscale.demo.plan import Settings
from wolfscale.demo.processes import send_signal

SETTINGS: Settings = {
    "database": {
        "options": [
            "--innodb-log-file-size=16M",
            "--innodb-use-native-aio=OFF",  # a machine has few such contexts, and tests start many servers
        ]
    },
}
DISK_MB = 512
LOG_LINES = 60
"""So much of each node's log is shown where a test fails."""


class DiskCluster:
    """Nodes, the data of each on its own disk; configuration and log files are elsewhere.

    Attributes:
        cluster: the nodes' processes.
        disks: by node number.
    """

    def __init__(self, nodes: int, file_system: str) -> None:
        self.cluster = ClusterUnderTest(nodes, settings=SETTINGS)
        plan = self.cluster.plan
        self.disks: dict[int, LoopDisk] = {}
        for node in plan.nodes:
            self.disks[node.number] = LoopDisk(
                plan.directory / f"{node.name}.img", node.data_dir, size_mb=DISK_MB, file_system=file_system
            )

    async def start(self) -> None:
        """Bring all nodes up."""
        await self.cluster.start()

    async def stop(self) -> None:
        """End everything, whatever state it is in; shielded."""
        with trio.CancelScope(shield=True):
            for number in self.cluster.numbers:
                self.cluster.kill(number)
            for disk in self.disks.values():
                await trio.to_thread.run_sync(disk.remove)

    async def cut_power(self, *numbers: int) -> None:
        """Take the power from nodes, all at the same moment: nothing of them runs on."""
        cluster = self.cluster
        pids = [pid for number in numbers for pid in cluster.process_ids(number)]
        # Frozen first, so that nobody reacts to the disk's errors.
        with cluster.pace.hurried():
            send_signal(pids, signal.SIGSTOP)
        for number in numbers:
            self.disks[number].fail()
        for number in numbers:
            cluster.kill(number)
        await cluster.wait_dead(pids)

    async def restore_power(self, *numbers: int) -> None:
        """Give nodes their power back, and start them."""
        for number in numbers:
            await trio.to_thread.run_sync(self.disks[number].remount)
        for number in numbers:
            self.cluster.launch(number)

    def client(self, number: int) -> Any:
        """Connect to one node's own MariaDB with the demo's account; blocks."""
        socket_path, _, _ = admin_connection_info(self.cluster.node(number).data_dir)
        return connect_to(socket_path, ACCOUNT, PASSWORD, DATABASE)

    def clones(self) -> list[str]:
        """The lines of all nodes' logs that say that data had to be cloned, but for the members' first."""
        return [
            f"{node.name}: {line}"
            for node in self.cluster.plan.nodes
            for line in node.log_path.read_text(errors="replace").splitlines()
            if ("must be cloned" in line or any(each in line for each in DOUBTS)) and "no data" not in line
        ]

    async def all_serve(self) -> None:
        """Wait until all nodes are full members whose MariaDB serves."""
        await self.cluster.wait_for(serving(*self.cluster.numbers), "all nodes to serve")

    async def check(self, workload: Workload) -> None:
        """Pause the writers, wait until all nodes are level, compare everything, go on."""
        cluster = self.cluster
        await workload.stop()
        await assert_nothing_lost(cluster, workload)
        compared = await compare_servers(cluster, cluster.numbers)
        assert compared.tables >= len(SCHEMA)
        assert not compared.differences
        workload.resume()


@asynccontextmanager
async def disk_cluster(nodes: int = 3, file_system: str = "ext4") -> AsyncIterator[DiskCluster]:
    """A started cluster on disks of its own; nothing of it is left afterwards."""
    disks = DiskCluster(nodes, file_system)
    try:
        await disks.start()
        yield disks
    except BaseException:
        for number in disks.cluster.numbers:
            print(f"node-{number}:\n{disks.cluster.log_tail(number, LOG_LINES)}")
        raise
    finally:
        await disks.stop()
        disks.cluster.remove_files()
