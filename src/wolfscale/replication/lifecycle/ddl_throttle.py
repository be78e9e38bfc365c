"""Holds definitions up while no follower keeps up with them.

A follower applies them one after the other, with syncs around them, so that many clients at once are faster
on the leader. But a leader that dies is replaced only when its successor has applied all: without a bound,
half a minute of DDL would cost as long without a leader.
"""

from collections import deque
from collections.abc import Callable, Sequence

import trio

from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.steps import DatabaseState

MAX_WAITING = 50
"""So many may wait for the follower that is the furthest: one or two seconds of its work."""
MAX_SECONDS = 3.0
"""No statement waits for longer: what a follower applies may be one that takes hours."""
POLL_SECONDS = 0.02


class DdlThrottle:
    """Belongs to the leader's node; any task may wait for its turn.

    Args:
        peers: the other members.
    """

    def __init__(self, peers: Callable[[], Sequence[Peer]]) -> None:
        self._peers = peers
        # Log indexes of the newest such groups, without those that a follower is known to have settled.
        self._unsettled: deque[int] = deque(maxlen=MAX_WAITING)

    def note(self, index: int) -> None:
        """Note that a group was committed that is no plain transaction."""
        self._unsettled.append(index)

    async def turn(self) -> None:
        """Return when a statement that may make another one may begin."""
        with trio.move_on_after(MAX_SECONDS):
            while self._waiting() >= MAX_WAITING:
                await trio.sleep(POLL_SECONDS)

    def _waiting(self) -> int:
        if not self._unsettled:
            return 0
        settled = [
            peer.notice.settled_index
            for peer in self._peers()
            if peer.votes and peer.notice.state is DatabaseState.REPLICA
        ]
        while self._unsettled and (not settled or self._unsettled[0] <= max(settled)):
            self._unsettled.popleft()
        return len(self._unsettled)
