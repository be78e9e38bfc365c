"""The cluster's secret changes node by node, under all workloads and without a failed request.

The two steps are a round apart, so that an import and the waves meet a cluster with two secrets.
"""

import random
from collections.abc import Callable

from tests.soak.faults import Faults
from tests.soak.planned import stopped_behind_balancer
from tests.soak.single_faults import wait_settled
from tests.support.cluster.secret_change import SecretChange

NAME = "change-secret"
"""`FAULTS` names both steps so."""
FIRST_ROUND = 2


class Secrets:
    """This object takes the steps of one change."""

    def __init__(self, faults: Faults, chance: random.Random) -> None:
        self._faults = faults
        self._chance = chance
        self._change = SecretChange(faults.stage.cluster)

    async def in_round(self, number: int, *, is_named: bool) -> None:
        """Take the step that is due in a round, or both if `FAULTS` names them."""
        stage = self._faults.stage
        if stage.cluster.shape.released:
            if is_named:
                stage.timeline.problem(
                    "a member of the last release takes no second secret: try another seed"
                )
            return
        if number == (1 if is_named else FIRST_ROUND):
            await self._on_each_node("both secrets", self._change.give_both)
        if number == (1 if is_named else FIRST_ROUND + 1):
            await self._change.wait_finding(await wait_settled(stage), "the previous secret can go")
            await self._on_each_node("only the new secret", self._change.remove_previous)

    async def _on_each_node(self, what: str, configure: Callable[[int], None]) -> None:
        faults, stage = self._faults, self._faults.stage
        numbers = list(stage.cluster.numbers)
        for number in self._chance.sample(numbers, len(numbers)):
            await wait_settled(stage)
            if stage.timeline.problems:
                return
            stage.timeline.tell("soak", f"give node-{number} {what}")
            configure(number)
            is_balanced = number in stage.cluster.shape.servers
            async with stopped_behind_balancer(faults, number) if is_balanced else faults.stopped(number):
                pass
        await wait_settled(stage)
