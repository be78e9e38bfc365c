"""These errors report a failed request to a Raft member, or a malformed Raft message."""

from wolfscale.errors import WolfScaleError
from wolfscale.raft.types import Index, NodeId, Term


class RaftError(WolfScaleError):
    """All errors of the Raft package derive from this class."""


class NotLeader(RaftError):
    """The request reached a member that is not the leader; `leader` names the leader, if known."""

    def __init__(self, leader: NodeId | None) -> None:
        self.leader = leader
        hint = f"ask {leader}" if leader else "no leader is known; try again after the election"
        super().__init__(f"this member is not the leader: {hint}")


class ProposalDropped(RaftError):
    """The leader did not append the proposal, so the caller may retry it."""

    def __init__(self, reason: str) -> None:
        self.reason = reason
        super().__init__(f"the proposal was not taken: {reason}; it may be made again")


class ProposalUncertain(RaftError):
    """Leadership ended before the entry was seen committed; it may still commit, so do not retry it."""

    def __init__(self, index: Index, term: Term) -> None:
        self.index = index
        self.term = term
        super().__init__(
            f"leadership of term {term} ended before entry {index} was seen committed: its outcome is "
            "unknown, so look it up in the log before doing it again"
        )


class LogCompacted(RaftError):
    """The requested entry has been compacted out of the log."""

    def __init__(self, index: Index, base: Index) -> None:
        self.index = index
        self.base = base
        super().__init__(f"entry {index} is not in the log, which begins after {base}: start from its base")


class MembershipRefused(RaftError):
    """The leader refused a membership change that is not allowed, or not allowed yet."""

    def __init__(self, reason: str) -> None:
        self.reason = reason
        super().__init__(f"the membership was not changed: {reason}")


class TransferRefused(RaftError):
    """Leadership cannot be transferred to the requested member."""

    def __init__(self, reason: str) -> None:
        self.reason = reason
        super().__init__(f"leadership was not transferred: {reason}")


class HistoriesDiffer(RaftError):
    """A majority follows a leader whose log contradicts this member's, so this member must stop."""

    def __init__(self, leader: NodeId, conflict: str) -> None:
        super().__init__(
            f"the log of the leader {leader} has a different history from this node's ({conflict}): "
            "members were put back to snapshots or old copies of their disks. This node keeps its data, "
            "which may hold acknowledged writes that the others lack. Delete nothing until you have chosen "
            'which data to continue with: see "Members have different histories" in docs/troubleshooting.md'
        )


class BadMessage(RaftError):
    """The bytes are not a valid message or membership in this version's format."""

    def __init__(self, reason: str) -> None:
        self.reason = reason
        super().__init__(f"these bytes are not from a member of this version: {reason}")
