"""This module finds the newest group that a snapshot or a table lock on the primary shows.

`binlog_snapshot_file` and `binlog_snapshot_position` cannot be taken at their word (MARIADB.md, 39), and a
repair at a wrong position would replace good rows.
"""

from collections.abc import Awaitable, Callable

from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.file_positions import FilePosition, GroupEnds
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group

READINGS = 6
"""This many readings must agree. Beside other SHOW STATUS, about one in a hundred is another session's."""

_WAIT_FOR_COMMITS = "FLUSH LOCAL BINARY LOGS DELETE_DOMAIN_ID=(4294967295)"
"""For an unused domain this changes nothing, but it queues behind the commits of all groups in the binlog."""


class PrimaryPosition:
    """This class finds the positions of the views that one connection to the primary opens.

    Args:
        run: runs a statement on that connection.
        log: the node's log.
    """

    def __init__(self, run: Callable[[str], Awaitable[list[Row]]], log: ReplicatedLog) -> None:
        self._run = run
        self._log = log
        self._visible: int | None = None
        """Every new snapshot includes this GTID sequence."""
        self._ends = GroupEnds(log)

    async def shown(self) -> FilePosition | None:
        """Return the position as MariaDB shows it, or None if the server is not the primary."""
        [(_, name), (_, offset)] = await self._run("SHOW STATUS LIKE 'binlog_snapshot_%'")
        file = file_number(name or "")
        return None if file is None else FilePosition(file, int(offset or 0))

    async def upper_bound(self) -> int | None:
        """Return the GTID sequence of the newest group that the server may have committed, if it has any.

        This is the position of locked tables, since a writer keeps its locks until it has committed.
        """
        [(text,)] = await self._run("SELECT @@GLOBAL.gtid_binlog_pos")
        written, newest = parse_position(text), newest_group(self._log, self._log.commit_index)
        return min(written.sequence, newest[0].sequence) if written and newest else None

    async def of_snapshot(self, shown: FilePosition) -> int | None:
        """Return the GTID sequence of the open snapshot, or None if it is not known exactly."""
        if await self.upper_bound() == self._visible:
            return self._visible
        for _ in range(READINGS - 1):
            if await self.shown() != shown:
                return None
        return self._ends.sequence_at(shown)

    async def wait_for_commits(self) -> None:
        """Wait for the commits in progress, so that a snapshot before the next one has a known position."""
        sequence = await self.upper_bound()
        try:
            await self._run(_WAIT_FOR_COMMITS)
        except ServerError as error:
            if error.errno != Errno.BINLOG_CANT_DELETE_GTID_DOMAIN:  # the oldest file was just purged
                raise
        else:
            self._visible = sequence
