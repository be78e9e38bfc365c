"""Which followers a leader sends to at ticks only, because commits do not wait for them.

A message costs both ends as much as dozens of the entries in it, and the follower a sync. Only sending is put
off, as a network may do at any time: what counts as committed does not change.
"""

from collections.abc import Mapping

from wolfscale.raft.progress import Progress, Stream
from wolfscale.raft.types import Index, NodeId


class Sparing:
    """One member's, for whenever it leads.

    Attributes:
        standbys: those at which nobody waits for entries, as the owner says.
        spared: those of them that are sent nothing between two ticks.
        is_due: a tick has come since they were last sent something.
    """

    __slots__ = ("is_due", "spared", "standbys")

    def __init__(self) -> None:
        self.standbys: frozenset[NodeId] = frozenset()
        self.spared: set[NodeId] = set()
        self.is_due = False

    def allow(self, standbys: frozenset[NodeId]) -> None:
        """Only these may be spared from now on."""
        self.standbys = standbys
        self.spared &= standbys

    def on_commit(self, peers: Mapping[NodeId, Progress], before: Index, now: Index, last: Index) -> None:
        """Spare those that were level and have not been needed: the others are a majority, and faster.

        Args:
            peers: all other members.
            before: the commit index until now.
            now: the new one.
            last: the log's last index.
        """
        for id in self.spared:
            if peers[id].match_index >= now:
                return  # it is part of this majority, and will not be of the next
        for id in self.standbys - self.spared:
            peer = peers.get(id)
            if peer is None or peer.stream is not Stream.REPLICATE:
                continue
            if before <= peer.match_index < now and peer.next_index > last:
                self.spared.add(id)

    def on_sent(self, peers: Mapping[NodeId, Progress]) -> None:
        """All have had their turn after a tick; who lacks something all the same is spared no longer."""
        self.is_due = False
        self.spared = {
            id for id in self.spared if peers[id].stream is Stream.REPLICATE and not peers[id].full
        }

    def end(self) -> None:
        """Everybody gets everything, until a commit shows again who is not needed."""
        self.spared.clear()
