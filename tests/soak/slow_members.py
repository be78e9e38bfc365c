"""A member is called slow if a fault has slowed it, and only then."""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus

from tests.soak.faults import Faults
from tests.soak.injections import ELECTION, Harm, Injection, Injections, Period
from tests.soak.timeline import Timeline
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import ask
from wolfscale.api.errors import ApiError
from wolfscale.demo.conditions import Statuses

TROUBLE_SECONDS = 5.0
"""A shorter fault makes no member slow."""
VERDICT_SECONDS = 20.0
"""A member may be called slow up to so long after the end of its fault."""
CHECK_SECONDS = 10.0
"""A load balancer has given a check up by then, which turns clients away too."""
CLEARED_SECONDS = 180.0


def called_slow(found: Statuses) -> set[tuple[int, str]]:
    """Return the members that any node calls slow, with the causes."""
    members = (member.model_dump() for status in found.values() if status for member in status.members)
    return {(int(each["name"].removeprefix("node-")), each["slow"]) for each in members if each.get("slow")}


def slowing(faults: Injections, node: int, cause: str, period: Period) -> list[Injection]:
    """Return the faults that can have slowed a member. One that is kept from running also syncs late."""
    harm = Harm.FROZEN | Harm.SLOW_DISK if cause == "disk" else Harm.FROZEN | Harm.NO_WORKER
    return [
        each
        for each in faults.on(node, period, harm)
        if each.kind != ELECTION and each.lifted >= max(period.began, each.began + TROUBLE_SECONDS)
    ]


class SlowMembers:
    """This judge sees each poll of the nodes' statuses. No stall of the whole machine is an excuse here."""

    def __init__(self, faults: Injections, timeline: Timeline) -> None:
        self._faults = faults
        self._timeline = timeline
        self._polls: Counter[str] = Counter()
        self._rightly_at: dict[int, float] = {}

    def on_poll(self, slow: set[tuple[int, str]], now: float) -> None:
        """Judge the members that a poll has shown as slow."""
        self._polls["all"] += 1
        for node, cause in slow:
            # The nodes that know of a verdict may be down for a while.
            goes_on = self._rightly_at.get(node, -TIMEOUT) + TIMEOUT > now
            recently = Period(began=now - (CLEARED_SECONDS if goes_on else VERDICT_SECONDS), ended=now)
            if slowing(self._faults, node, cause, recently):
                self._polls["right"] += 1
                self._rightly_at[node] = now
                if not goes_on:
                    self._timeline.tell("judge", f"node-{node} is called slow: {cause}")
            else:
                self._polls["wrong"] += 1
                self._timeline.finding(f"node-{node} is called slow without such a fault: {cause}")

    def __str__(self) -> str:
        polls = self._polls
        return (
            f"{polls['all']} polls have shown a slow member {polls['right']} times with its fault, "
            f"and {polls['wrong']} times without"
        )


@asynccontextmanager
async def noticed(sickness: Callable, faults: Faults, number: int) -> AsyncIterator[None]:
    """Keep a member sick until status names it, and it turns clients away, and has handed leadership over."""
    stage, cluster = faults.stage, faults.stage.cluster

    async def is_named() -> bool:
        found = await cluster.statuses()
        members = (member for status in found.values() if status for member in status.members)
        return any(each.name == f"node-{number}" and (each.slow or each.host.log_problem) for each in members)

    async def is_unhealthy() -> bool:
        with suppress(ApiError):
            response = await ask(cluster.node(number).endpoint, "/health", timeout_seconds=CHECK_SECONDS)
            return response.status == HTTPStatus.SERVICE_UNAVAILABLE
        return True

    async with sickness(faults, number):
        if await stage.expect(is_named, f"node-{number} is named in status"):
            await stage.expect(is_unhealthy, f"/health of the slow node-{number} fails")
            await stage.expect(lambda: stage.faults.leader != number, f"the slow node-{number} hands over")
        yield
