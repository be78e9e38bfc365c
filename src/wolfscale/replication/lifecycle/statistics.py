"""The database's lifecycle keeps these counters from the node's start, for status and metrics."""

from dataclasses import dataclass, field

from wolfscale.replication.capture.groups import CaptureStatistics


@dataclass(slots=True, kw_only=True)
class LifecycleStatistics:
    """The statistics count the recoveries, promotions, demotions and clones of a node's MariaDB.

    Attributes:
        recoveries: the boots that ended as a replica at a known position.
        recovery_seconds: the total duration of the recoveries.
        promotions: the times that the server became primary.
        promotion_seconds: the total duration of the promotions.
        demotions_planned: the times that the server was drained and became a replica again.
        demotions_forced: the times that the server was killed while it was primary, or about to be.
        clones: the times that the server's data was replaced by a clone.
        clone_bytes: the bytes received for the clones.
        clone_seconds: the total duration of the clones.
        clones_failed: the failed attempts to clone a peer.
        clones_given: the complete clones sent to peers.
        repairs: the times that tables were compared with the leader's, and made equal.
        repair_bytes: the bytes received for the repairs.
        repair_seconds: the total duration of the repairs.
        failures: the times that the server's role ended with an error.
        capture: the capture's counters, over all terms as primary.
    """

    recoveries: int = 0
    recovery_seconds: float = 0.0
    promotions: int = 0
    promotion_seconds: float = 0.0
    demotions_planned: int = 0
    demotions_forced: int = 0
    clones: int = 0
    clone_bytes: int = 0
    clone_seconds: float = 0.0
    clones_failed: int = 0
    clones_given: int = 0
    repairs: int = 0
    repair_bytes: int = 0
    repair_seconds: float = 0.0
    failures: int = 0
    capture: CaptureStatistics = field(default_factory=CaptureStatistics)
