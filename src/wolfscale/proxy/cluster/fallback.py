"""A read that waits for the replica falls back to the leader once that would respond sooner.

A leader with room responds at once, so the read waits only for `read_wait_ms`. A full leader commits slowly,
which is why the read waits, and each read that it is sent makes it slower still. So the read then stays for
as long as the replica keeps applying what is committed. A replica that stands still is behind DDL or a large
transaction, or has stopped, and nobody knows for how long. A short wait for DDL is not even begun.
"""

from collections.abc import Callable

import trio

from wolfscale.proxy.cluster.view import Views

STANDSTILL_SECONDS = 0.05
"""A replica on a full machine applies its next transaction within this time."""
FULL_LEADER_SECONDS = 0.5
"""Even a full leader responds sooner than a replica that is this far behind."""
DDL_SECONDS = 0.025
"""A replica needs about this long for a small DDL statement, with the syncs before and after it."""
_PRECISION_SECONDS = 0.001


def seconds_to_wait(views: Views, seconds: float, required: int, redefined: int) -> float:
    """Return the wait for which the operator has asked, or 0 if the read would spend it behind DDL.

    Args:
        views: the leader's condition, and the progress of the replica.
        seconds: the wait for which the operator has asked.
        required: the GTID sequence that the read must see.
        redefined: `Progress.redefined` as the leader has told it, which may be sooner than this node does.
    """
    progress = views.progress
    follows_ddl = any(progress.applied_sequence < ddl <= required for ddl in (progress.redefined, redefined))
    return 0.0 if follows_ddl and seconds <= DDL_SECONDS and not views.current.leader_is_full else seconds


def seconds_left(views: Views, seconds: float, waited_seconds: float) -> float:
    """Return how much longer a read waits at least; it falls back if that is not above zero.

    Args:
        views: the leader's condition, and the progress of the replica.
        seconds: the wait for which the operator has asked; 0 means that reads never wait.
        waited_seconds: the time for which the read has waited.
    """
    left = seconds - waited_seconds
    if not (seconds and views.current.leader_is_full):
        return left
    standstill = min(waited_seconds, views.progress.unmoved_seconds)
    return max(left, min(STANDSTILL_SECONDS - standstill, FULL_LEADER_SECONDS - waited_seconds))


async def wait_unless_leader_is_sooner(
    views: Views, is_over: Callable[[], bool], seconds: float, waited_seconds: float = 0.0
) -> None:
    """Wait until a predicate on the applied position holds, or until the read should fall back."""
    began, left = trio.current_time() - waited_seconds, seconds_left(views, seconds, waited_seconds)
    while True:
        with trio.move_on_after(max(0.0, left)):
            await views.wait_applied(is_over)
        if (
            is_over()
            or (left := seconds_left(views, seconds, trio.current_time() - began)) < _PRECISION_SECONDS
        ):
            return
