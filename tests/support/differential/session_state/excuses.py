"""These are all the errors that a session may get in place of the oracle's response.

No error is excused without a change of leader. An ordinary ORM may only lose an open transaction.
"""

import re

from tests.support.differential.allowances import ROLLED_BACK, SESSION_ENDED, may_be_in_transaction
from tests.support.differential.client import Response
from tests.support.differential.session_state.programs import Fault
from tests.support.differential.session_state.statements import DROP_TEMPORARY_TABLES, State, Statement

DIAGNOSTICS = {State.ROW_COUNT, State.FOUND_ROWS, State.WARNINGS}
"""Any statement may replace these."""

_opens_table = re.compile(r"^(INSERT|REPLACE|UPDATE)|FROM (five|clients)").search


class Excuses:
    """This class follows one session on the oracle, and knows what its faults may have cost it.

    Attributes:
        must_end: whether the session has lost a named lock, so that its next statement must fail.
    """

    def __init__(self, *, is_ordinary: bool) -> None:
        self.must_end = False
        self._is_ordinary = is_ordinary
        self._in_transaction = self._has_lost_transaction = False
        self._held: set[State] = set()
        """The session has this state, which no other server can be given."""
        self._uncertain: set[State] = set()
        """Only the leader's server knows this state for certain."""
        self._fatal: set[State] = set()
        """Any statement may report the loss of this state."""
        self._unknown: set[State] = set()
        """A statement that uses this state may report its loss."""
        self._lost_counts: set[State] = set()
        """A statement that uses this state may get error 1213."""

    def on_response(self, statement: Statement, response: Response, *, binary: bool) -> None:
        """Record a statement that has run on both sides."""
        last = response[-1]
        if not last.errno:
            self._in_transaction = may_be_in_transaction(last.status)
            self._has_lost_transaction &= self._in_transaction
        if statement.sets and statement.sets not in DIAGNOSTICS and (binary or not statement.is_shown):
            self._uncertain.add(statement.sets)
        if statement.sql == DROP_TEMPORARY_TABLES:
            self._held.discard(State.TEMPORARY_TABLE)
        elif statement.sets in (State.TEMPORARY_TABLE, State.LASTVAL):
            self._held.add(statement.sets)

        self._replace(State.ROW_COUNT)
        if statement.definitions or last.errno:
            self._uncertain.add(State.ROW_COUNT)
        if statement.sql.startswith("SELECT") and last.columns:
            self._replace(State.FOUND_ROWS)
        self._uncertain.add(State.FOUND_ROWS)
        if _opens_table(statement.sql):
            self._replace(State.WARNINGS)
        if any(result.errno or result.warnings for result in response):
            self._held.add(State.WARNINGS)
            self._uncertain.add(State.WARNINGS)

    def on_rollback(self) -> None:
        """Record an error 1213 that was excused."""
        self._has_lost_transaction = False
        # The error itself is among the warnings.
        self._held.add(State.WARNINGS)

    def on_fault(self, fault: Fault, *, holds_lock: bool) -> None:
        """Record a fault."""
        if fault not in (Fault.SWITCHOVER, Fault.KILL):
            return
        self.must_end |= holds_lock
        self._has_lost_transaction = self._in_transaction
        if self._is_ordinary:
            return
        self._lost_counts |= {State.FOUND_ROWS} | (self._held & {State.WARNINGS})
        if fault is Fault.SWITCHOVER:
            self._fatal |= self._held
        # The queries for these would clear warnings that an open transaction may still want to see.
        if fault is Fault.KILL or (self._in_transaction and State.WARNINGS in self._held):
            self._fatal |= self._uncertain & {State.LOCK, State.TEMPORARY_TABLE, State.INSERT_ID}
        if fault is Fault.KILL:
            self._unknown |= self._uncertain

    def errors(self, statement: Statement) -> set[int]:
        """Return the errors that are excused for the session's next statement."""
        if self.must_end:
            return {SESSION_ENDED}
        errors = set()
        if self._has_lost_transaction or self._lost_counts & statement.uses:
            errors.add(ROLLED_BACK)
        if self._fatal or self._unknown & statement.uses:
            errors.add(SESSION_ENDED)
        return errors

    def _replace(self, state: State) -> None:
        for states in (self._held, self._uncertain, self._fatal, self._unknown, self._lost_counts):
            states.discard(state)
