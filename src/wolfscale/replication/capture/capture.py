"""Capture: what the primary commits goes into the log, and the log's promise goes back to the primary.

The node is the primary's semi-synchronous replica (wait point AFTER_SYNC): a commit stands in the primary's
binlog, invisible and unanswered, until the ACK for its position arrives. Groups are read and proposed
to the log fragment by fragment. When the log has committed a group's last fragment, the group is
acknowledged, the newest such group for all before it: from within the log's own notice, since a client waits.

Flow control may keep a group waiting before it is proposed. Nothing more is read meanwhile.

A connection that breaks is opened again from the last acknowledged GTID. The primary then sends what waits a
second time, with the request for an ACK; groups that the log holds already are not proposed again.
"""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.binlog.groups import GroupAssembler, GroupEnd, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.primary_dump import Checkpoint, PrimaryDump
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.dump import Dump
from wolfscale.replication.capture.dump_commands import start_dump
from wolfscale.replication.capture.flow_control import FlowControl, Gate, Piece
from wolfscale.replication.capture.groups import CapturedGroup, CaptureStatistics, captured_group
from wolfscale.replication.errors import BinlogGap, Diverged, LeadershipLost
from wolfscale.replication.log.fragments import checkpoint_fragment, encode_fragment, fragment_of
from wolfscale.replication.log.interface import ReplicatedLog

log = logs.logger("wolfscale.replication.capture")

CAPTURE_SERVER_ID = 0x7FFFFFFE
"""The server id under which a capture registers. A new dump of the same id ends the old one's thread."""

UNPERSISTED_LIMIT_BYTES = 16 << 20
"""While more than this waits for the node's disk, nothing more is read from the primary."""

FIRST_RETRY_SECONDS = 0.02
LAST_RETRY_SECONDS = 1.0

_PASSING_ERRNOS = frozenset(
    {
        Errno.CON_COUNT_ERROR,
        Errno.SERVER_SHUTDOWN,
        Errno.ABORTING_CONNECTION,
        Errno.NET_READ_ERROR,
        Errno.NET_READ_INTERRUPTED,
        Errno.NET_ERROR_ON_WRITE,
        Errno.NET_WRITE_INTERRUPTED,
        Errno.TOO_MANY_USER_CONNECTIONS,
        Errno.QUERY_INTERRUPTED,
        Errno.CONNECTION_KILLED,
    }
)
"""Too many connections, shutdown, aborted or killed connections: they say nothing about the binlog."""

Connect = Callable[[], Awaitable[Connection]]
"""Opens a connection of its own, as an account that may replicate.

Raises `ConnectionLost` or `ServerError`.
"""
AfterNotPlain = Callable[[Gtid, Statement | None], Awaitable[None]]


