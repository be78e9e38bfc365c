"""HAProxy in TCP mode with one thread: what it costs to pass bytes on unread, in compiled code."""

import contextlib
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from bench.servers import free_port
from bench.sysbench import Endpoint

START_SECONDS = 10

_HEAD = """\
global
  nbthread 1
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 10m
  timeout server 10m
"""
_ROUTE = """\
listen to-{port}
  bind 127.0.0.1:{port}
  server target {target}
"""


@contextlib.contextmanager
def haproxy(directory: Path, targets: Mapping[str, str]) -> Iterator[tuple[list[Endpoint], int]]:
    """Run one process.

    Args:
        directory: for its configuration.
        targets: by the name of an endpoint, where it leads: `127.0.0.1:3306` or `unix@/run/mysqld.sock`.

    Yields:
        The endpoints, and its process id.
    """
    endpoints = [Endpoint(name=name, host="127.0.0.1", port=free_port()) for name in targets]
    routes = [_ROUTE.format(port=each.port, target=targets[each.name]) for each in endpoints]
    configuration = directory / f"haproxy-{endpoints[0].port}.cfg"
    configuration.write_text("".join((_HEAD, *routes)), encoding="utf-8")
    process = subprocess.Popen(["haproxy", "-db", "-f", str(configuration)], stderr=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + START_SECONDS
        while not all(_listens(each.port) for each in endpoints):
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"haproxy did not start; see `haproxy -c -f {configuration}`")
            time.sleep(0.05)
        yield endpoints, process.pid
    finally:
        process.kill()
        process.wait()


def _listens(port: int) -> bool:
    listening = f"0100007F:{port:04X} 00000000:0000 0A"
    return listening in Path("/proc/net/tcp").read_text(encoding="ascii")
