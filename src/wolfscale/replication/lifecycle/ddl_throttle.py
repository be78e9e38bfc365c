"""The leader delays DDL statements while no follower keeps up with them.

A follower applies DDL serially, with syncs around it, so many concurrent clients run DDL faster on the
leader. But a dead leader is replaced only when its successor has applied everything: without a limit, half a
minute of DDL would cost as long without a leader.

At that speed a member under repair would gain no ground, though it must reach the leader's position for each
table. So DDL is slowed further while that member applies DDL. Its lag is no measure for that: it may last for
hours, and every CALL waits here too.
"""

import math
from collections import deque
from collections.abc import Callable, Sequence

import trio

from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.steps import DatabaseState

MAX_WAITING = 50
"""The most advanced follower may lag by this many DDL groups, which is one or two seconds of its work."""
MAX_SECONDS = 3.0
"""No DDL statement is delayed longer than this, because a follower may be applying one that takes hours."""
REPAIR_PAUSE_SECONDS = 0.2
"""Each DDL statement is followed by this pause while a repair applies DDL; concurrent pauses add up."""
POLL_SECONDS = 0.02


class DdlThrottle:
    """The leader's node throttles DDL to the speed of its fastest follower; any task may use the throttle.

    Args:
        peers: returns the other members.
    """

    def __init__(self, peers: Callable[[], Sequence[Peer]]) -> None:
        self._peers = peers
        # These are the log indexes of the newest non-transactional groups that no follower is known to have
        # settled.
        self._unsettled: deque[int] = deque(maxlen=MAX_WAITING)
        self._paused_until = -math.inf

    def note(self, index: int, *, is_ddl: bool) -> None:
        """Note that a non-transactional group was committed at this log index."""
        self._unsettled.append(index)
        if is_ddl and any(peer.notice.repair_applies_ddl for peer in self._peers()):
            now = trio.current_time()
            self._paused_until = min(max(self._paused_until, now) + REPAIR_PAUSE_SECONDS, now + MAX_SECONDS)

    async def turn(self) -> None:
        """Wait until a statement that may write another non-transactional group can begin."""
        with trio.move_on_after(MAX_SECONDS):
            await trio.sleep_until(self._paused_until)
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
