"""How far sequences are, kept as rows, since MariaDB does not always log it.

An INSERT into a table that has an INSERT trigger, or that a foreign key refers to, advances the sequence of a
`DEFAULT NEXTVAL(s)` without a word in the binary log; so does a CREATE TABLE ... SELECT that fails. On the
other servers the sequence stays where it was, and the next primary would give the same values again.

So the primary's node writes down how far its sequences are, and the next one's sets those that are behind.
What was given after the last look is covered by a reserve: a whole cache, and once more what the sequence had
moved since the look before.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.schema import SCHEMA, SEQUENCE_VALUES
from wolfscale.replication.recovery.open_intents import OpenIntents

log = logs.logger("wolfscale.replication.sequences")

POLL_SECONDS = 0.25
PAUSE = 20
"""Times that a look has taken, where that is longer."""
LOCK_WAIT_SECONDS = 1
AT_ONCE = 100
"""Sequences in one question: one by one, or all of thousands, takes MariaDB four times as long."""

Name = tuple[str, str]
"""A sequence's schema and name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SequenceState:
    """How far a sequence is on a server.

    Attributes:
        value: the first one that it has not given, nor taken into its cache.
        step: from one value to the next; negative where it counts down.
        cache: how many values it takes at once.
        least: the smallest that it may give.
        greatest: the greatest.
    """

    value: int
    step: int
    cache: int
    least: int
    greatest: int

    def reserved(self, earlier: int) -> int:
        """Where it may be when the server dies before the next look; at the last it was at `earlier`."""
        moved = self.value - earlier
        return self.value + self.cache * self.step + (moved if moved * self.step > 0 else 0)

    def is_behind(self, value: int) -> bool:
        """Whether it would give values before this one."""
        return (value - self.value) * self.step > 0

    def last_before(self, value: int, reserved: int) -> int:
        """What it has to have given last to go on at `reserved`, or at `value` if it does not go so far."""
        following = reserved if self.least <= reserved <= self.greatest else value
        return min(max(following - self.step, self.least), self.greatest)


class SequenceMarks:
    """Writes down how far the sequences of a primary are, and sets those of a new one; of one tenure."""

    def __init__(self, database: Database, intents: OpenIntents) -> None:
        self._database = database
        self._intents = intents
        self._lock = trio.Lock()
        self._names: Sequence[Name] | None = None
        self._recorded: dict[Name, int] = {}
        self._over = False

    def note_definition(self, sql: str) -> None:
        """A DDL statement was run: there may be other sequences now."""
        if "SEQUENCE" in sql.upper():
            self._names = None

    async def catch_up(self) -> None:
        """Set the sequences that are behind what an earlier primary has given; before clients can write.

        Raises:
            ConnectionLost: the server is gone.
            OSError: the intent mark cannot be written.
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
            log.info("sequences go on behind what the last leader gave", sequences=len(behind))
            try:
                await self._intents.run(f"SELECT {', '.join(behind)}")
            except ServerError as error:
                log.warning("MariaDB refuses to set sequences: they may repeat values", reason=str(error))

    async def run(self, written: Callable[[], object], changes: Changes) -> None:
        """Write down, until cancelled, how far the sequences are.

        Args:
            written: something else whenever the server has written more.
            changes: notified then.

        Raises:
            OSError: the intent mark cannot be written.
        """
        seen: object = None
        while not self._over:
            while written() == seen:
                await changes.wait()
            started, seen = trio.current_time(), written()
            if not self._over:
                await self._record()
            await trio.sleep(max(POLL_SECONDS, PAUSE * (trio.current_time() - started)))

    async def finish(self) -> None:
        """Write it down a last time: nobody else writes any more."""
        self._over = True
        await self._record()

    async def _record(self) -> None:
        async with self._lock:
            try:
                if self._names is None:
                    self._names = await self._database.tables("table_type = 'SEQUENCE'")
                await self._write(await self._states(self._names))
            except (ServerError, ConnectionLost) as error:
                log.debug("sequences could not be looked at", reason=str(error))
                if not (isinstance(error, ServerError) and error.errno == Errno.LOCK_WAIT_TIMEOUT):
                    self._names = None  # one may be gone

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
            # The cluster's data are older than it.
            await self._intents.run(SEQUENCE_VALUES)
            await self._database.query(statement)
        self._recorded |= {name: state.value for name, state in changed.items()}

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
        """How far some sequences are.

        Args:
            names: theirs.
            gone: some may not exist any more, and are left out.

        Raises:
            ServerError: one does not exist, or is locked.
        """
        states: dict[Name, SequenceState] = {}
        for start in range(0, len(names), AT_ONCE):
            part = names[start : start + AT_ONCE]
            try:
                states |= await self._ask(part)
            except ServerError:
                if not gone:
                    raise
                for name in part:
                    with contextlib.suppress(ServerError):
                        states |= await self._ask([name])
        return states

    async def _ask(self, names: Sequence[Name]) -> dict[Name, SequenceState]:
        # An increment of 0 stands for the session's auto_increment_increment.
        questions = " UNION ALL ".join(
            f"SELECT {number}, next_not_cached_value, IF(increment = 0, 1, increment), "
            f"GREATEST(cache_size, 1), minimum_value, maximum_value FROM {_quoted(name)}"
            for number, name in enumerate(names)
        )
        result = await self._database.query(
            f"SET STATEMENT lock_wait_timeout = {LOCK_WAIT_SECONDS} FOR {questions}"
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
