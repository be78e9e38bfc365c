"""A machine with systemd: this one's programs, and processes, mounts and a network of its own."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.requirements import Requirement
from tests.support.waiting import until_blocking

PROJECT = ROOT
TIMEOUT_SECONDS = 120
ENVIRONMENT = ("env", "-i", "HOME=/root", "LANG=C.UTF-8", "TERM=dumb", "PATH=/usr/sbin:/usr/bin:/sbin:/bin")

needs_a_machine = pytest.mark.requires(
    Requirement.SYSTEMD, Requirement.MOUNTS, Requirement.NAMESPACES, Requirement.OVERLAYS, Requirement.CGROUPS
)


class Machine:
    def __init__(self, init: int, project: Path) -> None:
        self._init = init
        self._project = project

    def run(self, *command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run a command there, as root in the project's directory."""
        enter = ("nsenter", f"--target={self._init}", "--all", f"--wdns={self._project}")
        done = subprocess.run(
            [*enter, *ENVIRONMENT, *command],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert not done.stderr.startswith("nsenter: "), f"the machine cannot be entered: {done.stderr}"
        assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done

    def shell(self, script: str) -> str:
        return self.run("bash", "-euc", script).stdout

    def put(self, file: Path, path: str) -> None:
        """Copy a file of this machine there."""
        shutil.copyfile(file, f"/proc/{self._init}/root{path}")

    def until(self, what: str, script: str) -> str:
        """Run a script again and again until it succeeds, and return its output."""

        def output() -> tuple[str] | None:
            done = self.run("bash", "-euc", script, check=False)
            return (done.stdout,) if done.returncode == 0 else None

        return until_blocking(output, what, seconds=TIMEOUT_SECONDS, every=0.2)[0]


@contextmanager
def booted(project: Path = PROJECT) -> Iterator[Machine]:
    """Run a machine until the end of the block, for a test that is marked with `needs_a_machine`."""
    scratch = Path(tempfile.mkdtemp(prefix="wolfscale-machine-", dir="/dev/shm"))
    log = scratch.with_suffix(".log")
    with log.open("w") as output:
        boot = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", Path(__file__).with_name("boot_machine"), scratch, project],
            stdout=output,
            stderr=output,
        )
    # Its mounts are its own.
    init_scope = Path(f"/proc/{boot.pid}/root{scratch}/cgroup/{scratch.name}/init.scope/cgroup.procs")

    def init() -> list[int]:
        try:
            return [int(pid) for pid in init_scope.read_text().split()]
        except OSError:
            return []

    try:
        until_blocking(
            lambda: boot.poll() is not None or init(), "systemd runs", seconds=TIMEOUT_SECONDS, every=0.2
        )
        assert boot.poll() is None, f"the boot has failed: {log.read_text()}"
        machine = Machine(init()[0], project)
        # A boot that succeeds and one that fails both leave systemd without jobs.
        machine.until("the boot has ended", 'jobs=$(systemctl list-jobs --no-legend); [ -z "$jobs" ]')
        failed = machine.run("systemctl", "--failed").stdout
        state = machine.run("systemctl", "is-active", "basic.target", check=False).stdout
        assert state == "active\n", f"the boot has failed: {failed}{log.read_text()}"
        yield machine
    finally:
        for pid in init()[:1]:
            os.kill(pid, signal.SIGKILL)
        boot.wait()
        shutil.rmtree(scratch)
        log.unlink()
