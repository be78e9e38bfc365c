"""One dump of the feed: groups from the log to a replica, until it leaves."""

import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from math import isinf

import trio

from wolfscale.changes import Changes
from wolfscale.errors import InvariantError
from wolfscale.mysql.binlog.dump import DumpEncoder
from wolfscale.mysql.binlog.events import build_gtid_list
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import Eof, build_eof, build_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.feed.files import FeedFiles, Files
from wolfscale.replication.feed.joining import joined
from wolfscale.replication.feed.session import FEED_SERVER_ID, FEED_VERSION, ReplicaGone
from wolfscale.replication.log.group_reader import GroupSource, LoggedGroup
from wolfscale.replication.mariadb.replica_threads import ReplicaThreads

HEARTBEAT_SECONDS = 10.0
"""How often an idle replica hears of the feed where it does not say how often it wants to."""

SEND_BYTES = 1 << 18
AHEAD_BYTES = 64 << 20
"""A replica is sent up to twice as much as this that it has not applied: whenever its worker threads start or
end, all of that is sent again."""

NotPlainHook = Callable[[Gtid, int], Awaitable[None]]
"""Takes a group's GTID and the log index of its last fragment."""


@dataclass(slots=True, kw_only=True)
class FeedStatistics:
    """What a feed has done since it was made.

    Attributes:
        connections: connections accepted.
        dumps: dumps begun.
        refused: dumps refused, mostly since the log does not have the replica's position.
        groups: groups sent.
        not_plain: those of them that are no plain transactions.
        bytes: bytes sent.
        sends: times that something was sent.
        heartbeats: heartbeats sent.
    """

    connections: int = 0
    dumps: int = 0
    refused: int = 0
    groups: int = 0
    not_plain: int = 0
    bytes: int = 0
    sends: int = 0
    heartbeats: int = 0


class Gate:
    """Lets what is no plain transaction through in parts, one at a time, over all connections of a feed.

    Attributes:
        pending: the last group that was let through and is not known to be settled, and its log index.
        threads: the replica's, if they may apply in parallel. Their worker threads get no such group.
        waits_for_sql_thread: such a group is next, and the worker threads have applied all before it.
        changes: notified when that becomes true.
    """

    def __init__(self, before: NotPlainHook | None, after: NotPlainHook | None) -> None:
        self.pending: tuple[Gtid, int] | None = None
        self.threads: ReplicaThreads | None = None
        self.waits_for_sql_thread = False
        self.changes = Changes()
        self._before = before
        self._after = after
        self._entering = False

    @property
    def parallel(self) -> bool:
        """Whether the replica may be applying in parallel."""
        return self.threads is not None and self.threads.parallel

    @property
    def in_use(self) -> bool:
        """Whether such a group is about to be sent, or is not settled: no worker threads may start."""
        return self._entering or self.pending is not None

    async def enter(self, gtid: Gtid, index: int, sent: Gtid | None) -> None:
        """Announce a group; it may be sent when this returns.

        Args:
            gtid: the group's.
            index: of its last fragment in the log.
            sent: the plain transaction that was sent before it, if that may not be applied yet.

        Raises:
            ReplicaGone: its server does not answer.
        """
        # The gate stays free meanwhile, so that a backlog before the group can be applied in parallel.
        await self.wait_applied(sent)
        if self.parallel:
            await self._wait_for_next_connection()
        self._entering = True
        try:
            if self._before is not None:
                await self._before(gtid, index)
            self.pending = (gtid, index)
        finally:
            self._entering = False

    async def leave(self) -> None:
        """Wait until the pending group is applied and settled. Cancelled, the group stays pending."""
        if self.pending is None:
            return
        pending = self.pending
        if self._after is not None:
            await self._after(*pending)
        self.pending = None

    async def wait_applied(self, gtid: Gtid | None) -> None:
        """Wait until a replica that may apply in parallel has applied a group.

        Raises:
            ReplicaGone: its server does not answer.
        """
        if self.threads is not None and gtid is not None:
            try:
                await self.threads.wait_applied(gtid.sequence)
            except (ServerError, ConnectionLost) as error:
                raise ReplicaGone(str(error)) from error

    async def _wait_for_next_connection(self) -> None:
        """The worker threads end only when all threads stop, and with those this connection."""
        self.waits_for_sql_thread = True
        self.changes.notify()
        try:
            await trio.sleep_forever()
        finally:
            self.waits_for_sql_thread = False


