"""These rules decide which statements wait for the followers, for replays or for a switchover (pure)."""

from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.states import IDLE, Begun

FOR_FOLLOWERS = "Waiting for followers to catch up"
FOR_SWITCHOVER = "Waiting for a leader"
_ON_TABLES = Effect.TABLE_LOCKS | Effect.HANDLERS


def waits_for_followers(
    statement: Statement, facts: RoutingFacts, consistency: SessionConsistency, view: View
) -> bool:
    """Return whether flow control delays a statement that begins a large writer's next transaction."""
    throttled = view.pacing
    if not throttled.writers or not view.writable or facts.chosen_node or Trait.ALTERS in statement.traits:
        return False
    may_open = not facts.autocommit or facts.transaction.state.in_trans
    return (
        (
            statement.kind is Kind.WRITE
            or statement.needs_marker
            or (may_open and Trait.USES_TABLES in statement.traits)
        )
        and any(sequence in throttled.writers for sequence in consistency.written)
        and holds_no_lock(facts)
    )


def waits_for_replays(statement: Statement, facts: RoutingFacts, view: View) -> bool:
    """Return whether a new leader's barrier delays a statement, which may write or lock rows there."""
    if not view.replaying:
        return False
    # Any read of a transaction may lock rows, through SERIALIZABLE or a view.
    may_lock = statement.kind is not Kind.READ or not facts.autocommit or facts.transaction.state.on_leader
    return statement.may_write or (may_lock and Trait.USES_TABLES in statement.traits)


def holds_no_lock(facts: RoutingFacts, locks: Effect = _ON_TABLES | Effect.USER_LOCKS) -> bool:
    """Return whether a session has no lock of a transaction, and none of the given kinds."""
    state = facts.transaction.state
    return (state is IDLE or isinstance(state, Begun)) and not facts.effects & locks


def alter_wait(facts: RoutingFacts, view: View) -> str:
    """Return the state in which an ALTER of a replicated table waits, or "" if it may begin.

    It waits while the leader would interrupt it, or no follower could begin it beside the leader. A named
    lock does not exempt it, since migration tools hold one for all their statements.
    """
    if facts.transaction.state.is_pinned or facts.effects & Effect.TABLE_LOCKS:
        return ""
    if view.alters_wait:
        return FOR_SWITCHOVER
    return FOR_FOLLOWERS if view.pacing.alters and view.writable and holds_no_lock(facts, _ON_TABLES) else ""
