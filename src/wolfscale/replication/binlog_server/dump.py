"""A dump sends event groups from the log to one replica until the replica disconnects."""

import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from math import isinf

import msgspec
import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import InvariantError
from wolfscale.mysql.binlog.dump import DumpEncoder
from wolfscale.mysql.binlog.events import build_gtid_list
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.binlog.repetition import repeatable_events
from wolfscale.mysql.binlog.selection import Slices
from wolfscale.mysql.binlog.two_phase_alter import build_dummy
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import Eof, build_eof, build_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.binlog_server.files import BinlogServerFiles, Files
from wolfscale.replication.binlog_server.holds import Holds
from wolfscale.replication.binlog_server.joining import joined
from wolfscale.replication.binlog_server.preparation import BegunAlters, Preparation
from wolfscale.replication.binlog_server.session import BINLOG_SERVER_ID, BINLOG_SERVER_VERSION, ReplicaGone
from wolfscale.replication.binlog_server.setting_changes import may_change_settings
from wolfscale.replication.binlog_server.until import UntilCondition
from wolfscale.replication.log.group_reader import GroupSource, LoggedGroup
from wolfscale.replication.mariadb.replica.applier import Applier
from wolfscale.replication.recovery.node_record import Resumption

HEARTBEAT_SECONDS = 10.0
"""The binlog server sends an idle replica a heartbeat this often, unless the replica sets its own period."""

SEND_BYTES = 1 << 18
AHEAD_BYTES = 64 << 20
"""A replica is sent at most twice this many bytes that it has not applied.

Whenever its worker threads start or stop, all unapplied events are sent again.
"""


NonTransactionalHook = Callable[[Gtid, int], Awaitable[None]]
"""A hook receives a non-transactional group's GTID and the log index of its last fragment."""
Examination = Callable[[Gtid, Slices, Gtid | None], Awaitable[None]]
"""An examination receives a statement's GTID and events, and the GTID of the group that was sent before."""


@dataclass(slots=True, kw_only=True)
class BinlogServerStatistics:
    """These counters record what a binlog server has done since it was created.

    Attributes:
        connections: connections accepted.
        dumps: binlog dumps begun.
        refused: dumps refused, mostly because the log does not have the replica's position.
        groups: groups sent.
        non_transactional: non-transactional groups sent.
        bytes: bytes sent.
        sends: writes to the socket.
        heartbeats: heartbeats sent.
    """

    connections: int = 0
    dumps: int = 0
    refused: int = 0
    groups: int = 0
    non_transactional: int = 0
    bytes: int = 0
    sends: int = 0
    heartbeats: int = 0


