"""A proxy knows the cluster through views that its node pushes; the newest view wins."""

from collections.abc import Callable
from contextlib import AbstractContextManager

import msgspec
import trio

from wolfscale.common.orders.locked_slots import LockedSlots
from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.common.tasks.changes import Changes
from wolfscale.host.net.host_names import Hosts
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.read_lease import ReadLease
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafeNames


class View(msgspec.Struct, frozen=True, kw_only=True):
    """A view describes the cluster as one node sees it.

    Attributes:
        node: the node's id.
        address: the node's peer address.
        number: the node's member number; 0 if it is not a member.
        term: the Raft term.
        leader: the leader's id, if one is known.
        leader_address: the leader's peer address.
        writable: the leader has announced that it is a capturing, caught-up primary in `term`.
        replaying: the barrier of `term` is closed, so that only replays may write or lock rows.
        ending: the leader is about to step down as planned, so no transaction should begin on it.
        pacing: the sessions that wait for the followers; valid only if `writable`.
        holds_alters: the leader prepares a switchover, for which it may interrupt ALTER statements.
        is_leader: this node is that leader.
        leader_is_full: another node is that leader, and its machine has no room for further reads.
        committed_sequence: the newest GTID sequence that this node knows to be committed; 0 if
            `Views.progress` is shared with the node.
        applied_sequence: the newest GTID sequence that this node's MariaDB has applied; 0 if `Views.progress`
            is shared with the node.
        rebound: `Progress.rebound` for a standalone proxy; None if `Views.progress` is shared with the node.
        database_ready: this node's MariaDB accepts connections, and may be given any statement.
        shown_before: this node's MariaDB may have shown this GTID sequence before it last ceased to serve. A
            crash or a clone can set it back.
        inspectable: a session that chooses this node gets its MariaDB, even if the data there is damaged.
        database_socket: the unix socket of this node's MariaDB.
        node_account: the name of the node's own MariaDB account.
        requires_tls: this node's MariaDB or the leader's has `require_secure_transport`.
        tls_1_3_only: one of these two has `tls_version=TLSv1.3`.
        peers: the addresses of all members.
        hosts: the last good IP addresses of their host names; only the node's own workers get them.
        readable: standalone proxies may read from this node: its MariaDB serves, and it is neither a learner
            nor stopping.
        is_slow: this node is far slower than the others, so standalone proxies avoid it.
        elsewhere: "this node" is the node that a standalone proxy has chosen for a session's reads. `node` is
            empty while the session reads only on the leader.
        crowded: the chosen node has so many more sessions than another that the next session to read should
            choose again.
        cut_off: no leader has been reachable for as long as a statement waits, so statements no longer wait.
        election_seconds: the node's election timeout.
        checks_reads: the node checks its lease for a standalone proxy's reads; false in 0.7.0.
        closed: the databases that an import closes to clients' writes.
        time_zone: the name of the global time zone of this node's MariaDB; empty when unknown.
        has_zone_setters: a routine or trigger may set the time zone, so writes in the global one need checks.
        locks_first: transactions must defer no locks, since the leader may not ask this node for them.
        locked_until: see `Progress.locked_until`; 0 if `Views.progress` is shared with the node.
        locked_slots: the tables to which that number applies; None for all.
    """

    node: str = ""
    address: str = ""
    number: int = 0
    term: int = 0
    leader: str | None = None
    leader_address: str | None = None
    writable: bool = False
    replaying: bool = False
    ending: bool = False
    pacing: ThrottledSessions = ThrottledSessions()
    holds_alters: bool = False
    is_leader: bool = False
    leader_is_full: bool = False
    committed_sequence: int = 0
    applied_sequence: int = 0
    rebound: int | None = None
    database_ready: bool = False
    shown_before: int = 0
    inspectable: bool = False
    database_socket: str | None = None
    node_account: str = ""
    requires_tls: bool = False
    tls_1_3_only: bool = False
    peers: tuple[str, ...] = ()
    hosts: Hosts = ()
    readable: bool = False
    is_slow: bool = False
    elsewhere: bool = False
    crowded: bool = False
    cut_off: bool = False
    election_seconds: float = 2.0
    # 0.7.0: without this field, its standalone proxies serve reads that no leader has confirmed.
    confirms_reads: bool = True
    checks_reads: bool = False
    closed: tuple[str, ...] = ()
    locks_first: bool = False
    locked_until: int = 0
    locked_slots: LockedSlots | None = None
    time_zone: str = ""
    has_zone_setters: bool = False

    @property
    def write_locks(self) -> LockedSlots:
        """Return the write locks that a standalone proxy is told of."""
        return self.locked_slots or LockedSlots.unknown(self.term, self.locked_until)

    @property
    def alters_wait(self) -> bool:
        """Return whether ALTER statements wait for a switchover, although the leader still takes writes."""
        return self.holds_alters and self.writable and not self.cut_off


