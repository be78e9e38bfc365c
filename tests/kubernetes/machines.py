"""This module does the work of the kubelets, the volume provisioner and the cluster's DNS.

A real kubelet changes kernel settings and control groups of the whole machine that runs the tests.
"""

import ipaddress
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from tests.containers.container_engine import Engine
from tests.kubernetes.control_plane import CORE, NAMESPACE, ControlPlane, Object
from tests.kubernetes.running_pod import RunningPod

SLICES = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"
_MACHINES = 5
_SUBNET = ipaddress.ip_network("192.0.2.0/24")
_HOSTS_BYTES = 4096


class Machines:
    """The machines run every pod that the scheduler assigns, each with an address that is new.

    Attributes:
        pods: all pods that were ever started, by uid, oldest first.
        held: the names of the pods that are not started for now.
    """

    def __init__(self, api: ControlPlane, engine: Engine, directory: Path) -> None:
        self.pods: dict[str, RunningPod] = {}
        self.held: set[str] = set()
        self._api, self._engine, self._directory = api, engine, directory
        self._hosts = directory / "hosts"
        self._closing = threading.Event()
        self._threads = ThreadPoolExecutor(_SUBNET.num_addresses)
        self._tasks: list[Future[None]] = []

    def start(self) -> None:
        """Register the machines, and begin to follow the API server."""
        self._hosts.touch()
        self._hosts.chmod(0o644)
        self._engine.podman("network", "create", "--disable-dns", f"--subnet={_SUBNET}", "pods")
        capacity = {"cpu": "8", "memory": "32Gi", "pods": "20"}
        status = {"capacity": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
        for number in range(_MACHINES):
            name = f"machine-{number}"
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
            self._api.create("/api/v1/nodes", {"metadata": metadata, "status": status})
        self._tasks.append(self._threads.submit(self._follow))

    def close(self) -> None:
        """Kill all pods."""
        self._closing.set()
        self._threads.shutdown()
        self._engine.podman("rm", "--all", "--force", "--time=0")
        self._engine.podman("network", "rm", "pods")
        self.check()

    def check(self) -> None:
        """Raise the error with which a thread has ended, if there is one."""
        for task in self._tasks:
            if task.done():
                task.result()

    def running(self) -> dict[str, RunningPod]:
        """Return the pods that are started and not deleted, by name."""
        self.check()
        return {pod.name: pod for pod in list(self.pods.values()) if not pod.deleted.is_set()}

    def kill(self, *names: str) -> None:
        """Kill pods' containers at once, and delete the pods without a grace period."""
        self._engine.podman("kill", *(self.running()[name].uid for name in names))
        self._api.run("kubectl", "delete", "pod", "--force", "--grace-period=0", *names)

    def _follow(self) -> None:
        try:
            while not self._closing.wait(0.5):
                self._provide_volumes()
                self._publish_names()
                self._run_pods()
        finally:
            for pod in self.pods.values():
                pod.deleted.set()

    def _provide_volumes(self) -> None:
        for claim in self._api.items(f"{CORE}/persistentvolumeclaims"):
            reference = {key: claim["metadata"][key] for key in ("name", "namespace", "uid")}
            path = self._engine.scratch / "claims" / reference["uid"]
            if path.exists():
                continue
            (path / "lost+found").mkdir(mode=0o700, parents=True)
            spec = {
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": claim["spec"]["accessModes"],
                "claimRef": reference,
                "hostPath": {"path": str(path)},
            }
            self._api.create("/api/v1/persistentvolumes", {"metadata": {"name": path.name}, "spec": spec})

    def _publish_names(self) -> None:
        lines = ["127.0.0.1 localhost\n"]
        for part in self._api.items(SLICES):
            service = part["metadata"]["labels"]["kubernetes.io/service-name"]
            lines += [
                f"{endpoint['addresses'][0]} {endpoint['hostname']}.{service}.{NAMESPACE}.svc.cluster.local\n"
                for endpoint in part["endpoints"] or ()
                if endpoint["conditions"]["ready"] and "hostname" in endpoint
            ]
        # The containers have mounted this very file, and must never find it truncated.
        with self._hosts.open("r+") as file:
            file.write("".join(lines).ljust(_HOSTS_BYTES, "\n"))

    def _run_pods(self) -> None:
        listed = {pod["metadata"]["uid"]: pod for pod in self._api.items(f"{CORE}/pods")}
        for uid in self.pods.keys() - listed.keys():
            self.pods[uid].deleted.set()
        for uid, pod in listed.items():
            name, grace = pod["metadata"]["name"], pod["metadata"].get("deletionGracePeriodSeconds")
            if grace is None:
                if uid not in self.pods and "nodeName" in pod["spec"] and name not in self.held:
                    self._start(pod)
            elif uid in self.pods:
                self.pods[uid].grace_seconds = grace
                self.pods[uid].deleted.set()
            else:
                removal = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
                self._api.request("DELETE", f"{CORE}/pods/{name}", removal)

    def _start(self, pod: Object) -> None:
        address = str(_SUBNET[2 + len(self.pods)])
        running = RunningPod(self._api, self._engine, pod, address, self._directory)
        self.pods[running.uid] = running
        network = ["--network=pods", "--dns=127.0.0.1", "--no-hosts", f"--volume={self._hosts}:/etc/hosts:ro"]
        self._tasks.append(self._threads.submit(running.run, network))
