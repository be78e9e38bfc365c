"""The soak's cluster has a shape, a network that can be cut, a disk for each member, and a store."""

import math
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace
from pathlib import Path

import trio

from tests.network.network_cluster import NetworkCluster
from tests.soak import hurried_node
from tests.soak.attempts import TracedClients
from tests.soak.output import Output
from tests.soak.shape import Shape
from tests.soak.timeline import FORCED_RECOVERY_ENDS, log_events
from tests.support.loop_disk import LoopDisk
from tests.support.quotas import Quota
from tests.support.releases import RELEASED, source_of
from tests.support.waiting import until
from wolfscale.api.models import NodeStatus, RaftRole
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import Statuses, has_writable, is_serving
from wolfscale.demo.plan import NodePlan

_HOOKS = Path(__file__).with_name("hooks")
_LISTENING = "0A"
RECOVERY_SECONDS = 400.0
"""On a busy machine a repair needs minutes to catch up with migrations that never end."""
DISK_MB = 1024
LOG_MB = 8
"""The workloads fill the log in about two minutes, and a bulk load at once."""
DATABASE = {"options": ["--innodb-log-file-size=32M", "--innodb-use-native-aio=OFF"]}
"""A machine has few contexts for asynchronous I/O, and the run starts many servers."""


class SoakCluster(NetworkCluster):
    """Its nodes are processes as a user starts them, so that their memory is their own.

    Attributes:
        disks: These are the members' disks, by number.
        outputs: These lead to the nodes' logs, by number.
        quotas: These limit the members' processor time, by number.
        store: This is the target of the automatic backups.
        store_outages: The store was down until each of these times.
        starts: Each node's process was started at these times.
    """

    def __init__(self, shape: Shape, *, replays: bool) -> None:
        own = {
            shape.witness: {"node": {"witness": True}},
            shape.learner: {"node": {"voter": False}},
            shape.proxy: {"proxy": {"workers": 1}},
        }
        super().__init__(shape.proxy or shape.members[-1], None, own)
        self.shape = shape
        self.clients = TracedClients(self)
        self.starts: dict[int, list[float]] = {number: [] for number in self.numbers}
        self.disks: dict[int, LoopDisk] = {}
        self.outputs: dict[int, Output] = {}
        self.quotas: dict[int, Quota] = {}
        # A link that leads nowhere is like a missing mount: no upload can make the directory anew.
        self._mounted = self.plan.directory / "store-disk"
        (self._mounted / "store").mkdir(parents=True)
        (self.plan.directory / "mount").symlink_to(self._mounted)
        self.store = self.plan.directory / "mount" / "store"
        self.store_outages: list[float] = []
        settings = {
            "database": DATABASE,
            "proxy": {"workers": shape.workers, "transaction_replay": replays},
            "wal": {"segment_size_mb": 1, "max_size_mb": LOG_MB},
            # At this limit the session of a bulk load, and each ALTER after it, waits for the followers.
            "cluster": {"verify_percent": 5, "verify_interval_seconds": 10, "flow_control_lag_ms": 2000},
            "backup": {"target": str(self.store), "archive_every_seconds": 3},
        }
        nodes = tuple(
            replace(node, settings={**node.settings, **self._addresses_for(node)}) for node in self.plan.nodes
        )
        self._plan = replace(self.plan, settings=settings, nodes=nodes)

    def _addresses_for(self, node: NodePlan) -> dict[str, dict]:
        peers = [_named_address(self.node(number)) for number in self.shape.members if number != node.number]
        own = {**node.settings.get("node", {}), "advertise_address": _named_address(node)}
        return {"node": own, "cluster": {"peers": peers}}

    def limit_members(self, cores: float) -> None:
        """Give each member a machine with so many cores, before the cluster starts."""
        for number in self.shape.members:
            self.quotas[number] = Quota(cores)

    def start_process(self, node: NodePlan, *, bootstrap: bool) -> subprocess.Popen[bytes]:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("WOLFSCALE_")}
        source = (
            source_of(RELEASED[-1]) if node.number == self.shape.released else environment.get("PYTHONPATH")
        )
        environment["PYTHONPATH"] = f"{_HOOKS}:{source}" if source else str(_HOOKS)
        environment["SOAK_NODE_DIRECTORY"] = str(node.directory)
        command = [
            *("nsenter", f"--net={self.network_namespace(node)}", "setpriv", "--pdeathsig", "TERM"),
            *(sys.executable, "-P", hurried_node.__file__),
            *("proxy" if node.number == self.shape.proxy else "start", "--config", str(node.config_path)),
            *(["--bootstrap"] if bootstrap else []),
        ]
        self.starts[node.number].append(time.time())
        # Linux may share processors by session (sched(7)). A node's workers then outrank only that node.
        log = self.outputs[node.number].pipe
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env=environment,
        )
        # The node is still at its imports: it has neither looked for its limits nor started a process.
        if quota := self.quotas.get(node.number):
            quota.add(process.pid)
        return process

    async def start(self, report=None) -> None:
        for number in self.shape.members:
            node = self.node(number)
            self.disks[number] = LoopDisk(node.directory.with_suffix(".img"), node.data_dir, size_mb=DISK_MB)
        self.plan.write()
        self.outputs = {node.number: Output(node.log_path) for node in self.plan.nodes}
        self.launch(1, bootstrap=True)
        await self.wait_for(has_writable, "the first node to take writes")
        for number in self.numbers[1:]:
            self.launch(number)
        await self.wait_whole()
        await self.create_account()

    def set_store(self, *, reachable: bool) -> None:
        """Take the store away from all nodes, or give it back."""
        away = self._mounted.with_name("store-away")
        if reachable:
            away.rename(self._mounted)
            self.store_outages[-1] = time.time()
        else:
            self.store_outages.append(math.inf)
            self._mounted.rename(away)

    def plays_its_part(self, number: int, status: NodeStatus | None) -> bool:
        """Return whether a member follows a leader with the vote and the server that the shape gives it."""
        if number == self.shape.witness:
            return status is not None and status.leader is not None and status.role is RaftRole.WITNESS
        return is_serving(status)

    def is_whole(self, found: Statuses) -> bool:
        """Return whether a leader takes writes, and all members play their parts."""
        return has_writable(found) and all(self.plays_its_part(n, found[n]) for n in self.shape.members)

    async def wait_whole(self) -> Statuses:
        """Wait until the cluster is whole."""
        return await self.wait_for(self.is_whole, "all members to serve", RECOVERY_SECONDS)

    async def wait_at_rest(self) -> Statuses:
        """Wait until the cluster is whole, and all servers are level and sound."""

        def is_at_rest(found: Statuses) -> bool:
            servers = [found[number] for number in self.shape.servers]
            return (
                self.is_whole(found)
                and len({(status.applied.sequence, status.log.commit_index) for status in servers}) == 1
                and not any(status.applied.lag_groups or status.schema_changes for status in servers)
                and all(status.database.data == "sound" for status in servers)
            )

        return await self.wait_for(is_at_rest, "all servers to be level and sound")

    async def wait_listening(self, number: int) -> None:
        """Wait until a node has opened a port, and so has installed its handlers of signals."""

        def listens() -> bool:
            sockets = Path(f"/proc/{self.process_id(number)}/net/tcp").read_text().splitlines()
            return any(line.split()[3] == _LISTENING for line in sockets)

        await until(listens, f"node-{number} to start")

    def worker_process_ids(self, number: int) -> list[int]:
        """Return the ids of a node's proxy workers."""
        found = []
        for pid in self.process_ids(number, Part.NODE):
            with suppress(OSError):  # the process of an upload may have ended
                if b"proxies.worker" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    found.append(pid)
        return found

    def logs(self) -> dict[str, Path]:
        """Return the nodes' logs by name."""
        return {node.name: node.log_path for node in self.plan.nodes}

    def last_resorts(self) -> list[float]:
        """Return the times at which the cluster went on with data in doubt."""
        events = (event for name, path in self.logs().items() for event in log_events(name, path))
        return [event.at for event in events if FORCED_RECOVERY_ENDS.search(event.text)]

    def check_side_tasks(self) -> None:
        """Leave a failed task's traceback to `node_logs`, so that it is shown in the timeline."""

    def server_log(self, number: int) -> Path:
        """Return the error log of a member's MariaDB."""
        return self.node(number).data_dir / "server" / "mysql.err"


def _named_address(node: NodePlan) -> str:
    """Return a member's address with the name that hooks/sitecustomize.py looks up."""
    return f"0x{socket.inet_aton(node.peer_host).hex()}:{node.peer_port}"


@asynccontextmanager
async def soak_cluster(shape: Shape, *, replays: bool) -> AsyncIterator[SoakCluster]:
    """Yield a cluster that is not started yet. Afterwards its store and all logs are left, but no disk."""
    cluster = SoakCluster(shape, replays=replays)
    with closing(cluster.network):
        try:
            yield cluster
        finally:
            with trio.CancelScope(shield=True):
                for number in cluster.numbers:
                    cluster.kill(number)
                for number, disk in cluster.disks.items():
                    with suppress(OSError):
                        shutil.copy(cluster.server_log(number), cluster.node(number).directory)
                    await trio.to_thread.run_sync(disk.remove)
                for output in cluster.outputs.values():
                    output.close()
                for quota in cluster.quotas.values():
                    await trio.to_thread.run_sync(quota.remove)
