"""While commits overlap, the primary's MariaDB waits briefly for more, so that they share one round of Raft.

A round costs each member's node about as much for one commit as for many. And MariaDB writes at most two
group commits that lack their ACK, so from three writers on each commit would wait for three syncs of the log.

A group waits for as many commits as have lately been waiting for their ACK together, so a lone writer never
waits. MariaDB also ends the wait as soon as another transaction needs a lock of one in the group.
"""

import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

import trio

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.mariadb.database import Database

STEP_SECONDS = 0.1
"""The wait follows the commits of this long."""
ROUND_SHARE, MAX_MILLISECONDS = 0.5, 5
"""On a machine with room, a group waits at most for this share of a round's time, and at most this long."""
FULL_MILLISECONDS = 50
"""On a full machine it waits this long, since other clients use the cores meanwhile."""
FULL_STEPS = 4
"""The machine must have been full for this many steps, since a burst below its capacity fills it too."""
FULL_MEMORY_STEPS = 10
"""A full machine waits for as many commits as in the busiest of so many steps."""
_VALUES = "SELECT @@GLOBAL.binlog_commit_wait_count, @@GLOBAL.binlog_commit_wait_usec"
_CONFIGURED = (
    "SELECT COUNT(*) FROM information_schema.system_variables WHERE global_value_origin NOT IN "
    "('COMPILE-TIME', 'SQL') AND variable_name IN ('BINLOG_COMMIT_WAIT_COUNT', 'BINLOG_COMMIT_WAIT_USEC')"
)


class Wait(NamedTuple):
    """A group commit waits for this many commits, but only this long; the defaults are MariaDB's."""

    commits: int = 0
    microseconds: int = 100_000


NO_WAIT = Wait()


class RecentCommits:
    """This class chooses the wait from the commits of the last steps. It does no I/O."""

    def __init__(self) -> None:
        self._overlaps = deque[float](maxlen=FULL_MEMORY_STEPS)
        """These are the overlaps of the newest steps since the machine has become full."""

    def wait_after(self, overlap: float, round_seconds: float, *, is_full: bool) -> Wait:
        """Take one step's commits, and return the wait for the next step.

        Args:
            overlap: the mean number of commits that lacked their ACK when the log committed some of them.
            round_seconds: the mean time from a commit's arrival at the node to its ACK.
            is_full: whether the machine is full.
        """
        if is_full:
            self._overlaps.append(overlap)
        else:
            self._overlaps.clear()
        if round(overlap) < 2:
            return NO_WAIT
        if len(self._overlaps) >= FULL_STEPS:
            # A group that is complete ends its wait, so the newest overlap alone would hardly grow.
            return Wait(math.ceil(max(self._overlaps)), 1000 * FULL_MILLISECONDS)
        milliseconds = max(1, min(round(1000 * ROUND_SHARE * round_seconds), MAX_MILLISECONDS))
        return Wait(round(overlap), 1000 * milliseconds)


class GroupCommits:
    """This class owns the primary's wait for one term, unless the operator has a value of their own.

    A primary that does not get to `finish` is restarted, which resets the variables too.
    """

    def __init__(self, database: Database, is_full: Callable[[], bool]) -> None:
        self._database = database
        self._is_full = is_full
        self._lock = trio.Lock()
        self._own = {NO_WAIT}
        """The server has one of these waits, unless somebody else has set it; a SET may have been lost."""
        self._has_begun = self._is_over = False

    async def run(self, capture: Capture) -> None:
        """Keep MariaDB's wait in step with the writers, until `finish` or until cancelled."""
        counted, times, recent = capture.statistics, capture.statistics.ack_seconds, RecentCommits()
        while not self._is_over:
            rounds, overlap, commits, seconds = counted.rounds, counted.overlap, times.count, times.total
            if self._own == {NO_WAIT}:
                await capture.changes.wait()
            await trio.sleep(STEP_SECONDS)
            mean_overlap = (counted.overlap - overlap) / max(counted.rounds - rounds, 1)
            round_seconds = (times.total - seconds) / max(times.count - commits, 1)
            wanted = recent.wait_after(mean_overlap, round_seconds, is_full=self._is_full())
            with suppress(ServerError, ConnectionLost):
                await self._set(wanted)

    async def finish(self) -> None:
        """Take the wait back for good, since each transaction of a replica would wait in vain.

        Raises:
            ServerError, ConnectionLost: the server returned an error or is gone.
        """
        self._is_over = True
        await self._set(NO_WAIT)

    async def _set(self, wanted: Wait) -> None:
        async with self._lock:
            if self._own == {wanted} or (self._is_over and wanted != NO_WAIT):
                return
            if not self._has_begun:
                # An option file may ask for the defaults, which the values alone do not show.
                self._is_over |= await self._database.value(_CONFIGURED) != "0"
                self._has_begun = True
                if self._is_over:
                    return
            found = Wait(*(int(value or 0) for value in (await self._database.query(_VALUES)).rows[0]))
            if found not in self._own:
                self._is_over, wanted = True, _without_own(found, self._own)
            self._own.add(wanted)
            if wanted != found:
                await self._database.query(
                    f"SET GLOBAL binlog_commit_wait_count = {wanted.commits}, "
                    f"binlog_commit_wait_usec = {wanted.microseconds}"
                )
            self._own = {NO_WAIT if self._is_over else wanted}


def _without_own(found: Wait, own: set[Wait]) -> Wait:
    """Return what an operator has set, with the default for a variable that still has the node's value."""
    return Wait(
        NO_WAIT.commits if found.commits in {each.commits for each in own} else found.commits,
        NO_WAIT.microseconds
        if found.microseconds in {each.microseconds for each in own}
        else found.microseconds,
    )
