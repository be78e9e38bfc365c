"""A worker remembers which procedures the leader's node has found stateless (`rules.procedures`).

What it knows holds for one term and one version of the definitions (`Progress.definitions_version`). The
node is asked in the background, so no statement waits for it.
"""

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.errors import ControlLost

MAX_PROCEDURES = 1 << 14
PAUSE_FACTOR = 9
"""After each response the worker pauses this many times as long as it took, since DDL may be frequent."""
RETRY_SECONDS = 1.0


class StatelessProcedures:
    """This object holds one worker's knowledge of procedures, which all its sessions share."""

    def __init__(self, node: NodeCalls) -> None:
        self._node = node
        self._as_of = (0, 0)
        """These are the newest term and version of the definitions that any session has seen."""
        self._is_stateless: dict[TableName, bool] = {}
        self._wanted: dict[TableName, None] = {}
        self._changes = Changes()

    def version_for(self, procedure: TableName, term: int, version: int) -> int:
        """Return the version of a term's definitions in which a procedure is stateless; 0 if none is known.

        Args:
            procedure: the procedure, with its schema.
            term: the term of the caller's connection.
            version: the newest version that the caller has seen.
        """
        if (term, version) > self._as_of or len(self._is_stateless) >= MAX_PROCEDURES:
            self._as_of, self._is_stateless = max(self._as_of, (term, version)), {}
        if term != self._as_of[0]:
            return 0
        is_stateless = self._is_stateless.get(procedure)
        if is_stateless is None and len(self._wanted) < MAX_PROCEDURES:
            self._wanted[procedure] = None
            self._changes.notify()
        return self._as_of[1] if is_stateless else 0

    async def run(self) -> None:
        """Ask about the procedures that sessions have called, one at a time, until cancelled."""
        while True:
            await self._changes.wait_until(lambda: bool(self._wanted))
            # If the version changes meanwhile, the response goes into a dictionary that is no longer used.
            procedure, known, began = next(iter(self._wanted)), self._is_stateless, trio.current_time()
            try:
                response = await self._node.is_stateless(term=self._as_of[0], procedure=procedure)
                known[procedure], pause = response, PAUSE_FACTOR * (trio.current_time() - began)
            except ControlLost:
                pause = RETRY_SECONDS
            del self._wanted[procedure]
            await trio.sleep(pause)
