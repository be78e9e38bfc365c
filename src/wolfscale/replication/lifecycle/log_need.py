"""This module decides whether the node may purge log entries that its own MariaDB has not applied.

It may if the server waits for a clone or repeatedly fails to recover, since a clone replaces those entries.
In any other state they must stay, however long that takes: a clone, repair or catch-up that lost the entries
after its position would begin again, and never end.
"""

from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.failures import STARTS_BEFORE_CLONE
from wolfscale.replication.members.steps import DatabaseState, Step


class LogNeed:
    """This object counts consecutive recoveries, and says whether unapplied log entries may be purged."""

    def __init__(self, context: DatabaseContext, condition: Condition) -> None:
        self._context = context
        self._condition = condition
        self._recoveries = 0

    def on_step(self, step: Step) -> None:
        """Count consecutive recoveries as each step begins; a recovery is repeated only if it has failed."""
        self._recoveries = self._recoveries + 1 if step is Step.RECOVER else 0

    def can_spare(self, index: int) -> bool:
        """Return whether the log may be purged up to an index that it has, though a clone must follow."""
        context, condition = self._context, self._condition
        awaits_clone = condition.state is DatabaseState.CLONE_NEEDED and condition.doubt is None
        if not (awaits_clone or self._recoveries > STARTS_BEFORE_CLONE) or context.concerns.undecided:
            return False
        # With only the end of its term in the log, a former primary's recovery could overlook uncheckpointed
        # DDL.
        primary_term = context.records.current.tenure
        return primary_term is None or context.cluster.log.term_at(index) > primary_term.term
