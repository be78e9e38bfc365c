"""START TRANSACTION READ ONLY on the MariaDB beside the node.

It begins there when a read could run there, with or without autocommit: the session has nothing that only the
leader has, and the server has applied what the session must see. From then on the reads of the transaction
are that server's, of one snapshot. MariaDB takes that at the first read, not at the beginning, so that one
waits as a read outside of a transaction does; in READ COMMITTED each read does.

A change of rows is refused as MariaDB refuses it (1792). What is no plain read (user variables, stored
functions, SHOW PROCESSLIST) runs on the leader, in a transaction that is begun there when it is first needed
and only reads as well, so that MariaDB refuses whatever such a statement does that the proxy does not see.
What it reads is at least as new as what the local reads saw. What ends a transaction in MariaDB, as CREATE
TABLE does, ends both.

A transaction keeps the tables that it has read from being redefined, here by the log that is applied. So one
that stands in the way of that is rolled back (`Listener`), and its client told to begin again.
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
    """The local MariaDB went away in the middle, or the transaction stood in its way: run it again."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "This read-only transaction was rolled back, since the MariaDB that it ran on is gone or had to "
            "apply a change of a table that it had read: try it again",
        )


class LocalTransactions:
    """The read-only transactions of one session."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    async def begin(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Begin one, answering the client; false when it has to be the leader's.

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
        """Run a statement inside the open one, answering the client; false when that is over before it.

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
            # SELECT 1 and the like see no table, and so take no snapshot.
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
        """Whether the local MariaDB has applied what a read that begins now must see."""
        runner = self._runner
        if runner.route(read).confirms:
            await runner.freshness.confirm()
        chosen = runner.route(read)
        return chosen.target is Target.LOCAL and await runner.freshness.wait(chosen.wait)

    async def _move_to_leader(self) -> None:
        """Begin anew on the leader what has not read anything here."""
        await self.end()
        await self._runner.ask_leader(_BEGIN)
        self._runner.facts.note_transaction(True, bytes((Command.QUERY,)) + _BEGIN)

    async def end(self) -> None:
        """End it on both servers, as far as they are there; nothing was changed in it."""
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
                return False  # it does not prepare here
            raise
        if done and not reader.tracker.status & _IN_TRANS:
            runner.facts.local_transaction = False
            await self.end()
        return done

    async def _run_beside(self, statement: Statement, request: Request, sql: bytes) -> None:
        """Run it on the leader, in a transaction there that only reads as well."""
        runner, facts = self._runner, self._runner.facts
        if not facts.in_transaction:
            await runner.ask_leader(_BEGIN)
            facts.note_transaction(True, None)
        try:
            await runner.run_on_leader(statement, request, sql)
        finally:
            # It has ended the transaction there (LOCK TABLES), or the leader was lost with it.
            if not facts.in_transaction:
                await self.end()
