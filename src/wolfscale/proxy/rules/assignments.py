"""This module classifies SET statements for session, user and global variables."""

from collections.abc import Sequence

from wolfscale.proxy.rules.statement import Effect, Kind, Statement, other_statement
from wolfscale.proxy.sql.set_statement import Assignment, Scope

FIXED_VALUES = {"UNIQUE_CHECKS": "1", "SESSION_TRACK_SCHEMA": "1"}
"""These variables stay on whatever a client assigns; `rewrites.fixed_variables` says why."""
_SHARED_SCOPES = frozenset({Scope.SESSION, Scope.CHARACTER_SET, Scope.ROLE, Scope.TRANSACTION})
_ISOLATION = frozenset({b"tx_isolation", b"transaction_isolation"})
"""Session tracking may report the isolation level under either of these names."""


def classify_assignments(assignments: tuple[Assignment, ...]) -> Statement:
    """Classify a SET statement by its assignments."""
    effects = Effect.NONE
    scopes = {assignment.scope for assignment in assignments}
    if Scope.ACCOUNT in scopes:
        return other_statement("changes accounts", needs_marker=True, cacheable=False, may_write=True)
    for assignment in assignments:
        if assignment.scope is Scope.USER:
            effects |= Effect.USER_VARIABLES
        if assignment.name == "SESSION_TRACK_SYSTEM_VARIABLES":
            effects |= Effect.TRACKING
    constant = all(assignment.constant for assignment in assignments)
    if Scope.GLOBAL in scopes:
        # A refusal may depend on the value, so the classification must not be cached.
        return other_statement(
            "sets global variables on every node",
            assignments=assignments,
            effects=effects,
            may_write=not constant,
            cacheable=False,
        )
    if scopes <= _SHARED_SCOPES and constant:
        return Statement(
            kind=Kind.SETTINGS, reason="sets session variables", assignments=assignments, effects=effects
        )
    if scopes & _SHARED_SCOPES:
        reason = "sets session variables to values that the leader must compute"
    else:
        reason = (
            "sets user variables" if Scope.USER in scopes else "sets the next transaction's characteristics"
        )
    return other_statement(
        reason,
        assignments=assignments,
        effects=effects,
        may_write=not constant,
        evaluates=all(assignment.name != "AUTOCOMMIT" for assignment in assignments),
    )


def assigns_mode(assignments: Sequence[Assignment]) -> bool:
    """Return whether the assignments set the session's sql_mode, which affects how later SQL is parsed."""
    return any(item.name.split(".")[-1] == "SQL_MODE" and item.scope is Scope.SESSION for item in assignments)


def reported_names(assignments: Sequence[Assignment]) -> frozenset[bytes]:
    """Return the names of the assigned variables as session tracking reports them."""
    names = frozenset(item.name.lower().encode("latin-1", "replace") for item in assignments)
    return names | _ISOLATION if names & _ISOLATION else names
