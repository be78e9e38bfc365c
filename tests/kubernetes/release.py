"""A release is the chart as installed by Helm, with the means to change and to query it."""

import json
from subprocess import CompletedProcess
from typing import Any

import pymysql

from tests.containers.container_engine import IMAGE
from tests.kubernetes.control_plane import NAMESPACE, ControlPlane, Object, wait_for
from tests.kubernetes.machines import SLICES, Machines
from tests.kubernetes.pod_options import secret_data
from tests.kubernetes.running_pod import RunningPod
from tests.support.paths import ROOT

CHART = ROOT / "docker" / "chart"
SETTINGS = {"WOLFSCALE_DATABASE_BUFFER_POOL_MB": 32}


class Release:
    """A release remembers its values from one upgrade to the next, as a user's values file does."""

    def __init__(self, api: ControlPlane, machines: Machines, name: str) -> None:
        self.name = name
        self.values: Object = {"image": IMAGE, "settings": SETTINGS, "replicas": 3}
        self._api, self._machines = api, machines

    def upgrade(self, *, check: bool = True, **values: object) -> CompletedProcess[str]:
        """Install or upgrade the release with changed values, without waiting for its pods."""
        command = ("helm", "upgrade", "--install", self.name, str(CHART), "--values=-")
        done = self._api.run(*command, text=json.dumps(self.values | values), check=check)
        if done.returncode == 0:
            self.values |= values
        return done

    def uninstall(self) -> None:
        """Uninstall the release, and wait until its pods are gone."""
        self._api.run("helm", "uninstall", self.name)
        self._api.run("kubectl", "wait", "pod", *self.names, "--for=delete", "--timeout=5m")

    @property
    def names(self) -> list[str]:
        """Return the names of the nodes' pods."""
        return [f"{self.name}-{ordinal}" for ordinal in range(self.values["replicas"])]

    def pod(self, name: str) -> RunningPod:
        """Wait until a pod is started, and return it."""
        wait_for(lambda: name in self._machines.running(), f"{name} to start")
        return self._machines.running()[name]

    def wait_log(self, name: str, line: str) -> None:
        """Wait until a pod has logged a line."""
        wait_for(lambda: line in self.pod(name).log, f"{name} to log {line!r}")

    def endpoints(self) -> dict[str, tuple[str, int]]:
        """Return the addresses to which the clients' Service sends connections, by the pods' names."""
        return {
            endpoint["targetRef"]["name"]: (endpoint["addresses"][0], part["ports"][0]["port"])
            for part in self._api.items(f"{SLICES}?labelSelector=kubernetes.io/service-name={self.name}")
            for endpoint in part["endpoints"] or ()
            if endpoint["conditions"]["ready"]
        }

    def wait_ready(self) -> None:
        """Wait until exactly the wanted pods run with the newest values, and the Service has them all."""
        wait_for(self._is_ready, "all pods to be ready")

    def _is_ready(self) -> bool:
        found = self._api.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{self.name}")
        counts = {found["status"].get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
        running = {name: pod.address for name, pod in self._machines.running().items()}
        served = {name: host for name, (host, _) in self.endpoints().items()}
        return (
            found["status"].get("observedGeneration") == found["metadata"]["generation"]
            and counts == {len(self.names)}
            and served == {name: running.get(name) for name in self.names}
        )

    def status(self) -> Object:
        """Return the cluster's status as the first node sees it."""
        return json.loads(self.pod(self.names[0]).execute("wolfscale", "status", "--json").stdout)

    def members(self) -> list[str]:
        """Return the names of the cluster's members."""
        return sorted(member["name"] for member in self.status()["members"])

    def lead(self, name: str) -> None:
        """Make a node the leader."""
        if self.status()["leader"]["name"] != name:
            self.pod(name).execute("wolfscale", "switch-over", "--to", name)

    def connect(self, address: tuple[str, int]) -> pymysql.Connection:
        """Log in as the first account."""
        password = self.values.get("account", {}).get("password")
        password = password or secret_data(self._api, self.name)["password"]
        return pymysql.connect(
            host=address[0],
            port=address[1],
            user="app",
            password=password.encode(),
            database="app",
            autocommit=True,
            read_timeout=60,
        )

    def query(self, name: str, sql: str) -> tuple[tuple[Any, ...], ...]:
        """Run a statement through one pod."""
        with self.connect(self.endpoints()[name]) as connection, connection.cursor() as cursor:
            cursor.execute(sql)
            return tuple(cursor.fetchall())
