"""A local read first learns which commits it must see, and waits until its server has applied them."""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from time import monotonic
from typing import Protocol

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import SessionConsistency, sequence_of
from wolfscale.proxy.cluster.fallback import seconds_to_wait, wait_unless_leader_is_sooner
from wolfscale.proxy.cluster.limits import MIN_NODE_SECONDS, SessionLimits
from wolfscale.proxy.cluster.read_lease import Confirmation
from wolfscale.proxy.errors import ControlLost, NoLeader, NoReplica, ProxyError
from wolfscale.proxy.execution.steps import Await, Confirm, Steps, Until
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.routing import (
    FALLBACK,
    LOCAL,
    NO_WAIT,
    Route,
    Wait,
    may_be_deposed,
    route,
    tables_to_see,
)
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.rules.sync_wait import has_own_mask
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

CONFIRMATION = "Waiting for a majority to confirm what is committed"
CATCHING_UP = "Waiting for the local server to catch up"
RETRY_SECONDS = 0.05
RELAYED_WAIT_SECONDS = 0.5
"""The relay leaves a longer wait to the task, which notices a client that has left, or a stop."""


class Unconfirmed(ProxyError):
    """No leader has confirmed which commits a read must see (1290, HY000)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            "No leader with a majority of the cluster has confirmed that this node's data is current, so the "
            "statement was not executed. Connect to another node, or see `wolfscale status` and try again. "
            "To read rows that may be old, SET wolfscale_consistency = 'node', without wsrep_sync_wait",
        )


class Reader(Protocol):
    """A session's `Connections` wait for fresh data through this interface, and so does a login."""

    @property
    def backends(self) -> Backends:
        """Return the access to the servers and the node."""
        ...

    @property
    def waits(self) -> Waits:
        """Return the current wait, which a KILL can interrupt."""
        ...

    @property
    def writer(self) -> BackendConnection | None:
        """Return the connection to the leader, if there is one."""
        ...


