"""This module finds the newest group that the primary's engine, a snapshot or a table lock shows.

`binlog_snapshot_file` and `binlog_snapshot_position` cannot be taken at their word (MARIADB.md, 39), so only
this module reads them. A repair at a wrong position would replace good rows, and a recovery from one could
skip a transaction.
"""

import math
from collections.abc import Awaitable, Callable, Sequence

import trio

from wolfscale.mysql.binlog.event_statements import event_change
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.results import Rows
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.file_positions import FilePosition, GroupEnds
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.binlog_files import BinlogPosition, order
from wolfscale.replication.mariadb.database import Database

READINGS = 6
"""This many readings must agree. Beside other SHOW STATUS, about one in a hundred is another session's."""
RECENT_GROUPS = 256
"""The search ends after this many groups, since MariaDB may show the position of an old snapshot."""

SHOW_POSITION = "SHOW STATUS LIKE 'binlog_snapshot_%'"

_WAIT_FOR_COMMITS = "FLUSH LOCAL BINARY LOGS DELETE_DOMAIN_ID=(4294967295)"
"""For an unused domain this changes nothing, but it queues behind the commits of all groups in the binlog."""

_RUNNING_DDL = (
    "SELECT info FROM information_schema.processlist WHERE id != CONNECTION_ID() "
    "AND (command = 'Busy' OR info RLIKE _utf8mb3'(?i)(^|[^a-z_])(create|alter|drop)[^a-z_]')"
)
"""A thread that the server could not lock at once is `Busy`, and may run anything: its `info` is NULL."""

Run = Callable[[str], Awaitable[Sequence[Row]]]
"""A function of this type runs a statement and returns its rows."""


async def shown_position(run: Run) -> BinlogPosition:
    """Return, unchecked, the position of the session's snapshot, or else of the engine's last commit."""
    [(_, file), (_, offset)] = await run(SHOW_POSITION)
    return BinlogPosition(file=file or "", offset=int(offset or 0))


async def is_own_position(run: Run, shown: BinlogPosition) -> bool:
    """Return whether further readings confirm that a position belongs to this session's snapshot."""
    for _ in range(READINGS - 1):
        if await shown_position(run) != shown:
            return False
    return True


class PrimaryPosition:
    """This class finds the positions of the views that one connection to the primary opens.

    Args:
        run: runs a statement on that connection.
        log: the node's log.
    """

    def __init__(self, run: Run, log: ReplicatedLog) -> None:
        self._run = run
        self._log = log
        self._visible: int | None = None
        """Every new snapshot includes this GTID sequence."""
        self._ends = GroupEnds(log)

    async def shown(self) -> BinlogPosition | None:
        """Return the position as MariaDB shows it, or None if the server is not the primary."""
        shown = await shown_position(self._run)
        return None if file_number(shown.file) is None else shown

    async def upper_bound(self) -> int | None:
        """Return the GTID sequence of the newest group that the server may have committed, if it has any.

        This is the position of locked tables, since a writer keeps its locks until it has committed;
        `is_changing_programs` covers the exception.
        """
        [(text,)] = await self._run("SELECT @@GLOBAL.gtid_binlog_pos")
        written, newest = parse_position(text), newest_group(self._log, self._log.commit_index)
        return min(written.sequence, newest[0].sequence) if written and newest else None

    async def is_changing_programs(self) -> bool:
        """Return whether a statement may have unlocked mysql.event or mysql.proc early (MARIADB.md, 39.4)."""
        return any(
            info is None
            or event_change(
                Query(timestamp=0, database="", sql=info.encode(errors="replace"), variables=None)
            )
            for (info,) in await self._run(_RUNNING_DDL)
        )

    async def of_snapshot(self, shown: BinlogPosition) -> int | None:
        """Return the GTID sequence of the open snapshot, or None if it is not known exactly."""
        if await self.upper_bound() == self._visible:
            return self._visible
        return _group_ending_at(shown, self._ends) if await is_own_position(self._run, shown) else None

    async def wait_for_commits(self) -> None:
        """Wait for the commits in progress, so that a snapshot before the next one has a known position."""
        sequence = await self.upper_bound()
        if await _wait_for_commits(self._run):
            self._visible = sequence


class EngineCommits:
    """This class finds out which groups the primary's storage engine has committed. Any task may call it."""

    def __init__(self, database: Database, log: ReplicatedLog) -> None:
        self._database = database
        self._ends = GroupEnds(log)
        self._lock = trio.Lock()
        self._waited_for = 0
        """The commits up to this GTID sequence have been waited for."""

    async def includes(self, sequence: int, end: BinlogPosition) -> bool:
        """Return whether the engine has committed the acknowledged group that ends at a position.

        Around a rotation of the binlog, this waits for the commits in progress.
        """
        shown = await shown_position(self._run)
        if (verdict := self._verdict(shown, sequence, end)) is not None:
            return verdict
        async with self._lock:
            if self._waited_for < sequence and await _wait_for_commits(self._run):
                self._waited_for = sequence
        return self._waited_for >= sequence

    def is_proven(self, rows: Rows, sequence: int, end: BinlogPosition) -> bool:
        """Return whether the rows of `SHOW_POSITION` suffice to show that the engine `includes` a group."""
        [(_, file), (_, offset)] = rows
        shown = BinlogPosition(file=(file or b"").decode(errors="replace"), offset=int(offset or 0))
        return bool(self._verdict(shown, sequence, end))

    def _verdict(self, shown: BinlogPosition, sequence: int, end: BinlogPosition) -> bool | None:
        if shown == end:
            return True
        if (order(shown.file), shown.offset) < (order(end.file), end.offset):
            return False
        return self._sequence_at(shown) >= sequence or None

    def _sequence_at(self, shown: BinlogPosition) -> int:
        # One reading is enough for a lower bound: another session's snapshot holds only committed groups.
        return _group_ending_at(shown, self._ends, RECENT_GROUPS) or 0

    async def _run(self, sql: str) -> Sequence[Row]:
        return (await self._database.query(sql)).rows


def _group_ending_at(shown: BinlogPosition, ends: GroupEnds, max_groups: float = math.inf) -> int | None:
    file = file_number(shown.file)
    return None if file is None else ends.sequence_at(FilePosition(file, shown.offset), max_groups=max_groups)


async def _wait_for_commits(run: Run) -> bool:
    """Wait until the engine has committed all groups in the binlog; return False if the wait failed."""
    try:
        await run(_WAIT_FOR_COMMITS)
    except ServerError as error:
        if error.errno != Errno.BINLOG_CANT_DELETE_GTID_DOMAIN:  # the oldest file was just purged
            raise
        return False
    return True
