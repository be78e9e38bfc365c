"""`route` decides where a statement runs and what it must wait for first.

It is the only router: the relay, the session's task and WOLFSCALE EXPLAIN all call it. It reads the session
and the cluster, and changes nothing. The relay forwards a statement only if there is nothing to wait for.
"""

from enum import Enum, auto

import msgspec

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.rules.sync_wait import has_own_mask
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.locked_reads import has_locked_snapshot, heeds_write_locks
from wolfscale.proxy.state.settings_journal import belongs_to_leader
from wolfscale.proxy.state.transaction.machine import (
    READ_COMMITTED,
    READ_UNCOMMITTED,
    REPEATABLE_READ,
    SERIALIZABLE,
)
from wolfscale.proxy.state.transaction.response import rows_prove_snapshot
from wolfscale.proxy.state.transaction.states import IDLE, ReadOnly, Snapshot, Split, State


class Target(Enum):
    """A target names the connection of a session that takes a statement."""

    LOCAL = auto()
    """The MariaDB server beside the node runs the statement."""
    LEADER = auto()
    """Only the leader's server may run the statement."""
    FALLBACK = auto()
    """The leader runs the read, unless the local server becomes able to while there is no leader."""
    PREVIOUS = auto()
    """The statement runs on the server that ran the previous statement."""
    EITHER = auto()
    """The statement runs on the leader if that connection is open, else locally.

    Settings are restored on the other connection later.
    """
    CHOSEN = auto()
    """The server of the node that `wolfscale_node` names runs the statement, or no server does."""
    NOWHERE = auto()
    """The statement is refused, since the chosen node cannot run it."""


class Wait(Enum):
    """A wait names what must happen before a statement is sent to its target."""

    NOTHING = auto()
    APPLY = auto()
    """The local server must first apply the transactions that the session must see."""
    RECEIVED = auto()
    """The local server must first apply the received entries that may touch the read's tables."""
    POSITION = auto()
    """The session has read on the leader, so it must first fetch the leader's GTID position."""
    REPLICA = auto()
    """The session must first look for another replica, if it has a choice."""
    LEADER = auto()
    """The statement must wait until a leader takes writes."""
    SUCCESSOR = auto()
    """The next leader must take over: this one is stepping down, and the statement is hard to repeat."""
    SPLIT = auto()
    """The transaction's local part must first begin or take further tables, which decides the target."""
    SPLIT_END = auto()
    """The leader must first take over from the transaction's local part."""
    NODE = auto()
    """The session's task must first check the connection to the chosen node."""


class Route(msgspec.Struct, frozen=True):
    """A route is the decision about one statement.

    Attributes:
        target: the connection that takes the statement.
        reason: the explanation that WOLFSCALE EXPLAIN shows.
        wait: the event that must happen first.
        confirms: a majority must first confirm what is committed: the read is strong, or there is no lease.
        remark: the continuation of `reason`. EXPLAIN fills in `{here}`, `{lag}` and `{required}`.
        lags: the local server would run the statement if it were not too far behind.
        asks_names: after `wait`, the node must say that the read's names are replica-safe, or the leader runs
            it.
        awaits_replica: the read waits until a replica can run it, since its user's reads do not fall back.
    """

    target: Target
    reason: str
    wait: Wait = Wait.NOTHING
    confirms: bool = False
    remark: str = ""
    lags: bool = False
    asks_names: bool = False
    awaits_replica: bool = False


