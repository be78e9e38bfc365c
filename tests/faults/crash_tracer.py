"""strace lists a server's renames, unlinks, syncs and writes of its DDL log, and stops it before one."""

import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import until
from wolfscale.replication.mariadb.ddl_log import DDL_LOG

POLL_SECONDS = 0.005
_CALLS = "/^(rename|unlink|f(data)?sync|pwrite64)"
_LINE = re.compile(r"^(?:\[pid +(\d+)\] )?(\w+)\((.*)", re.MULTILINE)
_LOGS = (DDL_LOG, "ib_logfile0")


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A call is identified as strace counts: for each thread and each system call by itself.

    The first thread that reaches the number is stopped. The syncs of each log are counted apart, since
    other threads sync the redo log at any time, and would hide the statement's first syncs.

    Attributes:
        name: This is the system call.
        number: The thread makes the call for this time, counted from 1.
        log: Only calls on this file of the data directory count, if one is named.
    """

    name: str
    number: int
    log: str | None

    def __str__(self) -> str:
        return f"{self.name} {self.number}{f' of {self.log}' if self.log else ''}"


class Trace:
    """A trace is what strace has written about one server so far."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def text(self) -> str:
        """Return the whole output."""
        return self._path.read_text(errors="replace")

    def calls(self) -> list[Call]:
        """Return the calls in their order, except those that have found no file, and so changed nothing."""
        counts: Counter[tuple] = Counter()
        calls = []
        for thread, name, rest in _LINE.findall(self.text()):
            log = next((log for log in _LOGS if f"/{log}>" in rest), None)
            counts.update({(thread, name, None), (thread, name, log)})
            if "ENOENT" not in rest and (name != "pwrite64" or log == DDL_LOG):
                calls.append(Call(name=name, number=counts[thread, name, log], log=log))
        return calls

    def stopped_at(self) -> str | None:
        """Return the line of the call before which the server has stopped, or None if it runs on."""
        return next((line for line in self.text().splitlines() if "(INJECTED)" in line), None)


@asynccontextmanager
async def tracing(pid: int, stop_at: Call | None = None) -> AsyncIterator[Trace]:
    """Trace all threads of a server. With `stop_at`, the caller must kill the server within the block."""
    with tempfile.NamedTemporaryFile() as output, _start_strace(pid, stop_at, output.fileno()) as strace:
        trace = Trace(Path(output.name))
        try:
            await until(lambda: "attached" in trace.text(), trace.text, every=POLL_SECONDS)
            yield trace
        finally:
            strace.terminate()


def data_directory_of(pid: int) -> Path:
    """Return the data directory of a running server."""
    return Path(f"/proc/{pid}/cwd").readlink()


def _start_strace(pid: int, stop_at: Call | None, output: int) -> subprocess.Popen[bytes]:
    options = ["-s", "0", "-e", f"trace={stop_at.name if stop_at else _CALLS}"]
    if stop_at is not None:
        # The error keeps the call from being made, and the signal keeps the server from seeing the error.
        options += ["-e", f"inject={stop_at.name}:error=EIO:signal=STOP:when={stop_at.number}"]
        if stop_at.log:
            options += ["-P", str(data_directory_of(pid) / stop_at.log)]
    return subprocess.Popen(["strace", "-f", "-y", "-p", str(pid), *options], stderr=output)
