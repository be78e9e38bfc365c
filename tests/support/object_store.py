"""An S3 store on loopback, served by rclone, which the nodes reach through a `crypt` remote."""

import os
import resource
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from wolfscale.demo.plan import free_ports

SERVER = "/var/cache/wolfscale-rclone/bin/rclone"
"""docker/newer-rclone installs it. The nodes run Debian's."""
TARGET = "safe:db"
KEYS = ("test-access-key", "test-secret-key")
ENVIRONMENT = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_CA_BUNDLE": ""}


class ObjectStore:
    """The store keeps its objects as files under `objects`."""

    def __init__(self, directory: Path) -> None:
        self.objects = directory / "objects"
        (self.objects / "bucket").mkdir(parents=True)
        [self.port] = free_ports(1)
        self.config = directory / "rclone.conf"
        password = subprocess.run(["rclone", "obscure", "words"], capture_output=True, text=True, check=True)
        self.config.write_text(
            f"[s3]\ntype = s3\nprovider = Other\nenv_auth = false\nregion = us-east-1\n"
            f"access_key_id = {KEYS[0]}\nsecret_access_key = {KEYS[1]}\n"
            f"endpoint = http://127.0.0.1:{self.port}\n"
            f"[safe]\ntype = crypt\nremote = s3:bucket\npassword = {password.stdout}"
        )
        self._server: subprocess.Popen[bytes] | None = None

    def _launch(self) -> None:
        options = ("--addr", f"127.0.0.1:{self.port}", "--auth-key", ",".join(KEYS), "--config", os.devnull)
        self._server = subprocess.Popen(
            [SERVER, "serve", "s3", str(self.objects), *options], stderr=subprocess.DEVNULL
        )

    async def start(self) -> None:
        self._launch()
        while True:
            assert self._server.poll() is None
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            await trio.sleep(0.02)

    def kill(self) -> None:
        if self._server is not None:
            self._server.kill()
            self._server.wait()

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """The store accepts connections and responds to nothing."""
        assert self._server is not None
        self._server.send_signal(signal.SIGSTOP)
        yield
        self._server.send_signal(signal.SIGCONT)

    @contextmanager
    def full(self) -> Iterator[None]:
        """The store lists, reads and deletes, but cuts every new object short."""
        assert self._server is not None
        limits = resource.prlimit(self._server.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(self._server.pid, resource.RLIMIT_FSIZE, (100, limits[1]))
        yield
        resource.prlimit(self._server.pid, resource.RLIMIT_FSIZE, limits)
