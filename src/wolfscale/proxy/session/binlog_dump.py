"""The proxy serves the binary log to clients that are replicas or change data capture tools.

Such a client logs in like any other. The leader's server runs its queries and holds its user variables, such
as `@slave_connect_state`. At COM_BINLOG_DUMP, a server checks the privilege and the node opens a stream of
the cluster's log (`replication.binlog_server.outside`), which is the same on every node and holds only
committed transactions. The session forwards that stream until either side closes.
"""

from contextlib import suppress

import trio

from wolfscale.mysql.binlog.log_request import LogRequest, Until
from wolfscale.mysql.commands import BinlogDump as DumpCommand
from wolfscale.mysql.commands import RegisterSlave
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy import audit_trail
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.context import SessionContext

_WITH_GTIDS = 4
"""A replica understands GTIDs if its `@mariadb_slave_capability` is at least this value."""
_MAX_NAME = 255
_FILE_BEGIN = 4
"""A client sends this binlog position if it was given none."""
_OLDEST = b"oldest"
"""This file name lets mariadb-binlog ask for the whole log."""
_NO_START = (
    "no start position was given: name a file and position from SHOW MASTER STATUS, or use "
    "MASTER_USE_GTID=slave_pos, or set @mariadb_slave_capability=4 and @slave_connect_state. For "
    "mariadb-binlog say --to-last-log --start-position=GTID, or name the file 'oldest' to get the whole log"
)
_TEXTS = ("@slave_connect_state", "@slave_until_gtid", "@master_binlog_checksum", "@@GLOBAL.gtid_binlog_pos")
_NUMBERS = (
    *("@master_heartbeat_period", "@mariadb_slave_capability"),
    *("@rpl_semi_sync_slave", "@slave_gtid_until_before_gtids"),
)
_SETTINGS = select(*_TEXTS, *(f"CAST({name} AS UNSIGNED)" for name in _NUMBERS))
"""MariaDB reads three more variables (sql/sql_repl.cc).

`@slave_gtid_strict_mode` and `@slave_gtid_ignore_duplicates` only decide whether a start position that the
log lacks is an error, as it always is here. `SET skip_replication` is refused.
"""
_MIN_HEARTBEAT_SECONDS, _MAX_HEARTBEAT_SECONDS = 0.001, 4_294_967.0
"""These are the limits of MASTER_HEARTBEAT_PERIOD."""


class BinlogDump:
    """This object serves one session's requests for the binary log."""

    def __init__(self, client: PacketStream, context: SessionContext, backends: Backends) -> None:
        self._client = client
        self._context = context
        self._backends = backends
        self.has_begun = False
        """This flag is true once the client is sent the log, and so has nothing more to send."""
        self.is_endless = False
        """This flag is true once the client is sent the log for as long as it stays."""

    async def register(self, payload: bytes) -> None:
        """Forward COM_REGISTER_SLAVE to a server, which checks the REPLICATION SLAVE privilege.

        Raises:
            ServerError: the account lacks the privilege.
        """
        connections = self._context.connections
        connection = connections.any or await connections.leader()
        await connection.run((payload,))

    async def serve(self, payload: bytes) -> None:
        """Handle COM_BINLOG_DUMP: send the log until the client leaves, which ends the session.

        Raises:
            ServerError: the account may not read the binary log.
            ProxyError: the log cannot serve the client's request.
            ClientGone: the dump has ended; this function never returns.
        """
        command = DumpCommand.parse(payload)
        # Some libraries terminate the name with a NUL byte, and MariaDB accepts that.
        file, _, _ = command.file.partition(b"\0")
        await self.register(RegisterSlave(server_id=command.server_id).build())
        request = await self._request(command.server_id, file, command.position, command.flags)
        try:
            stream = await self._backends.open_log(request)
        except OSError as error:
            raise _refusal(f"the log cannot be reached now ({error}): connect again") from error
        async with stream:
            connections = self._context.connections
            header, position = connections.credentials.proxy_header, request.position
            audit_trail.action(audit_trail.READS_LOG, connections.user_name, header, position=position)
            # The session will send the servers no further commands.
            for connection in (connections.writer, connections.reader):
                if connection is not None:
                    await connections.drop(connection)
            self.has_begun, self.is_endless = True, not request.non_blocking
            await self._pass_on(stream)
        raise ClientGone

    async def _request(self, server_id: int, file: bytes, offset: int, flags: int) -> LogRequest:
        [row] = await self._context.connections.ask_leader(_SETTINGS)
        values = [None if value is None else value.decode(errors="replace") for value in row]
        start, stop, checksum, leader_position, heartbeat, capability, semi_sync, before = values
        position, until = start or "", None
        if start is not None and stop is not None:
            until = Until(start=start, position=stop, before=bool(int(before or 0)))
            position = f"{start} UNTIL {stop}"
        # A replica names the leader's checksum, CRC32. Tools say NONE, which means that they accept any.
        is_tool = (checksum or "").upper() == "NONE"
        knows_gtids = int(capability or 0) >= _WITH_GTIDS
        oldest = is_tool and start is None and file == _OLDEST and offset <= _FILE_BEGIN
        file_position = None
        if start is None and file and not oldest:
            file_position = (file.decode(errors="replace"), offset)
            position = f"{file_position[0]}:{offset}"
        elif (start is None and not oldest) or not knows_gtids:
            raise _refusal(_NO_START)
        if not checksum:
            raise _refusal("the events have checksums: set @master_binlog_checksum=@@global.binlog_checksum")
        if len(file) > _MAX_NAME:
            raise _refusal(f"no binary log has a name of {len(file)} bytes")
        if int(semi_sync or 0):
            raise _refusal(
                "the cluster does not wait for outside replicas: set rpl_semi_sync_slave_enabled=OFF on the "
                "replica"
            )
        return LogRequest(
            server_id=server_id,
            position=position,
            heartbeat_seconds=_heartbeat_seconds(heartbeat, is_tool=is_tool),
            non_blocking=bool(flags & DumpCommand.NON_BLOCKING) or server_id == 0,
            sequence=self._client.next_sequence,
            oldest=oldest,
            tool_file=file if is_tool else None,
            file_position=file_position,
            leader_position=leader_position or "",
            annotations=bool(flags & DumpCommand.SEND_ANNOTATE_ROWS),
            gtids=knows_gtids,
            dummy_events=not is_tool,
            until=until,
        )

    async def _pass_on(self, stream: trio.abc.Stream) -> None:
        """Forward the log stream to the client until either of them closes."""
        async with trio.open_nursery() as nursery:

            async def notice_leaving() -> None:
                with suppress(ConnectionLost):
                    await self._client.read()
                nursery.cancel_scope.cancel()

            nursery.start_soon(notice_leaving)
            with suppress(ConnectionLost, trio.BrokenResourceError):
                async for data in stream:
                    await self._client.send_raw(data)
            nursery.cancel_scope.cancel()


def _heartbeat_seconds(nanoseconds: str | None, *, is_tool: bool) -> float | None:
    """Return a reader's heartbeat period, where 0 asks for none; None leaves the choice to the node."""
    if nanoseconds is None or (is_tool and nanoseconds == "0"):
        return None
    return max(int(nanoseconds) / 1e9 or _MAX_HEARTBEAT_SECONDS, _MIN_HEARTBEAT_SECONDS)


def _refusal(why: str) -> ProxyError:
    return ProxyError(Errno.MASTER_FATAL_ERROR_READING_BINLOG, "HY000", f"WolfScale: {why}")
