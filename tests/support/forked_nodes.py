"""Nodes, proxies and commands that begin as copies of a process that has imported the product already.

Its imports take each more than a second of processor time, and the tests start hundreds.
"""

import ctypes
import multiprocessing
import os
import signal
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable, Sequence
from multiprocessing import resource_tracker
from pathlib import Path

from tests.support.forked_worker import PR_SET_PDEATHSIG, keep_workers_ready
from wolfscale.app.admin import admin_connection_info
from wolfscale.cli import main
from wolfscale.cluster import retention
from wolfscale.common.tasks import side_tasks
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.plan import ClusterPlan, NodePlan
from wolfscale.demo.processes import is_alive, wait_ended

CHECK_SECONDS = 5.0
"""So often such a node looks for what its log no longer needs; a test cannot wait for the usual minute."""
_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload([__name__, "wolfscale.cli.start"])


class ForkedCommand:
    """A `NodeProcess` that runs a command of `wolfscale` in a process group of its own.

    It runs in the network namespace `network`, if one is given. Its standard input is empty, and its
    output is appended to `log`, except for standard error if `errors` names a file for that. The process
    first calls `patch`, whose changes to the product also hold in a node's first workers.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        log: Path,
        network: Path | None = None,
        *,
        errors: Path | None = None,
        patch: Callable[[], None] | None = None,
    ) -> None:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("WOLFSCALE_")}
        self._process = _context.Process(
            target=_run, args=(arguments, log, errors or log, environment, network, patch), daemon=True
        )
        self._process.start()
        assert self._process.pid is not None
        self.pid: int = self._process.pid

    @property
    def returncode(self) -> int:
        """See `NodeProcess`."""
        return self.wait()

    def poll(self) -> int | None:
        """See `NodeProcess`."""
        return None if is_alive(self.pid) else self.wait()

    def wait(self) -> int:
        """See `NodeProcess`."""
        self._process.join()
        assert self._process.exitcode is not None
        return self._process.exitcode

    def terminate(self) -> None:
        """See `NodeProcess`."""
        self._process.terminate()

    def kill(self) -> None:
        """See `NodeProcess`."""
        self._process.kill()


async def run_command(*arguments: str, network: Path | None = None) -> tuple[int, bytes, str]:
    """Run a command of `wolfscale` to its end; return its exit code, standard output and standard error."""
    with tempfile.NamedTemporaryFile() as output, tempfile.NamedTemporaryFile("r") as errors:
        process = ForkedCommand(arguments, Path(output.name), network, errors=Path(errors.name))
        try:
            await wait_ended(process.pid)
        except BaseException:
            process.kill()
            raise
        finally:
            code = process.wait()
        return code, output.read(), errors.read()


class ForkedCluster(DemoCluster):
    """A cluster of such nodes."""

    def __init__(self, plan: ClusterPlan) -> None:
        super().__init__(plan, access=admin_connection_info)
        self.failing_tasks: set[str] = set()
        """A test makes these side tasks fail on purpose."""
        self.patch: Callable[[], None] | None = None
        """Each node that starts calls this first; see `ForkedCommand`."""

    async def stop(self) -> bool:
        """Stop all nodes, and check their side tasks."""
        is_clean = await super().stop()
        self.check_side_tasks()
        return is_clean

    def check_side_tasks(self) -> None:
        """Check that no side task has failed, which a node would have outlived."""
        for path in filter(Path.exists, (node.log_path for node in self.plan.nodes)):
            for line in path.read_text(encoding="utf-8", errors="replace").splitlines():
                if side_tasks.FAILED in line:
                    assert any(name in line for name in self.failing_tasks), f"{path}: {line}"

    def start_process(self, node: NodePlan, *, bootstrap: bool) -> ForkedCommand:
        """See `DemoCluster`."""
        arguments = ["start", "--config", str(node.config_path)] + (["--bootstrap"] if bootstrap else [])
        return ForkedCommand(arguments, node.log_path, self.network_namespace(node), patch=self.patch)

    def expect_end(self, number: int) -> None:
        """Let a node's process end by itself."""
        self._expected_dead.add(number)

    def network_namespace(self, node: NodePlan) -> Path | None:
        """Return the network namespace in which a node runs; None is the machine's own."""
        return None


def _configured_workers(config: Path) -> int:
    workers = tomllib.loads(config.read_text()).get("proxy", {}).get("workers")
    return workers if isinstance(workers, int) else 1


def _run(
    arguments: Sequence[str],
    log: Path,
    errors: Path,
    environment: dict[str, str],
    network: Path | None,
    patch: Callable[[], None] | None,
) -> None:
    """Become what a process of its own would be: nothing of the tests' stays open."""
    os.setpgid(0, 0)
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    # Python would close this number in every child, whatever it has become by then.
    resource_tracker._resource_tracker._fd = None
    for number, (path, mode) in enumerate([(os.devnull, "rb"), (log, "ab"), (errors, "ab")]):
        with open(path, mode) as file:
            os.dup2(file.fileno(), number)
    # The one that multiprocessing has made has lost its descriptor.
    sys.stdin = os.fdopen(0, closefd=False)
    if network is not None:
        with network.open("rb") as namespace:
            os.setns(namespace, os.CLONE_NEWNET)
    os.environ.clear()
    os.environ.update(environment)
    time.tzset()
    retention.CHECK_SECONDS = CHECK_SECONDS
    if patch is not None:
        patch()
    if arguments[0] == "start":
        keep_workers_ready(_configured_workers(Path(arguments[arguments.index("--config") + 1])))
    main(arguments)
