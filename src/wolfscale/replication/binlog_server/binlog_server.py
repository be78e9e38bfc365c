"""The binlog server presents the log as a primary that MariaDB's replica threads can follow.

It listens on loopback and serves one replica, the node's own MariaDB. It sends only complete, committed
groups, from the position that the replica requests. A new connection replaces the old one, which the replica
has abandoned by then.

A non-transactional group is served separately: its mark is made durable first, and nothing follows the group
until it is applied and checkpointed. Non-transactional groups that are already committed share one mark,
together with the transactions between them.
"""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError, first_leaf
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.host.system_calls import TCP_NOTSENT_LOWAT
from wolfscale.mysql.auth import double_sha1, sha1_of_password
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid_position
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.binlog_server.batches import unread_pause_seconds
from wolfscale.replication.binlog_server.dump import (
    BinlogServerDump,
    BinlogServerStatistics,
    Gate,
    NonTransactionalHook,
)
from wolfscale.replication.binlog_server.joining import JOINED_BYTES, PARALLEL_JOINED_BYTES, without_marker
from wolfscale.replication.binlog_server.session import BinlogServerSession, ReplicaGone
from wolfscale.replication.binlog_server.stray_zones import without_stray_zones
from wolfscale.replication.log.fragments import MAX_SLICE_BYTES
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.pace import READERS_SECONDS, Pace
from wolfscale.replication.log.start_position import POSITION_ERRNO, find_start
from wolfscale.replication.mariadb.replica.demand import Demand

log = logs.logger("wolfscale.replication.feed")

HOST = "127.0.0.1"
MAX_COMMAND_BYTES = 1 << 20


