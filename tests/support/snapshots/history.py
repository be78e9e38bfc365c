"""A history records what the clients of a bank sent and received.

Each account has a balance and a list. A transaction that changes the balance appends its number to the list,
so the final lists give the order of all versions of each row.
"""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

RECORD_CHANGED, OUTCOME_UNKNOWN, DEADLOCK, NO_LEADER = 1020, 1180, 1213, 1290


class Span(NamedTuple):
    """A span holds the moments before a statement was sent and after its response came, on one clock."""

    start: float
    end: float

    def overlaps(self, other: Span) -> bool:
        """Return whether the two spans have a moment in common."""
        return self.start <= other.end and other.start <= self.end


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """A row is one version of an account. A child table has the length of the list, but not its entries."""

    balance: int
    length: int
    entries: tuple[int, ...] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Read:
    """A read is a SELECT without locks, with the rows that it returned by account."""

    span: Span
    rows: dict[int, Row]


@dataclass(frozen=True, slots=True, kw_only=True)
class Write:
    """A write is an UPDATE that succeeded. A transaction writes each account at most once."""

    span: Span
    account: int
    amount: int


class Outcome(Enum):
    """An outcome is what a client knows about the end of its transaction."""

    COMMITTED = auto()
    ROLLED_BACK = auto()
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Transaction:
    """A transaction holds its successful statements in order, and how it ended.

    Attributes:
        span: This reaches from before the first statement to the last response.
        ending: This is the span of the COMMIT, of the ROLLBACK, or of the statement that failed.
        error: This is the number of the error, if a statement failed.
        failed_account: This is the account that the failed statement was to write, if it was an UPDATE.
        is_repeatable: This says whether the isolation level was REPEATABLE READ, and not READ COMMITTED.
    """

    number: int
    steps: tuple[Read | Write, ...]
    span: Span
    ending: Span
    outcome: Outcome
    error: int | None = None
    failed_account: int | None = None
    is_repeatable: bool = True

    @property
    def writes(self) -> dict[int, Write]:
        """Return the transaction's writes by account."""
        return {step.account: step for step in self.steps if isinstance(step, Write)}


@dataclass(slots=True, kw_only=True)
class History:
    """A history holds all transactions of a run, and the accounts as they were afterwards.

    Attributes:
        snapshot_isolation: This is the value of `innodb_snapshot_isolation`.
        leader_changes: The cluster changed its leader within each of these spans.
        failover_errors: A transaction may get these errors within such a span.
        silences: Within each of these spans a leader of 0.7.0 may not have known of its successor.
    """

    snapshot_isolation: bool
    transactions: list[Transaction] = field(default_factory=list)
    final: dict[int, Row] = field(default_factory=dict)
    leader_changes: list[Span] = field(default_factory=list)
    failover_errors: frozenset[int] = frozenset({DEADLOCK, OUTCOME_UNKNOWN})
    silences: list[Span] = field(default_factory=list)
