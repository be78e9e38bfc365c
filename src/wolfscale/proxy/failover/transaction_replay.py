"""An open transaction that was rolled back with its leader is replayed on the next one.

Whatever finds a transaction certainly rolled back raises `TransactionLost`. `TransactionReplay.recover` then
restores it from its record, and the pending command runs again. The term must have ended: a connection that
was lost while its leader stays may have been killed on purpose, and the log of its term can still grow.

Equal responses do not show that no other session had a row lock in between. So a transaction that may have
held one goes on only if the leader confirms that it has admitted no other since (DESIGN.md, "The barrier").
"""

import trio

from wolfscale.common import logs
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.consequences import Decline, decline_of
from wolfscale.proxy.errors import ControlLost, OutcomeUnknown, ProxyError, TransactionLost
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.failover.replay_inquiry import ReplayFailed
from wolfscale.proxy.failover.replayed_steps import ReplayedSteps
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.set_statement import CHARACTERISTICS, Scope
from wolfscale.proxy.state.transaction.machine import SERIALIZABLE
from wolfscale.proxy.state.transaction.record import Record
from wolfscale.proxy.state.transaction.states import Lost, Replaying

log = logs.logger("wolfscale.proxy.replay")

MAX_REPLAYS = 3
"""A transaction is replayed on this many leaders at most."""
REPLAYING = "Replaying the transaction"
TOO_LATE = "other sessions may have had its row locks meanwhile"