# Looking a member up in its enum costs as much as evaluating a routing rule.
LOCAL, LEADER, FALLBACK, PREVIOUS, EITHER, CHOSEN, NOWHERE = Target
NO_WAIT = Wait.NOTHING
NOT_READ_ONLY = "only replica-safe reads can run on a follower"
_READ, _TAKEN = Kind.READ, Snapshot.TAKEN
_DIAGNOSTICS, _SETTINGS = Kind.DIAGNOSTICS, Kind.SETTINGS
_CLUSTER, _STRONG, _ON_LEADER, _EVENTUAL = Level.CLUSTER, Level.STRONG, Level.LEADER, Level.EVENTUAL
_READ_ONLY_QUERY = Statement(kind=_READ, reason="a replica-safe read")
ACCESS = Statement(kind=_READ, reason="checks access", reads=frozenset())
"""A login, USE and SET ROLE are routed as this read of the accounts and databases, and of no table."""
_PINNED = int(
    Effect.TEMPORARY_TABLES | Effect.PERHAPS_TEMPORARY_TABLES | Effect.TABLE_LOCKS | Effect.USER_LOCKS
)
THIS_NODE_LEADS = ", and this node is the leader"
_TOO_OLD = ", but the data of {here} may be too old (max_staleness_seconds)"
_TOO_FAR = ", but this node's MariaDB is {lag} behind (max_lag)"
_COUNTERS = ", but only the leader knows the next AUTO_INCREMENT value"
_NOT_REPLICA_SAFE = ", but it uses a view or a virtual column that needs the leader"
_UNPARSED = ", but the proxy had no time to parse it"
_UNCONFIRMED_LOGIN = ", but no leader has confirmed the session's login"
_LOCKED = ", but {here} may show unfinished changes of LOCK TABLES ... WRITE"
BEFORE_WRITE = "a replica-safe read before the transaction's first write"
_IF_SAME = ", if it reads InnoDB tables that are the same here as on the leader"
_IS_SAME = Route(LOCAL, BEFORE_WRITE)
_MAY_BE_SAME = Route(LOCAL, BEFORE_WRITE, Wait.SPLIT, remark=_IF_SAME)
_NO_FALLBACK = ", and the read would wait, since the user is in users_without_fallback"
_NO_LEADER = "; no leader accepts statements now, so it would wait"


def route(
    statement: Statement,
    facts: RoutingFacts,
    consistency: SessionConsistency,
    views: Views,
    limits: SessionLimits,
    schema: bytes = b"",
    is_confirmed: bool = False,
) -> Route:
    """Decide where a statement runs.

    Args:
        statement: the statement's classification.
        facts: the session's open transactions, locks and the like.
        consistency: the transactions that the session's reads must see.
        views: the current leader, and the local server's applied position.
        limits: how far the local server may lag.
        schema: the session's default schema.
        is_confirmed: the leader has confirmed what is committed since the statement arrived.
    """
    if (facts.node or facts.node_hint) and (chosen := _on_chosen_node(statement, facts)) is not None:
        return chosen
    view, transaction = views.current, facts.transaction
    state = transaction.state
    if state is not IDLE and isinstance(state, Split):
        return _in_split(statement, facts, state, consistency, view)
    target, reason = _by_session(statement, facts)
    if (
        target is LEADER
        and statement.reads
        and statement.kind is _READ
        and not view.is_leader
        and transaction.awaits_first_read(autocommit=facts.autocommit)
    ):
        why_not = _why_not_split(facts, consistency, view, limits)
        if not why_not:
            is_repeatable = transaction.isolation(facts.isolation) == REPEATABLE_READ
            return _before_write(statement, state, is_repeatable=is_repeatable)
        reason = f"{reason}, and {why_not}"
    if target is LOCAL and consistency.now is _ON_LEADER:
        target, reason = LEADER, "wolfscale_consistency is 'leader'"
    if target is not LOCAL:
        wait = wait_for_leader(statement, facts, view)
        # Only the response would tell the value of a statement's own `wsrep_sync_wait`.
        confirms = (
            bool(statement.statement_scoped)
            and statement.kind is Kind.OTHER
            and has_own_mask(statement.statement_scoped)
        )
        if views.is_primary and not (confirms or is_confirmed):
            confirms = may_be_deposed(statement, facts, views)
        return Route(target, reason, wait, confirms, "" if view.writable else _NO_LEADER)
    return _by_replica(statement, facts, consistency, views, limits, schema, is_confirmed, reason)