class Capture:
    """Carries one primary's groups into the log for one term.

    One task runs `run`; everything else may be read or awaited from any task.

    Attributes:
        changes: notified when any of the properties has moved.
        statistics: counters.
    """

    def __init__(
        self,
        *,
        connect: Connect,
        log: ReplicatedLog,
        term: int,
        start: Gtid | None,
        on_not_plain: Callable[[int], None] = lambda _index: None,
        after_not_plain: AfterNotPlain | None = None,
        unpersisted_limit_bytes: int = UNPERSISTED_LIMIT_BYTES,
        statistics: CaptureStatistics | None = None,
        flow_control: FlowControl | None = None,
    ) -> None:
        """Prepare; nothing is connected.

        Args:
            connect: opens a connection to the primary.
            log: where groups go.
            term: the term that this node leads; the primary's server id must be the same.
            start: the last group that the log holds and the primary has; None: the log holds none, and the
                primary's binlog has everything.
            on_not_plain: called at the ACK of each group that is no plain transaction, with its log index.
            after_not_plain: awaited after the ACK of each group that is no plain transaction, in order, one
                at a time; later groups are captured and acknowledged meanwhile.
            unpersisted_limit_bytes: how much may wait for the node's disk.
            statistics: counted on, where captures before this one have counted.
            flow_control: says when a group may be proposed; None: at once.
        """
        self.changes = Changes()
        self.statistics = statistics or CaptureStatistics()
        self._connect = connect
        self._log = log
        self._term = term
        self._on_not_plain = on_not_plain
        self._after_not_plain = after_not_plain
        self._unpersisted_limit_bytes = unpersisted_limit_bytes
        self._flow_control = flow_control
        self._captured = start
        self._proposed_end: GroupEnd | Checkpoint | None = None
        self._acknowledged = start
        self._acknowledged_group: CapturedGroup | None = None
        self._connection_id: int | None = None
        self._registered = False
        # Groups proposed here and not acknowledged: where their last fragments are.
        self._indexes: dict[int, int] = {}
        self._log_may_hold_more = True
        self._not_plain: deque[CapturedGroup] = deque()
        self._not_plain_arrived = Changes()

    @property
    def captured(self) -> Gtid | None:
        """The newest group that was proposed to the log whole; at first the start position."""
        return self._captured

    @property
    def acknowledged(self) -> Gtid | None:
        """The newest group that is committed in the log and acknowledged; at first the start position."""
        return self._acknowledged

    @property
    def acknowledged_group(self) -> CapturedGroup | None:
        """The newest acknowledged group, with its places in log and binlog; None before the first."""
        return self._acknowledged_group

    @property
    def registered(self) -> bool:
        """Whether the primary is sending its dump on the present connection."""
        return self._registered

    @property
    def connection_id(self) -> int | None:
        """The primary's id of the newest dump connection: its dump thread's, in the process list."""
        return self._connection_id

    async def wait_registered(self) -> int:
        """Wait until the primary sends its dump; returns the dump thread's connection id."""
        await self.changes.wait_until(lambda: self._registered)
        assert self._connection_id is not None
        return self._connection_id

    async def run(self) -> None:
        """Capture until cancelled, and connect again as often as needed.

        Raises:
            LeadershipLost: the log takes nothing from this term any more.
            Diverged: the primary writes under another server id or domain.
            BinlogGap: its binlog does not hold what follows `start`.
            BinlogError: what it sends makes no sense, or is damaged.
            ServerError: it refuses the connection for a reason that does not pass by itself.
        """
        try:
            async with trio.open_nursery() as nursery:
                if self._after_not_plain is not None:
                    nursery.start_soon(self._call_after_not_plain, self._after_not_plain)
                await self._keep_connected()
        except BaseExceptionGroup as group:
            raise _first_error(group) from None
        finally:
            self._registered = False
            self.changes.notify()

    async def _keep_connected(self) -> None:
        delay = FIRST_RETRY_SECONDS
        while True:
            try:
                connection = await self._connect()
                try:
                    delay = FIRST_RETRY_SECONDS
                    await self._capture_from(connection)
                finally:
                    self._registered = False
                    with trio.CancelScope(shield=True):
                        await connection.packets.aclose_forcefully()
            except* (ConnectionLost, OSError) as group:
                log.info("the capture's connection is lost", error=str(_first_error(group)))
            except* ServerError as group:
                error = _first_error(group)
                if not isinstance(error, ServerError) or error.errno not in _PASSING_ERRNOS:
                    raise
                log.info("the capture's connection was refused", error=str(error))
            self.changes.notify()
            await trio.sleep(delay)
            delay = min(LAST_RETRY_SECONDS, delay * 2)

    async def _capture_from(self, connection: Connection) -> None:
        """Capture on one connection until it breaks."""
        start = self._acknowledged
        await start_dump(connection, start, server_id=CAPTURE_SERVER_ID)
        self._connection_id = connection.connection_id
        self.statistics.connections += 1
        dump = Dump(connection)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(dump.wait_failed)
            with self._log.changes.calling(partial(self._acknowledge, dump)):
                await self._read(dump, start)

    async def _read(self, dump: Dump, start: Gtid | None) -> None:
        reader = PrimaryDump()
        decoder, assembler = reader.decoder, reader.assembler
        by_flag = self.statistics.ends_by_flag
        gate = Gate(self._flow_control, self.statistics)

        def propose() -> None:
            if slices := gate.take():
                self._take(slices, assembler, dump, gate.read_at)
                # What the log holds already, or has committed at once, it gives no notice of.
                self._acknowledge(dump)

        def take(data: bytes) -> None:
            try:
                slices = reader.feed(data)
            except ServerError as error:
                if error.errno == Errno.MASTER_FATAL_ERROR_READING_BINLOG:
                    raise BinlogGap(start, error.message) from error
                raise
            if decoder.ended:
                raise ConnectionLost("the primary ended its dump")
            if not self._registered:
                # The last ACK may have been lost with the connection before this one: nobody would be told
                # of it again, and the client of that very group would wait for the next group's.
                acknowledged = self._acknowledged_group
                if acknowledged is not None:
                    dump.acknowledge(acknowledged)
                self._registered = True
                self.changes.notify()
            self.statistics.ends_by_flag = by_flag + assembler.ends_by_flag
            dump.send()
            gate.put(slices)
            propose()

        def is_full() -> bool:
            return self._log.unpersisted_bytes > self._unpersisted_limit_bytes

        while True:
            await dump.receive(take, until=lambda: gate.holds or is_full())
            while gate.holds:
                await gate.wait()
                propose()
            if is_full():
                self.statistics.pauses += 1
                await self._log.changes.wait_until(lambda: not is_full())

    def _take(self, slices: list[Piece], assembler: GroupAssembler, dump: Dump, read_at: float) -> None:
        """Propose the slices that the log does not hold, and queue the groups that end with them."""
        if assembler.format is None:
            raise BinlogError("the primary's dump has groups before its Format Description event")
        datas: list[bytes] = []
        ended: list[tuple[GroupSlice, GroupEnd, int]] = []  # the number is an offset into datas
        for piece in slices:
            if isinstance(piece, Checkpoint):
                if self._captured is not None and self._is_new(piece):
                    datas.append(
                        encode_fragment(checkpoint_fragment(piece, self._captured, assembler.format))
                    )
                    self._proposed_end = piece
                continue
            if piece.number == 0:
                dump.skips = self._log_holds(piece.gtid)
            if dump.skips:
                if piece.end is not None:
                    self.statistics.resent += 1
                    group = captured_group(piece, piece.end, self._index_of(piece.gtid))
                    dump.queue(group, piece.end, read_at)
                continue
            datas.append(encode_fragment(fragment_of(piece, assembler.format)))
            self.statistics.bytes += len(piece.data)
            if piece.end is not None:
                ended.append((piece, piece.end, len(datas) - 1))
                self._captured, self._proposed_end = piece.gtid, piece.end
        if not datas:
            return
        try:
            last = self._log.propose(datas, term=self._term)
        except WolfScaleError as error:
            raise LeadershipLost(self._term, str(error)) from error
        self.statistics.fragments += len(datas)
        self.statistics.groups += len(ended)
        first = last - len(datas) + 1
        for piece, end, offset in ended:
            index = self._indexes[piece.gtid.sequence] = first + offset
            if not end.plain:
                self.statistics.not_plain += 1
            dump.queue(captured_group(piece, end, index), end, read_at)
        if ended:
            self.changes.notify()

    def _is_new(self, checkpoint: Checkpoint) -> bool:
        """Whether a checkpoint follows all that was proposed; no client sees one before the first group."""
        end = self._proposed_end
        return end is not None and (checkpoint.file, checkpoint.end_position) > (end.file, end.end_position)

    def _log_holds(self, gtid: Gtid) -> bool:
        """Whether a group that begins is one that the log was given already."""
        if gtid.domain != 0 or gtid.server_id != self._term:
            raise Diverged(gtid, f"in term {self._term} the primary writes as 0-{self._term}")
        if self._captured is not None and gtid.sequence <= self._captured.sequence:
            return True
        # An earlier capture of the same term may have proposed groups that nobody acknowledged.
        if self._log_may_hold_more:
            index = self._log.find_sequence(gtid.sequence)
            if index is not None:
                if self._log.term_at(index) != self._term:
                    raise Diverged(gtid, "the log has another transaction with this sequence number")
                self._indexes[gtid.sequence] = index
                self._captured = gtid
                return True
            self._log_may_hold_more = False
        return False

    def _index_of(self, gtid: Gtid) -> int:
        index = self._indexes.get(gtid.sequence)
        if index is None:
            index = self._log.find_sequence(gtid.sequence)
        if index is None:
            raise Diverged(gtid, "it is older than the log's newest transaction, and not in the log")
        return index

    def _acknowledge(self, dump: Dump) -> None:
        """Acknowledge the groups of a connection that the log has committed."""
        waiting, commit_index = dump.waiting, self._log.commit_index
        if not waiting or waiting[0][0].index > commit_index or dump.failure is not None:
            return
        newest = flagged = None
        not_plain: list[CapturedGroup] = []
        read_at: dict[float, int] = {}
        while waiting and waiting[0][0].index <= commit_index:
            newest, wants_answer, at = waiting.popleft()
            read_at[at] = read_at.get(at, 0) + 1
            flagged = newest if wants_answer else flagged
            if not newest.plain:
                not_plain.append(newest)
        assert newest is not None
        try:
            # The entry at that index could be another leader's, which has replaced ours.
            term = self._log.term_at(newest.index)
        except WolfScaleError as error:
            dump.fail(error)
            return
        if term != self._term:
            dump.fail(LeadershipLost(self._term, f"entry {newest.index} of the log is of term {term}"))
            return
        if flagged is not None:
            dump.acknowledge(flagged)
            self.statistics.acknowledgements += 1
        now = time.perf_counter()
        for at, groups in read_at.items():
            self.statistics.ack_seconds.observe(now - at, groups)
        self._on_acknowledged(newest, not_plain)

    def _on_acknowledged(self, newest: CapturedGroup, not_plain: list[CapturedGroup]) -> None:
        sequence = newest.gtid.sequence
        if self._acknowledged is not None and sequence <= self._acknowledged.sequence:
            return
        for known in list(self._indexes):  # in the order of the log
            if known > sequence:
                break
            del self._indexes[known]
        before = self._acknowledged.sequence if self._acknowledged is not None else 0
        self._acknowledged = newest.gtid
        self._acknowledged_group = newest
        fresh = [group for group in not_plain if group.gtid.sequence > before]
        for group in fresh:
            self._on_not_plain(group.index)
        if fresh and self._after_not_plain is not None:
            self._not_plain.extend(fresh)
            self._not_plain_arrived.notify()
        self.changes.notify()

    async def _call_after_not_plain(self, hook: AfterNotPlain) -> None:
        while True:
            await self._not_plain_arrived.wait_until(lambda: bool(self._not_plain))
            group = self._not_plain.popleft()
            await hook(group.gtid, group.statement)


def _first_error(group: BaseException) -> BaseException:
    """The error that a nursery ended with: one of ours rather than a cancellation beside it."""
    while isinstance(group, BaseExceptionGroup):
        ours, _ = group.split(WolfScaleError)
        group = (ours or group).exceptions[0]
    return group
