"""A node publishes to its proxies a `View` of Raft, the log and the database, and its GTID positions.

The positions advance with each commit. The node writes them to the memory that it shares with its own
proxies, from within the log's change callback and so before the commit is acknowledged. Only a proxy that
waits for a position is woken.
"""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import lru_cache

import msgspec
import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.leadership.leader_change import missing_for_majority
from wolfscale.cluster.proxy_calls.read_leases import ReadLeases
from wolfscale.cluster.proxy_calls.readers import Readers
from wolfscale.common.orders.locked_slots import LockedSlots
from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.config import Config
from wolfscale.mysql.changed_tables import TableName
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.isolation import Contact, Isolation
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.raft.types import Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.log.recent_changes import RecentStatements
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.hardening import requires_tls, tls_1_3_only
from wolfscale.replication.members.damage import before_unsafe_ddl
from wolfscale.replication.members.orders import Orders, decode_orders

POLL_SECONDS = 0.5
"""The node checks this often whether it is cut off from the leader."""


class ViewPublisher:
    """The publisher keeps the node's cluster view up to date; all local proxies receive the same view."""

    def __init__(
        self,
        node: Node,
        database: Database | None,
        lifecycle: Lifecycle | None,
        numbers: SharedNumbers,
        config: Config,
        announcement: Announcement,
    ) -> None:
        """Create the publisher, which updates the views only while `run` is running.

        Args:
            node: the Raft node, which knows the leader and the log.
            database: the node's MariaDB; None on a witness.
            lifecycle: the lifecycle of that server; None on a witness.
            numbers: the memory that the node shares with its own proxies.
            config: the configuration, with the election timeout and the time that statements wait for a
                leader.
            announcement: what the node tells its peers, with the databases that it closes as leader.
        """
        self._progress = Progress(numbers)
        self.views = Views(progress=self._progress)
        """This node's own proxy workers receive these views."""
        self.remote_views = Views()
        """Standalone proxies, which have no local MariaDB and connect as peers, receive these views."""
        self.readers = Readers(node, self.views, None if lifecycle is None else lifecycle.binlog_server)
        """This object wakes the readers that wait for a position."""
        self._node = node
        self._announcement = announcement
        self._database = database
        self._lifecycle = lifecycle
        self._committed = CommittedSequence(node.log)
        self._statements = RecentStatements(node.log)
        self.rebindings = self._statements.rebindings
        self._unlogged_lock = 0
        self._max_applied = sys.maxsize
        """Proxies learn of no later position, since it may reach them before the view that stops reads."""
        self._locks_first = False
        self._has_zone_setters = True
        self._is_stopping = False
        self._locks: LockedSlots | None = None
        self._decode_orders = lru_cache(maxsize=1)(decode_orders)
        self._election_seconds = config.cluster.election_timeout_ms / 1000
        self.leases = ReadLeases(
            node,
            numbers,
            self._election_seconds,
            lambda: bool(announcement.slowness.cause or announcement.log_problem),
        )
        """This object publishes the node's read lease while `run` is running."""
        self.isolation = Isolation(config.proxy.write_wait_ms / 1000)
        """This timer decides when the views say that the node is cut off."""
        self._own_changes = Changes()
        self._followers = 0
        """This many standalone proxies follow this node."""

    async def run(self) -> None:
        """Update the views after each change of their inputs, and at no other time, until cancelled."""
        sources = [self._node.changes, self._own_changes]
        moving = [self._node.log.changes]
        if self._database is not None:
            sources.append(self._database.time_zone_changes)
        if self._lifecycle is not None:
            sources.append(self._lifecycle.changes)
            moving.append(self._lifecycle.applied_changes)
        with ExitStack() as stack:
            if self._lifecycle is not None:
                stack.enter_context(
                    self._lifecycle.non_transactional_captured.calling(
                        self._progress.next_definitions_version
                    )
                )
                self._progress.next_definitions_version()
            for changes in moving:
                stack.enter_context(changes.calling(self._on_progress))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.leases.run)
                for changes in sources:
                    nursery.start_soon(self._follow, changes)
                while True:
                    await sleep_aligned(POLL_SECONDS)
                    if self._is_cut_off() != self.views.current.cut_off:
                        self._own_changes.notify()

    @contextmanager
    def followed(self) -> Iterator[None]:
        """Keep the GTID positions in `remote_views` current for the duration of the context."""
        self._followers += 1
        self._update_followers(self._view())
        try:
            yield
        finally:
            self._followers -= 1

    def note_unlogged_lock(self) -> None:
        """Publish that LOCK TABLES is about to run despite deferred locks, as if it were the next DDL."""
        self._unlogged_lock = self._committed.value + 1
        self._progress.note_redefined(self._unlogged_lock)

    def note_locks_first(self, locks_first: bool) -> None:
        """Publish at once whether transactions must lock each table on the leader before they read it."""
        if locks_first != self._locks_first:
            self._locks_first = locks_first
            self.views.update(msgspec.structs.replace(self.views.current, locks_first=locks_first))

    def note_zone_setters(self, found: bool) -> None:
        """Publish whether a routine or trigger of the node's server sets the time zone."""
        self._has_zone_setters = found
        self._own_changes.notify()

    def note_stopping(self) -> None:
        """Publish at once that standalone proxies are to move their reads to other nodes."""
        self._is_stopping = True
        self._update_followers(self.views.current)

    def locked_after(self, sequence: int) -> set[TableName] | None:
        """Return the tables that statements after a GTID sequence have locked, or None if any may be."""
        return None if self._unlogged_lock > sequence else self._statements.named_after(sequence)

    async def _follow(self, changes: Changes) -> None:
        while True:
            if (lifecycle := self._lifecycle) is not None:
                concerns = lifecycle.concerns.current if lifecycle.primary_term is None else ()
                self._max_applied = before_unsafe_ddl(concerns)
            # Record the positions before any proxy learns of a new term.
            self._note()
            view = self._view()
            if view != self.views.current:
                self.views.update(view)
            else:
                self.readers.wake()
            self._update_followers(view)
            await changes.wait()

    def _on_progress(self) -> None:
        self._note()
        self.readers.wake()
        if self._followers:
            self._update_followers(self.views.current)
            self.views.follow_server()

    def _note(self) -> None:
        lifecycle = self._lifecycle
        committed = self._committed.value if lifecycle is None else lifecycle.committed_sequence
        applied = 0 if lifecycle is None else min(lifecycle.applied_sequence, self._max_applied)
        self._progress.note_redefined(self._statements.newest())
        self._progress.note_rebound(self.rebindings.newest)
        if (locks := self._announced_locks()) is None and (until := self._progress.locked_until):
            # Locks end with their leader, but the replica may still be applying what was done under them.
            locks = LockedSlots.unknown(self._node.term, min(until, committed))
        if locks is not None:
            self._locks = locks
            self._progress.note_locks(locks, committed)
        self._progress.note(term=self._node.term, committed=committed, applied=applied)

    def _announced_locks(self) -> LockedSlots | None:
        """Return what the leader has announced of write locks in this term, if anything."""
        node = self._node
        if node.is_leader:
            return self._announcement.locked_slots.get(node.term)
        orders = self._leader_orders()
        if orders.term != node.term:
            # A leader that this node no longer hears may still hold its locks.
            return self._locks if self._locks and self._locks.version[0] == node.term else None
        return orders.locked_slots if orders.locked_until else None

    def _update_followers(self, view: View) -> None:
        view = msgspec.structs.replace(
            view,
            is_leader=False,
            database_ready=False,
            shown_before=0,
            inspectable=False,
            readable=view.readable and not self._is_stopping,
            database_socket=None,
            hosts=(),
            checks_reads=True,
            rebound=self._progress.rebound,
            locked_until=self._progress.locked_until,
            locked_slots=self._locks,
            committed_sequence=self._progress.committed_sequence,
            applied_sequence=self._progress.applied_sequence,
        )
        if view != self.remote_views.current:
            self.remote_views.update(view)

    def _view(self) -> View:
        node, database, lifecycle = self._node, self._database, self._lifecycle
        leader, member = node.leader, node.member
        orders = self._leader_orders()
        writable, ending = self._leadership(orders)
        own = lifecycle.settings.hardening if lifecycle is not None else None
        hardenings = own or {}, orders.hardening or {}
        view = View(
            node=node.id,
            address=member.address if member is not None else "",
            number=node.number,
            term=node.term,
            leader=leader.id if leader else None,
            leader_address=leader.address if leader else None,
            writable=writable,
            replaying=self._is_replaying(orders, writable=writable),
            ending=ending,
            leader_is_full=writable and orders.is_full,
            pacing=self._throttled(orders),
            holds_alters=orders.holds_alters or (lifecycle is not None and lifecycle.long_work.holds_alters),
            closed=self._closed(orders) if writable else self.views.current.closed,
            requires_tls=any(map(requires_tls, hardenings)),
            tls_1_3_only=any(map(tls_1_3_only, hardenings)),
            peers=tuple(member.address for member in node.membership.members),
            hosts=node.host_names.known,
            locks_first=self._locks_first,
            cut_off=self._is_cut_off(),
            is_slow=bool(self._announcement.slowness.cause),
            election_seconds=self._election_seconds,
        )
        if database is None or lifecycle is None:
            return view
        former = self.views.current
        has_ceased = former.database_ready and not lifecycle.is_trusted
        return msgspec.structs.replace(
            view,
            is_leader=lifecycle.writable,
            database_ready=lifecycle.is_trusted,
            shown_before=lifecycle.committed_sequence if has_ceased else former.shown_before,
            inspectable=lifecycle.serving,
            database_socket=database.socket_path,
            node_account=database.account.user,
            time_zone=database.time_zone_name,
            has_zone_setters=self._has_zone_setters,
            readable=lifecycle.is_trusted and member is not None and member.suffrage is Suffrage.VOTER,
        )

    def _is_cut_off(self) -> bool:
        node = self._node
        if (leader := node.leader) is not None:
            contact = Contact.LEADER if node.can_send_to(leader.id) else Contact.LEADER_HEARD
        else:
            contact = (
                Contact.MINORITY if missing_for_majority(node, node.membership.voters()) else Contact.MAJORITY
            )
        return self.isolation.note(contact, trio.current_time())

    def _leadership(self, orders: Orders) -> tuple[bool, bool]:
        """Return whether the leader has announced itself writable in this term, and whether that will end."""
        if self._lifecycle is not None and self._lifecycle.writable:
            return True, self._lifecycle.ending
        return orders.writable and orders.term == self._node.term, orders.ending

    def _is_replaying(self, orders: Orders, *, writable: bool) -> bool:
        """Return whether the barrier of this term is closed, as far as its leader has last said."""
        if self._lifecycle is not None and self._lifecycle.writable:
            return self._lifecycle.replayed_term is not None
        former = self.views.current
        # An open transaction may still reach a leader that this node no longer hears.
        return orders.replaying if writable else former.replaying and former.term == self._node.term

    def _closed(self, orders: Orders) -> tuple[str, ...]:
        """Return the databases that the writable leader closes."""
        is_own = self._lifecycle is not None and self._lifecycle.writable
        return self._announcement.closed if is_own else orders.closed

    def _throttled(self, orders: Orders) -> ThrottledSessions:
        """Return which sessions the leader makes wait for the followers."""
        lifecycle = self._lifecycle
        return lifecycle.throttled if lifecycle is not None and lifecycle.writable else orders.pacing

    def _leader_orders(self) -> Orders:
        """Return the leader's latest orders, which are empty if this node leads or has heard none."""
        published = self._node.leader_notice
        return Orders() if published is None else self._decode_orders(published.data)