def _by_replica(
    statement: Statement,
    facts: RoutingFacts,
    consistency: SessionConsistency,
    views: Views,
    limits: SessionLimits,
    schema: bytes,
    is_confirmed: bool,
    reason: str,
) -> Route:
    """Route a read that its session would let run locally, by what the local server can show.

    `CachedRoute.admits` must refuse each read for which a condition here may have changed.
    """
    view, state = views.current, facts.transaction.state
    snapshot = state.snapshot if state is not IDLE and isinstance(state, ReadOnly) else None
    is_safe = not statement.opens or views.names.are_replica_safe(statement.opens, schema)
    if snapshot and has_locked_snapshot(statement, facts, consistency, views, schema):
        return Route(FALLBACK, reason, Wait.REPLICA, remark=_LOCKED)
    if snapshot is _TAKEN and is_safe is not False:
        return Route(LOCAL, reason, asks_names=not is_safe)

    level, lease, progress = consistency.now, views.lease, views.progress
    confirms = sees_all = level is _STRONG
    if is_confirmed:
        confirms, sees_all = False, True
    elif level is _CLUSTER and (statement.reads or statement.reads is None or statement is ACCESS):
        confirms, sees_all = lease is None or not lease.holds(view.term), True
    if consistency.has_unconfirmed_login and (sees_all or (view.writable and not view.cut_off)):
        # The local connection keeps the privileges of an account that may have been dropped.
        return Route(FALLBACK, reason, Wait.REPLICA, confirms, _UNCONFIRMED_LOGIN)
    remark = "" if snapshot else _why_not_local(view)
    if is_safe is False:
        remark = _NOT_REPLICA_SAFE
    elif statement.unparsed:
        remark = remark or _UNPARSED
    lags = False
    if not remark:
        if limits.staleness.is_exceeded(progress.applied_sequence):
            remark, lags = _TOO_OLD, True
        elif snapshot is None and limits.exceeds_max_lag(progress) and statement is not ACCESS:
            remark, lags = _TOO_FAR, True
    if remark:
        if not (consistency.may_fall_back or remark in (THIS_NODE_LEADS, _NOT_REPLICA_SAFE, _UNPARSED)):
            remark += _NO_FALLBACK
            return Route(FALLBACK, reason, Wait.REPLICA, confirms, remark, lags, awaits_replica=True)
        wait = wait_for_leader(statement, facts, view) if view.is_leader and view.writable else Wait.REPLICA
        return Route(FALLBACK, reason, wait, confirms, remark, lags)
    is_locked = progress.applied_sequence < progress.locked_until or facts.met_write_locks
    if is_locked and heeds_write_locks(statement, facts, consistency, views, schema):
        return Route(FALLBACK, reason, NO_WAIT, confirms, _LOCKED)
    if statement.shows_counters and view.writable and snapshot is None:
        # A replica does not learn of the values that were reserved and not used.
        return Route(FALLBACK, reason, NO_WAIT, confirms, _COUNTERS)

    wait, applied = NO_WAIT, progress.applied_sequence
    if not sees_all:
        wait = wait_for_replica(consistency, applied)
        if level is not _CLUSTER:
            if statement is not ACCESS:  # A login alone is no reason to apply each commit at once.
                views.on_unchecked_read()
        elif wait is not NO_WAIT and lease is not None:
            # A query of no table, such as a pool's SELECT 1, needs no lease, and no change of a table either.
            is_applied = lease.tables.are_applied(statement.reads, schema, applied, consistency.bound)
            wait = NO_WAIT if is_applied else wait
    elif lease is None:
        wait = Wait.RECEIVED if applied < consistency.required else NO_WAIT
    elif not lease.tables.are_applied(tables_to_see(statement, facts), schema, applied, consistency.required):
        wait = Wait.RECEIVED
    if confirms and level is _STRONG:
        remark = ", once the local server has applied what a majority confirms as committed"
    elif wait is not NO_WAIT and applied < consistency.bound:
        remark = ", once the local server has applied transaction {required}"
    elif wait is Wait.RECEIVED:
        remark = ", once the local server has applied the latest changes to its tables"
    return Route(LOCAL, reason, wait, confirms, remark, asks_names=not is_safe)


def tables_to_see(read: Statement, facts: RoutingFacts) -> frozenset[TableName] | None:
    """Return the tables that must be fresh for a read; None for all, as when later reads use its snapshot."""
    state = facts.transaction.state
    is_alone = state is IDLE or (isinstance(state, ReadOnly) and state.snapshot is Snapshot.EACH_READ)
    return read.reads if is_alone else None


def wait_for_replica(consistency: SessionConsistency, applied_sequence: int) -> Wait:
    """Decide what a session must wait for before it reads from a server at this applied position."""
    if consistency.now is _EVENTUAL:
        return NO_WAIT
    if consistency.leader_was_read:
        return Wait.POSITION
    return Wait.APPLY if applied_sequence < consistency.bound else NO_WAIT


def wait_for_leader(statement: Statement, facts: RoutingFacts, view: View) -> Wait:
    """Decide what a statement waits for before the leader gets it. An open transaction waits for nothing."""
    if (view.writable and not view.ending) or facts.transaction.state.is_pinned:
        return NO_WAIT
    if view.ending and _is_hard_to_repeat(statement, facts):
        return Wait.SUCCESSOR
    return NO_WAIT if view.writable else Wait.LEADER


