"""The reads before a transaction's first write run on the local MariaDB, with the leader's results.

The transaction itself is the leader's, so the split can end at any statement, and nothing is replayed. A read
is local if the node's log shows no change of its tables between a *floor*, which both servers show it, and a
*ceiling*, after which neither shows it anything (`cluster.table_changes`).

In REPEATABLE READ the local snapshot is taken just before a round trip to the leader, whose response has the
ceiling. In READ COMMITTED the read lease shows that the log holds every commit. The metadata locks of further
tables are deferred until the leader runs a statement of the transaction, or demands them (`leader_locks`).

MariaDB takes no snapshot for a query that it rejects, or whose condition can never hold. So a first local
read that fails or returns no row is undone with all that the proxy did for it. After a first read on the
leader, none is local until a row has shown that the snapshot is taken.

The relay and the task both take these steps; see `steps`.
"""

from collections.abc import Set
from functools import partial

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import ROLLBACK, BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.steps import FAILURES, Await, Confirm, Run, Steps, take_steps
from wolfscale.proxy.routing import BEFORE_WRITE, LEADER, LOCAL, Route, Wait, why_snapshot_stays
from wolfscale.proxy.rules.statement import Kind, Statement, Trait
from wolfscale.proxy.split.leader_locks import Overtaken, lock_query, snapshot_query, take_deferred_locks
from wolfscale.proxy.state.transaction.local_part import LocalPart, LocalPhase
from wolfscale.proxy.state.transaction.machine import READ_COMMITTED, REPEATABLE_READ, level_statement
from wolfscale.proxy.state.transaction.states import Split

BUSY_NANOSECONDS = 25_000_000
"""A table that has changed this recently will likely change again before a transaction gains from a split."""
WRITERS_BUSY_NANOSECONDS = 250_000_000
"""A transaction that is going to write needs a longer pause: others like it keep changing its tables."""

_WRITES_OR_LOCKS = (Kind.WRITE, Kind.OTHER)
_QUERY = bytes((Command.QUERY,))
_BEGIN = _QUERY + b"START TRANSACTION"
_BEGIN_SNAPSHOT = _BEGIN + b" WITH CONSISTENT SNAPSHOT"
_LOCALLY = Route(LOCAL, BEFORE_WRITE)
_CHANGED = Route(LEADER, "one of its tables has just changed")
_NOT_YET = Route(LEADER, "the transaction has not read locally yet")


class _InDoubt(Exception):
    """The leader must run the rest of the transaction, for the reason that the argument gives."""


