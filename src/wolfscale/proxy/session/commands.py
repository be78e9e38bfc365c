"""This module dispatches a client's commands by their first byte.

COM_REFRESH asks for FLUSH and RESET operations by the bits of one byte. Source: MySQL's client/server
protocol, COM_REFRESH; the bits are mysql_com.h's REFRESH_*.
"""

import re
from contextlib import suppress
from functools import partial

from wolfscale.mysql.auth import AUTH_RESPONSE_BYTES
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.results import Ok, build_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy import audit_trail
from wolfscale.proxy.backend.requests import TextRequest
from wolfscale.proxy.backend.upload import Upload
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError, SessionLost
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.waits import RECEIVING
from wolfscale.proxy.failover.transaction_replay import TransactionReplay
from wolfscale.proxy.login.authentication import LoginRefused
from wolfscale.proxy.login.change_user import relay_change_user
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.session.admin.kill import Killing
from wolfscale.proxy.session.binlog_dump import BinlogDump
from wolfscale.proxy.session.queries import QueryHandler
from wolfscale.proxy.sql.node_choice import user_and_node
from wolfscale.proxy.state.reuse import REUSABLE_AFTER
from wolfscale.proxy.statistics import Statistics

_SCHEMA_CHANGE = Statement(
    kind=Kind.SETTINGS,
    reason="changes the default schema",
    schema=True,
    keeps_found_rows=True,
    keeps_warnings=True,
)
_FIELD_LIST = Statement(kind=Kind.READ, reason="describes a table", inspects=True)
_EITHER = Statement(kind=Kind.SETTINGS, reason="a command that any server can respond to")
_FLUSHING = Statement(kind=Kind.OTHER, reason="flushes the leader's caches or logs")
_DEBUG = Statement(kind=Kind.OTHER, reason="writes debugging information to the leader's error log")
_PLAIN_NAME = re.compile(rb"\w{1,64}")
GRANT = 0x01
HOSTS = 0x08
SLAVE = 0x40
MASTER = 0x80


