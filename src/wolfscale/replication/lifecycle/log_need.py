"""A server that does not start, or waits for a clone, can do without the log that it has not applied.

Any other server needs it however long it takes: a clone, repair or catch-up that lost the log after its
position would begin again, and never end.
"""

from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.failures import STARTS_BEFORE_CLONE
from wolfscale.replication.members.steps import DatabaseState, Step


class LogNeed:
    """This object follows the lifecycle's steps, to tell whether the server has any use for the log."""

    def __init__(self, context: DatabaseContext, condition: Condition) -> None:
        self._context = context
        self._condition = condition
        self._recoveries = 0

    def on_step(self, step: Step) -> None:
        """Note that a step begins; one recovery follows another only if that has failed."""
        self._recoveries = self._recoveries + 1 if step is Step.RECOVER else 0

    def can_spare(self, index: int) -> bool:
        """Return whether the log may lose the entries up to a stored one, at the price of a clone."""
        context, condition = self._context, self._condition
        awaits_clone = condition.state is DatabaseState.CLONE_NEEDED and condition.doubt is None
        if not (awaits_clone or self._recoveries > STARTS_BEFORE_CLONE) or context.concerns.undecided:
            return False
        # With only the end of its term in the log, a former primary's recovery could overlook uncheckpointed
        # DDL.
        primary_term = context.records.current.tenure
        return primary_term is None or context.cluster.log.term_at(index) > primary_term.term
