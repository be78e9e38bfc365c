"""This module measures one machine at a time, alone on a core, while everything else runs on the others."""

import os
import time
import traceback
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pymysql
import trio

from bench import cores, sysbench, turns
from bench.costs import Clients, Found, Turn
from bench.scale import Scale

CLIENTS = 32

Round = dict[tuple[str, Clients], Turn]
"""These are the turns of one round, by the machine's name and the place of the clients."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """A placement connects all clients to one machine of a system.

    Attributes:
        setup: This is the system.
        connected: The clients use the machine at this place of the system's layout.
        measured: The machines at these places are measured one after the other, under these names.
    """

    setup: turns.Setup
    connected: int
    measured: Mapping[int, str]


def _read_everywhere(ports: Sequence[int]) -> None:
    # A WolfScale node pays for its read lease at each commit, but only for some seconds after a read.
    for port in ports:
        sysbench.Endpoint("reader", (port,)).execute("SELECT c FROM sbtest1 WHERE id = 1")


async def _take_turns(placement: Placement, layout: turns.Layout, load: turns.Load, seconds: float) -> Round:
    found = {}
    for place, name in placement.measured.items():
        await trio.to_thread.run_sync(_read_everywhere, layout.ports)
        with cores.pinned(layout.process_ids(place), cores.MEASURED, afterwards=cores.OTHERS):
            turn = await turns.take_turn(load, placement.setup, layout, place, seconds)
        clients = Clients.OWN if place == placement.connected else Clients.OTHERS
        print(f"{name}, {clients} clients: {turn}", flush=True)
        found[name, clients] = turn
    return found


async def _add_rounds(
    rounds: list[Round], placements: Sequence[Placement], script: str, scale: Scale, end: float
) -> None:
    # A virtual machine's speed changes within seconds. The clients stay connected, so that the time goes
    # into many short turns.
    async with AsyncExitStack() as stack:
        loads = []
        for placement in placements:
            layout = await placement.setup()
            clients = turns.warmed_up(placement.setup, (layout.ports[placement.connected],), script, CLIENTS)
            loads.append((placement, layout, await stack.enter_async_context(clients)))
        took = 0.0
        while not rounds or (len(rounds) < scale.capacity_rounds and time.monotonic() + took < end):
            began = time.monotonic()
            found: Round = {}
            for placement, layout, load in loads:
                found |= await _take_turns(placement, layout, load, scale.turn_seconds)
            rounds.append(found)
            took = time.monotonic() - began
            print(f"{script}: round {len(rounds)} took {took:.1f} s", flush=True)


async def take_rounds(
    placements: Sequence[Placement], scripts: Sequence[str], scale: Scale, deadline: float
) -> Found:
    """Run each script in all placements; leave out rounds that exceed its share of the time until `deadline`.

    The scripts do not alternate, since a proxy remembers how transactions have ended.
    """
    pids = [os.getpid()]
    for placement in placements:
        layout = await placement.setup()
        pids += (pid for place in range(len(layout.machines)) for pid in layout.process_ids(place))
    found: Found = {script: {} for script in scripts}
    with cores.pinned(pids, cores.OTHERS, afterwards=cores.ALL):
        for done, script in enumerate(scripts):
            end = time.monotonic() + (deadline - time.monotonic()) / (len(scripts) - done)
            rounds: list[Round] = []
            try:
                await _add_rounds(rounds, placements, script, scale, end)
            except (RuntimeError, OSError, pymysql.Error, trio.TooSlowError):
                # One election must not cost all rounds.
                traceback.print_exc()
                print(f"{script}: a round FAILED; the clients connect once more", flush=True)
                await _add_rounds(rounds, placements, script, scale, end)
            for name, clients in rounds[0]:
                found[script].setdefault(name, {})[clients] = [each[name, clients] for each in rounds]
    return found
