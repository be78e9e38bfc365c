"""One table decides what follows when the leader's connection breaks before a statement's response (pure).

The first row that applies is tried. If its remedy is not possible after all, the rows below it decide.
"""

from collections.abc import Callable
from enum import IntEnum, auto

import msgspec

from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.state.transaction.states import State, XaPrepared

_GONE_WITH_CONNECTION = (
    Effect.TEMPORARY_TABLES
    | Effect.DROPS_TEMPORARY_TABLES
    | Effect.TABLE_LOCKS
    | Effect.UNLOCKS_TABLES
    | Effect.USER_LOCKS
    | Effect.USER_VARIABLES
    | Effect.NAMED_STATEMENTS
    | Effect.HANDLERS
)


class Remedy(IntEnum):
    """These are the ways to deal with a lost response, best first."""

    RETRY = auto()
    """The statement runs again on the next leader (`second_runs`)."""
    ASK_LOG = auto()
    """The log shows whether the statement was committed (`lost_responses`)."""
    REPLAY = auto()
    """The transaction is certainly rolled back, and its record may restore it (`transaction_replay`)."""
    FAIL = auto()
    """The client gets an error."""


class Loss(msgspec.Struct, frozen=True, kw_only=True):
    """A loss describes a statement that has got no response.

    Attributes:
        statement: the statement's classification.
        state: the state of its transaction.
        is_cut_short: the server has not received the whole command, which cannot be sent again.
    """

    statement: Statement
    state: State
    is_cut_short: bool = False

    @property
    def is_harmless(self) -> bool:
        """Return whether the statement has made no lasting change, and needs no work that is lost."""
        statement = self.statement
        if self.state.dies_with_connection:
            return statement.rollback
        # A write that starts a transaction may have changed a non-transactional table. State on the
        # connection is lost with it, and the next leader gets the user variables as they were before the
        # statement.
        effects = statement.effects & ~_GONE_WITH_CONNECTION
        may_last = statement.may_write or statement.needs_marker or effects or statement.kill
        return not may_last and statement.kind is not Kind.DIAGNOSTICS

    @property
    def is_logged_change(self) -> bool:
        """Return whether the statement is DML or DDL that can be recognized in the log."""
        return (
            self.statement.kind is Kind.WRITE or self.statement.defines
        ) and not self.statement.statement_scoped

    @property
    def is_alone(self) -> bool:
        """Return whether such a change is all that its transaction has done."""
        # DDL implicitly commits the open transaction, which matters only if statements have run in it.
        has_company = self.state.is_pinned if self.statement.defines else self.state.on_leader
        return self.is_logged_change and not has_company

    @property
    def commits_implicitly(self) -> bool:
        """Return whether such a change is DDL that first commits the work of an open transaction."""
        return self.is_logged_change and self.statement.defines and self.state.dies_with_connection

    @property
    def ends_transaction(self) -> bool:
        """Return whether a transaction has ended with the connection."""
        return self.state.on_leader and not isinstance(self.state, XaPrepared)


_TABLE: tuple[tuple[Remedy, Callable[[Loss], bool]], ...] = (
    (Remedy.RETRY, lambda loss: loss.is_harmless),
    (Remedy.FAIL, lambda loss: loss.is_cut_short),
    (Remedy.ASK_LOG, lambda loss: loss.statement.commit or loss.commits_implicitly or loss.is_alone),
    (Remedy.REPLAY, lambda loss: loss.ends_transaction and not loss.statement.may_commit),
    (Remedy.FAIL, lambda _: True),
)


def remedy_for(loss: Loss, *, at_best: Remedy = Remedy.RETRY) -> Remedy:
    """Return the remedy for a loss, leaving out those better than `at_best`."""
    return next(remedy for remedy, applies in _TABLE if remedy >= at_best and applies(loss))
