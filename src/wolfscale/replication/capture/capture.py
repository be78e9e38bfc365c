"""The capture appends the primary's binlog to the replicated log, and acknowledges what the log commits.

The node is the primary's semi-synchronous replica (wait point AFTER_SYNC). A commit is in the primary's
binlog but stays invisible, and its client gets no response, until the ACK for its position arrives. Groups
are read and proposed to the log fragment by fragment. When the log has committed a group's last fragment, the
capture acknowledges the group; one ACK for the newest group covers all earlier ones. The ACK is sent directly
from the log's change callback, since a client is waiting.

Flow control may delay a group before it is proposed. Nothing more is read meanwhile.

A broken connection is opened again from the last acknowledged GTID. The primary then resends the waiting
groups with their requests for an ACK. Groups that the log already holds are not proposed again.
"""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError, first_leaf
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.groups import GroupAssembler, GroupEnd, GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.primary_dump import Checkpoint, PrimaryDump
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.dump import Dump
from wolfscale.replication.capture.dump_commands import hashing_of, start_dump
from wolfscale.replication.capture.flow_control import FlowControl, Gate, Piece, Sequences
from wolfscale.replication.capture.groups import CapturedGroup, CaptureStatistics, captured_group
from wolfscale.replication.errors import BinlogGap, Diverged, LeadershipLost
from wolfscale.replication.log.fragments import (
    checkpoint_fragment,
    encode_compressed,
    encode_fragment,
    fragment_of,
)
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.marks import marks_entry

log = logs.logger("wolfscale.replication.capture")

CAPTURE_SERVER_ID = 0x7FFFFFFE
"""A capture registers under this server id. A new dump with the same id ends the old dump's thread."""

UNPERSISTED_LIMIT_BYTES = 16 << 20
"""The capture stops reading from the primary while more than this many bytes wait for the node's disk."""

FIRST_RETRY_SECONDS = 0.02
LAST_RETRY_SECONDS = 1.0

