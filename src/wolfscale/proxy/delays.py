"""These rules decide which statements wait for the followers or for a switchover (pure)."""

from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.states import IDLE, Begun

_ON_TABLES = Effect.TABLE_LOCKS | Effect.HANDLERS


def waits_for_followers(
    statement: Statement, facts: RoutingFacts, consistency: SessionConsistency, view: View
) -> bool:
    """Return whether flow control delays a statement: an ALTER, or a large writer's next transaction."""
    pacing = view.pacing
    if not (pacing.alters or pacing.writers) or not view.writable or facts.chosen_node:
        return False
    if pacing.alters and Trait.ALTERS in statement.traits:
        # Migration tools exclude each other by a named lock, which they hold for all their statements.
        return holds_no_lock(facts, _ON_TABLES)
    may_open = not facts.autocommit or facts.transaction.state.in_trans
    return (
        (
            statement.kind is Kind.WRITE
            or statement.intent
            or (may_open and Trait.USES_TABLES in statement.traits)
        )
        and any(sequence in pacing.writers for sequence in consistency.written)
        and holds_no_lock(facts)
    )


def holds_no_lock(facts: RoutingFacts, locks: Effect = _ON_TABLES | Effect.USER_LOCKS) -> bool:
    """Return whether a session has no lock of a transaction, and none of the given kinds."""
    state = facts.transaction.state
    return (state is IDLE or isinstance(state, Begun)) and not facts.effects & locks


def waits_for_switchover(statement: Statement, facts: RoutingFacts, view: View) -> bool:
    """Return whether an ALTER is kept from a leader that would interrupt it; none waits with locks."""
    return (
        view.alters_wait
        and Trait.ALTERS in statement.traits
        and not (facts.transaction.state.is_pinned or facts.effects & Effect.TABLE_LOCKS)
    )
