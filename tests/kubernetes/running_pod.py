"""A running pod is a Podman container that is probed, restarted and stopped as its specification says."""

import http.client
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from datetime import UTC, datetime
from pathlib import Path
from subprocess import CompletedProcess

from tests.containers.container_engine import Engine
from tests.kubernetes.control_plane import CORE, ControlPlane, Object
from tests.kubernetes.pod_options import pod_options

_RESTART_SECONDS = 10


def http_status(address: str, port: int, path: str, *, token: str = "", timeout: float = 30) -> int:
    """Return the status of a GET request, or 0 if there is no response."""
    connection = http.client.HTTPConnection(address, port, timeout=timeout)
    try:
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
        return connection.getresponse().status
    except OSError, http.client.HTTPException:
        return 0
    finally:
        connection.close()


class RunningPod:
    """This class runs one pod, and reports its status to the API server."""

    def __init__(self, api: ControlPlane, engine: Engine, pod: Object, address: str, directory: Path) -> None:
        self.name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self.address = address
        self.deleted = threading.Event()
        self.grace_seconds = 0
        self.restarts = 0
        self._api, self._engine, self._pod = api, engine, pod
        [self._container] = pod["spec"]["containers"]
        self._directory = directory / f"{self.name}-{self.uid}"
        self._directory.mkdir()
        self._log = self._directory / "log"
        self._log.touch()
        self._reported: tuple[str, bool] | None = None

    @property
    def log(self) -> str:
        """Return the output of all of the pod's containers so far."""
        return self._log.read_text()

    def run(self, network: list[str]) -> None:
        """Run the pod with the given network options until it is deleted."""
        options = [f"--name={self.uid}", f"--ip={self.address}", "--pull=never", "--replace", *network]
        options += ["--log-driver=k8s-file", f"--log-opt=path={self._log}"]
        while True:
            code = self._run_container([*options, *pod_options(self._api, self._pod, self._directory)])
            if self._pod["spec"]["restartPolicy"] == "Never":
                break
            self._report("Running", ready=False)
            if self.deleted.wait(_RESTART_SECONDS):
                break
            self.restarts += 1
        self._report("Failed" if code else "Succeeded", ready=False)
        self.deleted.wait()
        removal = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self._api.request("DELETE", f"{CORE}/pods/{self.name}", removal)

    def _run_container(self, options: list[str]) -> int:
        self._engine.podman("run", "--detach", *options)
        self._report("Running", ready=False)
        with ThreadPoolExecutor(1) as waiter:
            ended = waiter.submit(self._engine.wait, self.uid)
            try:
                self._probe_until(ended)
            finally:
                self._stop()
            return ended.result()

    def _probe_until(self, ended: Future[int]) -> None:
        probe, failures = self._container.get("readinessProbe", {}), 0
        first = time.monotonic() + probe.get("initialDelaySeconds", 0)
        while not wait([ended], probe.get("periodSeconds", 1)).done and not self.deleted.is_set():
            if time.monotonic() < first:
                continue
            failures = 0 if not probe or self._passes(probe) else failures + 1
            if not failures or failures >= probe["failureThreshold"]:
                self._report("Running", ready=not failures)

    def _passes(self, probe: Object) -> bool:
        request = probe["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        port, timeout = ports[request["port"]], probe["timeoutSeconds"]
        return http_status(self.address, port, request["path"], timeout=timeout) == 200

    def _stop(self) -> None:
        if self.grace_seconds and "lifecycle" in self._container:
            self.execute(*self._container["lifecycle"]["preStop"]["exec"]["command"], check=False)
        self._engine.podman("stop", f"--time={self.grace_seconds}", self.uid, check=False)

    def execute(self, *command: str, check: bool = True) -> CompletedProcess[str]:
        """Run a command in the container, as `kubectl exec` does."""
        return self._engine.podman("exec", self.uid, *command, check=check)

    def _report(self, phase: str, *, ready: bool) -> None:
        if self._reported == (phase, ready):
            return
        self._reported = phase, ready
        now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.address, "conditions": [condition]}
        # The API server refuses the uid if another pod has the name by now.
        change = {"metadata": {"uid": self.uid}, "status": status}
        self._api.request("PATCH", f"{CORE}/pods/{self.name}/status", change)