class Gate:
    """A gate lets non-transactional groups through one batch at a time, across all connections.

    Attributes:
        pending: the GTID and log index of the last group that passed and is not known to be checkpointed.
        preparation: prepares the replica's tables for the groups that have passed.
        examine: sees each statement before the replica may execute or commit it.
        applier: the replica's applier, if it may apply in parallel. Worker threads are never given a
            non-transactional group.
        waits_for_sql_thread: true if a non-transactional group is next and the worker threads have applied
            everything before it.
        changes: notified when `waits_for_sql_thread` becomes true.
        holds: the holds that keep groups of any kind back.
        alters: commits the ALTER that the replica has begun beside the leader.
        resumption: names the groups that a replica in doubt has already, or may have.
        left_out: the GTID sequence numbers of the groups that a repair does without; they become dummies.
    """

    def __init__(self, before: NonTransactionalHook | None, after: NonTransactionalHook | None) -> None:
        self.pending: tuple[Gtid, int] | None = None
        self.preparation: Preparation | None = None
        self.examine: Examination | None = None
        self.applier: Applier | None = None
        self.waits_for_sql_thread = False
        self.changes = Changes()
        self.holds = Holds()
        self.alters: BegunAlters | None = None
        self.resumption: Resumption | None = None
        self.left_out: set[int] = set()
        self._before = before
        self._after = after
        self._entering = False

    @property
    def parallel(self) -> bool:
        """Return whether the replica may be applying groups in parallel."""
        return self.applier is not None and self.applier.parallel

    @property
    def in_use(self) -> bool:
        """Return whether a non-transactional group is about to be sent or is not yet checkpointed.

        No worker threads may start in that time.
        """
        return self._entering or self.pending is not None

    async def enter(self, gtid: Gtid, index: int, sent: Gtid | None) -> None:
        """Announce a non-transactional group, and wait until it may be sent.

        Args:
            gtid: the group's GTID.
            index: the log index of the group's last fragment.
            sent: the transactional group that was sent before it, if that may not be applied yet.

        Raises:
            ReplicaGone: the replica's server does not respond.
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
        """Wait until the pending group is applied and checkpointed; on cancellation the group
        stays pending.
        """
        if self.pending is None:
            return
        pending = self.pending
        if self._after is not None:
            await self._after(*pending)
        self.pending = None

    async def wait_applied(self, gtid: Gtid | None) -> None:
        """Wait until a replica that may apply in parallel has applied a group.

        Raises:
            ReplicaGone: the replica's server does not respond.
        """
        if self.applier is not None and gtid is not None:
            try:
                await self.applier.threads.wait_applied(gtid.sequence)
            except (ServerError, ConnectionLost) as error:
                raise ReplicaGone(str(error)) from error

    async def _wait_for_next_connection(self) -> None:
        """Block until the connection ends: worker threads stop only together with all replica threads."""
        self.waits_for_sql_thread = True
        self.changes.notify()
        try:
            await trio.sleep_forever()
        finally:
            self.waits_for_sql_thread = False


class BinlogServerDump:
    """A dump sends event groups to one replica. One task runs `run`."""

    def __init__(
        self,
        packets: PacketStream,
        reader: GroupSource,
        *,
        position: tuple[Gtid, ...] | None,
        gate: Gate,
        statistics: BinlogServerStatistics,
        wait_more: Callable[[], Awaitable[None]],
        on_served: Callable[[Gtid], None],
        may_serve: Callable[[str], bool],
        heartbeat_seconds: float | None = None,
        non_blocking: bool = False,
        files: Files | None = None,
        select: Callable[[LoggedGroup], Iterator[bytes | memoryview]] | None = None,
        joined_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """Set up the dump that responds to a replica's COM_BINLOG_DUMP.

        Args:
            packets: the connection to the replica.
            reader: the source of the groups.
            position: the replica's GTID position; None if the replica named a file and position.
            gate: the binlog server's gate for non-transactional groups.
            statistics: the binlog server's counters.
            wait_more: returns when it is time to send more groups; it may call `send_at_once` meanwhile.
            on_served: called with the newest GTID whenever groups have been sent.
            may_serve: called with the MariaDB version that wrote the next group, whenever the format changes;
                returns whether the group may be sent.
            heartbeat_seconds: the heartbeat period; if infinite, the replica is sent transactions only.
            non_blocking: true to end the dump at the end of the log instead of waiting.
            files: the binlog files that the dump reports for the groups; None for `BinlogServerFiles`.
            select: yields the events of a group that the replica wants; with None, it gets all events.
            joined_bytes: returns the size up to which transactions sent together are joined; see `joining`.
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
        self._files = files or BinlogServerFiles()
        self._select = select or reader.bodies
        self._joined_bytes = joined_bytes
        self._last_transactional: Gtid | None = None
        """This is the newest transactional group that was sent, unless it is known to be applied."""
        self._last_sent = position[0] if position else None
        self._encoder = DumpEncoder(sequence=packets.next_sequence)
        self._format: BinlogFormat | None = None
        self._unsent: list[LoggedGroup] = []
        """These groups were read by `send_at_once`, which has left them to the task."""
        self._milestone: Gtid | None = None
        """The replica must have applied this group when `statistics.bytes` reaches `_milestone_bytes`."""
        self._milestone_bytes = statistics.bytes + AHEAD_BYTES
        self._out: list[bytes] = []
        self._out_bytes = 0

    async def run(self, until: UntilCondition | None = None) -> None:
        """Send groups until the replica disconnects, or until the end of the log in a non-blocking dump.

        Args:
            until: the condition at which the dump ends, and tells the replica to stop.

        Raises:
            ReplicaGone: the replica disconnected.
            InvariantError, FragmentDamaged: the log holds invalid entries.
        """
        if self._gate.preparation is not None:
            self._gate.preparation.forget()
        pending = self._gate.pending
        if pending is not None and any(gtid.sequence >= pending[0].sequence for gtid in self._position or ()):
            # An earlier connection sent the replica this group; later groups must wait for it here too.
            await self._with_heartbeats(self._gate.leave)
        while True:
            groups, self._unsent = self._unsent or self._reader.read(), []
            if until is not None:
                groups = until.admit(groups)
                if until.is_reached:
                    await self._stop_replica_after(groups)
                    return
            # Check before sending, so that groups committed while a batch is checkpointed form the next one,
            # and their rows share one sync.
            is_behind = self._reader.has_more
            if groups:
                await self._send_admitted(groups)
                await self._limit_backlog()
            elif is_behind:
                await trio.lowlevel.checkpoint()
            elif self._non_blocking:
                await self._end()
                return
            if not (is_behind or self._non_blocking):
                await self._wait()
                await self._limit_backlog()

    @property
    def _is_at_milestone(self) -> bool:
        return self._statistics.bytes >= self._milestone_bytes and self._last_sent != self._milestone

    async def _limit_backlog(self) -> None:
        if self._is_at_milestone:
            await self._with_heartbeats(partial(self._gate.wait_applied, self._milestone))
            self._milestone, self._milestone_bytes = self._last_sent, self._statistics.bytes + AHEAD_BYTES

    def send_at_once(self) -> bool:
        """Send the next groups if nothing must be awaited for them; return False if work is left for `run`.

        Only `wait_more` may call this. It raises as `run` does.
        """
        groups = self._reader.read()
        if groups:
            if self._may_wait_for(groups) or self._gate.holds.admit(groups) < len(groups):
                self._unsent = groups
                return False
            for group in self._joined(groups):
                for data in self._packets_of(group):
                    self._queue(data)
            self._flush_now()
            self._last_transactional = groups[-1].gtid
            self._statistics.groups += len(groups)
            self._on_served(groups[-1].gtid)
        return not (self._out or self._reader.has_more or self._is_at_milestone)

    def _may_wait_for(self, groups: list[LoggedGroup]) -> bool:
        """Return whether the replica or any of these groups needs more than a small transaction does."""
        tables = self._gate.preparation
        if tables is not None and (not tables.has_global_zone or any(map(may_change_settings, groups))):
            return True
        return not all(
            group.transactional and group.first_index == group.index and group.format == self._format
            for group in groups
        )

    def _joined(self, groups: list[LoggedGroup]) -> list[LoggedGroup]:
        """Return the groups as the replica gets them: small ones joined, dummies for those not to run."""
        if (resumption := self._gate.resumption) is not None:
            groups = [_dummy(each) if resumption.has_run(each.gtid.sequence) else each for each in groups]
        if left_out := self._gate.left_out:
            groups = [_dummy(each) if each.gtid.sequence in left_out else each for each in groups]
        max_bytes = self._joined_bytes() if len(groups) > 1 else 0
        return list(joined(groups, max_bytes)) if max_bytes else groups

    async def _send_admitted(self, groups: list[LoggedGroup]) -> None:
        holds = self._gate.holds
        while groups:
            if count := holds.admit(groups):
                await self._send_groups(groups[:count])
                groups = groups[count:]
            else:
                await self._with_heartbeats(partial(holds.wait_for, groups[0]))

    async def _wait(self) -> None:
        if not isinf(self._heartbeat_seconds):
            self._begin()
        await self._flush()
        with trio.move_on_after(self._heartbeat_seconds) as silence:
            await self._wait_more()
        if silence.cancelled_caught:
            await self._send_heartbeat()
        await self._flush()

    async def _send_groups(self, groups: list[LoggedGroup]) -> None:
        resumption = self._gate.resumption
        for part in _parts(self._joined(groups)):
            first, last = part[0], part[-1]
            if first.format != self._format and not self._may_serve(first.format.server_version):
                await self._flush()
                # After an upgrade, the server begins a new dump.
                await self._with_heartbeats(trio.sleep_forever)
            if last.transactional:
                await self._prepare(last)
                await self._send_group(last)
                self._last_transactional = last.gtid
                continue
            await self._flush()
            if self._last_transactional is not None:
                self._on_served(self._last_transactional)
            if last.is_statement:
                await self._prepare(last)  # it may change the definitions that the mark describes
                await self._examine(last)
            before, self._last_transactional = self._last_transactional, None
            await self._with_heartbeats(partial(self._gate.enter, last.gtid, last.index, before))
            for group in part:
                if group.is_statement:
                    is_repeated = resumption is not None and group.gtid.sequence in resumption.again
                    await self._send_group(await self._unless_begun(group), is_repeated=is_repeated)
                else:
                    await self._prepare(group)
                    await self._send_group(group)
            await self._flush()
            self._statistics.non_transactional += sum(not group.transactional for group in part)
            self._on_served(last.gtid)
            await self._with_heartbeats(self._gate.leave)
        self._statistics.groups += len(groups)
        await self._flush()
        self._on_served(groups[-1].gtid)

    async def _prepare(self, group: LoggedGroup) -> None:
        tables = self._gate.preparation
        if tables is None:
            return
        if not tables.has_global_zone:
            await self._flush()
            await self._with_heartbeats(partial(tables.restore_zone, self._last_sent))
        if not (group.transactional or tables.is_ready(group)):
            await self._flush()
            await self._with_heartbeats(partial(tables.prepare, self._reader.bodies(group), self._last_sent))
            self._last_transactional = None
        if may_change_settings(group):
            tables.on_new_settings()

    async def _examine(self, group: LoggedGroup) -> None:
        if (examine := self._gate.examine) is not None:
            await self._with_heartbeats(
                partial(examine, group.gtid, self._reader.bodies(group), self._last_sent)
            )

    async def _unless_begun(self, group: LoggedGroup) -> LoggedGroup:
        """Return the group to send, which is a dummy if the replica has committed the ALTER that it began."""
        alters = self._gate.alters
        if alters is None or group.alter is None or not alters.end(group.alter.start):
            return group
        await self._flush()
        if await self._with_heartbeats(partial(alters.commit, group, self._last_sent)):
            return _dummy(group)
        return group

    async def _send_group(self, group: LoggedGroup, *, is_repeated: bool = False) -> None:
        for data in self._packets_of(group, is_repeated=is_repeated):
            self._queue(data)
            if self._out_bytes >= SEND_BYTES or not data:
                await self._flush()
                # A send that does not block is not a trio checkpoint, and the leader waits for this process.
                await trio.lowlevel.checkpoint()

    def _packets_of(self, group: LoggedGroup, *, is_repeated: bool = False) -> Iterator[bytes]:
        """Begin a group's file if need be, and yield the packets of each of its slices for the queue."""
        self._last_sent = group.gtid
        if self._format is None and self._position is None:
            # The file that the replica has named comes first, even if this group is in the next one.
            self._begin_file(None, group)
        self._begin(group)
        size = 0
        for body in repeatable_events(self._select(group)) if is_repeated else self._select(group):
            size += len(body)
            yield self._encoder.encode(body)
        self._files.advance(group, size)
        if self._encoder.in_event:
            raise InvariantError(f"the events of group {group.gtid} end in the middle of one")

    def _begin(self, group: LoggedGroup | None = None) -> None:
        """Queue a file's opening events before the first event, and when the format or the file changes."""
        known = self._format
        if known is None or (group is not None and group.format != known) or self._files.ends_before(group):
            self._begin_file(group, group)

    def _begin_file(self, group: LoggedGroup | None, following: LoggedGroup | None) -> None:
        """Queue the events that open a group's file, or the current file, in the format of `following`."""
        first = self._format is None
        # Debezium has no other clock until the first transaction ends, and mariadb-binlog stops at an event
        # later than its --stop-datetime. So the file takes the timestamp of its first group.
        if following is None:
            self._format = self._format or BinlogFormat(server_version=BINLOG_SERVER_VERSION)
            timestamp = int(time.time())
        else:
            self._format = following.format
            timestamp = parse_header(next(self._reader.bodies(following))).timestamp
        for rotate in self._files.begin(group, timestamp):
            self._queue_event(rotate)
        self._queue_event(
            build_format_description(self._format, server_id=BINLOG_SERVER_ID, timestamp=timestamp)
        )
        if first and self._position is not None:
            self._queue_event(build_gtid_list(self._position, server_id=BINLOG_SERVER_ID))

    async def _with_heartbeats[T](self, wait: Callable[[], Awaitable[T]]) -> T:
        """Await a slow operation, and send the replica heartbeats meanwhile."""
        done, results = trio.Event(), []

        async def await_it() -> None:
            results.append(await wait())
            done.set()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(await_it)
            while not done.is_set():
                with trio.move_on_after(self._heartbeat_seconds):
                    await done.wait()
                if not done.is_set():
                    # The send is not cancelled midway, since half a packet would break the connection.
                    await self._send_heartbeat()
        return results[0]

    async def _send_heartbeat(self) -> None:
        self._begin()
        self._queue_event(self._files.heartbeat())
        self._statistics.heartbeats += 1
        await self._flush()

    async def end_with(self, error: ServerError) -> None:
        """End the dump with an error, which stops the replica and shows in its status.

        No error is sent within a packet, where the replica would take it for a part of the event.

        Raises:
            ReplicaGone: the replica disconnected.
        """
        if self._encoder.in_packet:
            await self._flush()
        else:
            await self._write_end(build_error(error.errno, error.sqlstate, error.message))

    async def _stop_replica_after(self, groups: list[LoggedGroup]) -> None:
        await self._send_admitted(groups)
        self._begin()
        position = (self._last_sent,) if self._last_sent is not None else ()
        self._queue_event(build_gtid_list(position, server_id=BINLOG_SERVER_ID, until_reached=True))
        await self._end()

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

    def _dequeue(self) -> bytes:
        data = b"".join(self._out)
        self._out.clear()
        self._out_bytes = 0
        self._statistics.sends += 1
        return data

    def _flush_now(self) -> None:
        """Send what the socket takes without a wait, and leave the rest in the queue."""
        data = self._dequeue()
        sent = self._packets.send_now(data)
        self._statistics.bytes += sent
        if sent < len(data):
            self._queue(data[sent:])

    async def _flush(self) -> None:
        if not self._out:
            return
        data = self._dequeue()
        self._statistics.bytes += len(data)
        try:
            await self._packets.send_raw(data)
        except ConnectionLost as error:
            raise ReplicaGone(str(error)) from error


def _dummy(group: LoggedGroup) -> LoggedGroup:
    return msgspec.structs.replace(group, bodies=(build_dummy(group.gtid),), alter=None)


def _parts(groups: list[LoggedGroup]) -> Iterator[list[LoggedGroup]]:
    """Split groups into batches: one transaction, one statement, or a run that is marked as a whole.

    A run reaches from the first to the last non-transactional group of one format, because the leader
    produces such groups faster than a replica can sync its disk for each. It has no statement, since a
    recovery can tell of only one whether it has run.
    """
    start = 0
    while start < len(groups):
        end = start + 1
        if not (groups[start].transactional or groups[start].is_statement):
            for index in range(end, len(groups)):
                if groups[index].format != groups[start].format or groups[index].is_statement:
                    break
                if not groups[index].transactional:
                    end = index + 1
        yield groups[start:end]
        start = end
