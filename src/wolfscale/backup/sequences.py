"""A backup records the marks of sequences that its data lacks, and a restore stores them as rows.

A follower's sequences may be behind the rows that it holds; see `replication/log/marks.py`.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import msgspec
import trio

from wolfscale.backup.archive import SERVER_ID
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.log.marks import holds_marks, parse_marks
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.sequences import store_marks

_log = logs.logger("wolfscale.backup")

RESPONSE_SECONDS: Final = 10.0

OpenOwnLog = Callable[[bytes], Awaitable[trio.abc.Stream]]
"""The function opens a stream of the log of the member that is backed up, for an encoded `LogRequest`."""


async def marks_at(open_log: OpenOwnLog, gtid: str) -> bytes:
    """Ask a node for the marks of a group. A backup without them is better than none, so it goes on."""
    request = LogRequest(
        server_id=SERVER_ID,
        position=gtid,
        heartbeat_seconds=None,
        non_blocking=True,
        periodic=True,
        only_marks=True,
    )
    try:
        with trio.fail_after(RESPONSE_SECONDS):
            async with await open_log(msgspec.msgpack.encode(request)) as stream:
                response = await PacketStream(stream).read()
    except (OSError, WolfScaleError, trio.TooSlowError) as error:
        _log.warning(
            "the node does not send its log, so sequences may repeat their last values if the backup is "
            "restored without an archive: advance them with SETVAL then",
            reason=str(error),
        )
        return b""
    return response if holds_marks(response) else b""


async def store(database: Database, events: bytes) -> None:
    """Store marks in restored data, where its first primary looks for them; query errors propagate."""
    async with await database.connect() as connection:
        await connection.query("SET SESSION sql_log_bin = 0")
        await store_marks(connection.query, connection.query, parse_marks(events))
