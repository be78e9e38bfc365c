"""The reads before a transaction's first write run on the local MariaDB, with the leader's results.

The transaction itself is the leader's, so the split can end at any statement, and nothing is replayed.
`admission` decides which reads are local, and this module hands all other statements to the leader.

MariaDB takes no snapshot for a query that it rejects, or whose condition can never hold. So a first local
read that fails or returns no row is undone with all that the proxy did for it. After a first read on the
leader, none is local until a row has shown that the snapshot is taken.

The relay and the task both take these steps; see `steps`.
"""

from functools import partial

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import ROLLBACK
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.steps import FAILURES, Await, Run, Steps, take_steps
from wolfscale.proxy.routing import LEADER, LOCAL, Route, Wait
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.split.admission import LOCALLY, NOT_YET, Admission, InDoubt
from wolfscale.proxy.split.leader_locks import Overtaken, take_deferred_locks
from wolfscale.proxy.state.transaction.local_part import LocalPart
from wolfscale.proxy.state.transaction.states import Split

_WRITES_OR_LOCKS = (Kind.WRITE, Kind.OTHER)


class SplitTransactions:
    """This class begins, extends and ends the split transactions of one session."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._context = context = runner.context
        self._admission = Admission(context)
        self._transaction = context.facts.transaction
        self._connections = context.connections

    async def run(self, statement: Statement, request: Request, sql: bytes, chosen: Route) -> bool:
        """Run a read that may be local, and respond; return False if the caller must run the statement.

        Args:
            statement: the read that may begin a split, or any statement during one.
            request: the command to send.
            sql: the statement's SQL.
            chosen: the statement's route.

        Raises: see `Executor.execute`.
        """
        context = self._context
        if chosen.wait is Wait.SPLIT_END:
            await take_steps(self.before_leader(statement, request.command))
            return False
        try:
            context.meter.route = await take_steps(self.before_read(statement))
            self._connections.waits.check()  # A first read that is not sent must leave no split.
            is_done = context.meter.route.target is LOCAL and await self._read(statement, request, sql)
        except ProxyError:
            await take_steps(self._end())
            raise
        if not is_done:
            await self._runner.run_on_leader(statement, request, sql)
        return True

    def before_read(self, read: Statement) -> Steps[Route]:
        """Prepare the server that must run a read-only query whose tables are known, and return its route."""
        try:
            state = self._transaction.state
            split = state.local if isinstance(state, Split) else (yield from self._admission.new_part(read))
            split.on_unread()
            chosen = yield from self._admission.admit(split, read)
        except InDoubt as doubt:
            yield from self._end()
            return Route(LEADER, str(doubt))
        except FAILURES as error:
            if isinstance(error, ServerError) and isinstance(state := self._transaction.state, Split):
                read.profile.note_first_read(found_rows=False)
                if error.errno == Errno.LOCK_DEADLOCK:
                    state.local.on_deadlock()
            yield from self._end()
            return Route(LEADER, "a server or the node was not ready for a local read")
        if chosen is not LOCALLY:
            state = self._transaction.state
            if isinstance(state, Split) and state.before is None:
                yield from self._settle(split)
            else:
                yield from self._end()
                split.on_restart(self._context.views.progress.applied_sequence)
                self._transaction.on_first_read(read, split)
        return chosen

    def before_prepare(self) -> Steps[Route]:
        """Return the route for preparing such a read, which leaves no lock and takes no snapshot."""
        state = self._transaction.state
        if isinstance(state, Split) and state.before is None:
            split = state.local
            if split.is_open and self._admission.redefined(split) <= split.floor:
                return LOCALLY
            yield from self._settle(split)
        else:
            yield from self._end()
        return NOT_YET

    def before_leader(self, statement: Statement, command: int) -> Steps[None]:
        """Prepare the leader for any other statement of a split transaction."""
        state = self._transaction.state
        assert isinstance(state, Split)
        if state.before is None and (command == Command.STMT_PREPARE or _is_neutral(statement)):
            yield from self._settle(state.local)
            return
        if state.before is None and (statement.commit or statement.rollback):
            # The deferred locks end with the transaction, and stay if this statement fails.
            yield from self._close(state.local)
        else:
            yield from self._end()
        writes = statement.kind in _WRITES_OR_LOCKS
        state.local.profile.note_end_of_reads(writes=writes, reads=state.local.reads)

    async def _read(self, read: Statement, request: Request, sql: bytes) -> bool:
        """Run an admitted read locally and respond; return False after ending the split instead."""
        state = self._transaction.state
        assert isinstance(state, Split)
        reader = state.local.reader
        try:
            if await self._runner.run_on(reader, read, request, sql, may_decline=True):
                return True
            if state.before is not None and reader.tracker.error is None:
                read.profile.note_first_read(found_rows=False)
        except ConnectionLost, RemoteProtocolError:
            self._context.statistics.local_failures += 1
            reader.closed = True
        except ServerError:
            pass  # The statement cannot be prepared on the replica.
        await take_steps(self._end())
        return False

    def _settle(self, split: LocalPart) -> Steps[None]:
        """Take the deferred locks, so that the leader can run a statement as if it had run all earlier ones.

        Raises:
            Overtaken: it cannot.
        """
        split.on_unread()
        yield from take_deferred_locks(split, self._connections.backends)
        if split.is_overtaken:
            yield Await(_refuse)

    def _close(self, split: LocalPart) -> Steps[None]:
        """End the local transaction, if it is open."""
        if not split.is_open:
            return
        try:
            if not split.reader.closed:
                yield Run(split.reader, (ROLLBACK,))
        except FAILURES:
            split.reader.closed = True
        if split.reader.closed:
            yield Await(partial(self._connections.drop, split.reader))
        split.on_closed()

    def _end(self) -> Steps[None]:
        """Leave the rest of the transaction to the leader, or undo a split in which nothing was read."""
        state = self._transaction.state
        if not isinstance(state, Split):
            return
        split = state.local
        yield from self._close(split)
        if state.before is None:
            yield from self._settle(split)
        self._transaction.on_split_ended()
        if state.before is not None and not split.writer.closed:
            try:
                yield Run(split.writer, (ROLLBACK, *self._transaction.opening))
            except FAILURES:
                self._connections.mark_broken()


def _is_neutral(statement: Statement) -> bool:
    """Return whether a statement changes neither rows nor settings and reads no table, like GET_LOCK()."""
    is_query = statement.evaluates and not (statement.may_write or statement.assignments)
    return statement.kind is Kind.DIAGNOSTICS or (is_query and Trait.USES_TABLES not in statement.traits)


async def _refuse() -> None:
    raise Overtaken
