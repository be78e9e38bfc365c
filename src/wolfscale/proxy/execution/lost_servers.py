"""A session counts the servers that are lost under its statement, and sends it to no third one.

A server is lost if its process has ended, which only its node can tell from a KILL or a switchover. A node
that cannot be asked may have ended with its server. A replica then counts at once, and a leader once its term
is over, since its server does not outlive such a term.
"""

import time
from contextlib import nullcontext, suppress

import trio

from wolfscale.common import logs
from wolfscale.common.reports.deadly_statements import DEADLY, MAX_LOST_SERVERS, DeadlyStatement, Ending
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import ControlLost, NotRetried, ProxyError, TransactionLost
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.digest_text import DigestText

log = logs.logger("wolfscale.proxy.execution")

NODE_SECONDS = 1.0
_NO_DIGEST = DigestText.of("(a command without SQL)")


class LostServers:
    """This object follows the losses of one session's statements, each until its client has a response.

    Attributes:
        count: the number of connections that broke under the current statement.
        ending: why the last of them has ended, once `examine` has asked; None if that is not known.
    """

    __slots__ = ("_connections", "_deadly", "_ended", "_terms", "_unexamined", "count", "ending")

    def __init__(self, connections: Connections) -> None:
        self.count = self._ended = 0
        self.ending: Ending | None = None
        self._connections = connections
        self._unexamined: tuple[BackendConnection, bool] | None = None
        """This connection has broken, and its other end has closed it in good order or not."""
        self._terms: set[int] = set()
        """Connections to the leaders of these terms have broken for unknown reasons."""
        self._deadly: DeadlyStatement | None = None
        """The client's next error must name this statement."""

    def note(self, connection: BackendConnection, statement: Statement) -> None:
        """Note that a connection broke under the current statement, before the proxy closes it."""
        # A ROLLBACK must end the transaction, and a server that dies does that too.
        if not statement.rollback:
            self.count += 1
            self._unexamined = connection, _is_closed_by_peer(connection)

    async def examine(self) -> None:
        """Find out why the last connection has broken, while its server's node can still tell."""
        if self._unexamined is None:
            return
        (connection, is_closed), self._unexamined = self._unexamined, None
        self.ending = await self._ending_of(connection, is_closed=is_closed)
        if self.ending is None and connection.leader:
            self._terms.add(connection.term)
        elif self.ending in (None, Ending.PROCESS):
            self._ended += 1
            if connection.leader:
                self._terms.discard(connection.term)

    async def check(self, statement: Statement) -> None:
        """Check that the current statement, which has certainly committed nothing, may be sent again.

        Raises:
            ConnectionKilled: somebody has killed its connection at the server's own socket.
            NotRetried: it has lost too many servers.
            TransactionLost: it has, and is a COMMIT, after whose error clients expect no transaction.
        """
        if not self.count:
            return
        await self.examine()
        if self.ending is Ending.KILL:
            self._connections.phase = Phase.KILLED
            self._connections.check_alive()
        if self._lost() >= MAX_LOST_SERVERS:
            raise TransactionLost if statement.commit else NotRetried

    async def has_lost_server(self, writer: BackendConnection, *, timeout: float) -> bool:
        """Return whether a connection has broken with its leader's process; wait so long for a view."""
        ending = await self._ending_of(writer, is_closed=_is_closed_by_peer(writer))
        if ending is not None:
            return ending is Ending.PROCESS
        with trio.move_on_after(timeout):
            await self._connections.backends.views.changes.wait_until(lambda: self._is_over(writer.term))
        return self._is_over(writer.term)

    def end(self) -> int:
        """Forget the losses of a statement that has its response, and return the number of lost servers."""
        if not self.count:
            return 0
        lost, self.count, self._ended = self._lost(), 0, 0
        self.ending = self._unexamined = None
        self._terms.clear()
        return lost

    def _lost(self) -> int:
        return self._ended + sum(map(self._is_over, self._terms))

    def _is_over(self, term: int) -> bool:
        view = self._connections.backends.views.current
        return view.term != term or not view.writable

    async def _ending_of(self, connection: BackendConnection, *, is_closed: bool) -> Ending | None:
        backends, ending = self._connections.backends, None
        if connection.leader and connection.term != backends.views.current.term:
            return None
        # A failover must not wait for a leader that hangs.
        lasting = backends.views.while_term_lasts() if connection.leader else nullcontext()
        with lasting, trio.move_on_after(NODE_SECONDS), suppress(ControlLost):
            if node := backends.node if connection.leader else backends.reading_node:
                ending = await node.ending_of(
                    connection.connection_id,
                    leader=connection.leader,
                    term=connection.term,
                    seconds=time.monotonic() - connection.opened,
                )
        # A connection also leaves its server if its link breaks, or if the node that relays it stops.
        view = backends.views.current
        serves = view.writable if connection.leader else view.readable or not view.elsewhere
        is_kill = is_closed and serves and not connection.is_pending
        return Ending.LINK if ending is Ending.KILL and not is_kill else ending

    async def report(self, digest: DigestText | None) -> None:
        """Name a statement that has lost too many servers in the log, in status and in the next error."""
        digest, connections = digest or _NO_DIGEST, self._connections
        self._deadly = DeadlyStatement(digest=digest.id, text=digest.text, user=connections.user_name)
        log.warning(DEADLY, digest=digest.id, statement=digest.text, user=connections.user_name)
        with trio.move_on_after(NODE_SECONDS), suppress(ControlLost):
            await connections.backends.node.report_deadly(self._deadly)

    async def on_error(self, error: Exception, digest: DigestText | None) -> None:
        """End the statement with this digest, and add what is known of deadly statements to its error."""
        if self.count >= MAX_LOST_SERVERS:
            await self.examine()
        if self.end() >= MAX_LOST_SERVERS:
            await self.report(digest)
        deadly, self._deadly = self._deadly, None
        if deadly is not None and isinstance(error, ProxyError):
            error.args = (f"{error}. {deadly.explanation}",)


def _is_closed_by_peer(connection: BackendConnection) -> bool:
    """Return whether a stream has come to its end; one that the proxy has closed, or a broken link, fails."""
    stream = connection.packets.stream
    try:
        return isinstance(stream, NonblockingStream) and not stream.socket.recv(1)
    except OSError, ValueError:
        return False
