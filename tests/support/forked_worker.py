"""A forked node's first proxy workers: copies of it, made before it runs, so that nothing is imported again.

A worker that replaces one of them is started as always.
"""

import ctypes
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
import traceback
from collections.abc import Sequence
from typing import Any, NoReturn, cast

from wolfscale.app.proxies import worker
from wolfscale.common import logs
from wolfscale.host.children import Child, spawn
from wolfscale.host.watchdog import children

PR_SET_PDEATHSIG = 1
_MAX_DESCRIPTORS = 16


class _Process:
    """What `Child` needs of a `subprocess.Popen`."""

    stdout = stderr = None

    def __init__(self, pid: int, stdin: int) -> None:
        self.pid = pid
        self.stdin = os.fdopen(stdin, "wb")
        self.returncode: int | None = None

    def poll(self) -> int | None:
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            self.returncode = os.waitstatus_to_exitcode(status) if pid else None
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def keep_workers_ready(count: int) -> None:
    """Fork them; to be called while this process has one thread, and nothing open but its output."""
    ready: list[tuple[int, socket.socket]] = []
    for _ in range(count):
        ours, theirs = socket.socketpair()
        pid = os.fork()
        ready.append((pid, ours))
        if not pid:
            for _, each in ready:
                each.close()
            _become_worker(theirs)
        theirs.close()

    def wake(arguments: Sequence[str], *, pass_descriptors: Sequence[int], **options: Any) -> Child:
        if not ready or worker.__name__ not in arguments:
            return spawn(arguments, pass_descriptors=pass_descriptors, **options)
        pid, ours = ready.pop()
        told = json.dumps([arguments[2:], [0, *pass_descriptors]]).encode()
        read, write = os.pipe()
        with ours:
            socket.send_fds(ours, [told], [read, *pass_descriptors])
        os.close(read)
        return Child(cast("subprocess.Popen[bytes]", _Process(pid, write)))

    assert vars(children)["spawn"] is spawn
    vars(children)["spawn"] = wake


def _become_worker(node: socket.socket) -> NoReturn:
    code = 0
    try:
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        with node:
            told, received, _, _ = socket.recv_fds(node, 1024, _MAX_DESCRIPTORS)
        if told:
            sys.argv, numbers = json.loads(told)
            _renumber(received, numbers)
            sys.stdin = os.fdopen(0)
            worker.main()
    except BaseException:
        traceback.print_exc()
        code = 1
    logs.flush()
    os._exit(code)


def _renumber(descriptors: Sequence[int], numbers: Sequence[int]) -> None:
    """Give them the numbers that they have in the node, which tells its worker those."""
    out_of_the_way = [
        fcntl.fcntl(each, fcntl.F_DUPFD, max(*numbers, *descriptors) + 1) for each in descriptors
    ]
    for each in descriptors:
        os.close(each)
    for each, number in zip(out_of_the_way, numbers, strict=True):
        os.dup2(each, number)
        os.close(each)
