"""START TRANSACTION READ ONLY runs on the local MariaDB where possible.

The transaction begins locally whenever a read could run there, with or without autocommit: the session has no
state that only the leader has, and the server has applied what the session must see. The transaction's reads
then use one snapshot of that server. MariaDB takes the snapshot at the first read, not at the start, so the
first read waits for the replica like a read outside a transaction. In READ COMMITTED every read waits.

DML is refused with MariaDB's own error (1792). A statement that a replica cannot run (user variables, stored
functions, SHOW PROCESSLIST) runs on the leader, in a second read-only transaction that begins on demand, so
that MariaDB refuses any write that the proxy does not see. If it may read tables, the leader must have the
same snapshot, or the client gets error 1213. A statement that ends a transaction, such as DDL, ends both.

A transaction holds metadata locks on the tables that it has read, which block replicated DDL. So the reaper
(`session.reaper`) rolls back a transaction that blocks the replica, and the client is asked to retry.
"""

from math import inf
from time import monotonic

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.access import checks_access
from wolfscale.proxy.execution.replica_wait import ReplicaWait
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.routing import Target
from wolfscale.proxy.rules.query_tokens import may_call_a_writer
from wolfscale.proxy.rules.statement import UNKNOWN, Kind, Statement, Trait
from wolfscale.proxy.state.locked_reads import has_locked_snapshot, heeds_write_locks
from wolfscale.proxy.state.settings_journal import belongs_to_leader
from wolfscale.proxy.state.transaction.machine import READ_COMMITTED, REPEATABLE_READ, level_statement
from wolfscale.proxy.state.transaction.states import ReadOnly, Snapshot

UNVOUCHED_SECONDS = 10.0
"""Transactions begin on the leader for this long after a slow or lagging node could not vouch for a name."""

_BEGIN = b"START TRANSACTION READ ONLY"
_COMMIT = b"COMMIT AND NO CHAIN NO RELEASE"


class LocalTransactionLost(ProxyError):
    """A read-only transaction was rolled back, because the local MariaDB was lost or had to apply DDL."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "This read-only transaction was rolled back, because its MariaDB has stopped or had to apply a "
            "change to a table that the transaction had read: try it again",
        )


class SnapshotElsewhere(ProxyError):
    """A read-only transaction needs the leader, which has newer data than the transaction's snapshot."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "This read-only transaction was rolled back, because its snapshot is on a follower and only the "
            "leader can run this statement: try it again, and it will run on the leader",
        )


