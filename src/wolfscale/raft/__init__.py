"""This package implements one Raft member as a state machine without clock, socket or disk.

A member knows terms, votes, the order of the log, the commit index and the membership. The code that drives
the member is its *owner*. Only the owner knows the meaning of an entry's data, how entries become durable,
how messages travel and how long a tick is.

The owner calls `Raft.tick`, `step`, `propose` and the other inputs, calls `ready` until it returns None, and
performs the duties of each `Ready` in order. `DESIGN.md` beside this file gives the reasons.
"""

from wolfscale.raft.codec import decode_membership, decode_message, encode_membership, encode_message
from wolfscale.raft.core import Raft
from wolfscale.raft.errors import (
    BadMessage,
    LogCompacted,
    MembershipRefused,
    NotLeader,
    ProposalDropped,
    ProposalUncertain,
    RaftError,
    TransferRefused,
)
from wolfscale.raft.log import LogReader
from wolfscale.raft.messages import Message
from wolfscale.raft.ready import PeerStatus, RaftStatus, Ready
from wolfscale.raft.types import (
    Entry,
    EntryKind,
    HardState,
    Index,
    LogBase,
    Member,
    Membership,
    NodeId,
    RaftConfig,
    Role,
    Suffrage,
    Term,
)

__all__ = [
    "BadMessage",
    "Entry",
    "EntryKind",
    "HardState",
    "Index",
    "LogBase",
    "LogCompacted",
    "LogReader",
    "Member",
    "Membership",
    "MembershipRefused",
    "Message",
    "NodeId",
    "NotLeader",
    "PeerStatus",
    "ProposalDropped",
    "ProposalUncertain",
    "Raft",
    "RaftConfig",
    "RaftError",
    "RaftStatus",
    "Ready",
    "Role",
    "Suffrage",
    "Term",
    "TransferRefused",
    "decode_membership",
    "decode_message",
    "encode_membership",
    "encode_message",
]
