"""This module decides what a member may take from the leader, and what it is due to take.

Without an operator, data is replaced only where it is shown to be wrong, and only from a source against which
nothing is known.
"""

from collections.abc import Collection, Set

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import SELF_EVIDENT, UNEXPLAINED, may_be_right, may_be_source
from wolfscale.replication.members.notice import Cause, Concern, Soundness
from wolfscale.replication.repair.context import RepairContext


class RepairOrders:
    """This object remembers which repairs an operator has requested, and which verdicts were acted on."""

    def __init__(self, context: RepairContext) -> None:
        self._context = context
        self._requested: set[TableName] = set()
        self._requested_in = 0
        self._done: dict[TableName, int] = {}

    @property
    def requested(self) -> Set[TableName]:
        """Return the requested objects; a request ends with its term, as the next leader may be wrong."""
        return self._requested if self._requested_in == self._context.cluster.term else set()

    def request(self, names: Collection[TableName]) -> None:
        """Add objects that an operator wants to be taken from the present leader."""
        self._requested, self._requested_in = {*self.requested, *names}, self._context.cluster.term

    def take_requested(self) -> Set[TableName]:
        """Return the requested objects, and end the request."""
        requested, self._requested = self.requested, set()
        return requested

    @property
    def wrong(self) -> set[TableName]:
        """Return the objects that are to be repaired automatically, as soon as there is a source."""
        context = self._context
        if context.concerns.soundness is not Soundness.DAMAGED:
            return set()
        failing = context.concerns.tables(UNEXPLAINED)
        return context.concerns.tables(SELF_EVIDENT) | {
            verdict.name
            for verdict in context.findings.current.differing
            if verdict.sound and context.cluster.name in verdict.members
            if verdict.name in failing or verdict.repair not in (0, self._done.get(verdict.name))
        }

    def may_replace(self, name: TableName, leader: Peer) -> bool:
        """Return whether an object may be made equal to the leader's without an operator."""
        context, known = self._context, self._context.findings.current
        if name in context.concerns.kept_for_operator:
            return False
        theirs = context.findings.concerns().get(leader.name, leader.notice.concerns)
        return may_be_source(name, leader.name, theirs, known) and not may_be_right(
            name, context.cluster.name, context.concerns.current, known
        )

    async def on_repaired(self, names: Set[TableName], began_at: int) -> None:
        """End the concerns about objects that now equal the leader's; a comparison ends the verdicts.

        Args:
            names: the objects.
            began_at: the committed GTID sequence number when the repair began. Later DDL may have come
                after an object was compared.
        """
        verdicts = self._context.findings.current.differing
        self._done.update((verdict.name, verdict.repair) for verdict in verdicts if verdict.name in names)

        def is_over(concern: Concern) -> bool:
            is_later = concern.cause == Cause.UNSAFE_DDL and concern.sequence > began_at
            return concern.table in names and concern.cause != Cause.COPY and not is_later

        await self._context.concerns.remove(is_over)