class Views:
    """This object holds the newest view of the cluster, and notifies waiters when it changes.

    The positions that advance with each commit are in `progress`. A view that is pushed to the node's own
    workers does not carry them.

    Attributes:
        current: the newest view.
        relayed_term: the term whose leader the relay may send to; None while the task must check statements.
        is_primary: this node's MariaDB has been the primary in the current term, even if it is no longer.
        changes: the broadcast for each change of `current`.
        moves: the same, and for each change of `progress` while this process waits for one.
        progress: the log's commit position and the applied position of the node's MariaDB.
        names: what the node has said about the tables and views of its MariaDB.
        lease: the node's read lease; None in a standalone proxy.
        place: this worker's slot among those that follow the node.
        on_waits_for_server: the callback of `wait_applied`, which has the node's MariaDB fed at once.
        follow_server: a callback that has each commit applied at once and by itself, for a second.
        on_unchecked_read: the callback for a local read that does not wait for other nodes' writes.
        missed_sequence: a GTID sequence that a read timed out waiting for on this node's MariaDB; 0 if none.
    """

    __slots__ = (
        "_comes_with_views",
        "changes",
        "current",
        "follow_server",
        "is_primary",
        "lease",
        "missed_sequence",
        "moves",
        "names",
        "on_unchecked_read",
        "on_waits_for_server",
        "place",
        "progress",
        "relayed_term",
    )

    def __init__(self, view: View | None = None, progress: Progress | None = None) -> None:
        """Begin with an initial view.

        Args:
            view: the initial view.
            progress: positions that another process or task updates; None takes them from each view.
        """
        self.progress = progress or Progress()
        self.names = ReplicaSafeNames(self.progress)
        self.changes, self.moves = Changes(), Changes()
        self.lease: ReadLease | None = None
        self.place = 0
        self.missed_sequence = 0
        self.on_waits_for_server: Callable[[], None] = lambda: None
        self.follow_server: Callable[[], None] = lambda: None
        self.on_unchecked_read: Callable[[], None] = lambda: None
        self._comes_with_views = progress is None
        self.current, self.is_primary = View(), False
        self.update(view or View())

    def update(self, view: View) -> None:
        """Replace the current view, and notify the waiters."""
        self.is_primary = view.is_leader or (self.is_primary and view.term == self.current.term)
        self.current = view
        self.relayed_term = None if view.closed or view.replaying else view.term
        if not view.database_ready:
            self.names.clear()  # A repair changes definitions without the log.
        if self._comes_with_views:
            self.progress.note_rebound(view.rebound or 0)
            self.progress.note_locks(view.write_locks, view.committed_sequence)
            self.progress.note(
                term=view.term, committed=view.committed_sequence, applied=view.applied_sequence
            )
        self.changes.notify()
        self.moves.notify()

    def while_term_lasts(self) -> AbstractContextManager[trio.CancelScope]:
        """Cancel the block when the current term ends, since that term's leader may never respond."""
        term = self.current.term
        return self.changes.move_on_when(lambda: self.current.term != term)

    def unless_cut_off(self) -> AbstractContextManager[trio.CancelScope]:
        """Cancel a block that waits for a leader or its response, as soon as the view is `cut_off`."""
        return self.changes.move_on_when(lambda: self.current.cut_off)

    def whole(self) -> View:
        """Return the newest view with the current commit and applied positions filled in."""
        progress = self.progress
        return msgspec.structs.replace(
            self.current,
            committed_sequence=progress.committed_sequence,
            applied_sequence=progress.applied_sequence,
        )

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Wait until the predicate holds, which may depend on `progress`.

        This is always a trio checkpoint.
        """
        self.progress.begin_waiting()
        try:
            await self.moves.sleep_until(predicate)
        finally:
            self.progress.end_waiting()

    async def wait_applied(self, predicate: Callable[[], bool]) -> None:
        """Wait until a predicate on the applied position holds, and have the node hurry."""
        self.on_waits_for_server()
        await self.wait_until(predicate)
