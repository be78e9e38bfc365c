"""The primary stores the high-water marks of its sequences as rows, since MariaDB does not always log them.

An INSERT into a table that has an INSERT trigger, or that a foreign key refers to, advances the sequence of a
`DEFAULT NEXTVAL(s)` without logging it in the binlog; so does a CREATE TABLE ... SELECT that fails. On the
other servers the sequence stays where it was, and the next primary would issue the same values again.

The primary's node therefore records the values of its sequences, and the next primary's node advances any
that are behind. A reserve covers the values issued after the last poll: a whole cache, plus the distance that
the sequence had moved since the poll before.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.schema import SCHEMA, SEQUENCE_VALUES
from wolfscale.replication.recovery.marked_sessions import MarkedSessions

log = logs.logger("wolfscale.replication.sequences")

POLL_SECONDS = 0.25
PAUSE = 20
"""Between two polls of the sequences, the node sleeps at least this many times the last poll's duration."""
LOCK_WAIT_SECONDS = 1
AT_ONCE = 100
"""One query reads this many sequences; reading them singly, or thousands at once, is four times slower."""
FORGET_SECONDS = 600.0
"""A row outlives its sequence by this long, since a migration may rename a sequence back and forth."""

_NO_SEQUENCE = frozenset({Errno.NO_SUCH_TABLE, Errno.BAD_FIELD_ERROR})
"""Reading a sequence gives these errors if nothing has its name, or a table has."""

Name = tuple[str, str]
"""A sequence is identified by its schema and its name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SequenceState:
    """A sequence's state consists of its next value on one server and its limits.

    Attributes:
        value: the first value that the sequence has neither issued nor cached.
        step: the increment; negative if the sequence counts down.
        cache: the number of values that the sequence caches at once.
        least: the sequence's minimum value.
        greatest: the sequence's maximum value.
    """

    value: int
    step: int
    cache: int
    least: int
    greatest: int

    def reserved(self, earlier: int) -> int:
        """Estimate the value that the sequence may reach by the next poll, given the last poll's value."""
        moved = self.value - earlier
        return self.value + self.cache * self.step + (moved if moved * self.step > 0 else 0)

    def is_behind(self, value: int) -> bool:
        """Return whether the sequence would still issue values that come before `value`."""
        return (value - self.value) * self.step > 0

    def last_before(self, value: int, reserved: int) -> int:
        """Return the SETVAL argument to resume at `reserved`, or at `value` if that is out of range."""
        following = reserved if self.least <= reserved <= self.greatest else value
        return min(max(following - self.step, self.least), self.greatest)