def may_be_deposed(statement: Statement, facts: RoutingFacts, views: Views) -> bool:
    """Return whether a statement for this node's own primary must wait, since the node has no lease.

    Any response may show what a successor has changed, if only by an error or a count of rows. Only what
    concerns nothing but the session itself is exempt.
    """
    lease = views.lease
    if lease is None or lease.holds(views.current.term):
        return False
    if statement.kind is _SETTINGS or statement.kind is _DIAGNOSTICS:
        return statement.evaluates or statement.schema
    return not (statement.rollback or (statement.commit and facts.transaction.is_clean))


def may_split(facts: RoutingFacts, limits: SessionLimits) -> bool:
    """Return the session's value of `wolfscale_local_transaction_reads`."""
    return limits.local_transaction_reads if facts.splits is None else facts.splits


def why_reads_stay(facts: RoutingFacts, consistency: SessionConsistency) -> str:
    """Return which state of a session ties its read-only queries to the leader, or "" if none does."""
    if facts.node and not facts.transaction.state.on_leader:
        return ""
    target, reason = _by_session(_READ_ONLY_QUERY, facts)
    if target is LEADER:
        return _why_pinned(facts) or reason  # the state that outlasts a transaction tells more
    return "wolfscale_consistency is 'leader'" if consistency.level is Level.LEADER else ""


def why_snapshot_stays(read: Statement, state: State) -> str:
    """Return why the proxy must leave it to a read in REPEATABLE READ to take the snapshot, or "" if not."""
    if isinstance(state, Split) and state.before is None:
        return (
            ""
            if state.local.has_snapshot
            else "the transaction has not returned a row yet, so it may not have a snapshot"
        )
    if not rows_prove_snapshot(read):
        return "the result of this first read would not show whether it has taken the snapshot"
    return "this first read has recently failed or returned no row" if read.profile.leader_turns else ""


def _on_chosen_node(statement: Statement, facts: RoutingFacts) -> Route | None:
    """Route a statement while a node is chosen; return None for one that the session's usual servers need."""
    is_open = facts.transaction.state.in_trans
    refusal = ""
    if statement.kind is Kind.SETTINGS or statement.commit or statement.rollback:
        if not facts.transaction.is_clean or belongs_to_leader(statement.assignments):
            return None
    elif statement.one_result and _sets_session_only(statement):
        return None  # Drivers compute sql_mode when they connect.
    elif not statement.inspects:
        refusal = (
            "a chosen node runs only SHOW, EXPLAIN and queries, one at a time and without locks, cursors, "
            "user variables or stored functions"
        )
    elif is_open:
        refusal = "a transaction is open, which must end first"
    elif facts.isolation == SERIALIZABLE and not facts.autocommit:
        refusal = "reads lock rows in a SERIALIZABLE session without autocommit"
    else:
        refusal = facts.foreign_syntax
    if refusal:
        return Route(NOWHERE, refusal, Wait.NODE)
    return Route(CHOSEN, "wolfscale_node selects that node", Wait.NODE)


def _sets_session_only(statement: Statement) -> bool:
    scopes = {assignment.scope for assignment in statement.assignments}
    return bool(scopes) and scopes <= {Scope.SESSION, Scope.CHARACTER_SET}


def _by_session(statement: Statement, facts: RoutingFacts) -> tuple[Target, str]:
    """Choose a target from the statement and its session alone, whatever the state of the servers."""
    kind, transaction = statement.kind, facts.transaction
    if kind is _READ and transaction.state is not IDLE and isinstance(transaction.state, ReadOnly):
        if transaction.state.snapshot is Snapshot.ON_LEADER:
            return LEADER, "the read-only transaction has its snapshot on the leader"
        return LOCAL, "a read-only transaction is open on this node"
    if kind is _READ or statement.read_only_start:
        reason = _why_on_leader(statement, facts)
        return (LEADER, reason) if reason else (LOCAL, "a replica-safe read outside a transaction")
    if kind is _DIAGNOSTICS:
        return PREVIOUS, "asks about the session's previous statement"
    if kind is _SETTINGS:
        return EITHER, "session settings apply to both of the session's connections"
    ends = statement.commit or statement.rollback
    if ends and facts.autocommit and (transaction.is_clean or transaction.is_read_only):
        # Pools send a ROLLBACK or COMMIT when a connection is returned. That must not need a leader.
        return EITHER, "there is no transaction on the leader to end"
    return LEADER, NOT_READ_ONLY