class SplitTransactions:
    """This class begins, extends and ends the split transactions of one session."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._context = context = runner.context
        self._demand = context.lock_demand
        self._facts = context.facts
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
            self._connections.waits.check()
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
            split = state.local if isinstance(state, Split) else (yield from self._new_part(read))
            split.on_unread()
            chosen = yield from self._admit(split, read)
        except _InDoubt as doubt:
            yield from self._end()
            return Route(LEADER, str(doubt))
        except FAILURES as error:
            if isinstance(error, ServerError) and isinstance(state := self._transaction.state, Split):
                read.profile.note_first_read(found_rows=False)
                if error.errno == Errno.LOCK_DEADLOCK:
                    state.local.on_deadlock()
            yield from self._end()
            return Route(LEADER, "a server or the node was not ready for a local read")
        if chosen is not _LOCALLY:
            state = self._transaction.state
            if isinstance(state, Split) and state.before is None:
                yield from self._settle(split)
            else:
                yield from self._end()
                if split.phase is LocalPhase.UNOPENED:
                    self._transaction.on_first_read(read, split)
        return chosen

    def before_prepare(self) -> Steps[Route]:
        """Return the route for preparing such a read, which leaves no lock and takes no snapshot."""
        state = self._transaction.state
        if isinstance(state, Split) and state.before is None:
            split = state.local
            if split.is_open and self._redefined(split) <= split.floor:
                return _LOCALLY
            yield from self._settle(split)
        else:
            yield from self._end()
        return _NOT_YET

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
        state.local.profile.note_end_of_reads(writes=writes, local_reads=state.local.reads)

    def _new_part(self, first: Statement) -> Steps[LocalPart]:
        """Return the local part for a transaction's first read, with both connections open."""
        connections, context = self._connections, self._context
        view, reader, writer = context.views.current, connections.reader, connections.writer
        if view.crowded or reader is None or reader.closed or not self._is_ready(writer):
            yield Await(self._connect)
            reader, writer = connections.reader, connections.writer
        assert reader is not None
        assert writer is not None
        shortest, longest = writer.timeouts.limits(in_transaction=True)
        if writer.redefined_sequence is None:
            raise _InDoubt("the leader is of an older release")
        # `Keepalive` leaves an ambiguous timeout to the server.
        if shortest != longest or writer.forbidden_changes or not context.views.current.database_ready:
            raise _InDoubt("the session's timeouts or the local server allow no local reads")
        changes = self._changes
        changes.requests.want()
        if not changes.is_watched:
            yield Await(changes.catch_up)
        return LocalPart(
            reader=reader,
            writer=writer,
            schema=context.journal.schema.decode(errors="replace"),
            profile=first.profile,
            is_repeatable=self._transaction.isolation(self._facts.isolation) == REPEATABLE_READ,
            floor=context.views.progress.applied_sequence,
        )

    def _is_ready(self, writer: BackendConnection | None) -> bool:
        return (
            writer is not None
            and not writer.closed
            and writer.term == self._context.views.current.term
            and writer.applied_settings == self._context.journal.last_number
        )

    async def _connect(self) -> None:
        connections = self._connections
        await connections.bring_up_to_date(await connections.leader())
        if await connections.local(self._context.is_access_local) is None:
            raise ConnectionLost("the local server cannot be reached")

    async def _restore_settings(self, reader: BackendConnection) -> None:
        if not await self._connections.may_restore_settings(reader, self._context.is_access_local):
            raise ConnectionLost("the local server may lack a change of the accounts")
        await self._connections.bring_up_to_date(reader)

    def _admit(self, split: LocalPart, read: Statement) -> Steps[Route]:
        """Decide whether the local server has the leader's rows for a read, and prepare it if so."""
        tables, reader, views = read.reads or frozenset(), split.reader, self._context.views
        if reader.closed or reader is not self._connections.reader or not self._is_ready(split.writer):
            raise _InDoubt("one of the transaction's connections is lost")
        state = self._transaction.state
        is_first = not isinstance(state, Split) or state.before is not None
        if not tables:
            return _LOCALLY if split.is_open and not is_first else _NOT_YET
        if not split.is_repeatable:
            self._changes.requests.want()
        unproven = tables - split.same
        if not (yield from self._are_same(split, unproven)):
            return _CHANGED
        if split.is_repeatable and (reason := why_snapshot_stays(read, state)):
            return Route(LEADER, reason)
        if not (split.is_repeatable and split.is_open):
            yield from self._open(split)
            yield from self._find_ceiling(split, tables)
        if split.is_repeatable and (changes := self._changes).examined < split.ceiling:
            yield Await(partial(changes.catch_up, split.ceiling))
        if not (yield from self._are_same(split, unproven)):
            return _CHANGED
        if new := tables - split.locked - split.deferred:
            # A standalone proxy hears of DDL too late for the check in `Exchange.feed`.
            locks_first = views.current.elsewhere or views.current.locks_first
            if locks_first or not self._demand.allows_deferring(split.demand):
                yield Run(split.writer, (lock_query(new),))
                split.on_locked(new)
            else:
                split.on_deferred(new)
        if unproven and self._redefined(split) > split.ceiling:
            split.on_unread()
            raise _InDoubt("DDL has run since the transaction's snapshot")
        split.on_admitted(tables)
        return _LOCALLY

    def _are_same(self, split: LocalPart, tables: Set[TableName]) -> Steps[bool]:
        """Return whether the published changes show none of these tables after the floor."""
        changes, floor = self._changes, self._floor(split)
        if not tables:
            return True
        if changes.is_behind and not split.is_open:
            raise _InDoubt("this node's log is behind the leader's")
        if changes.barrier > floor:
            raise _InDoubt("DDL has just run, or an XA transaction has ended")
        names = [split.qualified(table) for table in tables]
        found = [changes.slots_of(name) for name in names]
        if None in found:
            yield Await(partial(changes.learn, names))
            found = [changes.slots_of(name) for name in names]
        # A view may call a function that writes.
        if not all(found):
            raise _InDoubt("it reads a view, or a table that is not an ordinary InnoDB table")
        sources = [slot for slots in found for slot in slots or ()]
        if not split.is_open:
            pause = WRITERS_BUSY_NANOSECONDS if split.profile.expects_write else BUSY_NANOSECONDS
            if changes.are_busy(sources, pause):
                return False
        if is_changed := changes.changed_after(sources, floor):
            # A replica that is fed in batches would keep the floor too low for the next transactions too.
            self._context.views.follow_server()
        return not is_changed

    def _redefined(self, split: LocalPart) -> int:
        """Return the newest `Progress.redefined` that the leader or this node has told."""
        return max(split.writer.redefined_sequence or 0, self._context.views.progress.redefined)

    def _floor(self, split: LocalPart) -> int:
        return split.floor if split.is_repeatable else self._context.views.progress.applied_sequence

    def _open(self, split: LocalPart) -> Steps[None]:
        """Begin the local transaction, unless it has begun."""
        reader, transaction = split.reader, self._transaction
        if split.is_open:
            return
        if split.phase is LocalPhase.CLOSED:
            raise _InDoubt("the local transaction has ended")
        if reader.applied_settings != self._context.journal.last_number:
            yield Await(partial(self._restore_settings, reader))
        if not isinstance(transaction.state, Split):
            transaction.on_split(split)
        self._context.statistics.split_transactions += 1
        split.on_opening()
        level = level_statement(REPEATABLE_READ if split.is_repeatable else READ_COMMITTED)
        # The status of each local response tells the client whether its transaction is read-only.
        mode = b"READ ONLY" if transaction.forbids_writes else b"READ WRITE"
        characteristics = b"%b%b, %b" % (_QUERY, level, mode)
        yield Run(reader, (characteristics, _BEGIN_SNAPSHOT if split.is_repeatable else _BEGIN))

    def _find_ceiling(self, split: LocalPart, tables: frozenset[TableName]) -> Steps[None]:
        """Find out which commits a read may see, and have the leader take its snapshot if it needs one."""
        writer, views = split.writer, self._context.views
        demand, known = self._demand.number, views.progress.committed_sequence
        if split.is_repeatable:
            yield Run(writer, (lock_query(tables) if split.has_snapshot else snapshot_query(tables),))
            split.on_locked(tables, proves_snapshot=True)
        else:
            yield from self._receive_commits()
            known = views.progress.committed_sequence
        if writer.term != views.current.term or not writer.committed_sequence:
            raise _InDoubt("the leader has changed")
        # This node may know of more commits than a leader that is deposed, or whose own disk is slow.
        split.on_ceiling(max(writer.committed_sequence, known), demand=demand)
        self._context.consistency.on_position(split.ceiling)

    def _receive_commits(self) -> Steps[None]:
        """Make sure that the published changes include all that is committed now."""
        view, lease = self._context.views.current, self._context.views.lease
        if lease is None or not view.confirms_reads:
            raise _InDoubt("no leader confirms this node's reads")
        if self._context.consistency.now is Level.STRONG or not lease.holds(view.term):
            yield Confirm(lease, view.term)
        if not lease.tables.is_scanned:
            yield Await(lease.tables.catch_up)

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
        except (ConnectionLost, RemoteProtocolError):
            self._context.statistics.local_failures += 1
            reader.closed = True
        except ServerError:
            pass  # The statement cannot be prepared on the replica.
        await take_steps(self._end())
        self._connections.waits.check()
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

    @property
    def _changes(self) -> TableChanges:
        node = self._connections.backends.reading_node
        if node is None:
            raise _InDoubt("the node that serves the session's reads is lost")
        return node.tables


def _is_neutral(statement: Statement) -> bool:
    """Return whether a statement changes neither rows nor settings and reads no table, like GET_LOCK()."""
    is_query = statement.evaluates and not (statement.may_write or statement.assignments)
    return statement.kind is Kind.DIAGNOSTICS or (is_query and Trait.USES_TABLES not in statement.traits)


async def _refuse() -> None:
    raise Overtaken
