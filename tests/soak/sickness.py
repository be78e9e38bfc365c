"""These faults leave a machine half alive. Each lasts for a block."""

import random
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial

import trio

from tests.soak.faults import Faults
from tests.soak.injections import Harm
from tests.soak.workloads.base import Stage
from tests.support.cluster.slowing import stop_for
from wolfscale.demo.processes import is_alive, send_signal

SHARE_OF_WAVES = 0.4


@contextmanager
def _told(stage: Stage, text: str) -> Iterator[None]:
    stage.timeline.tell("fault", text)
    yield
    stage.timeline.tell("fault", f"heal: {text}")


@contextmanager
def _hooked(stage: Stage, delay: str, *numbers: int) -> Iterator[None]:
    """Switch a delay of hooks/sitecustomize.py on."""
    with _told(stage, f"{delay} on {', '.join(f'node-{n}' for n in numbers)}"), ExitStack() as switches:
        for number in numbers:
            (switch := stage.cluster.node(number).directory / delay).touch()
            switches.callback(switch.unlink)
        yield


@asynccontextmanager
async def slow_disk(
    faults: Faults, number: int, delay: str = "slow disk", harm: Harm = Harm.SLOW_DISK
) -> AsyncIterator[None]:
    """Delay the node's own syncs."""
    with faults.stage.injecting(f"a {delay}", harm, number), _hooked(faults.stage, delay, number):
        yield


hung_disk = partial(slow_disk, delay="hung disk", harm=Harm.SLOW_DISK | Harm.HUNG_DISK)


@asynccontextmanager
async def frozen_disk(faults: Faults, number: int) -> AsyncIterator[None]:
    """Let all writes of a node and of its MariaDB hang, which then cannot be killed."""
    stage, harm = faults.stage, Harm.SLOW_DISK | Harm.HUNG_DISK | Harm.FROZEN | Harm.NO_SERVER
    with (
        stage.injecting("a frozen disk", harm, number),
        _told(stage, f"freeze the disk of node-{number}"),
        stage.cluster.disks[number].frozen(),
    ):
        yield


@asynccontextmanager
async def starved(faults: Faults, number: int) -> AsyncIterator[None]:
    """Let a node and its MariaDB run for about a twentieth of the time."""
    stage = faults.stage

    async def starve(pids: list[int]) -> None:
        while True:
            # Another process may get the id of one that has ended.
            await stop_for(pids := list(filter(is_alive, pids)), 0.38)
            await trio.sleep(0.02)

    with stage.injecting("a starved processor", Harm.FROZEN, number), _told(stage, f"starve node-{number}"):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(starve, stage.cluster.process_ids(number))
            yield
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def hung_workers(faults: Faults, number: int) -> AsyncIterator[list[int]]:
    """Stop a node's proxy workers, and yield their ids."""
    stage, pids = faults.stage, faults.stage.cluster.worker_process_ids(number)
    harm = Harm.NO_WORKER | Harm.CUT_OFF | Harm.ENDED
    with stage.injecting("hung workers", harm, number), _told(stage, f"the workers of node-{number} hang"):
        send_signal(pids, signal.SIGSTOP)
        yield pids
        send_signal(list(filter(is_alive, pids)), signal.SIGCONT)


@asynccontextmanager
async def replaced_workers(faults: Faults, number: int) -> AsyncIterator[None]:
    """Let a node's workers hang until it replaces them."""
    async with hung_workers(faults, number) as pids:
        assert pids, f"node-{number} has no worker"
        await faults.stage.expect(
            lambda: not any(map(is_alive, pids)), f"node-{number} ends its hung workers"
        )
        yield


@asynccontextmanager
async def killed_with_name_server(faults: Faults, number: int) -> AsyncIterator[None]:
    """Kill a node while all name lookups are slow, which excuses nothing more."""
    with _hooked(faults.stage, "slow lookups", *faults.stage.cluster.numbers):
        async with faults.killed(number):
            yield


@contextmanager
def blocked_output(stage: Stage) -> Iterator[None]:
    """Block the output of all nodes, which excuses nothing."""
    with _told(stage, "block the output of all nodes"), ExitStack() as blocks:
        for output in stage.cluster.outputs.values():
            blocks.enter_context(output.blocked())
        yield


async def join_wave(faults: Faults, chance: random.Random) -> None:
    """Perhaps make a member sick beside a wave."""
    stage = faults.stage
    if chance.random() > SHARE_OF_WAVES:
        return
    sickness = chance.choice((slow_disk, hung_disk, starved, hung_workers))
    async with faults.taking(chance, stage.cluster.shape.servers) as number, sickness(faults, number):
        await trio.sleep(chance.uniform(3, 25))
