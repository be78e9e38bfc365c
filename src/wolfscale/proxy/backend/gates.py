"""A gate decides when the bytes of another node's proxy reach this node's MariaDB.

The leader checks its lease before each command, not before the response. A command that passes has arrived
while no other leader could commit, so its response shows all that was acknowledged before it was sent. One
that does not pass has certainly not run, and the next leader can run it.
"""

from typing import Protocol

from wolfscale.proxy.cluster.read_lease import Confirmation
from wolfscale.proxy.cluster.view import Views


class Gate(Protocol):
    """A relayed session shows its gate each piece that the proxy has sent.

    Attributes:
        is_final: the session ends if a piece is refused.
    """

    is_final: bool

    def at_once(self, data: bytes) -> bytes | None:
        """Return the bytes that MariaDB gets now, or None if `later` must decide."""

    async def later(self, data: bytes) -> bytes | None:
        """Wait until MariaDB may get some bytes and return them, or None if they are refused."""

    def refusal(self) -> bytes:
        """Return the bytes that tell the proxy that MariaDB has not got its last command."""


class Lease(Protocol):
    """A process learns through this interface that a term has not ended; see `ReadLease`."""

    def holds(self, term: int) -> bool:
        """Return whether the node has a lease in a term."""

    async def confirm(self, term: int, *, is_patient: bool = False) -> Confirmation:
        """Wait until a majority has confirmed the leader of a term, or a later one."""


class LeaderGate:
    """This gate passes commands only while the node is known to be the leader of one term.

    Args:
        views: the views that show when the node has ceased to lead.
        lease: the node's lease.
        term: the term of the session's connection.
        refusal: see `Gate.refusal`; empty if the stream has no headers that could say it.
    """

    __slots__ = ("_holds", "_lease", "_refusal", "_term", "_views", "is_final")

    def __init__(self, views: Views, lease: Lease, term: int, refusal: bytes = b"") -> None:
        self.is_final = True
        self._views, self._term = views, term
        self._lease, self._holds = lease, lease.holds
        self._refusal = refusal

    def at_once(self, data: bytes) -> bytes | None:
        """Return the bytes if the node has its lease."""
        return data if self._holds(self._term) else None

    async def later(self, data: bytes) -> bytes | None:
        """Return the bytes once a majority has confirmed the term, or None if the node ceases to lead."""
        return data if await self.is_confirmed() else None

    def refusal(self) -> bytes:
        """Return the bytes that tell the proxy that MariaDB has not got its last command."""
        return self._refusal

    async def is_confirmed(self) -> bool:
        """Return whether the node still leads, after asking a majority if it has no lease."""
        if self._holds(self._term):
            return True
        # A shorter wait would end sessions, with all their state, on a leader that is merely slow.
        with self._views.changes.move_on_when(self._has_ceased):
            return await self._lease.confirm(self._term, is_patient=True) is not Confirmation.NONE
        return False

    def _has_ceased(self) -> bool:
        view = self._views.current
        return view.term != self._term or view.leader != view.node