def _why_on_leader(read: Statement, facts: RoutingFacts) -> str:
    """Return why a session's read must stay on the leader, or "" if it need not."""
    transaction = facts.transaction
    if transaction.state.on_leader:
        return "a transaction is open"
    if transaction.characteristics:
        return "SET TRANSACTION has set the next transaction's characteristics on the leader"
    if read.read_only_start and facts.isolation == SERIALIZABLE:
        # Row locks on a follower would block the replication of changes to those rows.
        return "its reads lock rows, since the session is SERIALIZABLE"
    # Without autocommit, a read begins a transaction that may go on to write, unless it is read-only.
    if not (facts.autocommit or read.read_only_start):
        return "autocommit is off"
    if transaction.state is not IDLE and not transaction.is_read_only:
        return "earlier statements may have left locks or transaction characteristics on the leader"
    return _why_pinned(facts)


def _why_pinned(facts: RoutingFacts) -> str:
    """Return which state other than a transaction keeps a session's reads on the leader, or "" if none."""
    if int(facts.effects) & _PINNED:
        if facts.effects & (Effect.TEMPORARY_TABLES | Effect.PERHAPS_TEMPORARY_TABLES):
            return "the session has, or may have, a temporary table"
        is_named = not facts.effects & Effect.TABLE_LOCKS
        return "the session holds a named lock" if is_named else "the session has locked tables"
    if facts.isolation == READ_UNCOMMITTED:
        return "the session reads uncommitted rows, which only the leader has"
    if facts.system_schema:
        return "the default schema is a system schema"
    profiles = "profiling is on in this session" if facts.profiles else ""
    return facts.foreign_syntax or facts.log_in or profiles


def _why_not_split(
    facts: RoutingFacts, consistency: SessionConsistency, view: View, limits: SessionLimits
) -> str:
    """Return why the leader must run a transaction from its first read on, or "" if it need not."""
    if not may_split(facts, limits):
        return "local_transaction_reads is off"
    if consistency.now is Level.LEADER:
        return "wolfscale_consistency is 'leader'"
    if (isolation := facts.transaction.isolation(facts.isolation)) not in (REPEATABLE_READ, READ_COMMITTED):
        return f"its isolation level is {isolation.decode()}"
    if isolation == READ_COMMITTED and view.elsewhere:
        return "READ COMMITTED needs a node's read lease"
    if not view.writable or view.ending or not (view.database_ready or view.elsewhere):
        return "the leader or the local server is not ready"
    return _why_pinned(facts)


def _before_write(read: Statement, state: State, *, is_repeatable: bool) -> Route:
    """Route a read that a split transaction has yet to admit."""
    reason = why_snapshot_stays(read, state) if is_repeatable else ""
    return Route(LEADER, reason, Wait.SPLIT) if reason else _MAY_BE_SAME


def _in_split(
    statement: Statement, facts: RoutingFacts, state: Split, consistency: SessionConsistency, view: View
) -> Route:
    """Route a statement of a transaction that has only read."""
    tables, split = statement.reads if statement.kind is _READ else None, state.local
    if tables is None or consistency.now is _ON_LEADER or not view.database_ready:
        target, reason = _by_session(statement, facts)
        return Route(LEADER if target is LOCAL else target, reason, Wait.SPLIT_END)
    if split.is_open and tables <= split.same and state.before is None:
        return _MAY_BE_SAME if split.fresh or split.writer.closed else _IS_SAME
    return _before_write(statement, state, is_repeatable=split.is_repeatable)


def _why_not_local(view: View) -> str:
    """Return why no replica can serve the session's reads now, or "" if one can."""
    if view.elsewhere and (view.is_leader or not view.database_ready):
        return ", but no follower is ready and up to date"
    if view.is_leader and view.writable:
        return THIS_NODE_LEADS
    return "" if view.database_ready else ", but this node's MariaDB is not ready"


def _is_hard_to_repeat(statement: Statement, facts: RoutingFacts) -> bool:
    """Return whether a statement may leave a transaction or named lock open, or is a procedure or DDL."""
    return (
        statement.kind is Kind.TRANSACTION
        or statement.begins
        or statement.needs_marker
        or facts.transaction.state.on_leader
        or not facts.autocommit
        or bool(statement.effects & Effect.USER_LOCKS and not facts.effects & Effect.USER_LOCKS)
    )
