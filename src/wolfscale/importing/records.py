"""An import keeps all of its state as JSON in the rows of one table, so the state fails over with the data.

A row is named after the class of its record. Times are in seconds since 1970.
"""

from collections.abc import Sequence
from enum import Enum

import msgspec

from wolfscale.importing.source import Position
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection, Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.schema import SCHEMA

TABLE = f"{SCHEMA}.import_state"
CREATE_TABLE = (
    f"CREATE TABLE IF NOT EXISTS {TABLE} (name VARCHAR(64) CHARACTER SET ascii NOT NULL PRIMARY KEY, "
    "value LONGBLOB NOT NULL) ENGINE=InnoDB"
)
SELECT_ALL = f"SELECT name, value FROM {TABLE} WHERE name <> 'pending'"
"""Only the copy reads the record `Pending`, which grows with the number of tables."""


class Phase(Enum):
    """An import passes through these phases."""

    COPYING = "copying"
    FOLLOWING = "following"
    OPENING = "opening"
    """The source is no longer followed; the last steps before clients may write are under way."""
    FINISHED = "finished"

    @property
    def is_closed(self) -> bool:
        """Return whether clients must not write to the import's databases."""
        return self is not Phase.FINISHED


class Choices(msgspec.Struct, frozen=True, kw_only=True):
    """The operator has chosen these names of tables, whose DDL is followed and whose rows are not.

    Attributes:
        without_rows: the tables that stay empty.
        at_finish: the tables that are copied at the finish.
    """

    without_rows: tuple[TableName, ...] = ()
    at_finish: tuple[TableName, ...] = ()

    @property
    def unfollowed(self) -> frozenset[TableName]:
        """Return the tables of both kinds."""
        return frozenset((*self.without_rows, *self.at_finish))

    def may_refer(self, child: TableName, parent: TableName) -> bool:
        """Return whether a foreign key holds on the cluster: its child is empty, or comes with its parent."""
        is_alike = parent not in self.without_rows and (child in self.at_finish) == (parent in self.at_finish)
        return is_alike or child in self.without_rows


NO_CHOICES = Choices()


class Plan(Choices, frozen=True, kw_only=True):
    """The plan says what is imported. Only the commands write it.

    Attributes:
        id: tells this import from earlier ones; a new one ends the commands that work under the old one.
        address: the source's host and port, or the name of a dump.
        sealed: the `Source`, encrypted with a key from the cluster's secret; empty once it is not needed.
        accounts: the user and host of each account that the import has created; a role has no host.
        way_back: the cluster's GTID position at which its data equalled the source's; empty if unknown.
        is_mysql: whether the source is MySQL.
        is_dump: whether the source is a dump, whose copy ends in the phase FINISHED.
    """

    id: str
    phase: Phase
    address: str
    databases: tuple[str, ...]
    sealed: bytes
    accounts: tuple[tuple[str, str], ...] = ()
    way_back: str = ""
    is_mysql: bool = False
    is_dump: bool = False


class Copying(msgspec.Struct, frozen=True, kw_only=True):
    """The copy reports its progress every few seconds.

    Attributes:
        share: the estimated part that is done, from 0 to 1.
        loaded_bytes: the length of the statements that are loaded.
    """

    at: float
    share: float = 0.0
    loaded_bytes: int = 0
    seconds_left: float | None = None


class Pending(msgspec.Struct, frozen=True, kw_only=True):
    """This record exists from when the copy has created the tables until its end.

    Attributes:
        tables: those whose rows are not copied yet; the others are at the position of `Applied`.
        begun: those of them that may have some rows.
    """

    tables: frozenset[TableName]
    begun: frozenset[TableName] = frozenset()


class Attempt(msgspec.Struct, frozen=True, kw_only=True):
    """An attempt names the session that runs the next DDL statement, and a GTID sequence before it."""

    term: int
    connection_id: int
    after: int


