"""The DDL-in-progress marker says that a non-transactional statement may be running on the primary.

A primary that is killed during DDL can have changes that neither the log nor its binlog shows. So the mark is
written to the node record before such a statement is sent, with the tables that the statement names. A
recovery that finds the mark compares these with the next leader's.
"""

import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.recovery.node_record import DdlMarkerScope, RecordStore
from wolfscale.replication.recovery.scope import Scope


@dataclass(eq=False, slots=True, kw_only=True)
class MarkedStatement:
    """The marker covers such a statement until the statement is checkpointed.

    Attributes:
        session: the connection id of the statement's session.
        tables: the tables whose rows the statement may change; None if its text does not show them.
        began: the Unix time before the statement was sent.
        running: whether the statement may still be running.
    """

    session: int
    tables: Collection[TableName] | None
    began: float
    running: bool = True


class DurableDdlMarker:
    """This class tracks running non-transactional statements, and keeps the DDL marker on disk for them.

    The mark is set before the first statement and stays until the last is checkpointed. Any number of tasks
    of one event loop may use the class.
    """

    def __init__(self, store: RecordStore) -> None:
        self._store = store
        self._statements: list[MarkedStatement] = []
        self._lock = trio.Lock()

    def quiet_until(self) -> float:
        """Return the Unix time before which no statement that is still running can have changed anything."""
        return min([time.time(), *(statement.began for statement in self._statements if statement.running)])

    async def begin(
        self, reason: str, *, session: int = 0, tables: Collection[TableName] | None = ()
    ) -> None:
        """Make the DDL marker durable before a non-transactional statement is sent.

        Each call that returns must be followed by one `end`. A cancelled call must not.

        Args:
            reason: a description of the work for a recovery's report; never the statement's SQL.
            session: the connection id of the statement's session.
            tables: the tables whose rows the statement may change; None if its text does not show them.

        Raises:
            OSError: the mark cannot be written; the statement must not be sent.
        """
        statement = MarkedStatement(session=session, tables=tables, began=time.time())
        self._statements.append(statement)
        try:
            # The lock waits for a `lift` in progress, after which the mark must be set again.
            async with self._lock:
                await self._write(reason or "DDL or another non-transactional statement")
        except BaseException:
            self._statements.remove(statement)
            raise

    def end(self, session: int = 0) -> None:
        """Record that a statement has ended: its response has arrived, or its session has left the server.

        The mark stays until a checkpointed position covers the statement.
        """
        for statement in self._statements:
            if statement.running and statement.session == session:
                statement.running = False
                return

    def liftable(self) -> Sequence[MarkedStatement] | None:
        """Return the statements that have ended, as a ticket for `lift`; None if it would change nothing."""
        ended = [statement for statement in self._statements if not statement.running]
        return ended if ended or (self._store.current.intent and not self._statements) else None

    async def lift(self, ticket: Sequence[MarkedStatement]) -> None:
        """Take statements out of the DDL marker, and clear it if none is left; they must be checkpointed.

        Raises:
            OSError: the node record cannot be written.
        """
        async with self._lock:
            checkpointed = set(ticket)
            self._statements = [statement for statement in self._statements if statement not in checkpointed]
            if self._statements:
                await self._write("DDL or another non-transactional statement")
            else:
                await self._store.update(intent="", intent_scope=None)

    async def _write(self, reason: str) -> None:
        """Write the mark for the present statements, unless the node record has it already."""
        known = [statement.tables for statement in self._statements if statement.tables is not None]
        named = Scope.of((table for tables in known for table in tables), definitions=bool(known))
        scope = DdlMarkerScope(named=named, opaque=len(known) < len(self._statements))
        record = self._store.current
        if not record.intent or record.intent_scope != scope:
            await self._store.update(intent=record.intent or reason, intent_scope=scope)
