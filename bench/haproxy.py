"""This module puts an HAProxy on each of Galera's machines, where WolfScale has its own proxy."""

import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from bench.servers import Server
from bench.sysbench import HOST
from wolfscale.host.priority import NICE

CONFIGURATION = """\
global
    nbthread 1
    maxconn 200
listen galera
    bind fd@{descriptor}
    mode tcp
    timeout connect 1m
    timeout client 1h
    timeout server 1h
    server mariadb {address}
"""


@contextmanager
def before(servers: Sequence[Server]) -> Iterator[dict[int, int]]:
    """Yield each HAProxy's process id by its port. It sends clients to its own server's socket."""
    with ExitStack() as stack:
        pids = {}
        for server in servers:
            with socket.create_server((HOST, 0)) as listener:
                port = listener.getsockname()[1]
                path = server.directory.with_name(f"haproxy-{port}.cfg")
                path.write_text(
                    CONFIGURATION.format(descriptor=listener.fileno(), address=server.socket_path)
                )
                # HAProxy gets the priority that WolfScale's proxy has.
                command = ["nice", f"-n{NICE}", "haproxy", "-db", "-f", path]
                process = stack.enter_context(subprocess.Popen(command, pass_fds=[listener.fileno()]))
            stack.callback(process.kill)
            pids[port] = process.pid
        yield pids