class Applied(msgspec.Struct, frozen=True, kw_only=True):
    """This record changes in the same transaction as the rows; it exists only while the source is followed.

    Attributes:
        position: the end of what is applied.
        current_at: the time up to which the cluster has the source's changes.
        changes: the number of applied transactions and DDL statements that concern the databases.
        attempt: the last attempt at the DDL statement after `position`, if there was one.
    """

    position: Position
    current_at: float
    changes: int = 0
    attempt: Attempt | None = None


class Trouble(msgspec.Struct, frozen=True, kw_only=True):
    """This record exists while the source cannot be followed.

    Attributes:
        reason: what has happened; it quotes no statement, whose literals may be secret.
        has_stopped: whether the import waits for the operator; otherwise it keeps trying.
        statement: the statement at which it has stopped, if any.
        position: the end of that statement.
    """

    reason: str
    has_stopped: bool = False
    statement: str = ""
    position: Position | None = None


class Decision(msgspec.Struct, frozen=True, kw_only=True):
    """The operator has replaced the statement that ends at a position, by nothing if `instead` is empty."""

    position: Position
    instead: str = ""


class Comparison(msgspec.Struct, frozen=True, kw_only=True):
    """The comparison with the source has come this far; deleting the record begins another.

    Attributes:
        share: the estimated part that is done, from 0 to 1.
        table: the database and the table at which it continues.
        rest: the condition for the rows of that table that are left.
        differing: the first tables that differ, each with what differs.
        ended_at: when it ended; None while it runs.
    """

    share: float = 0.0
    table: tuple[str, str] = ("", "")
    rest: str = "TRUE"
    differing: tuple[str, ...] = ()
    ended_at: float | None = None


class Accounts(msgspec.Struct, frozen=True, kw_only=True):
    """This record holds the `History` of the accounts, which is encrypted since it has password hashes."""

    sealed: bytes


class Events(msgspec.Struct, frozen=True, kw_only=True):
    """This record outlasts the source, and says which of its scheduled events ran; their names are quoted.

    Attributes:
        at: when the events were last copied.
        statuses: each event's status on the source at that time.
        once_enabled: the events that were enabled at that time or at an earlier copy.
        is_scheduler_on: whether the source's event scheduler ran at that time or at an earlier copy.
    """

    at: float
    statuses: dict[str, str]
    once_enabled: frozenset[str]
    is_scheduler_on: bool


class State(msgspec.Struct, frozen=True, kw_only=True):
    """The state holds the records of an import as they were at one moment."""

    plan: Plan
    accounts: Accounts | None = None
    copying: Copying | None = None
    applied: Applied | None = None
    trouble: Trouble | None = None
    decision: Decision | None = None
    comparison: Comparison | None = None
    events: Events | None = None


def state_of(rows: Sequence[Row]) -> State | None:
    """Return the state in the result of `SELECT_ALL`, or None if there is no import."""
    values = {name: msgspec.json.decode(value or "") for name, value in rows}
    return msgspec.convert(values, State) if "plan" in values else None


async def read_state(connection: Connection) -> State | None:
    """Read the state of the cluster's import, or None if there is none."""
    try:
        return state_of((await connection.query(SELECT_ALL)).rows)
    except ServerError as error:
        if error.errno != Errno.NO_SUCH_TABLE:
            raise
        return None


async def locked[Record: msgspec.Struct](connection: Connection, kind: type[Record]) -> Record | None:
    """Read a record, and lock it until the end of the transaction."""
    value = await connection.value(f"SELECT value FROM {TABLE} WHERE name = {_name(kind)} FOR UPDATE")
    return None if value is None else msgspec.json.decode(value, type=kind)


def storing(record: msgspec.Struct) -> str:
    """Return the statement that stores a record."""
    row = f"{_name(type(record))}, {literal(msgspec.json.encode(record))}"
    return f"INSERT INTO {TABLE} VALUES ({row}) ON DUPLICATE KEY UPDATE value = VALUES(value)"


def deleting(*kinds: type[msgspec.Struct]) -> str:
    """Return the statement that deletes the records of some kinds."""
    return f"DELETE FROM {TABLE} WHERE name IN ({', '.join(map(_name, kinds))})"


def _name(kind: type[msgspec.Struct]) -> str:
    return literal(kind.__name__.lower())
