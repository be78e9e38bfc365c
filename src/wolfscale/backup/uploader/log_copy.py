"""The uploader copies the committed log after a position from a node into archive files, in one round."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec
import trio

from wolfscale.backup.archive import FILE_BYTES, SERVER_ID, ArchiveWriter, WrittenFile
from wolfscale.backup.uploader.spool import require_room
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.log_request import LogRequest

OpenLog = Callable[[str, bytes], Awaitable[trio.abc.Stream]]
"""The function opens a stream of the log at a peer address, for an encoded `LogRequest`."""

SILENCE_SECONDS: Final = 20.0


async def copy_log(
    open_log: OpenLog,
    address: str,
    position: Gtid,
    directory: Path,
    *,
    seconds: float,
    clock: Callable[[], float],
) -> tuple[list[WrittenFile], bool]:
    """Write whole transactions into an empty directory, until the log ends or size or time suffice.

    Returns:
        The files, and whether they reach the end of the log.

    Raises:
        ServerError: the node's log does not have the position.
        OSError, BinlogError: the node cannot be read, or the files cannot be written.
    """
    request = LogRequest(
        server_id=SERVER_ID,
        position=str(position),
        leader_position=str(position),  # a node that lags waits, and does not refuse
        heartbeat_seconds=None,
        non_blocking=True,
        periodic=True,
    )
    decoder, enough = DumpDecoder(semi_sync=False), trio.current_time() + seconds
    writer = ArchiveWriter(directory, position=position, clock=clock)
    try:
        with trio.fail_after(SILENCE_SECONDS) as silence:
            async with await open_log(address, msgspec.msgpack.encode(request)) as stream:
                received = 0
                async for data in stream:
                    require_room(directory)
                    for part in decoder.feed(data):
                        writer.receive(part)
                    received += len(data)
                    silence.deadline = trio.current_time() + SILENCE_SECONDS
                    is_enough = received >= FILE_BYTES or trio.current_time() > enough
                    if decoder.ended or (is_enough and writer.written):
                        break
                else:
                    raise ConnectionError(f"the node at {address} has ended the stream of its log")
        writer.begin_dump()
    except (trio.TooSlowError, trio.BrokenResourceError) as error:
        raise ConnectionError(f"the node at {address} does not send its log") from error
    finally:
        writer.close()
    return writer.written, decoder.ended
