"""The cluster falls back on the best doubtful data if no member's data can be trusted.

This happens when all machines lose power during DDL, for example, and leaves no donor for a clone. Once the
leader knows that no member has good data, the member with the best data applies the rest of the log
(`lifecycle.last_resort_step`), and the others are repaired from it.

Every acknowledged group is in the log, or in the data of every member for which the log was truncated. Any
data will therefore do if the log is complete from its position on; the best data needs the least guessing.
"""

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple, Self

from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Doubt, Salvage, Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason
from wolfscale.replication.recovery.node_record import NodeRecord


class LastResort(Enum):
    """A leader with doubtful data and no donor takes one of these actions."""

    WAIT = "wait"
    """The leader waits, because another member may still turn out to have better data."""
    YIELD = "yield"
    """The leader transfers leadership to a member whose doubtful data is better."""
    APPLY = "replay"
    """The leader applies the log to its own data, because no member has better data."""


class DataRank(NamedTuple):
    """Members' doubtful data is compared by this tuple, field by field; higher is better.

    A replica's data is better than a primary's, however advanced the primary is: the log can give a replica
    everything again, but nothing can remove from a primary the changes that the log does not record. The
    exception is a replica whose file system may have lost a statement's renames.

    Attributes:
        doubt: the grade of what is wrong with the data.
        salvage: the further grade of hopeless data.
        sequence: the highest GTID sequence number that the data may have reached.
    """

    doubt: Doubt
    salvage: int = Salvage.NOTHING
    sequence: int = 0

    @classmethod
    def of(cls, needed: CloneNeeded | None, record: NodeRecord) -> Self:
        """Grade data that needs a clone, from the reason for the clone and the node's record."""
        if needed is None:
            return cls(Doubt.HOPELESS)
        sequence = needed.position.sequence if needed.position else 0
        if needed.gap:
            return cls(Doubt.HOPELESS, sequence=sequence)
        match needed.reason:
            case CloneReason.UNSETTLED:
                if record.tenure is None and record.unsettled is not None and record.unsettled.may_be_torn:
                    return cls(Doubt.UNNAMED, Salvage.TORN, sequence)
                unnamed = record.tenure is not None or record.intent or record.taken
                return cls(Doubt.UNNAMED if unnamed else Doubt.NAMED, sequence=sequence)
            case CloneReason.DIVERGED:
                return cls(
                    Doubt.HOPELESS, Salvage.CONFLICTS if needed.conflicts else Salvage.SURPLUS, sequence
                )
            case _:
                return cls(Doubt.HOPELESS, sequence=sequence)

    @property
    def usable(self) -> bool:
        """Return whether the cluster can continue from this data at all."""
        return self.doubt > Doubt.HOPELESS or self.salvage > Salvage.NOTHING


def judge(
    own: DataRank,
    peers: Sequence[Peer],
    voters_elsewhere: int,
    *,
    patient: bool,
    soundness: Soundness = Soundness.SOUND,
) -> LastResort:
    """Decide whether a leader with doubtful data waits, transfers leadership or applies the log.

    Args:
        own: the grade of this member's data.
        peers: the members with a recent status.
        voters_elsewhere: the number of other voters, reachable or not.
        patient: whether the leader still waits for unresponsive voters.
        soundness: what was known against this member's data before the doubt, which counts first.
    """
    voters = [peer for peer in peers if peer.votes]
    best = best_placed(peers)
    other = rank_of(best) if best is not None else DataRank(Doubt.HOPELESS)
    # An unresponsive voter may have good data, which is better than data that is known to differ from the
    # log.
    patient = patient or max(own, other).doubt is Doubt.HOPELESS
    if patient and len(voters) < voters_elsewhere:
        return LastResort.WAIT
    if any(peer.notice.state is not DatabaseState.CLONE_NEEDED for peer in voters):
        return LastResort.WAIT
    if best is not None and (not own.usable or (best.notice.soundness, other) > (soundness, own)):
        return LastResort.YIELD
    return LastResort.APPLY if own.usable else LastResort.WAIT


def best_placed(peers: Sequence[Peer]) -> Peer | None:
    """Return the voter with the best doubtful data, or None if no voter's data is usable."""
    able = [peer for peer in peers if peer.votes and rank_of(peer).usable]
    return max(able, key=lambda peer: (peer.notice.soundness, rank_of(peer)), default=None)


def rank_of(peer: Peer) -> DataRank:
    """Return the grade that a peer reports for its data."""
    return DataRank(peer.notice.doubt, peer.notice.salvage, peer.notice.applied_sequence)
