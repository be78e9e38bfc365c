"""This module serves the committed log to replicas outside the cluster and to programs that read binlogs.

Unlike the binlog server for the node's own MariaDB, it serves any number of readers, never waits until a
group is applied, and retains no log entries for them. A reader that is away for longer than the log is kept
has to copy the data again.

Tools that apply nothing, such as mariadb-binlog and programs built on go-mysql, get the same response as from
MariaDB. Their first event has no checksum, and they get heartbeats only on request, since mariadb-binlog
takes heartbeats for damaged events. mariadb-binlog stops when an event names a file other than the requested
one, unless it runs with --to-last-log, and it needs a file name even to start at a GTID. If that name is not
one of the cluster's, the first file is sent under the requested name. Source: MariaDB client/mysqlbinlog.cc.
"""

from collections.abc import Iterator
from contextlib import suppress
from math import inf

import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.binlog.log_request import ARCHIVE_SERVER_ID, LogRequest
from wolfscale.mysql.binlog.selection import Slices, select_events
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import build_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.binlog_server.dummy_events import with_dummy_events
from wolfscale.replication.binlog_server.dump import BinlogServerDump, BinlogServerStatistics, Gate
from wolfscale.replication.binlog_server.event_lengths import Padding, has_grown
from wolfscale.replication.binlog_server.files import PrimaryFiles
from wolfscale.replication.binlog_server.outside_start import ADVICE, Start, find_outside_start, refusal
from wolfscale.replication.binlog_server.session import ReplicaGone
from wolfscale.replication.binlog_server.until import UntilCondition
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.marks import events_before, newest_events

log = logs.logger("wolfscale.replication.outside_replicas")

TERMS_TO_COME = 1000
"""Fewer elections than this are expected while an outside replica stays connected."""


class OutsideReplicas:
    """This class serves replicas outside the cluster from a node's committed log."""

    def __init__(self, committed_log: ReplicatedLog) -> None:
        self._log = committed_log

    async def serve(self, stream: trio.abc.Stream, request: LogRequest, *, term: int) -> None:
        """Send the log from the replica's position onwards, until the replica disconnects.

        Args:
            stream: the stream to the replica, which receives the response to COM_BINLOG_DUMP.
            request: the replica's start position and options.
            term: the current Raft term.
        """
        packets = PacketStream(stream)
        packets.next_sequence = request.sequence
        async with trio.open_nursery() as nursery:

            async def watch_disconnect() -> None:
                # Reading the stream as packets would change the sequence number of the next packet sent.
                with suppress(trio.BrokenResourceError):
                    await stream.receive_some()
                nursery.cancel_scope.cancel()

            nursery.start_soon(watch_disconnect)
            with suppress(ConnectionLost, ReplicaGone):
                await self._serve(packets, request, term)
            nursery.cancel_scope.cancel()

    async def _serve(self, packets: PacketStream, request: LogRequest, term: int) -> None:
        """Refuse the replica, or send groups until it disconnects or falls behind the log's first entry."""
        try:
            if request.tool_file is None:
                _check_server_id(request.server_id, term)
            start = await find_outside_start(self._log, request)
            until = UntilCondition(request.until, start.gtids or ()) if request.until else None
        except (ServerError, BinlogError) as error:
            log.warning("an outside replica was refused", server_id=request.server_id, reason=str(error))
            refused = error if isinstance(error, ServerError) else refusal(str(error))
            await packets.write(build_error(refused.errno, refused.sqlstate, refused.message))
            return
        if request.only_marks:
            await packets.write(newest_events(self._log, start.index - 1))
            return
        tell = log.debug if request.periodic else log.info
        tell("an outside replica follows the log", server_id=request.server_id, position=request.position)
        reader = GroupReader(self._log, start.index)
        dump = self._dump(packets, reader, request, start)
        try:
            await dump.run(until)
        except WolfScaleError:
            if not reader.is_overtaken:
                raise
            await dump.end_with(refusal(f"the log was purged before the replica had read it; {ADVICE}"))

    def _dump(
        self, packets: PacketStream, reader: GroupReader, request: LogRequest, start: Start
    ) -> BinlogServerDump:
        is_tool = request.tool_file is not None
        name = (request.tool_file or b"").decode(errors="surrogateescape")
        files = PrimaryFiles(start.position, alias="" if file_number(name) else name, checksum=not is_tool)
        fills_gaps = request.file_position is not None and request.gtids
        padding = Padding() if is_tool and fills_gaps and request.annotations else None
        skip = start.skip

        def select(group: LoggedGroup) -> Iterator[bytes]:
            nonlocal skip
            if request.server_id == ARCHIVE_SERVER_ID and (
                marks := events_before(self._log, group.first_index)
            ):
                yield marks
            if fills_gaps and (filler := files.fill_gap(group, parse_header(next(reader.bodies(group))))):
                yield filler
            skipped, skip = skip, 0
            slices: Slices = reader.bodies(group)
            if request.dummy_events and not group.transactional and group.bodies is not None:
                slices = [with_dummy_events(b"".join(group.bodies))]
            if padding is not None:
                slices = padding.padded(slices)
            yield from select_events(
                slices, annotations=request.annotations, gtids=request.gtids, skip=skipped
            )
            if request.dummy_events and has_grown(group):
                yield files.restate(group)

        async def wait_more() -> None:
            await self._log.changes.wait_until(lambda: reader.has_more)

        return BinlogServerDump(
            packets,
            reader,
            position=start.gtids,
            gate=Gate(None, None),
            statistics=BinlogServerStatistics(),
            wait_more=wait_more,
            on_served=lambda _gtid: None,
            may_serve=lambda _version: True,
            heartbeat_seconds=request.heartbeat_seconds or (inf if is_tool else None),
            non_blocking=request.non_blocking,
            files=files,
            select=select,
        )


def _check_server_id(server_id: int, term: int) -> None:
    """Refuse a replica whose server id the cluster has used or may soon use.

    A replica skips events that have its own server id, and the cluster's groups have the Raft term as theirs.

    Raises:
        ServerError: the replica would silently miss transactions.
    """
    if server_id <= term + TERMS_TO_COME:
        raise refusal(
            f"the cluster writes under the server ids up to {term + TERMS_TO_COME}, and a replica skips "
            f"events with its own server id, {server_id}: set its server_id to a higher one, such as 1000001"
        )