class SequenceMarks:
    """During one term, the node advances the new primary's sequences and then records their values."""

    def __init__(self, database: Database, marked_sessions: MarkedSessions) -> None:
        self._database = database
        self._marked_sessions = marked_sessions
        self._lock = trio.Lock()
        self._names: Sequence[Name] = ()
        self._names_are_stale = True
        self._recorded: dict[Name, int] = {}
        self._missing_since: dict[Name, float] = {}
        self._over = False

    def note_ddl(self, sql: str) -> None:
        """Note a DDL statement, which may have created or dropped sequences."""
        if "SEQUENCE" in sql.upper():
            self._names_are_stale = True

    async def catch_up(self) -> None:
        """Advance the sequences past the values that an earlier primary issued, before clients write.

        Raises:
            ConnectionLost: the server is gone.
            OSError: the DDL marker cannot be written.
        """
        rows = await self._rows()
        self._recorded |= {name: value for name, value, _ in rows}
        states = await self._states([name for name, _, _ in rows], gone=True)
        behind = [
            f"SETVAL({_quoted(name)}, {states[name].last_before(value, reserved)})"
            for name, value, reserved in rows
            if name in states and states[name].is_behind(value)
        ]
        if behind:
            log.info(
                "advancing sequences past the values that the previous leader issued", sequences=len(behind)
            )
            try:
                await self._marked_sessions.run(f"SELECT {', '.join(behind)}")
            except ServerError as error:
                log.warning(
                    "MariaDB refused to advance sequences, so they may repeat values: "
                    "advance them with SETVAL",
                    reason=str(error),
                )

    async def run(self, written: Callable[[], object], changes: Changes) -> None:
        """Record the values of the primary's sequences after each write, until cancelled.

        Args:
            written: returns a different value whenever the server has written more.
            changes: notified when the server has written more.

        Raises:
            OSError: the DDL marker cannot be written.
        """
        seen: object = None
        while not self._over:
            while written() == seen:
                await changes.wait()
            started, seen = trio.current_time(), written()
            if not self._over and not await self._record():
                seen = None  # no further write may come
            await trio.sleep(max(POLL_SECONDS, PAUSE * (trio.current_time() - started)))

    async def finish(self) -> None:
        """Record the sequences' values a last time, after all other writes have stopped."""
        self._over = True
        if not await self._record() and self._names_are_stale:
            await self._record()

    async def _record(self) -> bool:
        """Record the values that have changed, and return whether that succeeded."""
        async with self._lock:
            is_listed = not self._names_are_stale
            self._names_are_stale = False  # DDL that is noted during the listing may be missing from it
            try:
                if not is_listed:
                    self._names = await self._database.tables("table_type = 'SEQUENCE'")
                await self._write(await self._states(self._names))
                if not self._over:
                    await self._forget_missing()
            except (ServerError, ConnectionLost) as error:
                log.debug("sequences could not be looked at", reason=str(error))
                is_locked = isinstance(error, ServerError) and error.errno == Errno.LOCK_WAIT_TIMEOUT
                self._names_are_stale |= not (is_listed and is_locked)  # one may be dropped or renamed
                return False
            return True

    async def _write(self, states: Mapping[Name, SequenceState]) -> None:
        changed = {name: state for name, state in states.items() if self._recorded.get(name) != state.value}
        if not changed:
            return
        rows = ", ".join(
            f"({literal(name[0])}, {literal(name[1])}, {state.value}, "
            f"{state.reserved(self._recorded.get(name, state.value))})"
            for name, state in changed.items()
        )
        statement = f"REPLACE INTO {SCHEMA}.sequence_value VALUES {rows}"
        try:
            await self._database.query(statement)
        except ServerError as error:
            if error.errno != Errno.NO_SUCH_TABLE:
                raise
            # The cluster's data predates the table.
            await self._marked_sessions.run(SEQUENCE_VALUES)
            await self._database.query(statement)
        self._recorded |= {name: state.value for name, state in changed.items()}

    async def _forget_missing(self) -> None:
        """Delete the rows of sequences that are long gone; a renamed one has a row under its new name."""
        now = trio.current_time()
        missing = self._recorded.keys() - self._names
        self._missing_since = {name: self._missing_since.get(name, now) for name in missing}
        due = [name for name, since in self._missing_since.items() if now - since >= FORGET_SECONDS]
        gone = []
        for name in due[:AT_ONCE]:
            del self._missing_since[name]
            try:
                await self._read_states([name])
            except ServerError as error:
                if error.errno not in _NO_SEQUENCE:
                    raise
                gone.append(name)
            else:
                self._names_are_stale = True  # a listing can miss a sequence that is being renamed
        if not gone:
            return
        # The DELETE may take effect without a response, and a new sequence of such a name needs its row.
        for name in gone:
            del self._recorded[name]
        keys = ", ".join(f"({literal(schema)}, {literal(name)})" for schema, name in gone)
        await self._database.query(
            f"DELETE FROM {SCHEMA}.sequence_value WHERE (schema_name, sequence_name) IN ({keys})"
        )

    async def _rows(self) -> list[tuple[Name, int, int]]:
        try:
            rows = (await self._database.query(f"SELECT * FROM {SCHEMA}.sequence_value")).rows
        except ServerError as error:
            if error.errno == Errno.NO_SUCH_TABLE:
                return []
            raise
        return [
            ((schema or "", name or ""), int(value or 0), int(reserved or 0))
            for schema, name, value, reserved in rows
        ]

    async def _states(self, names: Sequence[Name], *, gone: bool = False) -> dict[Name, SequenceState]:
        """Return the current state of the named sequences.

        Args:
            names: the sequences' names.
            gone: whether to skip sequences that no longer exist.

        Raises:
            ServerError: a sequence does not exist or is locked.
        """
        states: dict[Name, SequenceState] = {}
        for start in range(0, len(names), AT_ONCE):
            part = names[start : start + AT_ONCE]
            try:
                states |= await self._read_states(part)
            except ServerError:
                if not gone:
                    raise
                for name in part:
                    with contextlib.suppress(ServerError):
                        states |= await self._read_states([name])
        return states

    async def _read_states(self, names: Sequence[Name]) -> dict[Name, SequenceState]:
        # An increment of 0 stands for the session's auto_increment_increment.
        queries = " UNION ALL ".join(
            f"SELECT {number}, next_not_cached_value, IF(increment = 0, 1, increment), "
            f"GREATEST(cache_size, 1), minimum_value, maximum_value FROM {_quoted(name)}"
            for number, name in enumerate(names)
        )
        result = await self._database.query(
            f"SET STATEMENT lock_wait_timeout = {LOCK_WAIT_SECONDS} FOR {queries}"
        )
        states = {}
        for row in result.rows:
            number, value, step, cache, least, greatest = (int(text or 0) for text in row)
            states[names[number]] = SequenceState(
                value=value, step=step, cache=cache, least=least, greatest=greatest
            )
        return states


def _quoted(name: Name) -> str:
    return f"{identifier(name[0])}.{identifier(name[1])}"