class Commands:
    """This dispatcher runs the commands of one client that the relay does not forward."""

    def __init__(
        self,
        client: PacketStream,
        capabilities: int,
        *,
        context: SessionContext,
        executor: Executor,
        prepared: PreparedStatements,
        queries: QueryHandler,
        replay: TransactionReplay,
        killing: Killing,
        backends: Backends,
        statistics: Statistics,
    ) -> None:
        self._client = client
        self._capabilities = capabilities
        self._context = context
        self._connections = context.connections
        self._executor = executor
        self._prepared = prepared
        self._queries = queries
        self._replay = replay
        self._killing = killing
        self._backends = backends
        self._statistics = statistics
        self._binlog_dump = BinlogDump(client, context, backends)

    @property
    def sends_log(self) -> bool:
        """Return whether the client reads the binary log."""
        return self._binlog_dump.has_begun

    @property
    def follows_log(self) -> bool:
        """Return whether the client reads the binary log in a command that has no end."""
        return self._binlog_dump.is_endless

    async def run(self, payload: bytes) -> None:
        """Run one command, and send the client its response."""
        self._connections.reusable &= payload[0] in REUSABLE_AFTER
        match payload[0]:
            case Command.QUERY:
                await self._queries.query(payload)
            case Command.STMT_EXECUTE | Command.STMT_BULK_EXECUTE:
                await self._prepared.execute(payload)
            case Command.STMT_PREPARE:
                await self._queries.prepare(payload)
            case Command.STMT_CLOSE:
                await self._prepared.close(payload)
            case Command.PING:
                await self._on_ping()
            case Command.INIT_DB:
                await self._executor.execute(_SCHEMA_CHANGE, TextRequest(payload))
            case Command.STMT_RESET:
                await self._prepared.reset(payload)
                await self._send_ok()
            case Command.STMT_SEND_LONG_DATA:
                await self._replay.catch_up()
                await self._prepared.send_long_data(payload)
            case Command.STMT_FETCH:
                await self._prepared.fetch(payload)
            case Command.RESET_CONNECTION:
                await self._on_reset()
            case Command.CHANGE_USER:
                await self._on_change_user(payload)
            case Command.FIELD_LIST:
                await self._executor.describe(_FIELD_LIST, _listed_table(payload), TextRequest(payload))
            case Command.STATISTICS:
                await self._executor.execute(_EITHER, TextRequest(payload))
            case Command.SET_OPTION:
                await self._on_set_option(payload)
            case Command.PROCESS_INFO:
                await self._queries.send_process_list(full=False)
            case Command.DEBUG:
                await self._executor.execute(_DEBUG, TextRequest(payload))
            case Command.REFRESH:
                await self._on_refresh(payload)
            case Command.SHUTDOWN:
                await self._queries.query(bytes((Command.QUERY,)) + b"SHUTDOWN")
            case Command.PROCESS_KILL:
                await self._killing.kill(int.from_bytes(payload[1:5], "little"), connection=True)
                await self._send_ok()
            case Command.REGISTER_SLAVE:
                await self._binlog_dump.register(payload)
                await self._send_ok()
            case Command.BINLOG_DUMP:
                await self._binlog_dump.serve(payload)
            case other:
                self._statistics.refused_statements += 1
                raise ProxyError(
                    Errno.UNKNOWN_COM_ERROR,
                    "08S01",
                    f"Unknown command: the proxy does not pass on 0x{other:02x}",
                )

    async def run_long(self, upload: Upload) -> None:
        """Run a long command, and stream it if its beginning is enough to classify it.

        A command that fits into one packet is kept whole, so that it can be resent after a leader change.
        COM_STMT_SEND_LONG_DATA is always streamed, since one part of a parameter could not be resent alone.
        """
        waits = self._connections.waits
        try:
            match upload.head[0]:
                case Command.STMT_SEND_LONG_DATA:
                    await self._replay.catch_up()
                    await self._prepared.send_long_data(upload.head, upload)
                    await upload.drain()
                case Command.STMT_EXECUTE | Command.STMT_BULK_EXECUTE if upload.streamable:
                    await self._prepared.execute(upload.head, upload)
                case Command.QUERY if upload.streamable and await self._queries.long_query(upload):
                    pass
                case _:
                    with waits.interruptible(RECEIVING):
                        payload = await upload.collect()
                    await self.run(payload)
        except ProxyError, ServerError:
            # The client reads the response only after it has sent the whole command.
            await upload.drain()
            raise

    def record_refused_change(self, payload: bytes, errno: int) -> None:
        """Record a refused COM_CHANGE_USER as a login of the user that it names."""
        credentials, user = self._connections.credentials, ""
        with suppress(RemoteProtocolError):
            command = ChangeUser.parse(payload, self._capabilities)
            user = credentials.response.text(user_and_node(command.user)[0])
        audit_trail.login_refused(user, credentials.proxy_header, errno, before=self._connections.user_name)

    async def _send_ok(self) -> None:
        await self._client.write(build_ok(Ok(status=self._context.settings.status), self._capabilities))

    async def _on_ping(self) -> None:
        """Handle COM_PING, which succeeds only if the session has lost nothing."""
        try:
            await self._connections.check_whole()
        except SessionLost:
            if not await self._replay.catch_up():
                raise
        await self._send_ok()

    async def _on_refresh(self, payload: bytes) -> None:
        """Handle COM_REFRESH, whose bits ask for FLUSH and RESET operations."""
        sql = refresh_text(payload)
        if sql is None:
            await self._executor.execute(_FLUSHING, TextRequest(payload))
        else:
            await self._queries.query(bytes((Command.QUERY,)) + sql)

    async def _on_set_option(self, payload: bytes) -> None:
        """Handle COM_SET_OPTION, which turns multi-statement queries on or off."""
        await self._executor.execute(_EITHER, TextRequest(payload))
        if self._context.last.tracker.error is None:
            await self._connections.take_option(payload, self._context.last)

    async def _on_reset(self) -> None:
        """Handle COM_RESET_CONNECTION."""
        await self._reset()
        await self._send_ok()

    async def _reset(self) -> None:
        """Reset the session and both of its connections. State lost with a leader then no longer matters."""
        self._prepared.clear()
        self._context.begin_anew(was_reset=True)
        self._context.facts.autocommit = True
        connections = self._connections
        await connections.drop_chosen()
        if connections.any is None:
            # Only a server can report the initial settings of a session.
            await connections.local(self._context.is_login_local) or await connections.leader()
        for connection in (connections.writer, connections.reader):
            if connection is None:
                continue
            try:
                if connection.closed:
                    raise ConnectionLost("closed")
                connection.profiles = False
                await connection.run((bytes((Command.RESET_CONNECTION,)),))
                await connection.setup()
            except ConnectionLost, ServerError:
                await connections.drop(connection)
            else:
                self._context.settings.on_new_session(connection)

    async def _on_change_user(self, payload: bytes) -> None:
        """Handle COM_CHANGE_USER: log in again on one connection, and close the other.

        Raises:
            ProxyError: the proxy refuses the login, which ends the session.
        """
        command = ChangeUser.parse(payload, self._capabilities)
        if len(command.auth_response) not in (0, AUTH_RESPONSE_BYTES):
            raise RemoteProtocolError("a malformed change of user")
        user = self._connections.credentials.response.text(user_and_node(command.user)[0])
        connection, is_local = self._connections.any, partial(self._context.is_login_local, user)
        if connection is None or connection.closed:
            connection = await self._connections.local(is_local)
        if connection is None or not (await is_local() or connection.leader):
            connection = await self._connections.leader()
        try:
            connection, credentials, ok = await relay_change_user(
                self._client,
                connection,
                command,
                payload,
                self._backends,
                self._connections.credentials,
                self._connections.leader,
            )
        except LoginRefused as refused:
            self.record_refused_change(payload, refused.errno)
            # As in MariaDB, the session continues as the old user, keeping only its default schema and role.
            await self._reset()
            return
        await self._connections.keep_only(connection, credentials)
        self._context.facts.log_in = credentials.leader_only
        self._prepared.clear()
        self._context.begin_anew(was_reset=False)
        self._context.settings.on_schema(connection, credentials.response.text(command.database).encode())
        await connection.setup()
        self._context.settings.on_new_session(connection)
        await self._client.write(ok)


def _listed_table(payload: bytes) -> frozenset[TableName] | None:
    """Return the table of a COM_FIELD_LIST, or None if its name depends on the character set."""
    name, _, _ = payload[1:].partition(b"\0")
    return frozenset({TableName("", name.decode())}) if _PLAIN_NAME.fullmatch(name) else None


def refresh_text(payload: bytes) -> bytes | None:
    """Return the statement to run in place of a COM_REFRESH, or None if that affects one server only.

    RESET is then refused like the statement. FLUSH as a statement is logged and reaches all servers.
    """
    bits = payload[1] if len(payload) > 1 else 0
    if bits & MASTER:
        return b"RESET MASTER"
    if bits & SLAVE:
        return b"RESET SLAVE"
    return {GRANT: b"FLUSH PRIVILEGES", HOSTS: b"FLUSH HOSTS"}.get(bits)
