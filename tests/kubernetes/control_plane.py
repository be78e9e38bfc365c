"""This module runs etcd, the API server, the controller manager and the scheduler on loopback."""

import functools
import http.client
import json
import os
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any

from tests.support.waiting import until_blocking

NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
TIMEOUT_SECONDS = 300
_PORT = 6443

Object = dict[str, Any]


wait_for = functools.partial(until_blocking, seconds=TIMEOUT_SECONDS, every=0.5)


class ControlPlane:
    """The control plane uses its default ports, so it needs a network namespace of its own."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._token = secrets.token_hex(16)
        self._certificate = directory / "apiserver.crt"
        self._kubeconfig = directory / "kubeconfig"
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        """Start the programs, and create a namespace that enforces restricted pod security."""
        self._write_credentials()
        self._start("etcd", "--data-dir=etcd")
        self._start(
            "kube-apiserver",
            *("--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"),
            *("--etcd-servers=http://127.0.0.1:2379", "--service-cluster-ip-range=198.51.100.0/24"),
            *("--cert-dir=.", "--token-auth-file=tokens", "--authorization-mode=RBAC"),
            *("--service-account-key-file=signing.key", "--service-account-signing-key-file=signing.key"),
            "--service-account-issuer=https://127.0.0.1",
            # No kubelet sends the machines' heartbeats.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        wait_for(self._is_ready, "the API server")
        client = (f"--kubeconfig={self._kubeconfig}", "--leader-elect=false", "--secure-port=0")
        controllers = ("--controllers=*,-node-lifecycle-controller", "--flex-volume-plugin-dir=plugins")
        self._start("kube-controller-manager", *client, *controllers)
        self._start("kube-scheduler", *client)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
        wait_for(lambda: self.items(f"{CORE}/serviceaccounts"), "the controller manager")

    def close(self) -> None:
        """End the programs."""
        for process in reversed(self._processes):
            process.kill()
            process.wait()

    def request(self, method: str, path: str, body: Object | None = None) -> tuple[int, bytes]:
        """Send a request to the API server, and return the response's status and body."""
        context = ssl.create_default_context(cafile=self._certificate)
        connection = http.client.HTTPSConnection("127.0.0.1", _PORT, context=context, timeout=60)
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        try:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def get(self, path: str) -> Object:
        """Return an object that must exist."""
        status, body = self.request("GET", path)
        assert status == 200, body
        return json.loads(body)

    def items(self, path: str) -> list[Object]:
        """Return the objects of a collection."""
        return self.get(path)["items"]

    def create(self, path: str, body: Object) -> None:
        """Create an object unless it exists."""
        status, response = self.request("POST", path, body)
        assert status in {201, 409}, response

    def run(self, *command: str, text: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run kubectl or helm against this control plane, with none of the user's own settings."""
        home, kubeconfig = str(self._directory), str(self._kubeconfig)
        done = subprocess.run(
            command,
            env={"PATH": os.environ["PATH"], "HOME": home, "KUBECONFIG": kubeconfig},
            input=text,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_SECONDS,
            check=False,
        )
        assert not check or done.returncode == 0, f"{command}\n{done.stdout}\n{done.stderr}"
        return done

    def _write_credentials(self) -> None:
        (self._directory / "tokens").write_text(f"{self._token},test,test,system:masters\n")
        self.run("openssl", "genrsa", "-out", str(self._directory / "signing.key"), "2048")
        server = {"server": f"https://127.0.0.1:{_PORT}", "certificate-authority": str(self._certificate)}
        context = {"cluster": "test", "user": "test", "namespace": NAMESPACE}
        kubeconfig = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": context}],
            "current-context": "test",
        }
        self._kubeconfig.touch(mode=0o600)
        self._kubeconfig.write_text(json.dumps(kubeconfig))

    def _start(self, *command: str) -> None:
        environment = {"PATH": os.environ["PATH"]}
        with (self._directory / f"{command[0]}.log").open("wb") as log:
            process = subprocess.Popen(command, cwd=self._directory, env=environment, stdout=log, stderr=log)
        self._processes.append(process)

    def _is_ready(self) -> bool:
        assert all(process.poll() is None for process in self._processes), f"see {self._directory}/*.log"
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False
