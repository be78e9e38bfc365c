"""A `Statement` holds what the proxy knows about a statement before sending it."""

from dataclasses import dataclass, field, replace
from enum import Enum, IntFlag, auto
from typing import Protocol

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.ddl.table_definitions import LoggedTables
from wolfscale.mysql.result_rows import ResultHead
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.global_variables import sets_globals
from wolfscale.proxy.rules.refusals import Refusal
from wolfscale.proxy.rules.transaction_profile import TransactionProfile
from wolfscale.proxy.sql.digest_text import DigestText
from wolfscale.proxy.sql.set_statement import Assignment


class Kind(Enum):
    """Routing distinguishes these kinds of statements."""

    READ = auto()
    """The statement is known to be read-only and safe on a replica; no other query may leave the leader."""
    DIAGNOSTICS = auto()
    """The statement reads the diagnostics of the previous statement, so it runs on the same server."""
    SETTINGS = auto()
    """The statement changes state that both of the session's connections share: session variables or USE."""
    TRANSACTION = auto()
    """The statement begins or ends a transaction, or sets a savepoint."""
    WRITE = auto()
    """The statement is ordinary DML."""
    OTHER = auto()
    """The statement is of any other kind, or unknown, and runs on the leader."""


WRITE_WORDS = frozenset({"INSERT", "REPLACE", "UPDATE", "DELETE"})
"""DML statements other than LOAD DATA start with these words."""
_RELAYABLE = frozenset({Kind.READ, Kind.WRITE, Kind.TRANSACTION, Kind.OTHER})


class Effect(IntFlag):
    """These flags name the lasting effects of a statement on the session that runs it."""

    NONE = 0
    TEMPORARY_TABLES = 1
    """The statement creates a temporary table."""
    TABLE_LOCKS = 2
    UNLOCKS_TABLES = 4
    USER_LOCKS = 8
    """The statement takes, releases or checks named locks; on a session, the flag means it may hold some."""
    USER_VARIABLES = 16
    """The statement may assign user variables."""
    NAMED_STATEMENTS = 32
    """The statement prepares or deallocates a named statement (PREPARE in SQL)."""
    HANDLERS = 64
    TRACKING = 128
    """The statement changes session_track_system_variables, on which the proxy relies."""
    NEW_ACCOUNT = 512
    """The statement switches its connection to another account (SET SESSION AUTHORIZATION)."""
    PERHAPS_TEMPORARY_TABLES = 256
    """The statement runs SQL that the proxy does not see, which may create a temporary table."""
    DROPS_TEMPORARY_TABLES = 1024


class Trait(Enum):
    """A trait is something that the SQL of a statement shows, wherever the statement runs.

    SQL with several statements has the traits of all. What a view, a stored program or a statement that is
    executed by name does is not seen.
    """

    CONSISTENT_SNAPSHOT = auto()
    ACCESS_MODE = auto()
    """The statement is a START TRANSACTION with READ ONLY or READ WRITE."""
    ENDS_TRANSACTION = auto()
    """The statement is a COMMIT or ROLLBACK, with or without CHAIN, but neither ROLLBACK TO nor XA."""
    SETS_SAVEPOINT = auto()
    SETS_CHARACTERISTICS = auto()
    """The statement sets the isolation level or the access mode of the next transaction alone."""
    USES_TABLES = auto()
    """The statement is DML or a CALL, or names a table, a sequence, a table function or a CTE."""
    FOR_UPDATE = auto()
    """The statement has the locking clause that a read-only transaction refuses."""
    INSERT = auto()
    REPLACE = auto()
    UPDATE = auto()
    DELETE = auto()
    IGNORE = auto()
    ON_DUPLICATE_KEY = auto()
    ALTERS = auto()
    """The statement is ALTER TABLE, CREATE INDEX or DROP INDEX, which may be logged in two phases."""
    LOCKS_FOR_WRITING = auto()
    """The statement is a LOCK TABLES with WRITE, or may execute one and then write."""
    USES_FILE = auto()
    READS_INSERT_ID = auto()
    SETS_INSERT_ID = auto()
    """The statement calls LAST_INSERT_ID() with an argument."""
    READS_LAST_VALUE = auto()
    """The statement reads the value that a sequence last gave to the session."""
    READS_USER_VARIABLES = auto()
    FROM_TABLE = auto()
    """Each row of this read-only query comes from a named table or view, unless it has `AGGREGATES` too."""
    AGGREGATES = auto()
    """This read-only query may aggregate without GROUP BY, and so return a row without having read one."""


