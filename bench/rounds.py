"""This module lets systems take turns: at their limit, at a moderate rate, and overloaded."""

import math
import os
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from statistics import median

import trio

from bench import load, stale_reads, turns
from bench.contenders import Contender
from bench.host import Host
from bench.load import Load
from bench.scale import Scale
from bench.sysbench import TABLES, Endpoint
from bench.turns import Turn
from bench.workloads import MIX, SESSIONS_TABLE, WORKLOADS

CLIENTS = 48
OVERLOAD_CLIENTS = 4 * CLIENTS
MODERATE = 0.6
"""The moderate rate is this share of what the slowest system carries."""

Turns = dict[str, list[Turn]]
"""These are the turns of all rounds, by the system's name."""


def moderate_rate(full: Turns) -> float:
    """Return a rate of requests that all systems carry with ease, given their turns at the limit."""
    return round(MODERATE * min(median(turn["rate"] for turn in own) for own in full.values()), 1)


def _in_order(contenders: Sequence[Contender], number: int) -> Sequence[Contender]:
    # A host that gets faster or slower must not favour the same system in each round.
    return contenders[::-1] if number % 2 else contenders


@dataclass(frozen=True, slots=True, kw_only=True)
class Rounds:
    """Rounds measure systems side by side on one host, for as long as a scale says."""

    host: Host
    scale: Scale

    async def prepare(self, contenders: Sequence[Contender]) -> None:
        """Bring systems whose tables have just been filled to a steady state."""
        # Each server would otherwise plan the joins by statistics from some moment of the filling.
        analyze = "ANALYZE TABLE " + ", ".join(f"sbtest{number + 1}" for number in range(TABLES))
        for each in contenders:
            endpoint = Endpoint(each.name, (await each.settle()).ports)
            await trio.to_thread.run_sync(endpoint.execute, *SESSIONS_TABLE, analyze)
        await trio.to_thread.run_sync(os.sync)
        async with self._loads(contenders, MIX, CLIENTS) as loads:
            for each in contenders:
                await self._turn("warm-up", each, loads, 0, self.scale.warm_up_seconds)

    async def at_limit(self, single: Contender, clusters: Sequence[Contender], work: str) -> Turns:
        """Let clients work without a pause. Each round lies between two turns of the single server."""
        contenders, seconds = (single, *clusters), self.scale.turn_seconds
        found: Turns = {each.name: [] for each in contenders}
        async with self._loads(contenders, work, CLIENTS) as loads:
            found[single.name].append(await self._turn(work, single, loads, 0, seconds))
            for number in range(self.scale.capacity_rounds):
                for each in (*_in_order(clusters, number), single):
                    found[each.name].append(await self._turn(work, each, loads, number, seconds))
        return found

    async def at_rate(self, contenders: Sequence[Contender], work: str, rate: float, rounds: int) -> Turns:
        """Send requests at one rate to all systems, and at the same random times within a round."""
        found: Turns = {each.name: [] for each in contenders}
        async with self._loads(contenders, work, CLIENTS) as loads:
            for number in range(rounds):
                for each in _in_order(contenders, number):
                    turn = await self._turn("paced", each, loads, number, self.scale.paced_seconds, rate)
                    found[each.name].append(turn)
        return found

    async def overloaded(self, contenders: Sequence[Contender]) -> tuple[Turns, Turns]:
        """Return turns of the mix with the usual clients, and the turns with many more that followed them."""
        usual: Turns = {each.name: [] for each in contenders}
        crowded: Turns = {each.name: [] for each in contenders}
        scale = self.scale
        async with (
            self._loads(contenders, MIX, CLIENTS) as few,
            self._loads(contenders, MIX, OVERLOAD_CLIENTS) as many,
        ):
            for number in range(scale.overload_rounds):
                for each in _in_order(contenders, number):
                    usual[each.name].append(await self._turn(MIX, each, few, number, scale.turn_seconds))
                    turn = await self._turn("overload", each, many, number, scale.overload_seconds)
                    crowded[each.name].append(turn)
        return usual, crowded

    async def stale_reads(self, clusters: Sequence[Contender], rate: float) -> dict[str, tuple[int, int]]:
        """Return each cluster's stale reads and all that were checked, beside a moderate and a full mix."""
        found = {}
        async with self._loads(clusters, MIX, CLIENTS) as loads:
            for each in clusters:
                outcomes, own = [], loads[each.name]
                for beside in (rate, 0):
                    layout = await each.settle()
                    self.host.arrange(layout, own.process_ids, 0)
                    own.resume(layout.ports, beside)
                    outcomes += await trio.to_thread.run_sync(
                        stale_reads.check,
                        Endpoint(each.name, layout.ports),
                        each.session,
                        self.scale.turn_seconds,
                    )
                    await own.pause()
                found[each.name] = (sum(outcomes), len(outcomes))
        return found

    @asynccontextmanager
    async def _loads(
        self, contenders: Sequence[Contender], work: str, clients: int
    ) -> AsyncIterator[dict[str, Load]]:
        async with AsyncExitStack() as stack:
            loads = {}
            for each in contenders:
                layout = await each.settle()
                login = load.logged_in(layout.ports, WORKLOADS[work], clients, each.session)
                own = loads[each.name] = await stack.enter_async_context(login)
                # A session's first read and first write open the proxy's connections.
                self.host.arrange(layout, own.process_ids, 0)
                own.resume(layout.ports)
                await trio.sleep(self.scale.warm_up_seconds)
                await own.pause()
            yield loads

    async def _turn(
        self,
        label: str,
        contender: Contender,
        loads: Mapping[str, Load],
        number: int,
        seconds: float,
        rate: float = 0,
    ) -> Turn:
        layout, own = await contender.settle(), loads[contender.name]
        self.host.arrange(layout, own.process_ids, number)
        # The more clients, the longer each waits for a statement, and the later they are out of step.
        warm_up = self.scale.warm_up_seconds * math.sqrt(len(own.clients) / CLIENTS)
        turn = await turns.take(
            contender, layout, own, warm_up_seconds=warm_up, seconds=seconds, rate=rate, seed=number
        )
        changed = ", and the leader has CHANGED" if turn["leader_changes"] else ""
        print(f"{label}, {contender.name}: {turn['rate']:,.0f} a second{changed}", flush=True)
        return turn
