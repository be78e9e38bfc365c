"""An open transaction that was rolled back with its leader is replayed on the next one.

Whatever finds a transaction certainly rolled back raises `TransactionLost`. `TransactionReplay.recover` then
restores it from its record, and the pending command runs again. The term must have ended: a connection that
was lost while its leader stays may have been killed on purpose, and the log of its term can still grow.
"""

import trio

from wolfscale import logs
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.consequences import Decline, decline_of
from wolfscale.proxy.errors import ControlLost, OutcomeUnknown, ProxyError, TransactionLost
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.replayed_steps import ReplayedSteps, ReplayFailed
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.transaction_record import Transaction, may_log
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.proxy.replay")

MAX_REPLAYS = 3
"""A transaction is replayed on this many leaders at most, since it may be what crashes them."""
REPLAYING = "Replaying the transaction"


class TransactionReplay:
    """This class restores the open transaction of one session on a new leader."""

    def __init__(self, runner: Runner, statistics: Statistics) -> None:
        self._runner = runner
        self._connections = runner.connections
        self._statistics = statistics
        self._is_running = False

    @property
    def is_due(self) -> bool:
        """Return whether the session has locks or ids of an earlier term that it has yet to take again."""
        runner = self._runner
        transaction = runner.record.transaction
        return self._is_running or (
            transaction is not None
            and runner.facts.dies_with_connection
            and transaction.writer.term != runner.views.current.term
            and not transaction.only_reads
        )

    async def catch_up(self) -> bool:
        """Replay the open transaction between two commands if it is lost, and return whether it was replayed.

        If the replay fails, the session's next use of the leader reports the loss.

        Raises:
            ConnectionKilled: another session has killed this one.
        """
        runner, writer = self._runner, self._connections.writer
        transaction = runner.record.transaction
        if transaction is None or transaction.writer is not writer or not runner.facts.dies_with_connection:
            return False
        if writer.term == runner.views.current.term and writer.is_alive():
            return False
        if await self._replay(transaction, commits=False, rolled_back=True):
            return True
        self._connections.writer, runner.facts.in_transaction = writer, True
        return False

    async def recover(self, pending: Statement, error: TransactionLost | OutcomeUnknown) -> None:
        """Restore the transaction that an error has ended, so that the pending statement can run again.

        Raises:
            TransactionLost, OutcomeUnknown: the given error, which the client gets after all.
            ConnectionKilled: another session has killed this one.
        """
        transaction = self._runner.record.transaction
        rolled_back = isinstance(error, TransactionLost)
        if transaction is None or pending.asks:
            raise error
        # The fate of a COMMIT does not matter if there was nothing to commit.
        is_over = transaction.writer.term != self._runner.views.current.term
        if not (rolled_back or (pending.commit and is_over and transaction.only_reads)):
            raise error
        if not await self._replay(transaction, commits=pending.commit, rolled_back=rolled_back):
            raise error

    async def _replay(self, transaction: Transaction, *, commits: bool, rolled_back: bool) -> bool:
        """Replay a transaction, on further leaders if need be, and return whether it has succeeded."""
        runner, connections = self._runner, self._connections
        if runner.journal.lives_on_leader or transaction.writer.tracker.asked_for_file:
            runner.record.discard()
            return False
        if runner.record.running is not None:
            transaction.may_have_logged |= may_log(runner.record.running.statement)
        self._is_running = True
        try:
            with connections.waits.named(REPLAYING):
                while not await self._attempt(transaction, commits=commits, rolled_back=rolled_back):
                    pass
        except (ReplayFailed, ProxyError, ServerError, ControlLost) as error:
            # A server's message may quote the client's data.
            reason = f"error {error.errno}" if isinstance(error, ServerError) else str(error)
            log.info("a transaction is not replayed", reason=reason)
            self._statistics.replays_failed += 1
            runner.record.discard()
            await connections.drop_writer()
            connections.check_alive()
            return False
        finally:
            self._is_running = False
        self._statistics.transactions_replayed += 1
        await runner.user_variable_reads.after_command()
        return True

    async def _attempt(self, transaction: Transaction, *, commits: bool, rolled_back: bool) -> bool:
        """Replay a transaction on the next leader; return False if that leader is lost as well."""
        runner, connections = self._runner, self._connections
        runner.facts.note_transaction(False, None)
        await connections.drop_writer()
        if transaction.replays >= MAX_REPLAYS:
            raise ReplayFailed("it has lost too many leaders")
        transaction.replays += 1
        with connections.waits.interruptible("Waiting for a leader"):
            await self._until_succeeded(transaction.writer.term)
            if transaction.may_have_logged:
                await self._check_nothing_logged(transaction)
        writer = await connections.leader()
        steps = ReplayedSteps(runner, transaction, writer)
        writer.has_changed_rows = transaction.writer.has_changed_rows  # its COMMIT needs a marker here too
        transaction.writer, transaction.gtid_before, transaction.may_have_logged = writer, "", True
        transaction.committed_before = runner.views.progress.committed_sequence
        try:
            await steps.restore_settings()
            if commits and await steps.has_written_nothing():
                runner.record.discard()
                return True
            if not rolled_back:
                raise ReplayFailed("it may have been committed")
            await steps.run()
        except (ConnectionLost, RemoteProtocolError):
            connections.check_alive()
            return False
        except (ReplayFailed, ServerError):
            error = writer.tracker.error
            if error and decline_of(writer, error, runner.views.current, has_writer=True) is Decline.DEMOTED:
                return False
            raise
        runner.facts.in_transaction = True
        return True

    async def _until_succeeded(self, term: int) -> None:
        """Wait until the leader of a later term takes writes."""
        views, limits = self._runner.views, self._runner.limits
        with trio.move_on_after(limits.leader_seconds), views.unless_cut_off():
            # A connection may break before the view shows that its leader is gone.
            with trio.move_on_after(limits.outcome_seconds):
                await views.changes.wait_until(
                    lambda: views.current.term != term or not views.current.writable
                )
            await views.changes.wait_until(lambda: views.current.writable)
        if views.current.term == term or not views.current.writable:
            raise ReplayFailed("no new leader has taken over")

    async def _check_nothing_logged(self, transaction: Transaction) -> None:
        """Check that the log has no non-transactional group of the transaction, which would run twice."""
        groups = await self._connections.backends.node.groups_written(
            term=transaction.writer.term,
            thread_id=transaction.writer.connection_id,
            after=max(transaction.committed_before, sequence_of(transaction.gtid_before)),
            definition=True,
            marked=False,
        )
        if groups is None or groups:
            raise ReplayFailed("it may have changed a non-transactional table or a sequence")


class ReplayingExecutor(Executor):
    """This executor runs a statement again after its transaction was lost and has been replayed."""

    def __init__(self, runner: Runner, replay: TransactionReplay) -> None:
        super().__init__(runner)
        self._replay = replay

    async def execute(self, statement: Statement, request: Request, sql: bytes = b"") -> None:
        """Run a statement and respond to the client; see `Executor.execute`."""
        while True:
            try:
                await super().execute(statement, request, sql)
            except (TransactionLost, OutcomeUnknown) as error:
                await self._replay.recover(statement, error)
            else:
                return
