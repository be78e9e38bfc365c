"""A process that hangs is ended by its node or by the liveness probe, and leaves its stack."""

import json
import signal
import subprocess
import sys
from subprocess import PIPE

import pytest
import trio

from tests.support.paths import ROOT
from wolfscale.container import liveness
from wolfscale.host.heartbeat import STACK_SIGNAL
from wolfscale.host.watchdog import children
from wolfscale.host.watchdog.children import watched_child

MODULE = "tests.host.hanging_process"


@pytest.fixture(autouse=True)
def in_project(monkeypatch):
    monkeypatch.chdir(ROOT)


def have_run(process, function=""):
    process.stdin.write(f"{function}\n".encode())
    process.stdin.flush()
    assert process.stdout.readline()


@pytest.mark.parametrize("function", ["endless_loop", "endless_match", "deadlock"])
async def test_child_that_hangs_is_ended_and_the_log_has_its_stack(function, monkeypatch):
    stacks = []
    monkeypatch.setattr(type(children.log), "warning", lambda *_, stack, **__: stacks.append(stack))
    async with watched_child(MODULE, limit_seconds=0.5, stdout=PIPE) as child:
        have_run(child, function)
        assert await child.wait() == -STACK_SIGNAL
    assert f" in {function}\n" in stacks[0]


@pytest.mark.autojump
async def test_child_that_is_paused_with_its_node_goes_on():
    async with watched_child(MODULE, limit_seconds=10, stdout=PIPE) as child:
        have_run(child)
        child.send_signal(signal.SIGSTOP)
        await trio.sleep(3)
        trio.lowlevel.current_clock().jump(86_400)
        await trio.sleep(3)
        child.send_signal(signal.SIGCONT)
        have_run(child)


async def test_error_of_the_owner_ends_the_child_and_stays_as_it_is():
    with pytest.raises(BrokenPipeError):
        async with watched_child(MODULE, limit_seconds=10) as child:
            raise BrokenPipeError
    assert child.exit_code == -signal.SIGKILL


def test_liveness_probe_fails_only_while_the_node_hangs(tmp_path, monkeypatch):
    file = tmp_path / "health.json"
    assert liveness.probe(file) == 0
    with subprocess.Popen([sys.executable, "-m", MODULE], stdin=PIPE, stdout=PIPE, stderr=PIPE) as node:
        try:
            file.write_text(json.dumps({"pid": node.pid}))
            assert liveness.probe(file) == 0
            have_run(node)
            assert liveness.probe(file) == 0
            have_run(node, "endless_match")
            monkeypatch.setattr(liveness, "SERVICE_SECONDS", 0.5)
            assert liveness.probe(file) == liveness.EXIT_HANGS
            assert b" in endless_match\n" in node.stderr.read()
        finally:
            node.kill()
    assert liveness.probe(file) == 0