class FeedDump:
    """Sends groups to one replica. One task runs `run`."""

    def __init__(
        self,
        packets: PacketStream,
        reader: GroupSource,
        *,
        position: tuple[Gtid, ...] | None,
        gate: Gate,
        statistics: FeedStatistics,
        wait_more: Callable[[], Awaitable[None]],
        on_served: Callable[[Gtid], None],
        may_serve: Callable[[str], bool],
        heartbeat_seconds: float | None = None,
        non_blocking: bool = False,
        files: Files | None = None,
        select: Callable[[LoggedGroup], Iterator[bytes | memoryview]] | None = None,
        joined_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """Begin behind the replica's request.

        Args:
            packets: the connection.
            reader: where the groups come from.
            position: where the replica stands; None: it has named a file and position.
            gate: the feed's.
            statistics: the feed's.
            wait_more: returns when the reader has more, and it is time to send that.
            on_served: called with the newest group whenever some have been sent.
            may_serve: asked with the version that wrote what comes next, whenever that is another one.
            heartbeat_seconds: how long the replica may hear nothing; infinite: it is sent transactions only.
            non_blocking: end the dump at the log's end instead of waiting.
            files: the binlog files that the groups are said to be in; None: `FeedFiles`.
            select: gives those events of a group that the replica wants; None: it gets all.
            joined_bytes: up to what size transactions that are sent together become one; see `joining`.
        """
        self._packets = packets
        self._reader = reader
        self._position = position
        self._gate = gate
        self._statistics = statistics
        self._wait_more = wait_more
        self._on_served = on_served
        self._may_serve = may_serve
        self._heartbeat_seconds = heartbeat_seconds or HEARTBEAT_SECONDS
        self._non_blocking = non_blocking
        self._files = files or FeedFiles()
        self._select = select or reader.bodies
        self._joined_bytes = joined_bytes
        self._last_plain: Gtid | None = None
        """The newest group that was sent, unless it is known to be applied."""
        self._encoder = DumpEncoder(sequence=packets.next_sequence)
        self._format: BinlogFormat | None = None
        self._out: list[bytes] = []
        self._out_bytes = 0

    async def run(self) -> None:
        """Send until the replica leaves, or to the log's end where it wants no more.

        Raises:
            ReplicaGone: it left.
            InvariantError, FragmentDamaged: the log holds nonsense.
        """
        pending = self._gate.pending
        if pending is not None and any(gtid.sequence >= pending[0].sequence for gtid in self._position or ()):
            # An earlier connection sent it this group; what follows must wait for it here too.
            await self._while_beating(self._gate.leave)
        milestone, sent_bytes = None, self._statistics.bytes
        while True:
            groups = self._reader.read()
            # Asked now: what is committed while definitions are applied has the next turn, and one sync.
            is_behind = self._reader.has_more
            if groups:
                await self._send_groups(groups)
                if self._statistics.bytes - sent_bytes >= AHEAD_BYTES:
                    await self._while_beating(partial(self._gate.wait_applied, milestone))
                    milestone, sent_bytes = groups[-1].gtid, self._statistics.bytes
            elif is_behind:
                await trio.lowlevel.checkpoint()
            elif self._non_blocking:
                await self._end()
                return
            if not (is_behind or self._non_blocking):
                await self._wait()

    async def _wait(self) -> None:
        if not isinf(self._heartbeat_seconds):
            self._begin()
        await self._flush()
        with trio.move_on_after(self._heartbeat_seconds) as silence:
            await self._wait_more()
        if silence.cancelled_caught:
            await self._send_heartbeat()

    async def _send_groups(self, groups: list[LoggedGroup]) -> None:
        max_bytes = self._joined_bytes() if len(groups) > 1 else 0
        for part in _parts(list(joined(groups, max_bytes)) if max_bytes else groups):
            first, last = part[0], part[-1]
            if first.format != self._format and not self._may_serve(first.format.server_version):
                await self._flush()
                # A server of another version begins another dump.
                await self._while_beating(trio.sleep_forever)
            if last.plain:
                await self._send_group(last)
                self._last_plain = last.gtid
                continue
            await self._flush()
            before, self._last_plain = self._last_plain, None
            if before is not None:
                self._on_served(before)
            await self._while_beating(partial(self._gate.enter, last.gtid, last.index, before))
            for group in part:
                await self._send_group(group)
            await self._flush()
            self._statistics.not_plain += sum(not group.plain for group in part)
            self._on_served(last.gtid)
            await self._while_beating(self._gate.leave)
        self._statistics.groups += len(groups)
        await self._flush()
        self._on_served(groups[-1].gtid)

    async def _send_group(self, group: LoggedGroup) -> None:
        if self._format is None and self._position is None:
            # The file that the replica has named comes first, even if this group is in the next one.
            self._begin_file(None, group)
        self._begin(group)
        size = 0
        for body in self._select(group):
            size += len(body)
            self._queue(self._encoder.encode(body))
            if self._out_bytes >= SEND_BYTES or not body:
                await self._flush()
                # A send for which there is room is no checkpoint, and the leader waits for this process.
                await trio.lowlevel.checkpoint()
        self._files.advance(group, size)
        if self._encoder.in_event:
            raise InvariantError(f"the events of group {group.gtid} end in the middle of one")

    def _begin(self, group: LoggedGroup | None = None) -> None:
        """Queue what must precede the first event, the first one of another format, and of another file."""
        known = self._format
        if known is None or (group is not None and group.format != known) or self._files.ends_before(group):
            self._begin_file(group, group)

    def _begin_file(self, group: LoggedGroup | None, following: LoggedGroup | None) -> None:
        """Queue the events that begin a group's file, or the present one, in the format of what follows."""
        first = self._format is None
        # Debezium has no other clock until the first transaction is over, and mariadb-binlog ends at an event
        # that is younger than its --stop-datetime: so the file is as old as what it begins with.
        if following is None:
            self._format = self._format or BinlogFormat(server_version=FEED_VERSION)
            timestamp = int(time.time())
        else:
            self._format = following.format
            timestamp = parse_header(next(self._reader.bodies(following))).timestamp
        for rotate in self._files.begin(group, timestamp):
            self._queue_event(rotate)
        self._queue_event(
            build_format_description(self._format, server_id=FEED_SERVER_ID, timestamp=timestamp)
        )
        if first and self._position is not None:
            self._queue_event(build_gtid_list(self._position, server_id=FEED_SERVER_ID))

    async def _while_beating(self, wait: Callable[[], Awaitable[None]]) -> None:
        """Await something long; the replica hears of the feed meanwhile."""
        done = trio.Event()

        async def await_it() -> None:
            await wait()
            done.set()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(await_it)
            while not done.is_set():
                with trio.move_on_after(self._heartbeat_seconds):
                    await done.wait()
                if not done.is_set():
                    # Not cancelled in the middle: half a packet on the wire would be the end of it.
                    await self._send_heartbeat()

    async def _send_heartbeat(self) -> None:
        self._begin()
        self._queue_event(self._files.heartbeat())
        self._statistics.heartbeats += 1
        await self._flush()

    async def end_with(self, error: ServerError) -> None:
        """End the dump between two groups: the replica stops, and shows the error.

        Raises:
            ReplicaGone: it left.
        """
        await self._write_end(build_error(error.errno, error.sqlstate, error.message))

    async def _end(self) -> None:
        self._begin()
        await self._write_end(build_eof(Eof()))

    async def _write_end(self, payload: bytes) -> None:
        await self._flush()
        try:
            await self._packets.write(payload, sequence=self._encoder.sequence)
        except ConnectionLost as error:
            raise ReplicaGone(str(error)) from error

    def _queue_event(self, event: bytes) -> None:
        self._queue(self._encoder.encode(event))

    def _queue(self, data: bytes) -> None:
        self._out.append(data)
        self._out_bytes += len(data)

    async def _flush(self) -> None:
        if not self._out:
            return
        data = b"".join(self._out)
        self._out.clear()
        self._out_bytes = 0
        self._statistics.bytes += len(data)
        self._statistics.sends += 1
        try:
            await self._packets.send_raw(data)
        except ConnectionLost as error:
            raise ReplicaGone(str(error)) from error


def _parts(groups: list[LoggedGroup]) -> Iterator[list[LoggedGroup]]:
    """Part groups into what is sent at a time: a plain one, or what is marked and settled together.

    That is all from the first to the last that is not plain: the leader makes them faster than a replica can
    sync its disk for each. Pure.
    """
    start = 0
    while start < len(groups):
        end = start + 1
        if not groups[start].plain:
            for index in range(end, len(groups)):
                if groups[index].format != groups[start].format:
                    break
                if not groups[index].plain:
                    end = index + 1
        yield groups[start:end]
        start = end