class BinlogServer:
    """A binlog server serves the log to one replica. One task runs `run`; the rest may be read from any task.

    Attributes:
        changes: notified when `address`, `connected` or `served` has changed.
        demand: renewed by callers that wait for the replica; without demand, the binlog server sends groups a
            little later and in larger batches.
        applied_demand: renewed by callers that wait until the replica has applied a certain group. No
            transactions are joined then, so that a later group does not delay that one.
        pace: times the batches; a read that waits hurries it.
        may_be_read: returns whether clients may read from the replica, for whom batches are kept small.
        gate: the gate that non-transactional groups pass.
        statistics: the binlog server's counters.
    """

    def __init__(
        self,
        log: ReplicatedLog,
        *,
        user: str,
        password: str,
        port: int = 0,
        before_non_transactional: NonTransactionalHook | None = None,
        after_non_transactional: NonTransactionalHook | None = None,
        applies: Callable[[str], bool] = lambda _version: True,
    ) -> None:
        """Set up the binlog server without listening yet.

        Args:
            log: the log to serve.
            user: the user name with which a replica must log in.
            password: the password of that user.
            port: the TCP port to listen on; 0 for any free port.
            before_non_transactional: awaited before a non-transactional group is sent.
            after_non_transactional: awaited after such a group is sent; returns when the group is applied and
                checkpointed. It is called again for the same group after a cancellation, or if an earlier
                connection sent the group.
            applies: returns whether the replica may be sent groups that a given MariaDB version wrote.
        """
        self.changes = Changes()
        self.demand = Demand()
        self.applied_demand = Demand(self.demand)
        self.pace = Pace(log, self._pause_seconds)
        self.may_be_read: Callable[[], bool] = lambda: False
        self.statistics = BinlogServerStatistics()
        self.gate = Gate(before_non_transactional, after_non_transactional)
        self._applies = applies
        self._held = ""
        self._joins = True
        self._log = log
        self._user = user
        self._double_hash = double_sha1(sha1_of_password(password))
        self._port = port
        self._address: tuple[str, int] | None = None
        self._connection = 0
        # The connection that holds this lock is served; a newer one cancels the scope and takes over.
        self._serving = trio.Lock()
        self._scope: trio.CancelScope | None = None
        self._connected = False
        self._served: Gtid | None = None

    @property
    def address(self) -> tuple[str, int] | None:
        """Return the binlog server's host and port, or None while `run` has not started."""
        return self._address

    @property
    def connected(self) -> bool:
        """Return whether the binlog server is serving a replica."""
        return self._connected

    @property
    def served(self) -> Gtid | None:
        """Return the GTID of the newest group that was sent on the current or last connection."""
        return self._served

    @property
    def held(self) -> str:
        """Return the MariaDB version that wrote the next group if the replica may not apply it, else ""."""
        return "" if self._applies(self._held) else self._held

    @contextmanager
    def one_by_one(self) -> Iterator[None]:
        """Join no transactions within this context, so that the replica's position shows which one fails."""
        self._joins = False
        try:
            yield
        finally:
            self._joins = True

    async def wait_listening(self) -> tuple[str, int]:
        """Wait until the binlog server listens, and return its host and port."""
        await self.changes.wait_until(lambda: self._address is not None)
        assert self._address is not None
        return self._address

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve the replica until cancelled; report the task as started once the binlog server listens.

        Raises:
            OSError: the binlog server cannot listen on the port.
            InvariantError, FragmentDamaged: the log holds invalid entries.
            WolfScaleError: a hook raised an error.
        """
        (listener,) = await trio.open_tcp_listeners(self._port, host=HOST)
        try:
            self._address = listener.socket.getsockname()[:2]
            self.changes.notify()
            task_status.started()
            await trio.serve_listeners(self._handle, [listener])
        finally:
            self._address = None
            self.changes.notify()
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(listener)

    async def _handle(self, accepted: trio.SocketStream) -> None:
        # With trio's limit of 16 KiB, the dump would be woken many times for each fragment.
        accepted.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, MAX_SLICE_BYTES)
        # Trio's own stream would cost one iteration of the event loop for each send.
        stream = NonblockingStream(socket.socket(fileno=accepted.socket.detach()))
        self.statistics.connections += 1
        session = BinlogServerSession(
            PacketStream(stream, max_payload_bytes=MAX_COMMAND_BYTES),
            connection_id=self.statistics.connections,
            user=self._user,
            double_hash=self._double_hash,
        )
        try:
            request = await session.wait_dump()
            await self._replace(session, request)
        except* ReplicaGone as gone:
            log.debug("a connection to the feed ended", reason=str(first_leaf(gone)))
        finally:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)

    async def _replace(self, session: BinlogServerSession, request: BinlogDump) -> None:
        """Cancel the previous connection's dump, and serve this connection instead."""
        scope = trio.CancelScope()
        earlier, self._scope = self._scope, scope
        if earlier is not None:
            earlier.cancel()
        with scope:
            async with self._serving:
                try:
                    self._connected = True
                    self.changes.notify()
                    await self._serve(session, request)
                finally:
                    self._connected = False
                    self.changes.notify()

    async def _serve(self, session: BinlogServerSession, request: BinlogDump) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_watch, session.packets, nursery.cancel_scope)
            queries = session.queries
            try:
                if not queries.takes_checksums:
                    raise ServerError(POSITION_ERRNO, "HY000", "the events of this feed have checksums")
                position = parse_gtid_position(queries.position)
                next_index = await find_start(self._log, position)
            except (ServerError, BinlogError) as error:
                await self._refuse(session, error)
                nursery.cancel_scope.cancel()
                return
            self.statistics.dumps += 1
            log.info(
                "MariaDB has started to replicate from the node's binlog server", position=queries.position
            )
            reader = GroupReader(self._log, next_index)

            async def wait_more() -> None:
                with self.demand.began.calling(self.pace.reconsider):
                    await self.pace.run(dump.send_at_once)

            dump = BinlogServerDump(
                session.packets,
                reader,
                position=position,
                gate=self.gate,
                statistics=self.statistics,
                wait_more=wait_more,
                on_served=self._on_served,
                may_serve=self._may_serve,
                heartbeat_seconds=queries.heartbeat_seconds,
                non_blocking=bool(request.flags & request.NON_BLOCKING),
                select=lambda group: without_stray_zones(without_marker(group), reader.bodies),
                joined_bytes=self._joined_bytes,
            )
            try:
                await dump.run()
            except WolfScaleError:
                if reader.next_index > self._log.first_index:
                    raise
                # The leader has replaced the log by its own base. The replica reconnects, and is refused.
                log.info("the log no longer has what the replica needs next", index=reader.next_index)
            nursery.cancel_scope.cancel()

    async def _refuse(self, session: BinlogServerSession, error: ServerError | BinlogError) -> None:
        self.statistics.refused += 1
        log.warning("the node's binlog server refused MariaDB's request for a binlog dump", error=str(error))
        if not isinstance(error, ServerError):
            error = ServerError(POSITION_ERRNO, "HY000", str(error))
        await session.refuse(error)

    def _pause_seconds(self) -> float:
        if self.demand.lasts:
            return 0.0
        return READERS_SECONDS if self.may_be_read() else unread_pause_seconds(self.pace.entries_a_second)

    def _joined_bytes(self) -> int:
        if not self._joins or self.applied_demand.lasts:
            return 0
        return PARALLEL_JOINED_BYTES if self.gate.parallel else JOINED_BYTES

    def _may_serve(self, version: str) -> bool:
        self._held = version
        self.changes.notify()
        return self._applies(version)

    def _on_served(self, gtid: Gtid) -> None:
        self._served = gtid
        self.changes.notify()


async def _watch(packets: PacketStream, scope: trio.CancelScope) -> None:
    """Cancel the scope when the replica closes the connection or sends another packet."""
    with suppress(ConnectionLost):
        await packets.read()
    scope.cancel()
