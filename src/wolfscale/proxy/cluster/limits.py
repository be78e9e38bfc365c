"""How long sessions wait, and how old what they read may be."""

from dataclasses import dataclass, field

from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.staleness import Staleness

DRAIN_SECONDS = 5.0
"""For statements and transactions that are under way when a proxy is told to stop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionLimits:
    """How long a session waits, and how old what it reads may be.

    Attributes:
        leader_seconds: for a writable leader, before a statement is refused.
        replica_seconds: for the local MariaDB to apply what a read must see, before the leader answers it.
        open_seconds: for a connection to open and log in.
        login_seconds: for the client to log in.
        apply_seconds: for the local MariaDB to go on applying, before a read-only transaction that stands in
            its way is rolled back.
        fence_seconds: after a change of term, for the old leader's answer to a statement in flight.
        outcome_seconds: after the leader's connection broke, for the leader to be seen to be gone.
        consistency: how much a session's reads must have seen, until it chooses otherwise.
        max_lag: transactions that the local MariaDB may be behind and still serve reads; 0: any number.
        staleness: how old its data may be.
    """

    leader_seconds: float = 30.0
    replica_seconds: float = 5.0
    open_seconds: float = 10.0
    login_seconds: float = 20.0
    apply_seconds: float = 3.0
    fence_seconds: float = 0.2
    outcome_seconds: float = 5.0
    consistency: Level = Level.NODE
    max_lag: int = 0
    staleness: Staleness = field(default_factory=Staleness)

    def exceeds_max_lag(self, progress: Progress) -> bool:
        """Tell whether the local MariaDB lacks more transactions than `max_lag` allows."""
        return self.max_lag > 0 and progress.committed_sequence - progress.applied_sequence > self.max_lag
