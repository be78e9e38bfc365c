"""Feed: the log as a primary that MariaDB's own replica threads can follow.

It listens on loopback and serves one replica, the MariaDB beside the node: committed, complete groups only,
from the position that the replica asks for. A new connection replaces the old one, which the replica has
given up by then.

A group that is no plain transaction is served apart: its mark is made durable first, and nothing follows it
until it is applied and settled. Those that are committed already share a mark, with what is between them.
"""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.mysql.auth import double_sha1, sha1_of_password
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid_position
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.transport import PacketStream
from wolfscale.net.streams import NonblockingStream
from wolfscale.replication.capture.dump_commands import NON_BLOCKING, DumpRequest
from wolfscale.replication.feed.dump import FeedDump, FeedStatistics, Gate, NotPlainHook
from wolfscale.replication.feed.joining import JOINED_BYTES, PARALLEL_JOINED_BYTES
from wolfscale.replication.feed.session import FeedSession, ReplicaGone
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.start_position import POSITION_ERRNO, find_start
from wolfscale.replication.mariadb.demand import Demand, Pace

log = logs.logger("wolfscale.replication.feed")

HOST = "127.0.0.1"
MAX_COMMAND_BYTES = 1 << 20


class Feed:
    """Serves the log to one replica. One task runs `run`; the rest may be read from any task.

    Attributes:
        changes: notified when `address`, `connected` or `served` has moved.
        demand: renewed by who waits for the replica; else it is served a little later, and more at a time.
        applied_demand: by who waits until it has applied a certain group, which is not to be held up by a
            later one: none are joined then.
        gate: what is no plain transaction passes it.
        statistics: counters.
    """

    def __init__(
        self,
        log: ReplicatedLog,
        *,
        user: str,
        password: str,
        port: int = 0,
        before_not_plain: NotPlainHook | None = None,
        after_not_plain: NotPlainHook | None = None,
        applies: Callable[[str], bool] = lambda _version: True,
    ) -> None:
        """Prepare; nothing listens yet.

        Args:
            log: what is served.
            user: the account name that a replica must give.
            password: its password.
            port: the port; 0: any that is free.
            before_not_plain: awaited before a group that is no plain transaction is sent.
            after_not_plain: awaited after it; returns when it is applied and settled. Called again for the
                same group after it was cancelled, or for a replica that was sent the group by an earlier
                connection.
            applies: whether the replica may be given what a MariaDB of a version wrote.
        """
        self.changes = Changes()
        self.demand = Demand()
        self.applied_demand = Demand(self.demand)
        self.statistics = FeedStatistics()
        self.gate = Gate(before_not_plain, after_not_plain)
        self._applies = applies
        self._held = ""
        self._joins = True
        self._log = log
        self._user = user
        self._double_hash = double_sha1(sha1_of_password(password))
        self._port = port
        self._address: tuple[str, int] | None = None
        self._connection = 0
        # Whoever holds it serves; a newer connection cancels the scope and takes over.
        self._serving = trio.Lock()
        self._scope: trio.CancelScope | None = None
        self._connected = False
        self._served: Gtid | None = None

    @property
    def address(self) -> tuple[str, int] | None:
        """Host and port that it listens on; None while `run` has not started."""
        return self._address

    @property
    def connected(self) -> bool:
        """Whether a replica is being served."""
        return self._connected

    @property
    def served(self) -> Gtid | None:
        """The newest group sent on the present or last connection."""
        return self._served

    @property
    def held(self) -> str:
        """The version that wrote what comes next and that the replica may not be given; empty: none."""
        return "" if self._applies(self._held) else self._held

    @contextmanager
    def one_by_one(self) -> Iterator[None]:
        """Join no transactions while this lasts: the replica's position is to tell which one has failed."""
        self._joins = False
        try:
            yield
        finally:
            self._joins = True

    async def wait_listening(self) -> tuple[str, int]:
        """Wait until it listens; host and port."""
        await self.changes.wait_until(lambda: self._address is not None)
        assert self._address is not None
        return self._address

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled; started when it listens.

        Raises:
            OSError: the port cannot be listened on.
            InvariantError, FragmentDamaged: the log holds nonsense.
            WolfScaleError: what a hook raised.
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
        # Trio's own stream would take a turn of its loop for each send.
        stream = NonblockingStream(socket.socket(fileno=accepted.socket.detach()))
        self.statistics.connections += 1
        session = FeedSession(
            PacketStream(stream, max_payload_bytes=MAX_COMMAND_BYTES),
            connection_id=self.statistics.connections,
            user=self._user,
            double_hash=self._double_hash,
        )
        try:
            request = await session.wait_dump()
            await self._replace(session, request)
        except* ReplicaGone as gone:
            log.debug("a connection to the feed ended", reason=str(gone.exceptions[0]))
        finally:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)

    async def _replace(self, session: FeedSession, request: DumpRequest) -> None:
        """Serve this connection instead of the one before."""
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

    async def _serve(self, session: FeedSession, request: DumpRequest) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_watch, session.packets, nursery.cancel_scope)
            questions = session.questions
            try:
                if not questions.takes_checksums:
                    raise ServerError(POSITION_ERRNO, "HY000", "the events of this feed have checksums")
                position = parse_gtid_position(questions.position)
                next_index = await find_start(self._log, position)
            except (ServerError, BinlogError) as error:
                await self._refuse(session, error)
                nursery.cancel_scope.cancel()
                return
            self.statistics.dumps += 1
            log.info("a replica follows the feed", position=questions.position)
            reader = GroupReader(self._log, next_index)
            pace = Pace(self.demand, lambda: self._log.commit_index)

            async def wait_more() -> None:
                await pace.turn()
                while not reader.has_more:
                    await self._log.changes.wait()

            dump = FeedDump(
                session.packets,
                reader,
                position=position,
                gate=self.gate,
                statistics=self.statistics,
                wait_more=wait_more,
                on_served=self._on_served,
                may_serve=self._may_serve,
                heartbeat_seconds=questions.heartbeat_seconds,
                non_blocking=bool(request.flags & NON_BLOCKING),
                joined_bytes=self._joined_bytes,
            )
            await dump.run()
            nursery.cancel_scope.cancel()

    async def _refuse(self, session: FeedSession, error: ServerError | BinlogError) -> None:
        self.statistics.refused += 1
        log.warning("a dump was refused", error=str(error))
        if not isinstance(error, ServerError):
            error = ServerError(POSITION_ERRNO, "HY000", str(error))
        await session.refuse(error)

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
    """Cancel the scope when the replica closes the connection or says anything more."""
    with suppress(ConnectionLost):
        await packets.read()
    scope.cancel()