class Freshness:
    """This class delays a session's reads until their server has the commits that they must see."""

    def __init__(
        self,
        connections: Reader,
        facts: RoutingFacts,
        journal: SettingsJournal,
        consistency: SessionConsistency,
        limits: SessionLimits,
    ) -> None:
        self._connections = connections
        self._backends = connections.backends
        self._facts = facts
        self._journal = journal
        self._consistency = consistency
        self._limits = limits
        self._waited_seconds = 0.0
        """The current read has waited this long in the relay."""

    def confirm_at_once(self, read: Statement, unconfirmed: Route) -> Steps[Route]:
        """Confirm a read for the relay and return its route, which is `unconfirmed` if it needs the task."""
        if (lease := self._backends.views.lease) is None:
            return unconfirmed
        try:
            yield Confirm(lease, self._backends.views.current.term)
        except ControlLost:
            return unconfirmed
        chosen = self._route(read, is_confirmed=True)
        if chosen.wait is Wait.RECEIVED and chosen.target is unconfirmed.target:
            return (yield from self.wait_at_once(read, chosen))
        is_ready = chosen.wait is NO_WAIT and not chosen.asks_names
        return chosen if is_ready and chosen.target is unconfirmed.target else unconfirmed

    def wait_at_once(self, read: Statement, chosen: Route) -> Steps[Route]:
        """Let the relay wait until the replica has what a confirmed read must see, and return its route."""
        views = self._backends.views
        view, progress = views.current, views.progress
        required = self._known_position(read, chosen.wait)
        if (
            required is not None
            and progress.applied_sequence >= views.missed_sequence
            and (seconds := self._seconds_to_wait(required))
        ):
            began = monotonic()
            yield Until(required, began, min(seconds, RELAYED_WAIT_SECONDS))
            if views.current is view:
                if progress.applied_sequence < required:
                    self._waited_seconds = monotonic() - began
                elif (now := self._route(read)).target is LOCAL and not now.asks_names:
                    return Route(LOCAL, now.reason)
        yield Await(partial(self.before_replica, read, chosen))
        return chosen

    def _seconds_to_wait(self, required: int) -> float:
        writer = self._connections.writer
        redefined = writer.redefined_sequence if writer is not None else 0
        return seconds_to_wait(self._backends.views, self._limits.replica_seconds, required, redefined)

    def _known_position(self, read: Statement, wait: Wait) -> int | None:
        """Return the GTID sequence that a read waits for, or None if only the task can find that out."""
        if (lease := self._backends.views.lease) is None:
            return None
        if wait is Wait.APPLY:
            return self._consistency.bound
        tables, schema = tables_to_see(read, self._facts), self._journal.schema
        is_known = (
            lease.tables.knows_read(tables, schema) and self._consistency.required <= lease.tables.received
        )
        return lease.tables.newest_change(tables, schema) if is_known else None

    async def before_leader(self, read: Statement) -> None:
        """Have a majority confirm the leader, if the level of a read that falls back there asks for that.

        Raises:
            Unconfirmed: no majority confirms the leader.
        """
        chosen = self._route(read)
        if chosen.confirms and has_own_mask(read.statement_scoped):
            with self._confirming(Unconfirmed()):
                while not await self._ask_position():
                    pass
        elif chosen.confirms and chosen.target in (LOCAL, FALLBACK):
            await self._confirmed(read)

    async def before_primary(self, statement: Statement) -> bool:
        """Make sure that this node still leads; return False if the session must look for the leader again.

        Raises:
            NoLeader: no majority confirms this node, and it has heard of no successor.
        """
        views = self._backends.views
        if not may_be_deposed(statement, self._facts, views):
            return True
        view = views.current

        def has_changed() -> bool:
            return (views.current.term, views.current.is_leader) != (view.term, view.is_leader)

        failure = NoLeader(self._limits.leader_seconds, "no majority has confirmed that this node leads")
        with self._confirming(failure), views.changes.move_on_when(has_changed):
            while await self._ask() is Confirmation.NONE:
                pass
        return not has_changed()

    async def before_replica(self, read: Statement, chosen: Route) -> bool:
        """Wait for all that a read with a local route needs, and return whether the replica may run it.

        Raises:
            Unconfirmed: no majority confirms what is committed.
        """
        waited, self._waited_seconds = self._waited_seconds, 0.0
        confirmed = await self._confirmed(read) if chosen.confirms else chosen
        if confirmed is None or confirmed.target is not LOCAL:
            return False
        if confirmed.wait is NO_WAIT:
            return True
        wait = confirmed.wait
        waiting = self._wait_for_tables(read, waited) if wait is Wait.RECEIVED else self.wait(wait, waited)
        return await waiting and self._route(read).target is LOCAL

    async def wait(self, wait: Wait, waited_seconds: float = 0.0) -> bool:
        """Wait for the local MariaDB to apply what the session has seen, and return whether it has."""
        if wait is NO_WAIT:
            return True
        if wait is Wait.POSITION:
            self._consistency.on_position(await self._leader_position())
        required = self._consistency.bound
        return await self._wait_applied(lambda: required, waited_seconds)

    def _route(self, read: Statement, *, is_confirmed: bool = False) -> Route:
        views, schema = self._backends.views, self._journal.schema
        return route(read, self._facts, self._consistency, views, self._limits, schema, is_confirmed)

    async def _confirmed(self, read: Statement) -> Route | None:
        """Return a read's route once it needs no more confirmation; None if this node's log is behind."""
        with self._confirming(Unconfirmed()):
            while (chosen := self._route(read)).confirms:
                if (result := await self._ask()) is Confirmation.BEHIND:
                    return None
                if result is Confirmation.RECEIVED:
                    return self._route(read, is_confirmed=True)
        return chosen

    @contextlib.contextmanager
    def _confirming(self, failure: ProxyError) -> Iterator[None]:
        """Let a block wait for a confirmation as long as a write waits for a leader, and then fail."""
        views, seconds = self._backends.views, max(self._limits.leader_seconds, MIN_NODE_SECONDS)
        if views.current.cut_off:
            raise failure
        with self._connections.waits.interruptible(CONFIRMATION):
            with trio.move_on_after(seconds), views.unless_cut_off():
                yield
                return
            raise failure

    async def _ask(self) -> Confirmation:
        """Ask the leader once what is committed."""
        if (lease := self._backends.views.lease) is not None:
            return await lease.confirm(self._backends.views.current.term, is_patient=True)
        return Confirmation.RECEIVED if await self._ask_position() else Confirmation.NONE

    async def _ask_position(self) -> bool:
        """Require the commit position that a majority confirms; return False after a pause if none does."""
        try:
            self._consistency.on_position(await self._backends.node.read_position())
        except ControlLost:
            await trio.sleep(RETRY_SECONDS)
            return False
        return True

    async def _wait_for_tables(self, read: Statement, waited_seconds: float) -> bool:
        """Wait until the received changes of a read's tables are applied, and return whether they are."""
        views, consistency = self._backends.views, self._consistency
        if views.lease is None:
            return await self.wait(Wait.APPLY)
        changes, tables, schema = views.lease.tables, tables_to_see(read, self._facts), self._journal.schema
        if tables is not None and changes.wholesale <= views.progress.applied_sequence:
            with contextlib.suppress(ControlLost):
                await changes.learn_read(tables, schema)
        is_received = consistency.required <= changes.received
        newest = changes.newest_change(tables, schema)

        def required() -> int:
            # An entry that is not committed may be replaced.
            return min(newest, changes.received) if is_received else consistency.required

        return await self._wait_applied(required, waited_seconds)

    async def _wait_applied(self, required: Callable[[], int], waited_seconds: float = 0.0) -> bool:
        """Wait for the local MariaDB to apply a GTID sequence, and return whether it has in time.

        The wait is short if the leader can respond instead. After one has timed out, no session waits again
        until the server has applied that position, since it may be minutes behind in a long ALTER TABLE.

        Raises:
            NoReplica: the server is too late for a read that must not fall back to the leader.
        """
        views, limits = self._backends.views, self._limits

        def has_applied() -> bool:
            return views.progress.applied_sequence >= required()

        def is_over() -> bool:
            return has_applied() or not views.current.database_ready

        def has_leader() -> bool:
            # Only a standalone proxy outlives its cluster, and so may wait for what no leader has.
            is_in_doubt = views.current.elsewhere and required() > views.progress.committed_sequence
            return views.current.writable and not is_in_doubt

        if has_applied():
            return True
        if not self._consistency.may_fall_back:
            # Each new attempt would require newer commits, which a server that stays behind never has.
            with (
                self._connections.waits.interruptible(CATCHING_UP),
                trio.move_on_after(limits.leader_seconds),
            ):
                await views.wait_applied(lambda: is_over() or not has_leader())
            if is_over():
                return has_applied()
            if has_leader():
                raise NoReplica
        if views.progress.applied_sequence < views.missed_sequence:
            return False
        with self._connections.waits.interruptible(CATCHING_UP), trio.move_on_after(limits.node_seconds):
            await wait_unless_leader_is_sooner(
                views, is_over, self._seconds_to_wait(required()), waited_seconds
            )
            if not is_over():
                await views.wait_applied(lambda: is_over() or has_leader())
        if has_applied():
            return True
        committed = views.progress.committed_sequence
        views.missed_sequence = min(required(), committed)
        if not has_leader():
            self._consistency.on_never_applied(committed)
        return False

    async def _leader_position(self) -> int:
        """Return the leader's GTID sequence, which covers everything that the leader showed this session."""
        writer = self._connections.writer
        if writer is not None and not writer.closed and writer.term == self._backends.views.current.term:
            # If the leader hangs, the timeout abandons the query and the connection with it.
            with (
                trio.move_on_after(self._limits.node_seconds),
                contextlib.suppress(ConnectionLost, ServerError),
            ):
                position = await writer.value("@@GLOBAL.gtid_binlog_pos") or b""
                return max(sequence_of(item) for item in position.decode().split(","))
        if self._backends.views.current.elsewhere:
            # Only a majority can confirm a position that covers what the previous server showed.
            waiting = self._connections.waits.interruptible(CONFIRMATION)
            with waiting, trio.move_on_after(self._limits.node_seconds), contextlib.suppress(ControlLost):
                return await self._backends.node.read_position()
        return self._backends.views.progress.committed_sequence
