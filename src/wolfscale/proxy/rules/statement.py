"""The classification of a statement, known before it is sent."""

import re
from dataclasses import dataclass, field
from enum import Enum, IntFlag, auto

from wolfscale.mysql.result_rows import ResultHead
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.global_variables import sets_globals
from wolfscale.proxy.rules.refusals import Refusal
from wolfscale.proxy.rules.table_definitions import LoggedTables
from wolfscale.proxy.sql.set_statement import Assignment


class Kind(Enum):
    """Kinds of statements, as far as routing goes."""

    READ = auto()
    """Known to be a plain read: the only kind that may leave the leader."""
    DIAGNOSTICS = auto()
    """About the session's previous statement, so it runs where that one ran."""
    SETTINGS = auto()
    """Changes what both of the session's connections share: SET of session variables, USE."""
    TRANSACTION = auto()
    """Begins or ends a transaction, or sets a savepoint."""
    WRITE = auto()
    """Plain DML."""
    OTHER = auto()
    """Anything else, known or not: the leader's."""


WRITE_WORDS = frozenset({"INSERT", "REPLACE", "UPDATE", "DELETE"})
"""First words of changes of rows, LOAD DATA apart."""
RUNS_PROGRAMS = (Kind.WRITE, Kind.OTHER)
"""Statements of these kinds may fire a trigger, call a stored function or advance a sequence."""
_RELAYABLE = frozenset({Kind.READ, Kind.WRITE, Kind.TRANSACTION, Kind.OTHER})


class Effect(IntFlag):
    """Lasting effects of a statement on the session that ran it."""

    NONE = 0
    TEMPORARY_TABLES = 1
    """It makes a temporary table."""
    TABLE_LOCKS = 2
    UNLOCKS_TABLES = 4
    USER_LOCKS = 8
    """It takes, releases or looks at named locks; as an effect of the session, it may hold some."""
    USER_VARIABLES = 16
    """It may give user variables other values."""
    NAMED_STATEMENTS = 32
    """PREPARE in SQL."""
    HANDLERS = 64
    TRACKING = 128
    """It changes session_track_system_variables, on which the proxy relies."""
    NEW_ACCOUNT = 512
    """It makes the session another account's, on that connection (SET SESSION AUTHORIZATION)."""
    PERHAPS_TEMPORARY_TABLES = 256
    """It runs what the proxy does not see, which may make a temporary table."""
    DROPS_TEMPORARY_TABLES = 1024


_FROM = re.compile(rb"from", re.IGNORECASE)
_COMMITTING = Effect.TABLE_LOCKS | Effect.UNLOCKS_TABLES


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """The classification of a statement.

    Attributes:
        reason: why it is of this kind, for people.
        intent: whether the node's intent mark must be on disk before it is sent to the leader: it is not
            known to be plain DML, so its effect may outlive a crash without its log entry.
        effects: what it leaves in the session.
        refusal: why it is not let through, if it is not.
        assignments: of a SET.
        schema: whether it changes the default schema (USE).
        may_write: whether it may have written although its response carries no GTID (rows, functions).
        evaluates: whether it is a query, or evaluates as one does: what it calls may write, but not commit.
        one_result: whether it answers with one result only.
        cacheable: whether statements that differ in literals only are classified alike.
        rollback: whether it is a plain ROLLBACK.
        commit: whether it is a plain COMMIT.
        releases: whether its session ends with it (COMMIT RELEASE); None: as completion_type says.
        savepoint: whether it is about a savepoint, or a ROLLBACK of another form.
        begins: whether it begins a transaction, ending one that is open.
        prepares: whether it leaves an XA transaction prepared, which outlives the connection.
        read_only_start: whether it begins one that only reads.
        kill: whether it is a KILL, which the proxy carries out itself.
        user_variables: those that it may give other values; None where its text does not tell.
        defines: whether it makes, changes, renames or drops a table or an index, and is one group in the log:
            what is not there was not done.
        tables: the tables that it makes and MariaDB may log in other words; None: none.
        sets_globals: whether it sets global variables, which the other nodes must be told.
        relayable: whether it needs nothing on the leader but to be sent, and leaves nothing in the session.
        head: what its results began with last; of no meaning to what it is.
        passing: variables, in lower case, that it sets for itself only (SET STATEMENT). MariaDB tells the
            passing value in its answer, and not that it has been taken back.
        asks: what it asks about earlier statements.
        keeps_found_rows: whether FOUND_ROWS() is an earlier statement's after it.
        keeps_warnings: whether the warnings are, if it causes none.
        source: of PREPARE and EXECUTE IMMEDIATE: where in the text the expression that gives the statement
            begins and ends, where that is more than a literal and so not known yet.
    """

    kind: Kind
    reason: str
    intent: bool = False
    effects: Effect = Effect.NONE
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
    prepares: bool = False
    read_only_start: bool = False
    kill: bool = False
    user_variables: frozenset[str] | None = None
    defines: bool = False
    tables: LoggedTables | None = None
    passing: frozenset[bytes] = frozenset()
    asks: Asked = Asked.NOTHING
    keeps_found_rows: bool = False
    keeps_warnings: bool = False
    sets_globals: bool = field(init=False)
    relayable: bool = field(init=False)
    head: ResultHead = field(init=False, repr=False, compare=False, default_factory=ResultHead)

    def __post_init__(self) -> None:
        relayable = (
            self.kind in _RELAYABLE
            and not self.intent
            and not self.effects
            and self.refusal is None
            and not self.assignments
            and self.source is None
            and not self.kill
            and not self.read_only_start
            and not self.releases
            and not self.asks
        )
        object.__setattr__(self, "relayable", relayable)
        object.__setattr__(self, "sets_globals", sets_globals(self.assignments))

    @property
    def may_commit(self) -> bool:
        """Whether it may commit an open transaction; false only where it certainly does not."""
        match self.kind:
            case Kind.OTHER:
                writes = self.may_write and not self.evaluates
                return writes or self.intent or bool(self.effects & _COMMITTING)
            case Kind.TRANSACTION:
                return not (self.rollback or self.savepoint)
        return any(item.name == "AUTOCOMMIT" for item in self.assignments)


def is_no_transaction(statement: Statement) -> bool:
    """Whether it is a SET or USE without a query in it: what SET TRANSACTION has said waits for another."""
    return statement.kind is Kind.SETTINGS or (bool(statement.assignments) and not statement.may_write)


def leaves_next_transaction(statement: Statement, sql: bytes) -> bool:
    """Whether a statement without an error is no transaction: also SELECT 1 and the like, without a table.

    Args:
        statement: it.
        sql: its text; b"" if that is not at hand.
    """
    asks = statement.kind in (Kind.READ, Kind.DIAGNOSTICS, Kind.OTHER) and not statement.intent
    return is_no_transaction(statement) or (asks and bool(sql) and _FROM.search(sql) is None)


def other_statement(reason: str, **more: object) -> Statement:
    """A statement that is the leader's."""
    return Statement(kind=Kind.OTHER, reason=reason, **more)  # type: ignore[arg-type]


UNKNOWN = Statement(
    kind=Kind.OTHER, reason="not known to the proxy", intent=True, may_write=True, one_result=False
)