class LocalTransactions:
    """This class runs the read-only transactions of one session on the local MariaDB."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._context = context = runner.context
        self._transaction = context.facts.transaction
        self._began = UNKNOWN, 0
        """This pair has the newest START TRANSACTION, and a GTID sequence that its snapshot includes."""

    async def begin(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Begin a local read-only transaction and respond; return False if it must run on the leader.

        Raises: see `Executor.execute`.
        """
        context = self._context
        if context.journal.sets("COMPLETION_TYPE"):
            return False  # Only the leader's connection knows what a COMMIT also does.
        # A statement that is not cached has a new profile each time.
        leader_users = statement.profile.leader_users or self._began[0].profile.leader_users
        if (
            monotonic() < leader_users.get(context.connections.user_name, 0.0)
            and context.views.current.writable
        ):
            return False
        views, applied = context.views, context.views.progress.applied_sequence
        is_local = await self._runner.run_locally(statement, request, sql)
        if Trait.CONSISTENT_SNAPSHOT not in statement.traits:
            applied = context.views.progress.applied_sequence
        elif context.views is not views:
            applied = 0  # The session has moved to another replica.
        self._began = statement, applied
        return is_local

    async def run(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a statement in the open local transaction and respond to the client.

        Return False if the local transaction ended before the statement, which the caller must then run.

        Raises: see `Executor.execute`.
        """
        context = self._context
        reader, state = context.connections.reader, self._transaction.state
        assert isinstance(state, ReadOnly)
        if reader is None or reader.closed:
            await context.connections.roll_back()
            if statement.rollback:
                return False
            raise LocalTransactionLost
        kind = statement.kind
        if kind is Kind.WRITE:
            raise ProxyError(
                Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION,
                "25006",
                "Cannot execute statement in a READ ONLY transaction",
            )
        if kind is Kind.TRANSACTION and statement.begins:
            await context.connections.roll_back()
            return False
        if (
            (
                kind is Kind.TRANSACTION
                and (Trait.ENDS_TRANSACTION in statement.traits or not state.logs_savepoints)
            )
            or (kind is Kind.DIAGNOSTICS and context.diagnostics.who_knows(statement.asks) is reader)
            or (
                kind is Kind.SETTINGS
                and not belongs_to_leader(statement.assignments)
                and (not checks_access(statement) or await context.is_access_local())
            )
        ):
            await self._run_here(reader, statement, request, sql)
            return True
        uses_tables = Trait.USES_TABLES in statement.traits
        if kind is Kind.READ and context.route(statement).target is not Target.LEADER:
            shows_data = uses_tables or statement.reads is None
            is_fresh = state.snapshot is Snapshot.TAKEN or not shows_data or await self._may_see(statement)
            if uses_tables and not is_fresh and state.snapshot is Snapshot.UNKNOWN:
                self._transaction.on_snapshot(Snapshot.TAKEN)
                context.facts.locked_snapshot = self._began[1]  # It may be taken at any later position.
                is_fresh = True
            is_local = is_fresh and await context.name_checks.admit(statement)
            read = statement, context.facts, context.consistency, context.views, context.journal.schema
            is_local = is_local and not heeds_write_locks(*read)
            if is_local and await self._run_here(reader, statement, request, sql, may_decline=True):
                return True
            if has_locked_snapshot(*read):
                self._prefer_leader(statement, briefly=True)
                raise SnapshotElsewhere  # An equal snapshot would have the same half-done work.
        can_restart = state.snapshot is Snapshot.NEXT_READ and context.facts.isolation == _isolation(state)
        if can_restart and _may_read_rows(statement):
            await self._move_to_leader()
            return False
        if state.snapshot not in (Snapshot.EACH_READ, Snapshot.ON_LEADER) and _may_read_rows(statement):
            self._prefer_leader(statement)
            await self._take_equal_snapshot(state)
        elif not state.on_leader:
            await self._begin_on_leader(state)
        await self._runner.run_on_leader(statement, request, sql)
        return True

    async def _begin_on_leader(self, state: ReadOnly, begin: bytes = _BEGIN) -> None:
        """Begin a second transaction on the leader, at the isolation level of the local one."""
        level = _isolation(state)
        if level == self._context.facts.isolation:
            await self._context.connections.ask_leader(begin)
        else:
            # MariaDB refuses SET TRANSACTION while an earlier part is open, which `begin` would commit too.
            await self._context.connections.ask_leader(_COMMIT, level_statement(level), begin)
        self._transaction.on_leader_part()

    def _prefer_leader(self, cause: Statement, *, briefly: bool = False) -> None:
        """Have the user's further transactions begin on the leader, so that a retry of this one succeeds."""
        users, user = self._began[0].profile.leader_users, self._context.connections.user_name
        seconds = UNVOUCHED_SECONDS if briefly or self._context.route(cause).asks_names else inf
        users[user] = max(users.get(user, 0.0), monotonic() + seconds)

    async def _take_equal_snapshot(self, state: ReadOnly) -> None:
        """Have the leader take the transaction's snapshot, which it can if nothing was committed since."""
        context, applied = self._context, self._began[1]
        if state.on_leader and state.logs_savepoints:
            raise SnapshotElsewhere  # Another START TRANSACTION would end the leader's savepoints.
        await self._begin_on_leader(state, _BEGIN + b", WITH CONSISTENT SNAPSHOT")
        [[position]] = await context.connections.ask_leader(select("@@GLOBAL.gtid_binlog_pos"))
        if sequence_of((position or b"").decode()) > applied:
            raise SnapshotElsewhere
        self._transaction.on_snapshot(Snapshot.ON_LEADER)

    async def _may_see(self, read: Statement) -> bool:
        """Wait for the local MariaDB to apply what a new read must see, and return whether it has."""
        context, wait = self._context, ReplicaWait(self._context, read)
        while True:
            chosen = context.route(read)
            if chosen.target is Target.LOCAL and await context.freshness.before_replica(read, chosen):
                return True
            if not await wait.tries_again():
                await context.freshness.before_leader(read)
                return False

    async def _move_to_leader(self) -> None:
        """Restart on the leader a transaction that has not read anything locally."""
        await self._context.connections.ask_leader(_BEGIN)
        self._transaction.on_begun(bytes((Command.QUERY,)) + _BEGIN, is_default=False)
        await self._context.connections.end_local_part()

    async def _run_here(
        self,
        reader: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        *,
        may_decline: bool = False,
    ) -> bool:
        context, was_on_leader = self._context, self._transaction.state.on_leader
        known = reader.applied_settings
        restores = statement.kind is not Kind.TRANSACTION or not context.journal.checks_access_on(reader)
        # Only this server has the snapshot. If it is late for a USE that the leader has allowed, it gets that
        # again until it has caught up, and so keeps no outdated privileges.
        is_late = restores and not await context.connections.may_restore_settings(
            reader, context.is_access_local
        )
        try:
            if restores and known != context.journal.last_number:
                await context.connections.bring_up_to_date(reader)
            done = await self._runner.run_on(reader, statement, request, sql, may_decline=may_decline)
        except (ConnectionLost, RemoteProtocolError) as error:
            await context.connections.drop(reader)
            await context.connections.roll_back()
            raise LocalTransactionLost from error
        except ServerError:
            if may_decline:
                return False  # the statement cannot be prepared on the replica
            raise
        finally:
            if is_late:
                context.journal.note_pending(reader, known)
        writer = context.connections.writer
        if was_on_leader and not self._transaction.state.on_leader and writer is not None:
            await context.connections.roll_back_on(writer)
        return done


def _isolation(state: ReadOnly) -> bytes:
    """Return the isolation level of a local transaction, which has one of these two."""
    return READ_COMMITTED if state.snapshot is Snapshot.EACH_READ else REPEATABLE_READ


def _may_read_rows(statement: Statement) -> bool:
    """Return whether a statement may read from the transaction's snapshot, if only in a stored program."""
    if statement.needs_marker and statement.one_result:
        return False  # DDL ends the transaction first.
    if statement.assignments and statement.evaluates and Trait.USES_TABLES not in statement.traits:
        return any(may_call_a_writer(item.tokens) for item in statement.assignments)
    return statement.may_write or (statement.evaluates and Trait.USES_TABLES in statement.traits)