_TRANSIENT_ERRNOS = frozenset(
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
"""The capture reconnects after these errors, which concern the connection and not the binlog."""

Connect = Callable[[], Awaitable[Connection]]
"""A function of this type opens a new connection to the primary, as an account that may replicate.

It raises `ConnectionLost` or `ServerError` on failure.
"""
AfterNonTransactional = Callable[[Gtid], Awaitable[None]]


class Capture:
    """A capture appends one primary's event groups to the log for one term.

    One task runs `run`; everything else may be read or awaited from any task.

    Attributes:
        changes: notified when any of the properties has changed.
        statistics: the capture's counters.
    """

    def __init__(
        self,
        *,
        connect: Connect,
        log: ReplicatedLog,
        term: int,
        start: Gtid | None,
        before_non_transactional: Callable[[], None] = lambda: None,
        on_non_transactional: Callable[[CapturedGroup], None] = lambda _group: None,
        after_non_transactional: AfterNonTransactional | None = None,
        unpersisted_limit_bytes: int = UNPERSISTED_LIMIT_BYTES,
        statistics: CaptureStatistics | None = None,
        flow_control: FlowControl | None = None,
        sync: Callable[[], Awaitable[None]] | None = None,
        sequences: Sequences | None = None,
        may_compress: Callable[[], bool] = lambda: False,
        text_bytes: int = 0,
    ) -> None:
        """Set up the capture without connecting to the primary.

        Args:
            connect: opens a connection to the primary.
            log: the log to which groups are proposed.
            term: the term that this node leads; the primary's server id must equal it.
            start: the last group that both the log and the primary have; None if the log has no group and the
                primary's binlog has everything.
            before_non_transactional: called for each non-transactional group before it is proposed.
            on_non_transactional: called with each non-transactional group when it is acknowledged.
            after_non_transactional: awaited after the ACK of each non-transactional group, in order and one
                at a time; later groups are captured and acknowledged meanwhile.
            unpersisted_limit_bytes: the number of bytes that may wait for the node's disk.
            statistics: the counters of earlier captures, which this capture continues.
            flow_control: decides when a group may be proposed; with None, groups are proposed at once.
            sync: makes the effect of a statement durable before flow control lets it into the log.
            sequences: supplies the marks that precede each group in the log.
            may_compress: returns whether the next fragment of a large group may be compressed.
            text_bytes: how much is logged of the text beside rows; see `LoggedText`.
        """
        self.changes = Changes()
        self.statistics = statistics or CaptureStatistics()
        self._connect = connect
        self._log = log
        self._term = term
        self._before_non_transactional = before_non_transactional
        self._on_non_transactional = on_non_transactional
        self._after_non_transactional = after_non_transactional
        self._unpersisted_limit_bytes = unpersisted_limit_bytes
        self._flow_control = flow_control
        self._sync = sync
        self._sequences = sequences
        self._may_compress = may_compress
        self._text_bytes = text_bytes
        self._sync_began: float | None = None
        self._captured = start
        self._proposed_end: GroupEnd | Checkpoint | None = None
        self._acknowledged = start
        self._acknowledged_group: CapturedGroup | None = None
        self._connection_id: int | None = None
        self._registered = False
        # This maps the GTID sequence of each unacknowledged group to the index of its last fragment.
        self._indexes: dict[int, int] = {}
        self._log_may_hold_more = True
        self._non_transactional: deque[CapturedGroup] = deque()
        self._non_transactional_arrived = Changes()

    @property
    def captured(self) -> Gtid | None:
        """Return the GTID of the newest group that was proposed completely; at first the start position."""
        return self._captured

    @property
    def acknowledged(self) -> Gtid | None:
        """Return the GTID of the newest committed and acknowledged group; at first the start position."""
        return self._acknowledged

    @property
    def acknowledged_group(self) -> CapturedGroup | None:
        """Return the newest acknowledged group with its log index and binlog position, or None."""
        return self._acknowledged_group

    @property
    def sync_began(self) -> float | None:
        """Return the trio time since which the dump has waited for `sync`, or None if it does not."""
        return self._sync_began

    async def wait_registered(self) -> int:
        """Wait until the primary sends its binlog dump, and return the dump thread's connection id."""
        await self.changes.wait_until(lambda: self._registered)
        assert self._connection_id is not None
        return self._connection_id

    async def run(self) -> None:
        """Capture the primary's binlog until cancelled, and reconnect as often as needed.

        Raises:
            LeadershipLost: the log accepts no more entries from this term.
            Diverged: the primary writes under another server id or domain.
            BinlogGap: the primary's binlog does not hold the groups that follow `start`.
            BinlogError: the primary sent invalid or damaged events.
            ServerError: the primary refuses the connection for a reason that is not transient.
        """
        try:
            async with trio.open_nursery() as nursery:
                if self._after_non_transactional is not None:
                    nursery.start_soon(self._call_after_non_transactional, self._after_non_transactional)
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
                log.info(
                    "lost the connection that reads the primary's binlog", error=str(_first_error(group))
                )
            except* ServerError as group:
                error = _first_error(group)
                if not isinstance(error, ServerError) or error.errno not in _TRANSIENT_ERRNOS:
                    raise
                log.info("the primary refused the connection that reads its binlog", error=str(error))
            self.changes.notify()
            await trio.sleep(delay)
            delay = min(LAST_RETRY_SECONDS, delay * 2)

    async def _capture_from(self, connection: Connection) -> None:
        """Capture the binlog over one connection until the connection breaks."""
        start = self._acknowledged
        text = LoggedText(text_bytes=self._text_bytes, passwords=await hashing_of(connection))
        await start_dump(connection, start, server_id=CAPTURE_SERVER_ID)
        self._connection_id = connection.connection_id
        self.statistics.connections += 1
        dump = Dump(connection)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(dump.wait_failed)
            with self._log.changes.calling(partial(self._acknowledge, dump)):
                await self._read(dump, start, PrimaryDump(text))

    async def _read(self, dump: Dump, start: Gtid | None, reader: PrimaryDump) -> None:
        decoder, assembler = reader.decoder, reader.assembler
        by_flag = self.statistics.ends_by_flag
        sync = self._timed_sync if self._sync else None
        gate = Gate(self._flow_control, self.statistics, sync, self._sequences)

        def propose() -> None:
            if slices := gate.take():
                self._take(slices, assembler, dump, gate.read_at)
                # The log sends no notification for groups that it already holds or commits at once.
                self._acknowledge(dump)

        def take(data: bytes) -> None:
            try:
                slices = reader.feed(data)
            except ServerError as error:
                if error.errno == Errno.MASTER_FATAL_ERROR_READING_BINLOG:
                    raise BinlogGap(start, str(error)) from error
                raise
            if decoder.ended:
                raise ConnectionLost("the primary ended its dump")
            if not self._registered:
                # The last ACK may have been lost with the previous connection. Unless it is sent again, the
                # client of that group waits for the next group's ACK.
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

    async def _timed_sync(self) -> None:
        assert self._sync is not None
        self._sync_began = trio.current_time()
        try:
            await self._sync()
        finally:
            self._sync_began = None

    def _take(self, slices: list[Piece], assembler: GroupAssembler, dump: Dump, read_at: float) -> None:
        """Propose the slices that the log does not hold, and queue each completed group for its ACK."""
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
                if self._sequences and not dump.skips and (marks := self._sequences.events_before(piece)):
                    datas.append(marks_entry(marks, assembler.format))
            if dump.skips:
                if piece.end is not None:
                    self.statistics.resent += 1
                    group = captured_group(piece, piece.end, self._index_of(piece.gtid))
                    dump.queue(group, piece.end, read_at)
                continue
            encode = encode_compressed if piece.number and self._may_compress() else encode_fragment
            datas.append(encode(fragment_of(piece, assembler.format)))
            self.statistics.bytes += len(piece.data)
            if piece.end is not None:
                if not piece.end.transactional:
                    self._before_non_transactional()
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
            if not end.transactional:
                self.statistics.non_transactional += 1
            dump.queue(captured_group(piece, end, index), end, read_at)
        if ended:
            self.changes.notify()

    def _is_new(self, checkpoint: Checkpoint) -> bool:
        """Return whether a checkpoint follows everything that was proposed.

        Checkpoints before the first group do not count, because no client sees them.
        """
        end = self._proposed_end
        return end is not None and (checkpoint.file, checkpoint.end_position) > (end.file, end.end_position)

    def _log_holds(self, gtid: Gtid) -> bool:
        """Return whether the group that begins with this GTID has already been proposed to the log."""
        if gtid.domain != 0 or gtid.server_id != self._term:
            raise Diverged(gtid, f"in term {self._term} the primary writes as 0-{self._term}")
        if self._captured is not None and gtid.sequence <= self._captured.sequence:
            return True
        # An earlier capture of the same term may have proposed groups that were never acknowledged.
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
        """Acknowledge the dump's waiting groups that the log has committed."""
        waiting, commit_index = dump.waiting, self._log.commit_index
        if not waiting or waiting[0][0].index > commit_index or dump.failure is not None:
            return
        overlap = len(waiting)
        newest = flagged = None
        non_transactional: list[CapturedGroup] = []
        read_at: dict[float, int] = {}
        while waiting and waiting[0][0].index <= commit_index:
            newest, wants_ack, at = waiting.popleft()
            read_at[at] = read_at.get(at, 0) + 1
            flagged = newest if wants_ack else flagged
            if not newest.transactional:
                non_transactional.append(newest)
        assert newest is not None
        try:
            # Another leader may have replaced the entry at that index.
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
        self.statistics.rounds += 1
        self.statistics.overlap += overlap
        now = time.perf_counter()
        for at, groups in read_at.items():
            self.statistics.ack_seconds.observe(now - at, groups)
        self._on_acknowledged(newest, non_transactional)

    def _on_acknowledged(self, newest: CapturedGroup, non_transactional: list[CapturedGroup]) -> None:
        sequence = newest.gtid.sequence
        if self._acknowledged is not None and sequence <= self._acknowledged.sequence:
            return
        for known in list(self._indexes):  # in log order
            if known > sequence:
                break
            del self._indexes[known]
        before = self._acknowledged.sequence if self._acknowledged is not None else 0
        self._acknowledged = newest.gtid
        self._acknowledged_group = newest
        fresh = [group for group in non_transactional if group.gtid.sequence > before]
        for group in fresh:
            self._on_non_transactional(group)
        if fresh and self._after_non_transactional is not None:
            self._non_transactional.extend(fresh)
            self._non_transactional_arrived.notify()
        self.changes.notify()

    async def _call_after_non_transactional(self, hook: AfterNonTransactional) -> None:
        while True:
            await self._non_transactional_arrived.wait_until(lambda: bool(self._non_transactional))
            await hook(self._non_transactional.popleft().gtid)


def _first_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first error of an exception group, preferring a `WolfScaleError` to any other."""
    return first_leaf(group.subgroup(WolfScaleError) or group)