_OF_READS = frozenset({Trait.FROM_TABLE, Trait.AGGREGATES})
_COMMITTING = Effect.TABLE_LOCKS | Effect.UNLOCKS_TABLES


class PendingParse(Protocol):
    """A pending parse turns the classification of an unparsed query into the final one."""

    def is_ready(self, user: bytes) -> bool:
        """Return whether `parse` need not wait for this user's share of the parser."""
        ...

    async def parse(self, user: bytes) -> Statement:
        """Return the final classification, at this user's expense."""
        ...


@dataclass(slots=True)
class Timing:
    """The relay notes here what it has seen of the runs of one digest.

    Attributes:
        is_quick: a run has been so short that the digest's reads take no turns on a full machine.
    """

    is_quick: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """The classification of a statement says where it may run and what it may do to the session.

    Attributes:
        reason: a human-readable explanation of the kind.
        needs_marker: whether the node's DDL-in-progress marker must be on disk before the statement
            is sent to the leader. The statement is not known to be ordinary DML, so its effect may survive a
            crash without its log entry.
        effects: the state that the statement leaves in the session.
        traits: what else its SQL shows.
        refusal: the reason for refusing the statement, or None if it is allowed.
        assignments: the items of a SET.
        schema: whether the statement changes the default schema (USE).
        may_write: whether it may have written although its response carries no GTID (rows, functions).
        evaluates: whether it is a query or is evaluated like one: its functions may write, but not commit.
        one_result: whether its response has only one result.
        cacheable: whether statements that differ only in literals are classified alike.
        rollback: whether it is a simple ROLLBACK.
        commit: whether it is a simple COMMIT.
        releases: whether it ends the session (COMMIT RELEASE); None if completion_type decides.
        savepoint: whether it is a savepoint statement, or a ROLLBACK with further clauses.
        begins: whether it begins a transaction, and so ends an open one.
        leaves_write_locks: whether the session has tables locked for writing if it succeeds; None if that
            stays as it was.
        prepares: whether it prepares an XA transaction, which outlives the connection.
        read_only_start: whether it is START TRANSACTION READ ONLY.
        shows_counters: whether it is a read that shows the next AUTO_INCREMENT values of tables.
        inspects: whether a node that the client has chosen may run it; see `inspections`.
        reads: the tables of a read-only query, with "" for the default schema; None if they are not certain.
        opens: each name in a read that may be a user's table or view, with one character for each byte.
        calls: the procedure of a CALL that runs nothing else; see `procedures.called_procedure`.
        profile: what transactions that began with this digest did; not part of the classification.
        digest: its name in the statistics, if it is cached or prepared; not part of the classification.
        kill: whether it is a KILL, which the proxy executes itself.
        user_variables: the user variables that it may assign; None if the SQL does not show which.
        defines: whether it is DDL that creates, alters, renames or drops a table or an index and logs exactly
            one group. If that group is not in the log, the statement had no effect.
        tables: the tables that it creates or alters and that replicas may build differently, or None.
        sets_globals: whether it sets global variables, which must be sent to the other nodes.
        relayable: whether it can be sent to the leader without preparation and leaves no session state.
        timing: how long its runs have taken; not part of the classification.
        head: a cache of the packets that started its last result set; not part of the classification.
        statement_scoped: the variables, in lower case, that it sets only for itself (SET STATEMENT). MariaDB
            reports the temporary value in the response, but not that the old value is restored.
        asks: the diagnostics of earlier statements that it reads.
        keeps_found_rows: whether it leaves FOUND_ROWS() unchanged.
        keeps_warnings: whether it leaves earlier warnings in place if it causes none.
        source: the start and end offsets of the expression in a PREPARE or EXECUTE IMMEDIATE, if that is more
            than a literal, so that the statement to run is not known yet.
        unparsed: whether the parser has yet to confirm what the tokens show. No replica runs such a query,
            and no cache holds it.
        pending: the means to have an unparsed query parsed; not part of the classification.
    """

    kind: Kind
    reason: str
    needs_marker: bool = False
    effects: Effect = Effect.NONE
    traits: frozenset[Trait] = frozenset()
    refusal: Refusal | None = None
    assignments: tuple[Assignment, ...] = ()
    schema: bool = False
    may_write: bool = False
    evaluates: bool = False
    one_result: bool = True
    cacheable: bool = True
    rollback: bool = False
    commit: bool = False
    releases: bool | None = False
    savepoint: bool = False
    source: tuple[int, int] | None = None
    begins: bool = False
    leaves_write_locks: bool | None = None
    prepares: bool = False
    read_only_start: bool = False
    shows_counters: bool = False
    inspects: bool = False
    reads: frozenset[TableName] | None = None
    opens: frozenset[TableName] = frozenset()
    calls: TableName | None = None
    kill: bool = False
    user_variables: frozenset[str] | None = None
    defines: bool = False
    tables: LoggedTables | None = None
    statement_scoped: frozenset[bytes] = frozenset()
    asks: Asked = Asked.NOTHING
    keeps_found_rows: bool = False
    keeps_warnings: bool = False
    unparsed: bool = False
    pending: PendingParse | None = field(default=None, repr=False, compare=False)
    digest: DigestText | None = field(default=None, repr=False, compare=False)
    sets_globals: bool = field(init=False)
    relayable: bool = field(init=False)
    head: ResultHead = field(init=False, repr=False, compare=False, default_factory=ResultHead)
    timing: Timing = field(init=False, repr=False, compare=False, default_factory=Timing)
    profile: TransactionProfile = field(
        init=False, repr=False, compare=False, default_factory=TransactionProfile
    )

    def __post_init__(self) -> None:
        relayable = (
            self.kind in _RELAYABLE
            and not self.needs_marker
            and not self.effects
            and self.refusal is None
            and not self.assignments
            and Trait.SETS_CHARACTERISTICS not in self.traits
            and self.source is None
            and not self.kill
            and not self.read_only_start
            and not self.releases
            and not self.asks
        )
        if self.begins:
            object.__setattr__(self, "leaves_write_locks", False)
        object.__setattr__(self, "relayable", relayable)
        object.__setattr__(self, "sets_globals", sets_globals(self.assignments))

    @property
    def is_opaque(self) -> bool:
        """Return whether the statement runs SQL that the proxy does not see, as CALL and EXECUTE do."""
        return Effect.PERHAPS_TEMPORARY_TABLES in self.effects

    @property
    def may_set_characteristics(self) -> bool:
        """Return whether the statement may run or prepare a SET TRANSACTION."""
        return (
            Trait.SETS_CHARACTERISTICS in self.traits
            or self.is_opaque
            or Effect.NAMED_STATEMENTS in self.effects
        )

    @property
    def may_commit(self) -> bool:
        """Return whether the statement may commit an open transaction; false only if it cannot."""
        match self.kind:
            case Kind.OTHER:
                writes = self.may_write and not self.evaluates
                return writes or self.needs_marker or bool(self.effects & _COMMITTING)
            case Kind.TRANSACTION:
                return not (self.rollback or self.savepoint)
        return any(item.name == "AUTOCOMMIT" for item in self.assignments)


def on_leader(statement: Statement) -> Statement:
    """Return a classification without everything that would let the statement run on a replica."""
    return replace(
        statement,
        kind=Kind.OTHER if statement.kind in (Kind.READ, Kind.DIAGNOSTICS) else statement.kind,
        traits=statement.traits - _OF_READS,
        read_only_start=False,
        shows_counters=False,
        inspects=False,
        reads=None,
        opens=frozenset(),
        calls=None,
        unparsed=False,
    )


def other_statement(reason: str, **more: object) -> Statement:
    """Return a classification of `Kind.OTHER`, for a statement that runs on the leader."""
    return Statement(kind=Kind.OTHER, reason=reason, **more)  # type: ignore[arg-type]


UNKNOWN = Statement(
    kind=Kind.OTHER,
    reason="a statement that the proxy does not recognize",
    needs_marker=True,
    may_write=True,
    one_result=False,
)
