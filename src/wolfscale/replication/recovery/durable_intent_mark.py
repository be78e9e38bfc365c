"""The intent mark is a DDL-in-progress marker: a non-transactional statement may be running on the primary.

A primary that is killed during DDL can have changes that neither the log nor its binlog shows. So the mark is
written to the node record before such a statement is sent, and a recovery that finds the mark clones.
"""

import trio

from wolfscale.replication.recovery.node_record import RecordStore


class DurableIntentMark:
    """This class counts running non-transactional statements, and keeps the intent mark on disk for them.

    The mark is set before the first statement and stays until the last is settled. Any number of tasks of one
    event loop may use the class.
    """

    def __init__(self, store: RecordStore) -> None:
        self._store = store
        self._active = 0
        self._begun = 0
        self._lock = trio.Lock()

    @property
    def active(self) -> int:
        """Return the number of non-transactional statements that are running."""
        return self._active

    async def begin(self, reason: str) -> None:
        """Make the intent mark durable before a non-transactional statement is sent.

        Each call that returns must be followed by one `end`. A cancelled call must not.

        Args:
            reason: a description of the work for a recovery's report; never the statement's SQL.

        Raises:
            OSError: the mark cannot be written; the statement must not be sent.
        """
        self._active += 1
        self._begun += 1
        try:
            # The lock waits for a `lift` in progress, after which the mark must be set again.
            async with self._lock:
                if not self._store.current.intent:
                    await self._store.update(intent=reason or "a statement that is no plain transaction")
        except BaseException:
            self._active -= 1
            raise

    def end(self) -> None:
        """Record that a statement has ended: its response has arrived, or its session has left the server.

        The mark stays until a settled position covers the statement.
        """
        self._active -= 1

    def liftable(self) -> int | None:
        """Return a ticket for `lift` if the intent mark is set and no statement is running, else None."""
        return self._begun if self._store.current.intent and self._active == 0 else None

    async def lift(self, ticket: int) -> None:
        """Clear the intent mark if no statement has begun since the ticket was issued.

        Call this once every statement that had ended by then is settled.

        Raises:
            OSError: the node record cannot be written.
        """
        async with self._lock:
            if self._begun == ticket and self._active == 0:
                await self._store.update(intent="")
