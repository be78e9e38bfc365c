"""This module reads a server's sequences, and keeps their marks in the table `wolfscale.sequence_value`."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.log.marks import Mark, Marks
from wolfscale.replication.mariadb.schema import CYCLE_COLUMN, SCHEMA, SEQUENCE_VALUES

_TABLE = f"{SCHEMA}.sequence_value"
_COLUMNS = "schema_name, sequence_name, value, reserved"

Query = Callable[[str], Awaitable[Result]]


@dataclass(frozen=True, slots=True, kw_only=True)
class SequenceState:
    """A sequence's state consists of its next value on one server and its limits.

    Attributes:
        cycle: the number of times that the sequence has begun again.
        value: the first value that the sequence has neither issued nor cached.
        step: the increment; negative if the sequence counts down.
        cache: the number of values that the sequence caches at once.
        least: the sequence's minimum value.
        greatest: the sequence's maximum value.
        may_cycle: whether the sequence begins again at its end.
    """

    cycle: int
    value: int
    step: int
    cache: int
    least: int
    greatest: int
    may_cycle: bool

    def mark(self, earlier: Mark | None) -> Mark:
        """Return the mark of this state.

        Its reserve is for the values that are issued while a lock keeps the node from reading the sequence.
        It is a whole cache, plus the distance from the earlier mark.
        """
        moved = self.value - earlier.value if earlier else 0
        reserved = self.value + self.cache * self.step + (moved if moved * self.step > 0 else 0)
        return Mark(cycle=self.cycle, value=self.value, reserved=reserved)

    def resuming(self, mark: Mark) -> tuple[int, int, int] | None:
        """Return the arguments of SETVAL that take the sequence past a mark, or None if it is not behind."""
        cycle = mark.cycle if self.may_cycle else self.cycle
        if (cycle - self.cycle, (mark.value - self.value) * self.step) <= (0, 0):
            return None
        following = mark.reserved if self.least <= mark.reserved <= self.greatest else mark.value
        # The value of a sequence that has run out is beyond its limit.
        within = min(max(following, self.least), self.greatest)
        return within, int(within != following), cycle


def quoted(name: TableName) -> str:
    """Return a sequence's name as SQL."""
    return f"{identifier(name.schema)}.{identifier(name.name)}"


async def read_states(query: Query, names: Sequence[TableName]) -> dict[TableName, SequenceState]:
    """Return the states of sequences, without waiting for a lock.

    Raises:
        ServerError: one of them is locked, or is no sequence.
    """
    # An increment of 0 stands for the session's auto_increment_increment.
    queries = " UNION ALL ".join(
        f"SELECT {number}, cycle_count, next_not_cached_value, increment, cache_size, minimum_value, "
        f"maximum_value, cycle_option FROM {quoted(name)}"
        for number, name in enumerate(names)
    )
    states = {}
    for row in (await query(f"SET STATEMENT lock_wait_timeout = 0 FOR {queries}")).rows:
        number, cycle, value, step, cache, least, greatest, may_cycle = (int(text or 0) for text in row)
        states[names[number]] = SequenceState(
            cycle=cycle,
            value=value,
            step=step or 1,
            cache=max(cache, 1),
            least=least,
            greatest=greatest,
            may_cycle=bool(may_cycle),
        )
    return states


async def read_state(query: Query, name: TableName) -> SequenceState | None:
    """Return the state of what may be a sequence, or None if it is not one.

    Raises:
        ServerError: it is locked or damaged.
    """
    try:
        # A table can have the columns of a sequence.
        await query(f"SET STATEMENT lock_wait_timeout = 0 FOR SELECT LASTVAL({quoted(name)})")
        return (await read_states(query, [name])).get(name)
    except ServerError as error:
        if error.errno in (Errno.NO_SUCH_TABLE, Errno.NOT_SEQUENCE, Errno.UNKNOWN_SEQUENCES):
            return None
        raise


async def stored_marks(query: Query) -> dict[TableName, Mark]:
    """Return the marks in the table; query errors propagate."""
    try:
        rows = (await query(f"SELECT {_COLUMNS}, cycle_count FROM {_TABLE}")).rows
    except ServerError as error:
        # The data may predate the table or its last column.
        if error.errno == Errno.NO_SUCH_TABLE:
            return {}
        if error.errno != Errno.BAD_FIELD_ERROR:
            raise
        rows = (await query(f"SELECT {_COLUMNS}, 0 FROM {_TABLE}")).rows
    return {
        TableName(schema or "", name or ""): Mark(
            cycle=int(cycle or 0), value=int(value or 0), reserved=int(reserved or 0)
        )
        for schema, name, value, reserved, cycle in rows
    }


async def store_marks(query: Query, define: Callable[[str], Awaitable[object]], marks: Marks) -> None:
    """Bring the table up to date, with `define` for any DDL that it needs; query errors propagate."""
    keys = {name: f"{literal(name.schema)}, {literal(name.name)}" for name in marks}
    rows = [f"({keys[name]}, {m.value}, {m.reserved}, {m.cycle})" for name, m in marks.items() if m]
    void = [f"({keys[name]})" for name, mark in marks.items() if mark is None]

    async def write() -> None:
        if rows:
            await query(f"REPLACE INTO {_TABLE} ({_COLUMNS}, cycle_count) VALUES {', '.join(rows)}")
        if void:
            await query(f"DELETE FROM {_TABLE} WHERE (schema_name, sequence_name) IN ({', '.join(void)})")

    try:
        await write()
    except ServerError as error:
        if error.errno not in (Errno.NO_SUCH_TABLE, Errno.BAD_FIELD_ERROR):
            raise
        await define(SEQUENCE_VALUES)
        await define(f"ALTER TABLE {_TABLE} ADD COLUMN IF NOT EXISTS {CYCLE_COLUMN}")
        await write()
