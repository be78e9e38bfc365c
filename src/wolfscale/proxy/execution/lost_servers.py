"""A session counts the servers that are lost under its statement, and sends it to no third one."""

from contextlib import suppress

import trio

from wolfscale.common import logs
from wolfscale.common.reports.deadly_statements import DEADLY, MAX_LOST_SERVERS, DeadlyStatement
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import ControlLost, NotRetried, ProxyError, TransactionLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.digest_text import DigestText

log = logs.logger("wolfscale.proxy.execution")

REPORT_SECONDS = 1.0
_NO_DIGEST = DigestText.of("(a command without SQL)")


class LostServers:
    """This object follows the losses of one session's statements, each until its client has a response.

    Attributes:
        count: the number of servers that were lost under the current statement.
    """

    __slots__ = ("_connections", "_deadly", "_term", "count")

    def __init__(self, connections: Connections) -> None:
        self.count = self._term = 0
        self._connections = connections
        self._deadly: DeadlyStatement | None = None
        """The client's next error must name this statement."""

    def note(self, connection: BackendConnection, statement: Statement) -> None:
        """Note that a connection broke under the current statement."""
        if statement.rollback:
            return  # It must end the transaction, and a server that dies does that too.
        if not connection.leader:
            self.count += 1
        elif connection.term != self._term:  # A leader whose MariaDB dies begins another term.
            self.count, self._term = self.count + 1, connection.term

    def check(self, statement: Statement) -> None:
        """Check that the current statement, which has certainly committed nothing, may be sent again.

        Raises:
            NotRetried: it may not.
            TransactionLost: it may not, and is a COMMIT, after whose error clients expect no transaction.
        """
        if self.count >= MAX_LOST_SERVERS:
            raise TransactionLost if statement.commit else NotRetried

    def end(self) -> int:
        """Forget the losses of a statement that has its response, and return their number."""
        count, self.count, self._term = self.count, 0, 0
        return count

    async def report(self, digest: DigestText | None) -> None:
        """Name a statement that has lost too many servers in the log, in status and in the next error."""
        digest, connections = digest or _NO_DIGEST, self._connections
        self._deadly = DeadlyStatement(digest=digest.id, text=digest.text, user=connections.user_name)
        log.warning(DEADLY, digest=digest.id, statement=digest.text, user=connections.user_name)
        with trio.move_on_after(REPORT_SECONDS), suppress(ControlLost):
            await connections.backends.node.report_deadly(self._deadly)

    async def on_error(self, error: Exception, digest: DigestText | None) -> None:
        """End the statement with this digest, and add what is known of deadly statements to its error."""
        if self.end() >= MAX_LOST_SERVERS:
            await self.report(digest)
        deadly, self._deadly = self._deadly, None
        if deadly is not None and isinstance(error, ProxyError):
            error.args = (f"{error}. {deadly.explanation}",)
