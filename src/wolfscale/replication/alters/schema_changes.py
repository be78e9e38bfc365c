"""The node reads the schema changes that its server is running from the process list, for the status.

MariaDB has two figures for progress. A copy reports the share of the table's estimated rows that it has read,
and nothing while it builds the indexes afterwards. InnoDB has one global figure for changes in place, which
any such change overwrites, and which is 0 again when the work on the rows is done (`onlineddl_pct_progress`
in storage/innobase/handler/handler0alter.cc).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.altered_tables import altered_tables
from wolfscale.mysql.catalog import Query
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.lock_waits import waits_for_session
from wolfscale.replication.members.notice import SchemaChange, SchemaPhase
from wolfscale.replication.members.steps import DatabaseState

POLL_SECONDS = 1.0
MIN_SECONDS = 1.0
"""A schema change is reported once it has run for this long."""
FIRST_FIGURE_SECONDS = 5.0
"""InnoDB's figure rises after about a thousandth of a table's rows; a 0 later than this means it is done."""
TIMEOUT_SECONDS = 5.0
MAX_REPORTED = 10
"""A notice has no more schema changes than this, and no more tables for each."""

_THREADS = (
    "SELECT id, query_id, user, command, db, state, time_ms, stage, max_stage, progress, "
    "LEFT(info, 4096) AS info FROM information_schema.processlist "
    "WHERE command = 'Busy' OR LEFT(info, 4096) REGEXP 'ALTER|INDEX|OPTIMIZE'"
)
"""A thread is `Busy`, and shows no statement, when the server could not lock it at once (sql/sql_show.cc)."""
_IN_PLACE_PROGRESS = "SHOW GLOBAL STATUS LIKE 'Innodb_onlineddl_pct_progress'"
_COPYING, _AFTER_COPY, _IN_PLACE = "copy to tmp table", "Enabling keys", "altering table"
_ONLINE_COPY_STAGES = 4
"""Only an online copy has this many stages; in its last but one it applies the writes that came meanwhile."""
_TAKES_CLIENTS_DDL = frozenset({DatabaseState.PRIMARY, DatabaseState.DEMOTING})
_RUNNING = frozenset({DatabaseState.REPLICA, DatabaseState.PROMOTING, *_TAKES_CLIENTS_DDL})

_Row = Mapping[str, str | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Statement:
    """A poll has found this schema change on a thread of the server."""

    query_id: str | None
    began_at: float
    change: SchemaChange


class SchemaChanges:
    """One task polls the server for running schema changes, and any task may read the result.

    Args:
        query: runs a statement on the server.
        may_run: returns whether the server may be running a schema change; it is not queried otherwise.
    """

    def __init__(self, query: Query, may_run: Callable[[], bool]) -> None:
        self._query = query
        self._may_run = may_run
        self._statements: dict[str | None, _Statement] = {}
        self._polled_at: float | None = None

    def notice(self) -> tuple[SchemaChange, ...]:
        """Return the schema changes as they are reported to peers, the oldest first."""
        changes = [each.change for each in self._statements.values() if each.change.seconds >= MIN_SECONDS]
        return tuple(sorted(changes, key=lambda change: -change.seconds)[:MAX_REPORTED])

    async def run(self, state: Callable[[], DatabaseState]) -> None:
        """Poll the server while it may be running a schema change, until cancelled."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            if self._may_run() and state() in _RUNNING:
                try:
                    with trio.fail_after(TIMEOUT_SECONDS):
                        await self.poll(with_clients=state() in _TAKES_CLIENTS_DDL)
                    continue
                except ServerError, ConnectionLost, trio.TooSlowError:
                    pass  # the tasks of the server's role deal with its failures
            self.forget()

    def forget(self) -> None:
        """Report no schema change until the next poll."""
        self._statements, self._polled_at = {}, None

    async def poll(self, *, with_clients: bool) -> None:
        """Read the schema changes of the replica threads, and with `with_clients` those of all sessions.

        Raises:
            ServerError, ConnectionLost: a query failed.
        """
        rows = (await self._query(_THREADS)).mappings()
        now, in_place = trio.current_time(), None
        if sum(row["state"] == _IN_PLACE for row in rows) == 1:
            in_place = int((await self._query(_IN_PLACE_PROGRESS)).rows[0][1] or 0) / 100
        found = {}
        for row in rows:
            earlier = self._statements.get(row["id"])
            if earlier is not None and earlier.query_id != row["query_id"]:
                earlier = None
            if with_clients or row["user"] == "system user":
                statement = earlier if row["command"] == "Busy" else self._read(row, earlier, now, in_place)
                if statement is not None:
                    found[row["id"]] = statement
        self._statements, self._polled_at = found, now

    def _read(
        self, row: _Row, earlier: _Statement | None, now: float, in_place: float | None
    ) -> _Statement | None:
        if earlier is not None:
            tables, began_at = earlier.change.tables, earlier.began_at
        else:
            tables = altered_tables(row["info"] or "", row["db"] or "")[:MAX_REPORTED]
            began_at = now - float(row["time_ms"] or 0) / 1000
            if self._polled_at is not None and began_at < self._polled_at:
                began_at = now  # in a stored program, the time is that of the whole call
        if not tables:
            return None
        seconds = round(now - began_at, 3)
        phase, percent = _phase(row, seconds, in_place)
        return _Statement(
            query_id=row["query_id"],
            began_at=began_at,
            change=SchemaChange(tables=tables, phase=phase, seconds=seconds, percent=percent),
        )


def _phase(row: _Row, seconds: float, in_place: float | None) -> tuple[SchemaPhase, float | None]:
    """Return what a thread is doing, and the percentage of that phase if the server knows it.

    Args:
        row: the thread's row of the process list.
        seconds: the time for which its statement has run.
        in_place: InnoDB's percentage; None unless exactly one change is running in place.
    """
    state, progress = row["state"], float(row["progress"] or 0)
    stage, stages = int(row["stage"] or 0), int(row["max_stage"] or 0)
    if waits_for_session(state):
        return SchemaPhase.LOCKED, None
    if state == _COPYING:
        return SchemaPhase.COPYING, _percent(progress)
    # A worker thread keeps the state of its last work while it waits (`wait_for_master` in sql/sql_table.cc).
    finished = SchemaPhase.AHEAD if row["command"] == "Slave_worker" else SchemaPhase.RUNNING
    if stages >= _ONLINE_COPY_STAGES and stage == stages - 1:
        return finished if progress >= 100 else SchemaPhase.RUNNING, None
    if state == _AFTER_COPY:
        return SchemaPhase.INDEXING if stages else finished, None
    if state == _IN_PLACE:
        is_done = in_place == 0 and seconds >= FIRST_FIGURE_SECONDS
        return finished if is_done else SchemaPhase.IN_PLACE, _percent(in_place or 0)
    return SchemaPhase.RUNNING, None


def _percent(figure: float) -> float | None:
    """Return a figure of the server, unless it has none, or the table has more rows than it estimated."""
    return round(figure, 2) if 0 < figure < 100 else None
