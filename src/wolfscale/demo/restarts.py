"""The demo starts a node again after it has ended, as a service manager would."""

import trio

from wolfscale.demo.cluster import DemoCluster, Reporter
from wolfscale.demo.processes import wait_ended

RESTART_SECONDS = 10.0
"""A node stays down this long, so that the user can watch the cluster work without it."""


async def keep_running(cluster: DemoCluster, number: int, report: Reporter) -> None:
    """Restart a node whenever it was killed or stopped, until it fails by itself or the task is cancelled."""
    node = cluster.node(number)
    while True:
        while (exit_code := cluster.exit_code(number)) is None:
            await wait_ended(cluster.process_id(number))
        if exit_code > 0:
            report(f"{node.name} has exited with code {exit_code} and stays down; see {node.log_path}")
            return
        report(f"{node.name} has ended; it starts again in {RESTART_SECONDS:.0f} s")
        await trio.sleep(RESTART_SECONDS)
        cluster.launch(number)
        report(f"starting {node.name} again")
