"""The read of a user in `users_without_fallback` waits for a replica where others go to the leader."""

import trio

from wolfscale.proxy.errors import NoReplica
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.routing import LOCAL
from wolfscale.proxy.rules.statement import Statement

POLL_SECONDS = 0.05


class ReplicaWait:
    """A replica wait spans all attempts to run one read on a replica.

    Args:
        context: the read's session.
        read: the read's classification.
    """

    __slots__ = ("_context", "_read", "_sent_at", "_until")

    def __init__(self, context: SessionContext, read: Statement) -> None:
        self._context = context
        self._read = read
        self._until = 0.0
        self._sent_at: float | None = None

    async def tries_again(self) -> bool:
        """Pause after an attempt that found no replica; return False at once if the leader is to run it.

        Raises:
            NoReplica: the read has waited for `write_wait_ms`.
        """
        context, connections = self._context, self._context.connections
        if context.consistency.may_fall_back or not connections.may_read:
            return False
        chosen = context.route(self._read)
        if chosen.target is not LOCAL and not chosen.awaits_replica:
            return False
        now = trio.current_time()
        if context.last.used != self._sent_at:
            # The wait begins anew if a replica has run the read meanwhile, however long that took.
            self._sent_at, self._until = context.last.used, now + context.limits.leader_seconds
        if now >= self._until:
            raise NoReplica
        with connections.waits.interruptible("Waiting for a replica that can run the read"):
            await trio.sleep(POLL_SECONDS)
        return True
