"""This module defines the input that every check receives."""

from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.api.dashboard_models import Event, History
from wolfscale.api.findings.wording import names
from wolfscale.api.models import ClusterStatus, MemberStatus, NodeStatus
from wolfscale.common.reports.statements import Author

RECENT_SECONDS = 600.0
"""The checks count events that are at most this old."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Seen:
    """A check receives this snapshot of the cluster as one node sees it."""

    status: NodeStatus
    cluster: ClusterStatus
    history: History
    events: Sequence[Event]
    author: Author | None = None
    """This is the author of the commit that would delay a failover most, if a proxy knows it."""

    @property
    def now(self) -> float:
        """Return the time of the snapshot in seconds since 1970, or 0 if it is unknown."""
        return self.history.end_time

    @property
    def alive(self) -> tuple[MemberStatus, ...]:
        """Return the members that this node has heard from recently."""
        return tuple(member for member in self.status.members if member.alive)

    @property
    def missing_voters(self) -> str:
        """Return the names of the voters that are down, as a list in prose."""
        return names(
            [
                member.name
                for member in self.status.members
                if not member.alive and member.suffrage in {"voter", "witness"}
            ]
        )
