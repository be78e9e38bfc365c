"""START TRANSACTION READ ONLY runs on the local MariaDB where possible.

The transaction begins locally whenever a read could run there, with or without autocommit: the session has no
state that only the leader has, and the server has applied what the session must see. The transaction's reads
then use one snapshot of that server. MariaDB takes the snapshot at the first read, not at the start, so the
first read waits for the replica like a read outside a transaction. In READ COMMITTED every read waits.

DML is refused with MariaDB's own error (1792). A statement that a replica cannot run (user variables, stored
functions, SHOW PROCESSLIST) runs on the leader, in a second read-only transaction that begins on demand, so
that MariaDB refuses any write that the proxy does not see. Such a statement reads data that is at least as
new as the local snapshot. A statement that ends a transaction in MariaDB, such as CREATE TABLE, ends both.

A transaction holds metadata locks on the tables that it has read, which block replicated DDL. So the reaper
(`session.reaper`) rolls back a transaction that blocks the replica, and the client is asked to retry.
"""

from wolfscale.mysql.constants import Command, Status
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.routing import Target
from wolfscale.proxy.rules.statement import Kind, Statement, leaves_next_transaction
from wolfscale.proxy.state.facts import REPEATABLE_READ, Snapshot
from wolfscale.proxy.state.settings_journal import belongs_to_leader

_IN_TRANS = int(Status.IN_TRANS)
_BEGIN = b"START TRANSACTION READ ONLY"
_COMMIT = bytes((Command.QUERY,)) + b"COMMIT"


class LocalTransactionLost(ProxyError):
    """A read-only transaction was rolled back, because the local MariaDB was lost or had to apply DDL."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "This read-only transaction was rolled back, since the MariaDB that it ran on is gone or had to "
            "apply a change of a table that it had read: try it again",
        )


class LocalTransactions:
    """This class runs the read-only transactions of one session on the local MariaDB."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    async def begin(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Begin a local read-only transaction and respond; return False if it must run on the leader.

        Raises: see `Executor.execute`.
        """
        runner = self._runner
        if not await runner.run_locally(statement, request, sql):
            return False
        reader, facts = runner.connections.reader, runner.facts
        facts.local_transaction = reader is not None and bool(reader.tracker.status & _IN_TRANS)
        if facts.isolation != REPEATABLE_READ:
            facts.snapshot = Snapshot.EACH_READ
        else:
            facts.snapshot = Snapshot.TAKEN if b"SNAPSHOT" in sql.upper() else Snapshot.NEXT_READ
        return True

    async def run(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a statement in the open local transaction and respond to the client.

        Return False if the local transaction ended before the statement, which the caller must then run.

        Raises: see `Executor.execute`.
        """
        runner = self._runner
        reader = runner.connections.reader
        if reader is None or reader.closed:
            await self.end()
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
        if kind is Kind.TRANSACTION:
            return await self._run_control(reader, statement, request, sql)
        if kind is Kind.DIAGNOSTICS and runner.earlier.who_knows(statement.asks) is reader:
            await self._run_here(reader, statement, request, sql)
            return True
        if kind is Kind.SETTINGS and not belongs_to_leader(statement.assignments):
            await self._run_here(reader, statement, request, sql)
            return True
        if kind is Kind.READ and runner.route(statement).target is not Target.LEADER:
            # A query without a table, such as SELECT 1, takes no snapshot.
            sees = runner.facts.snapshot is not Snapshot.TAKEN and not leaves_next_transaction(statement, sql)
            if sees and not await self._may_see(statement):
                if runner.facts.snapshot is Snapshot.NEXT_READ:
                    await self._move_to_leader()
                    return False
            elif await self._run_here(reader, statement, request, sql, may_decline=True):
                if sees and runner.facts.snapshot is Snapshot.NEXT_READ and reader.tracker.error is None:
                    runner.facts.snapshot = Snapshot.TAKEN
                return True
        await self._run_beside(statement, request, sql)
        return True

    async def _may_see(self, read: Statement) -> bool:
        """Wait for the local MariaDB to apply what a new read must see, and return whether it has."""
        runner = self._runner
        if runner.route(read).confirms:
            await runner.freshness.confirm()
        chosen = runner.route(read)
        return chosen.target is Target.LOCAL and await runner.freshness.wait(chosen.wait)

    async def _move_to_leader(self) -> None:
        """Restart on the leader a transaction that has not read anything locally."""
        await self.end()
        await self._runner.ask_leader(_BEGIN)
        self._runner.facts.note_transaction(True, bytes((Command.QUERY,)) + _BEGIN)

    async def end(self) -> None:
        """End the read-only transaction on both servers, as far as they are still connected."""
        runner, facts = self._runner, self._runner.facts
        connections = runner.connections
        open_on = [connections.reader] if facts.local_transaction else []
        if facts.in_transaction:
            open_on.append(connections.writer)
        facts.local_transaction = False
        facts.note_transaction(False, None)
        for connection in open_on:
            if connection is None or connection.closed:
                continue
            try:
                await connection.run((_COMMIT,))
            except (ConnectionLost, ServerError):
                await connections.drop(connection)

    async def _run_control(
        self, reader: BackendConnection, statement: Statement, request: Request, sql: bytes
    ) -> bool:
        if statement.begins:
            await self.end()
            return False
        await self._run_here(reader, statement, request, sql)
        facts = self._runner.facts
        if facts.snapshot is Snapshot.TAKEN and b"CHAIN" in sql.upper():
            facts.snapshot = Snapshot.NEXT_READ
        return True

    async def _run_here(
        self,
        reader: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        *,
        may_decline: bool = False,
    ) -> bool:
        runner = self._runner
        try:
            if reader.applied_settings != runner.journal.last_number:
                await runner.connections.bring_up_to_date(reader)
            done = await runner.run_on(reader, statement, request, sql, may_decline=may_decline)
        except (ConnectionLost, RemoteProtocolError) as error:
            await runner.connections.drop(reader)
            await self.end()
            raise LocalTransactionLost from error
        except ServerError:
            if may_decline:
                return False  # the statement cannot be prepared on the replica
            raise
        if done and not reader.tracker.status & _IN_TRANS:
            runner.facts.local_transaction = False
            await self.end()
        return done

    async def _run_beside(self, statement: Statement, request: Request, sql: bytes) -> None:
        """Run a statement on the leader, in a second read-only transaction that accompanies the local one."""
        runner, facts = self._runner, self._runner.facts
        if not facts.in_transaction:
            await runner.ask_leader(_BEGIN)
            facts.note_transaction(True, None)
        try:
            await runner.run_on_leader(statement, request, sql)
        finally:
            # The statement has ended the leader's transaction (LOCK TABLES), or the leader was lost.
            if not facts.in_transaction:
                await self.end()
