"""The node records which session's lock blocks its server and since when, so that the status can show it."""

from collections.abc import Sequence

import trio

from wolfscale.common import logs
from wolfscale.replication.mariadb.lock_waits import LockHolder
from wolfscale.replication.members.notice import LockNotice

log = logs.logger("wolfscale.replication.held_up")


class HeldUp:
    """The node keeps the result of its last check for a lock that blocks the server; any task may use it."""

    def __init__(self) -> None:
        self._since: float | None = None
        self._holder: LockHolder | None = None

    def begin(self, holders: Sequence[LockHolder], *, waited_seconds: float) -> None:
        """Note that a session's lock blocks the server, or still does.

        Args:
            holders: the sessions that may hold the lock; empty when the server cannot identify them.
            waited_seconds: the time for which the server had been blocked when this was first detected.
        """
        holder = holders[0] if holders else None
        if self._since is not None and holder == self._holder:
            return
        if self._since is None:
            self._since = trio.current_time() - waited_seconds
        self._holder = holder
        notice = self.notice()
        assert notice is not None
        log.info(
            "MariaDB waits for a session's lock",
            connection=notice.connection_id or None,
            user=notice.user or None,
            host=notice.host or None,
        )

    def end(self) -> None:
        """Note that no session blocks the server any more; this does nothing if none did."""
        notice = self.notice()
        self._since = self._holder = None
        if notice is not None:
            log.info("MariaDB no longer waits for a session's lock", seconds=notice.seconds)

    @property
    def lasts(self) -> bool:
        """Return whether a session's lock blocks the server."""
        return self._since is not None

    def notice(self) -> LockNotice | None:
        """Return the blocking session as it is reported to peers, or None if there is none."""
        if self._since is None:
            return None
        seconds = round(trio.current_time() - self._since, 3)
        holder = self._holder
        if holder is None:
            return LockNotice(seconds=seconds)
        return LockNotice(
            connection_id=holder.connection_id, user=holder.user, host=holder.host, seconds=seconds
        )
