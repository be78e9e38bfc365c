"""The primary's node reads its sequences before each commit enters the log, and records how far they are.

MariaDB logs some advances of a sequence late, out of order or never (MARIADB.md, 30.2). On the other servers
the sequence is then behind, and the next primary would issue the same values again.

So the marks that have changed go into the log before each group (`log/marks.py`), until the node has stored
them as rows. It cannot write those first, since the waiting commit holds up all later ones. The next primary
advances the sequences that are behind the rows, or behind the marks of the log's last group.

The marks cannot be derived from the group, since a column's default may be any expression.
"""

from contextlib import suppress
from itertools import batched

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.binlog.events import MAX_STATEMENT_BYTES
from wolfscale.mysql.binlog.groups import GroupSlice
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.lifecycle.sequence_ddl import marks_after
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.marks import Mark, marks_events, newest_events, parse_marks
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.sequences import (
    SequenceState,
    quoted,
    read_state,
    read_states,
    store_marks,
    stored_marks,
)
from wolfscale.replication.recovery.marked_sessions import MarkedSessions

log = logs.logger("wolfscale.replication.sequences")

STORE_SECONDS = 0.25
PAUSE = 20
"""Between two listings of the sequences, the node sleeps at least this many times a listing's duration."""
AT_ONCE = 100
"""One query reads this many sequences; reading them singly, or thousands at once, is four times slower."""

_OF_CONNECTION = frozenset({Errno.CON_COUNT_ERROR, Errno.QUERY_INTERRUPTED, Errno.CONNECTION_KILLED})
"""These errors say nothing about a sequence, so the commit waits for another attempt."""


