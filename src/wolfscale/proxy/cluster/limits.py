"""Session limits set how long sessions wait, and how stale their reads may be."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.staleness import Staleness

DRAIN_SECONDS = 5.0
"""A proxy that is stopping gives its sessions this long to finish, unless it is given another time."""
MIN_NODE_SECONDS = 1.0


@dataclass(slots=True, kw_only=True)
class SessionLimits:
    """These limits set how long a session waits, and how stale its reads may be.

    A listener owns them, and its sessions share them, so a reload changes them for all at once.

    Attributes:
        leader_seconds: the wait for a writable leader, after which a statement is refused.
        replica_seconds: the wait for the local MariaDB to catch up, after which the leader runs the read.
        open_seconds: the timeout for opening a backend connection and logging in on it.
        login_seconds: the timeout for a client's login.
        apply_seconds: how long a read-only transaction may block replication to the local MariaDB before it
            is rolled back.
        fence_seconds: the wait for the old leader's response to a statement in flight when the term changes.
            It is no longer than a promotion, since the barrier waits for that statement's transaction.
        outcome_seconds: the wait for the term to end after the connection to the leader broke.
        transaction_replay: whether an open transaction is replayed on a new leader.
        consistency: a session's consistency level until it chooses another; None is `cluster`.
        user_consistency: the levels that replace `consistency`, by user name.
        users_without_fallback: the users whose reads wait for a replica instead of going to the leader.
        local_transaction_reads: whether a transaction's reads before its first write may run locally.
        max_lag: how many transactions the local MariaDB may lag and still serve reads; 0 means no limit.
        staleness: the limit on the age of the local MariaDB's data.
    """

    leader_seconds: float = 30.0
    replica_seconds: float = 5.0
    open_seconds: float = 10.0
    login_seconds: float = 20.0
    apply_seconds: float = 3.0
    fence_seconds: float = 0.05
    outcome_seconds: float = 5.0
    transaction_replay: bool = True
    consistency: Level | None = None
    user_consistency: Mapping[str, Level] = field(default_factory=dict)
    users_without_fallback: frozenset[str] = frozenset()
    local_transaction_reads: bool = True
    max_lag: int = 0
    staleness: Staleness = field(default_factory=Staleness)

    def take(self, settings: ProxySettings) -> None:
        """Change the limits that the settings determine."""
        self.leader_seconds = settings.write_wait_ms / 1000
        self.replica_seconds = settings.read_wait_ms / 1000
        self.transaction_replay = settings.transaction_replay
        self.consistency = settings.consistency
        self.user_consistency = settings.user_consistency
        self.users_without_fallback = frozenset(settings.users_without_fallback)
        self.local_transaction_reads = settings.local_transaction_reads
        self.max_lag = settings.max_lag
        self.staleness.set_limit(settings.max_staleness_seconds)

    @property
    def node_seconds(self) -> float:
        """Return how long a read waits for its node or its replica where the leader is no way out."""
        return max(self.replica_seconds, MIN_NODE_SECONDS)

    def level_of(self, user: str) -> Level | None:
        """Return the default consistency level of a user's sessions."""
        return self.user_consistency.get(user, self.consistency)

    def exceeds_max_lag(self, progress: Progress) -> bool:
        """Return whether the local MariaDB lacks more transactions than `max_lag` allows."""
        return self.max_lag > 0 and progress.committed_sequence - progress.applied_sequence > self.max_lag
