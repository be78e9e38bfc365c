"""A primary finds the long work that a switchover would end, and ends schema changes while others write on.

The rollback of an ALTER takes time that grows with its table, so it must not be left to the drain.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import trio

from wolfscale.common import logs
from wolfscale.mysql.altered_tables import altered_tables
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext

log = logs.logger("wolfscale.replication.lifecycle")

LONG_SECONDS = 2.0
"""A transaction or a procedure counts as long work from this age on."""
FINISH_SECONDS = 5.0
"""Running schema changes have this long to finish before they are interrupted."""
ROLLBACK_SECONDS = 30.0
"""A switchover waits this long for the rollback of those changes, while other clients keep writing."""
POLL_SECONDS = 0.25
QUERY_SECONDS = 5.0

_SESSIONS = (
    # InnoDB gives a transaction's start in the system's time zone, and in whole seconds.
    "SET STATEMENT time_zone = 'SYSTEM' FOR "
    "SELECT p.id, p.query_id, p.user, p.db, p.command, p.time_ms, LEFT(p.info, 4096) AS info, "
    "TIMESTAMPDIFF(SECOND, t.trx_started, NOW()) AS writing_seconds FROM information_schema.processlist p "
    "LEFT JOIN information_schema.innodb_trx t ON t.trx_mysql_thread_id = p.id AND t.trx_rows_modified > 0 "
    "WHERE p.user NOT IN ({}, 'system user') AND (p.command <> 'Sleep' OR t.trx_id IS NOT NULL)"
)
_SNAPSHOTS = (
    "SET STATEMENT time_zone = 'SYSTEM' FOR "
    "SELECT p.id, p.user, IF(p.command = 'Sleep', p.time, 0) FROM information_schema.innodb_trx t "
    "JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id WHERE t.trx_rows_modified = 0 "
    "AND p.user NOT IN ({}, 'system user') AND TIMESTAMPDIFF(SECOND, t.trx_started, NOW()) > {}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """A client's session on the primary has a long transaction that has changed no row."""

    connection_id: int
    user: str
    idle_seconds: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Work:
    """A client's session does this work. The statement's text is left out, since literals may be secret.

    Attributes:
        connection_id: the session's id on the primary.
        query_id: the id of its statement.
        user: its user name.
        tables: the tables of a schema change; none for other work.
        what: the kind of work, in words.
    """

    connection_id: int
    query_id: int
    user: str
    tables: tuple[TableName, ...]
    what: str

    def __str__(self) -> str:
        return f"{self.what} by {self.user}"


class LongWork:
    """A leader's node looks for long work and ends schema changes through this object, from any task."""

    def __init__(self, context: DatabaseContext, condition: Condition) -> None:
        self._database = context.database
        self._marked_sessions = context.marked_sessions
        self._condition = condition

    @property
    def holds_alters(self) -> bool:
        """Return whether proxies must keep ALTER statements for the next leader."""
        return self._condition.alter_holds > 0

    @contextmanager
    def holding_alters(self) -> Iterator[None]:
        """Have proxies keep new and interrupted ALTER statements waiting, while the context lasts."""
        self._condition.alter_holds += 1
        self._condition.publish()
        try:
            yield
        finally:
            self._condition.alter_holds -= 1
            self._condition.publish()

    async def find(self) -> list[Work] | None:
        """Return all schema changes, and long writing transactions and procedures; None if MariaDB fails."""
        sql = _SESSIONS.format(literal(self._database.account.user))
        with suppress(ServerError, ConnectionLost), trio.move_on_after(QUERY_SECONDS):
            while True:
                rows = (await self._database.query(sql)).mappings()
                # A thread that the server could not lock at once shows no statement (sql/sql_show.cc).
                hidden = (int(row["id"] or 0) for row in rows if row["command"] == "Busy")
                if not any(map(self._marked_sessions.is_open, hidden)):
                    return [work for row in rows if (work := self._work_of(row)) is not None]
                await trio.sleep(POLL_SECONDS)
        return None

    async def snapshots(self) -> list[Snapshot] | None:
        """Return the long transactions that `find` leaves out; None if MariaDB fails."""
        sql = _SNAPSHOTS.format(literal(self._database.account.user), LONG_SECONDS)
        with suppress(ServerError, ConnectionLost), trio.move_on_after(QUERY_SECONDS):
            return [
                Snapshot(connection_id=int(id or 0), user=user or "", idle_seconds=int(idle or 0))
                for id, user, idle in (await self._database.query(sql)).rows
                if not self._marked_sessions.is_open(int(id or 0))
            ]
        return None

    async def end_schema_changes(self) -> list[Work]:
        """Let the schema changes finish or interrupt them, and wait for their rollback.

        Proxies must have heard of `holding_alters`, or their clients get the interruption as an error.

        Returns:
            The changes that were interrupted.
        """
        interrupted: dict[int, Work] = {}
        due_at = trio.current_time() + FINISH_SECONDS
        with trio.move_on_at(due_at + ROLLBACK_SECONDS):
            while self._condition.writable and (
                changes := [work for work in await self.find() or () if work.tables]
            ):
                for work in changes if trio.current_time() >= due_at else ():
                    if work.query_id not in interrupted and await self._interrupt(work):
                        interrupted[work.query_id] = work
                await trio.sleep(POLL_SECONDS)
        return list(interrupted.values())

    async def _interrupt(self, work: Work) -> bool:
        """Interrupt a statement, and return False if that would do harm now."""
        with suppress(ServerError, ConnectionLost):
            if not await self._database.sessions.interrupt_harmlessly({work.connection_id}):
                log.info("interrupted a schema change for a switchover", work=str(work))
                return True
        return False

    def _work_of(self, row: Mapping[str, str | None]) -> Work | None:
        number = int(row["id"] or 0)
        is_marked = self._marked_sessions.is_open(number)
        # Proxies mark all DDL, so the texts of a busy server's other statements need not be parsed.
        tables = altered_tables(row["info"] or "", row["db"] or "") if is_marked else ()
        if tables:
            what = f"a schema change of {tables[0]}"
        elif int(row["writing_seconds"] or 0) > LONG_SECONDS:
            what = "a long transaction"
        elif is_marked and float(row["time_ms"] or 0) / 1000 > LONG_SECONDS:
            what = "a long procedure or DDL statement"
        else:
            return None
        query_id = int(row["query_id"] or 0)
        return Work(connection_id=number, query_id=query_id, user=row["user"] or "", tables=tables, what=what)
