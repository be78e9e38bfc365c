"""The committed log for replicas outside the cluster, and for programs that read binary logs.

Unlike the feed for the MariaDB beside the node it serves any number, never waits until something is applied,
and keeps no part of the log for anybody: who is away for longer than that is kept has to copy the data again.

Tools that apply nothing, such as mariadb-binlog and what is made with go-mysql, are answered as MariaDB does:
their first event has no checksum, and there are heartbeats only if they ask, since mariadb-binlog takes them
for damaged events. It ends where an event names another file than it asked for, unless it was told to go on
(--to-last-log), and it needs a file's name even to start at a GTID: if that is none of the cluster's, the
first file is called as it says. Source: MariaDB client/mysqlbinlog.cc.
"""

from collections.abc import Iterator
from contextlib import suppress
from math import inf

import trio

from wolfscale import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import parse_header
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.binlog.selection import select_events
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import build_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.feed.dump import FeedDump, FeedStatistics, Gate
from wolfscale.replication.feed.files import PrimaryFiles
from wolfscale.replication.feed.outside_start import ADVICE, Start, find_outside_start, refusal
from wolfscale.replication.feed.session import ReplicaGone
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.interface import ReplicatedLog

log = logs.logger("wolfscale.replication.outside_replicas")

TERMS_TO_COME = 1000
"""So many elections are not to be expected while a replica stays connected."""


class OutsideReplicas:
    """Serves them from a node's log."""

    def __init__(self, committed_log: ReplicatedLog) -> None:
        self._log = committed_log

    async def serve(self, stream: trio.abc.Stream, request: LogRequest, *, term: int) -> None:
        """Send the log from the replica's position on, until it leaves.

        Args:
            stream: to the replica; what it gets is the answer to COM_BINLOG_DUMP.
            request: what it wants.
            term: the present one.
        """
        packets = PacketStream(stream)
        packets.next_sequence = request.sequence
        async with trio.open_nursery() as nursery:

            async def notice_leaving() -> None:
                # Reading it as packets would change the number of the next one that is sent.
                with suppress(trio.BrokenResourceError):
                    await stream.receive_some()
                nursery.cancel_scope.cancel()

            nursery.start_soon(notice_leaving)
            with suppress(ConnectionLost, ReplicaGone):
                await self._serve(packets, request, term)
            nursery.cancel_scope.cancel()

    async def _serve(self, packets: PacketStream, request: LogRequest, term: int) -> None:
        """Refuse the replica, or send until it has gone or is slower than the log is dropped."""
        try:
            if request.tool_file is None:
                _check_server_id(request.server_id, term)
            start = await find_outside_start(self._log, request)
        except (ServerError, BinlogError) as error:
            log.warning("an outside replica was refused", server_id=request.server_id, reason=str(error))
            refused = error if isinstance(error, ServerError) else refusal(str(error))
            await packets.write(build_error(refused.errno, refused.sqlstate, refused.message))
            return
        log.info("an outside replica follows the log", server_id=request.server_id, position=request.position)
        reader = GroupReader(self._log, start.index)
        dump = self._dump(packets, reader, request, start)
        try:
            await dump.run()
        except WolfScaleError:
            if reader.next_index >= self._log.first_index:
                raise
            await dump.end_with(refusal(f"it is slower than the log is dropped; {ADVICE}"))

    def _dump(
        self, packets: PacketStream, reader: GroupReader, request: LogRequest, start: Start
    ) -> FeedDump:
        is_tool = request.tool_file is not None
        name = (request.tool_file or b"").decode(errors="surrogateescape")
        files = PrimaryFiles(start.position, alias="" if file_number(name) else name, checksum=not is_tool)
        fills_gaps = request.file_position is not None and request.gtids
        skip = start.skip

        def select(group: LoggedGroup) -> Iterator[bytes]:
            nonlocal skip
            if fills_gaps and (filler := files.fill_gap(group, parse_header(next(reader.bodies(group))))):
                yield filler
            skipped, skip = skip, 0
            yield from select_events(
                reader.bodies(group), annotations=request.annotations, gtids=request.gtids, skip=skipped
            )

        async def wait_more() -> None:
            await self._log.changes.wait_until(lambda: reader.has_more)

        return FeedDump(
            packets,
            reader,
            position=start.gtids,
            gate=Gate(None, None),
            statistics=FeedStatistics(),
            wait_more=wait_more,
            on_served=lambda _gtid: None,
            may_serve=lambda _version: True,
            heartbeat_seconds=request.heartbeat_seconds or (inf if is_tool else None),
            non_blocking=request.non_blocking,
            files=files,
            select=select,
        )


def _check_server_id(server_id: int, term: int) -> None:
    """A replica leaves out what has its own server id, and the cluster's groups have the term for theirs.

    Raises:
        ServerError: it would miss transactions without a word.
    """
    if server_id <= term + TERMS_TO_COME:
        raise refusal(
            f"the cluster writes under the server ids up to {term + TERMS_TO_COME}, and a replica leaves out "
            f"what has its own, {server_id}: set its server_id to a higher one, such as 1000001"
        )
