"""The watch ends each fault's excuses as soon as its nodes serve, and notices what nobody has injected."""

import os
import time

import trio

from tests.soak import stalls
from tests.soak.injections import ELECTION, Harm, Injection, LeaderChange, Period
from tests.soak.slow_members import SlowMembers, called_slow
from tests.soak.workloads.base import Stage
from tests.soak.workloads.probes import Probes
from wolfscale.demo.conditions import Statuses, writable_node

POLL_SECONDS = 1.0
NOTICE_SECONDS = 1.0
"""A node's status may still be that from before a fault for this long after the fault."""


class Watch:
    """A watch lasts for the whole run.

    Attributes:
        probes: These are the probes of the current round.
        slow_members: This judges whom the nodes call slow.
    """

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._cluster = stage.cluster
        self._faults = stage.faults
        self._term = 0
        self._term_seen_at = 0.0
        self.slow_members = SlowMembers(stage.faults, stage.timeline)
        self.probes: Probes | None = None

    async def run(self) -> None:
        """Watch until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stalls.watch_machine, self._stage)
            nursery.start_soon(stalls.watch_run_queue, self._stage)
            while True:
                asked_at, found = time.time(), await self._cluster.statuses()
                self.slow_members.on_poll(called_slow(found), time.time())
                if (leader := writable_node(found)) is not None:
                    self._on_leader(leader, found, asked_at)
                    self._faults.note_leader(leader, asked_at)
                    for each in self._faults.during(Period(began=asked_at), ~Harm(0)):
                        if each.lifted + NOTICE_SECONDS < asked_at and self._is_overcome(each, found):
                            each.ended = time.time()
                            self._stage.timeline.note("judge", f"overcome: {each.kind} {sorted(each.nodes)}")
                    self._stage.availability.judge_errors(before=asked_at - 2 * stalls.WINDOW_SECONDS)
                await trio.sleep(POLL_SECONDS)

    def _on_leader(self, leader: int, found: Statuses, asked_at: float) -> None:
        term, since = found[leader].term, Period(began=self._term_seen_at)
        if 0 < self._term < term:
            change = LeaderChange(began=since.began, ended=time.time(), terms=term - self._term)
            self._faults.leader_changes.append(change)
            causes = self._faults.on_leader(since)
            is_hit = self._faults.on_leader(Period(began=asked_at))
            if self._faults.leader in dict(called_slow(found)) and not is_hit:
                # The verdict, which has its own judge, may come after the end of the fault.
                causes = [
                    self._faults.add("a slow leader", Harm.DEPOSED, self._faults.leader, at=since.began)
                ]
                causes[0].lifted = asked_at
            detail = f"node-{leader} leads in term {term}, at a load of {os.getloadavg()[0]:.0f}"
            if causes:
                self._stage.availability.count("an election")
            else:
                stalled = self._faults.stalled_seconds(Period(began=since.began - stalls.WINDOW_SECONDS))
                self._stage.availability.demand(stalled, ELECTION, detail)
                # The clients are judged as in any failover.
                election = self._faults.add(ELECTION, Harm.FROZEN, self._faults.leader, at=since.began)
                election.lifted = asked_at
        if self._term <= term:
            self._faults.leader, self._term, self._term_seen_at = leader, term, asked_at

    def _is_overcome(self, fault: Injection, found: Statuses) -> bool:
        cluster, shape = self._cluster, self._cluster.shape
        nodes = fault.nodes or set(shape.members)
        if fault.deposes:
            # The others must have found the new leader, unless they have a fault of their own.
            now = Period(began=time.time())
            nodes |= {number for number in cluster.numbers if not self._faults.on(number, now)}
        return all(
            cluster.plays_its_part(number, found[number]) and found[number].term == self._term
            for number in nodes & set(shape.members)
        ) and (self.probes is None or self.probes.are_served(nodes, since=fault.lifted))