class SequenceMarks:
    """During one term, the node advances the new primary's sequences and then records their values.

    Attributes:
        names: what is or may be a sequence, each with whether it was one when it was last read.
    """

    def __init__(self, database: Database, marked_sessions: MarkedSessions) -> None:
        self.names: dict[TableName, bool] = {}
        self._database = database
        self._marked_sessions = marked_sessions
        self._reading, self._storing = trio.Lock(), trio.Lock()
        self._changes = Changes()
        self._marks: dict[TableName, Mark] = {}
        self._unstored: dict[TableName, Mark | None] = {}
        self._failures = logs.Repetition()
        self._needs_listing = True
        self._over = False

    def inherit(self, committed_log: ReplicatedLog) -> None:
        """Take over the marks that the last primary has not stored, before this one writes anything."""
        for name, mark in parse_marks(newest_events(committed_log, committed_log.commit_index)).items():
            self._set(name, mark)

    async def catch_up(self) -> None:
        """Advance the sequences past the values that an earlier primary issued, before clients write.

        Raises:
            ServerError, ConnectionLost: the server refused, or is gone.
            OSError: the DDL marker cannot be written.
        """
        stored = await stored_marks(self._database.query)
        self._marks |= {name: mark for name, mark in stored.items() if name not in self._unstored}
        states = await self._states(dict.fromkeys(self._marks, True))
        behind = [
            f"SETVAL({quoted(name)}, {', '.join(map(str, arguments))})"
            for name, state in states.items()
            if state and (arguments := state.resuming(self._marks[name]))
        ]
        if behind:
            log.info(
                "advancing sequences past the values that the previous leader issued", sequences=len(behind)
            )
            await self._marked_sessions.run(f"SELECT {', '.join(behind)}")
        # An earlier read would have replaced the marks with the values of sequences that are behind.
        self.names |= {name: bool(states.get(name)) for name in (*self._marks, *self._unstored)}

    async def read(self) -> None:
        """Read the sequences, so that the marks cover every group that the binlog has by now.

        Raises:
            ServerError, ConnectionLost: the server has refused or ended the connection.
        """
        async with self._reading:
            asked = dict(self.names)
            states = await self._states(asked)
            self.names |= dict.fromkeys(asked.keys() - states.keys(), False)
            for name, state in states.items():
                mark = self._marks.get(name)
                if state is None:
                    del self.names[name]
                    if mark is not None:
                        self._set(name, None)
                        self._needs_listing = True
                    continue
                self.names[name] = True
                if mark is None or (mark.cycle, mark.value) != (state.cycle, state.value):
                    self._set(name, state.mark(mark))
            if len(states) < len(asked):
                self._changes.notify()

    def events_before(self, first: GroupSlice) -> bytes:
        """Return the events with the marks for the group that the log gets next, if it has any."""
        if first.end is not None and not first.end.transactional and (statement := first.end.statement):
            text = statement.sql.upper()
            # Every commit waits while a name is read, so a plain CREATE TABLE adds none.
            is_cut = len(statement.sql.encode()) >= MAX_STATEMENT_BYTES
            may_add = is_cut or any(word in text for word in ("SEQUENCE", "LIKE", "RENAME"))
            for name, mark in marks_after(statement, self._marks).items():
                if may_add or name in self.names or name in self._marks:
                    self.names[name] = False
                if mark != self._marks.get(name):
                    self._set(name, mark)
            # The text may be in a character set in which its names cannot be read.
            self._needs_listing |= "SEQUENCE" in text
            self._changes.notify()
        return marks_events(self._unstored, parse_header(first.data).timestamp) if self._unstored else b""

    async def run(self) -> None:
        """Store the marks as rows, and look for sequences that are not known yet, until cancelled.

        Raises:
            OSError: the DDL marker cannot be written.
        """
        list_at = trio.current_time()
        while not self._over:
            await self._changes.wait_until(self._has_work)
            with suppress(ServerError, ConnectionLost):
                if self._needs_listing and (started := trio.current_time()) >= list_at:
                    await self._list()
                    list_at = started + PAUSE * (trio.current_time() - started)
                async with self._storing:
                    if not self._over:
                        await self._record()
            await trio.sleep(STORE_SECONDS)

    async def finish(self) -> None:
        """Record the values that no commit has followed, after all other writes have stopped.

        Raises:
            OSError: the DDL marker cannot be written.
        """
        async with self._storing:
            self._over = True
            with suppress(ServerError, ConnectionLost):
                await self._record()

    def _has_work(self) -> bool:
        return bool(self._unstored) or self._needs_listing or not all(self.names.values())

    def _set(self, name: TableName, mark: Mark | None) -> None:
        self._unstored[name] = mark
        if mark is None:
            self._marks.pop(name, None)
        else:
            self._marks[name] = mark
        self._changes.notify()

    async def _list(self) -> None:
        self._needs_listing = False  # DDL that is logged during the listing may be missing from it
        try:
            listed = await self._database.tables("table_type = 'SEQUENCE'")
        except BaseException:
            self._needs_listing = True
            raise
        self.names = dict.fromkeys(listed, True) | self.names

    async def _record(self) -> None:
        await self.read()
        marks = dict(self._unstored)
        await store_marks(self._database.query, self._marked_sessions.run, marks)
        for name, mark in marks.items():
            if self._unstored[name] is mark:
                del self._unstored[name]

    async def _states(self, names: dict[TableName, bool]) -> dict[TableName, SequenceState | None]:
        """Return the states, with None for what is no sequence, and nothing for what cannot be read now."""
        query = self._database.query
        states: dict[TableName, SequenceState | None] = {}
        for part in batched((name for name, is_known in names.items() if is_known), AT_ONCE, strict=False):
            with suppress(ServerError):
                states |= await read_states(query, part)
        for name in names.keys() - states.keys():
            try:
                states[name] = await read_state(query, name)
            except ServerError as error:
                if error.errno in _OF_CONNECTION:
                    raise
                if error.errno == Errno.LOCK_WAIT_TIMEOUT:
                    continue
                if name not in self._marks:
                    states[name] = None
                elif times := self._failures.times(str(error)):
                    log.warning(
                        "a sequence cannot be read, so a new leader may repeat its values: create it again",
                        sequence=str(name),
                        reason=str(error),
                        times=times,
                    )
        return states