class TransactionReplay:
    """This class restores the open transaction of one session on a new leader."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._connections = context.connections
        self._statistics = context.statistics
        self._transaction = context.facts.transaction

    @property
    def is_due(self) -> bool:
        """Return whether the session has locks or ids of an earlier term that it has yet to take again."""
        state, record = self._transaction.state, self._transaction.record
        return isinstance(state, Replaying) or (
            record is not None
            and state.dies_with_connection
            and record.writer.term != self._context.views.current.term
            and self._may_hold_locks(record)
        )

    def _may_hold_locks(self, record: Record) -> bool:
        """Return whether a transaction may have locked rows, as any read does in SERIALIZABLE."""
        if not record.steps:
            return False
        if (
            not record.only_reads
            or self._transaction.isolation(self._context.facts.isolation) == SERIALIZABLE
        ):
            return True
        # A view may call a function. And the session's level may have changed since the transaction began.
        return any(
            step.statement.may_write
            or any(
                item.scope is Scope.TRANSACTION or item.name in CHARACTERISTICS
                for item in step.statement.assignments
            )
            for step in record.steps
        )

    async def catch_up(self) -> bool:
        """Replay the open transaction between two commands if it is lost, and return whether it was replayed.

        If the replay fails, the session's next use of the leader reports the loss.

        Raises:
            ConnectionKilled: another session has killed this one.
        """
        record = self._transaction.record
        if record is None or not self._transaction.state.dies_with_connection:
            return False
        if record.writer.term == self._context.views.current.term and record.writer.is_alive():
            return False
        await self._connections.lose_transaction()
        return await self._replay(record, commits=False, rolled_back=True)

    async def recover(self, pending: Statement, error: TransactionLost | OutcomeUnknown) -> None:
        """Restore the transaction that an error has ended, so that the pending statement can run again.

        Raises:
            TransactionLost, OutcomeUnknown: the given error, which the client gets after all.
            ConnectionKilled: another session has killed this one.
        """
        record = self._transaction.record
        rolled_back = isinstance(error, TransactionLost)
        if record is None or pending.asks or not isinstance(self._transaction.state, Lost):
            raise error
        # The fate of a COMMIT does not matter if there was nothing to commit.
        is_over = record.writer.term != self._context.views.current.term
        if not (rolled_back or (pending.commit and is_over and record.only_reads)):
            raise error
        if not await self._replay(record, commits=pending.commit, rolled_back=rolled_back):
            raise error
        self._context.user_variable_reads.before_retry(pending)

    async def _replay(self, record: Record, *, commits: bool, rolled_back: bool) -> bool:
        """Replay a transaction, on further leaders if need be, and return whether it has succeeded."""
        context, connections = self._context, self._connections
        if context.journal.lives_on_leader or record.writer.tracker.asked_for_file:
            self._transaction.on_unrecorded()
            return False
        locked_in = record.writer.term if self._may_hold_locks(record) else None
        self._transaction.on_replaying()
        try:
            with connections.waits.named(REPLAYING):
                while not await self._attempt(record, locked_in, commits=commits, rolled_back=rolled_back):
                    pass
        except (ReplayFailed, ProxyError, ServerError, ControlLost) as error:
            # A server's message may quote the client's data.
            reason = f"error {error.errno}" if isinstance(error, ServerError) else str(error)
            log.info("an open transaction could not be replayed on the new leader", reason=reason)
            self._statistics.replays_failed += 1
            self._transaction.on_unrecorded()
            await connections.lose_transaction()
            connections.check_alive()
            return False
        self._statistics.transactions_replayed += 1
        await context.user_variable_reads.after_command()
        return True

    async def _attempt(
        self, record: Record, locked_in: int | None, *, commits: bool, rolled_back: bool
    ) -> bool:
        """Replay a transaction on the next leader; return False if that leader is lost as well.

        `locked_in` is the last term in which the transaction had its row locks, or None if it has none.
        """
        context, connections = self._context, self._connections
        await connections.drop_writer()
        if record.replays >= MAX_REPLAYS:
            raise ReplayFailed("it has lost too many leaders")
        record.on_replay()
        with connections.waits.interruptible("Waiting for a leader"):
            await self._until_succeeded(record.writer.term)
            if record.may_have_logged:
                await self._check_nothing_logged(record)
        writer = await connections.leader()
        steps = ReplayedSteps(context, record, writer)
        record.on_moved(writer, context.views.progress.committed_sequence)
        try:
            await steps.restore_settings()
            if commits and await steps.has_written_nothing():
                await self._confirm(writer.term, locked_in)
                await connections.drop_writer()  # it has only the variables that a replay may use
                self._transaction.reset()
                return True
            if not rolled_back:
                raise ReplayFailed("it may have been committed")
            # A replay that is too late may wait long for a lock, and would fail anyway.
            with context.views.changes.move_on_when(
                lambda: locked_in is not None and self._has_opened(writer.term)
            ) as scope:
                await steps.run()
            if scope.cancelled_caught:
                raise ReplayFailed(TOO_LATE)
        except ConnectionLost, RemoteProtocolError:
            connections.check_alive()
            return False
        except ReplayFailed, ServerError:
            writer, error = record.writer, record.writer.tracker.error
            if error and decline_of(writer, error, context.views.current, has_writer=True) is Decline.DEMOTED:
                return False
            raise
        await self._confirm(record.writer.term, locked_in)
        self._transaction.on_replayed()
        return True

    def _has_opened(self, term: int) -> bool:
        view = self._context.views.current
        return view.term == term and not view.replaying

    async def _confirm(self, term: int, locked_in: int | None) -> None:
        """Check with the leader, since the view may be late, that nobody else has had the row locks."""
        node = self._connections.backends.node
        # 0.7.0: such a leader has no barrier, so the call fails, and the replay with it.
        if locked_in is not None and not await node.confirm_replay(term=term, former_term=locked_in):
            raise ReplayFailed(TOO_LATE)

    async def _until_succeeded(self, term: int) -> None:
        """Wait until the leader of a later term takes writes."""
        views, limits = self._context.views, self._context.limits
        with trio.move_on_after(limits.leader_seconds), views.unless_cut_off():
            # A connection may break before the view shows that its leader is gone.
            with trio.move_on_after(limits.outcome_seconds):
                await views.changes.wait_until(
                    lambda: views.current.term != term or not views.current.writable
                )
            await views.changes.wait_until(lambda: views.current.writable)
        if views.current.term == term or not views.current.writable:
            raise ReplayFailed("no new leader has taken over")

    async def _check_nothing_logged(self, record: Record) -> None:
        """Check that the log has no non-transactional group of the transaction, which would run twice."""
        if b"pseudo_thread_id" in record.writer.variables:
            raise ReplayFailed("the log has another id for its connection (pseudo_thread_id)")
        groups = await self._connections.backends.node.groups_written(
            term=record.writer.term,
            thread_id=record.writer.connection_id,
            after=max(record.committed_before, sequence_of(record.gtid_before)),
            definition=True,
            marked=False,
        )
        if groups is None or groups:
            raise ReplayFailed("it may have changed a non-transactional table or a sequence")
