"""The view of the cluster that a proxy has: pushed by its node, newest wins."""

from collections.abc import Callable
from contextlib import AbstractContextManager

import msgspec
import trio

from wolfscale.changes import Changes
from wolfscale.proxy.cluster.progress import Progress


class View(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as one node sees it.

    Attributes:
        node: the node's id.
        address: its peer address.
        number: its number among the members; 0: it is none.
        term: the Raft term.
        leader: the leader's id, if one is known.
        leader_address: its peer address.
        writable: whether the leader has announced itself a capturing, caught-up primary in `term`.
        ending: it will soon stop being one, as planned: no transaction shall begin on it.
        is_leader: whether this node is that leader.
        committed_sequence: the newest GTID sequence that the log has committed, as this node knows; 0 where
            `Views.progress` is shared with the node.
        applied_sequence: the newest GTID sequence that this node's MariaDB has applied; likewise.
        database_ready: whether this node's MariaDB takes connections.
        database_socket: its unix socket.
        node_account: the name of the node's own account on it.
        peers: addresses of all members.
        readable: whether proxies without a MariaDB beside them may read from this node's: it serves, and the
            node is no learner.
        elsewhere: whether "this node" is one that such a proxy has chosen for a session, and its MariaDB the
            one there; `node` is empty while that is none but the leader.
        crowded: then also, whether it has so many more of the sessions than another that the next one that
            reads shall choose anew.
        cut_off: no leader has been in reach for as long as a statement waits for one, so none waits any more.
        election_seconds: the node's election timeout; the default one where an older node does not tell.
    """

    node: str = ""
    address: str = ""
    number: int = 0
    term: int = 0
    leader: str | None = None
    leader_address: str | None = None
    writable: bool = False
    ending: bool = False
    is_leader: bool = False
    committed_sequence: int = 0
    applied_sequence: int = 0
    database_ready: bool = False
    database_socket: str | None = None
    node_account: str = ""
    peers: tuple[str, ...] = ()
    readable: bool = False
    elsewhere: bool = False
    crowded: bool = False
    cut_off: bool = False
    election_seconds: float = 2.0


class Views:
    """The newest view, and a broadcast when it changes.

    What moves with each commit is in `progress`: a view that is pushed to this node's own proxies has no
    numbers.

    Attributes:
        current: the newest view.
        changes: notified after each change of `current`, and while somebody waits in `wait_until`, of
            `progress`.
        progress: how far the log and the node's MariaDB are.
        place: this worker's among those that follow the node.
        on_waits_for_server: called when somebody waits in `wait_applied`: the node then asks its MariaDB more
            often how far it is.
        missed_sequence: a GTID sequence that a read has waited for in vain, and that this node's MariaDB had
            not applied when that ended; 0: none has.
        missed_at_login: the same of a login.
    """

    __slots__ = (
        "_comes_with_views",
        "_leader_changes",
        "changes",
        "current",
        "missed_at_login",
        "missed_sequence",
        "on_waits_for_server",
        "place",
        "progress",
    )

    def __init__(self, view: View | None = None, progress: Progress | None = None) -> None:
        """Begin with a view.

        Args:
            view: the first one.
            progress: kept up to date by somebody else; None: the numbers come with each view.
        """
        self.progress = progress or Progress()
        self.changes = Changes()
        self.place = 0
        self.missed_sequence = 0
        self.missed_at_login = 0
        self.on_waits_for_server: Callable[[], None] = lambda: None
        self._comes_with_views = progress is None
        self._leader_changes = Changes()
        """Notified with a new view only: `changes` may be with each commit."""
        self.update(view or View())

    def update(self, view: View) -> None:
        """Replace the view."""
        self.current = view
        if self._comes_with_views:
            self.progress.note(
                term=view.term, committed=view.committed_sequence, applied=view.applied_sequence
            )
        self._leader_changes.notify()
        self.changes.notify()

    def while_term_lasts(self) -> AbstractContextManager[trio.CancelScope]:
        """Cancel the block when the present term ends: its leader may never answer."""
        term = self.current.term
        return self._leader_changes.move_on_when(lambda: self.current.term != term)

    def unless_cut_off(self) -> AbstractContextManager[trio.CancelScope]:
        """Cancel the block, which waits for a leader or for its word, as soon as the view is `cut_off`."""
        return self._leader_changes.move_on_when(lambda: self.current.cut_off)

    def whole(self) -> View:
        """The newest view with the numbers of this moment."""
        progress = self.progress
        return msgspec.structs.replace(
            self.current,
            committed_sequence=progress.committed_sequence,
            applied_sequence=progress.applied_sequence,
        )

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Return as soon as the predicate holds, which may depend on `progress`; always a checkpoint."""
        self.progress.begin_waiting()
        try:
            await self.changes.wait_until(predicate)
        finally:
            self.progress.end_waiting()

    async def wait_applied(self, predicate: Callable[[], bool]) -> None:
        """The same, for what depends on how far the node's MariaDB is."""
        self.on_waits_for_server()
        await self.wait_until(predicate)
