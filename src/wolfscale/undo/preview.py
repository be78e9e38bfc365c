"""A preview finds a plan's conflicts without writing to a table or locking a row."""

from collections.abc import Callable
from typing import Final

from wolfscale.mysql.client import Connection
from wolfscale.reports.wording import counted
from wolfscale.undo.keys import Keys, all_rules
from wolfscale.undo.later_changes import LaterChanges
from wolfscale.undo.plan import Plan

_ROUNDS: Final = 10
"""A row that is left may be in the way of another. Longer chains of that are found by the undo itself."""


async def find_conflicts(session: Connection, plan: Plan, progress: Callable[[str], None]) -> None:
    """Add the rows that conflict now to the plan's."""
    keys = Keys(session, plan.tables, all_rules(plan.tables))
    await keys.create()
    below = plan.size
    while steps := plan.piece(below):
        later = LaterChanges(session, plan.tables, (step for step in steps if step.is_newest))
        await later.prepare()
        conflicts, _updated = await later.find(locks=False)
        await keys.add(steps)
        for _ in range(_ROUNDS):
            plan.leave(conflicts)
            await keys.remove(conflicts)
            if not (conflicts := await keys.violations(steps, locks=False)):
                break
        below = steps[-1].number
        progress(f"checked {plan.size - below} of {counted(plan.size, 'change')}")
