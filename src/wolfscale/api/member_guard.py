"""A command that loads rows past the proxies fills no member's disk, and does not outrun the followers."""

import math
from collections.abc import Awaitable, Callable

import trio

from wolfscale.api.errors import ApiError
from wolfscale.api.findings.machines import DISK_FULL_SHARE
from wolfscale.api.models import NodeStatus
from wolfscale.errors import WolfScaleError

MAX_RESERVE_BYTES = 8 << 30
"""The reserve is smaller than that of a node's log, which gives way first."""
MAX_LAG_SECONDS = 1.0
POLL_SECONDS = 0.25
OUTAGE_SECONDS = 1800.0


class NoRoom(WolfScaleError):
    """A member's disk is too full for the rows."""


def require_room(status: NodeStatus, size_bytes: int) -> None:
    """Raise `NoRoom` unless each live member with data has room for so many bytes beside a reserve."""
    for member in status.members:
        host = member.host
        if member.alive and member.suffrage != "witness" and host.disk_total_bytes:
            reserve = min(int(DISK_FULL_SHARE * host.disk_total_bytes), MAX_RESERVE_BYTES)
            if (missing := size_bytes + reserve - host.disk_free_bytes) > 0:
                amount = f"{(missing >> 20) + 1} MiB more" if size_bytes else "more room"
                raise NoRoom(
                    f"the tables need {amount} on the disk of {member.name}: make room, or name fewer"
                )


class MemberGuard:
    """A guard reads the members' state from a node's status, and waits for a node that is restarting.

    Args:
        fetch: returns that status, or raises `ApiError`.
        say: is told when the node does not respond.
    """

    def __init__(self, fetch: Callable[[], Awaitable[NodeStatus]], say: Callable[[str], None]) -> None:
        self._fetch = fetch
        self._say = say
        self._passed_at = -math.inf

    async def check_room(self, size_bytes: int) -> None:
        """Raise `NoRoom` unless the members have room for so many bytes."""
        require_room(await self._status(), size_bytes)

    async def pace(self) -> None:
        """Wait while all voting followers lag, since a failover would wait for them; or raise `NoRoom`."""
        while trio.current_time() > self._passed_at + POLL_SECONDS:
            status = await self._status()
            require_room(status, 0)
            followers = [m for m in status.members if m.alive and m.suffrage == "voter" and not m.writable]
            lags = [each.applied.lag_seconds for each in followers if each.applied.lag_seconds is not None]
            if min(lags, default=0) > MAX_LAG_SECONDS:
                await trio.sleep(POLL_SECONDS)
            else:
                self._passed_at = trio.current_time()

    async def _status(self) -> NodeStatus:
        give_up = math.inf
        while True:
            try:
                return await self._fetch()
            except ApiError as error:
                if trio.current_time() > give_up:
                    raise
                if give_up == math.inf:
                    give_up = trio.current_time() + OUTAGE_SECONDS
                    self._say(f"waiting for the node: {error}")
            await trio.sleep(POLL_SECONDS)
