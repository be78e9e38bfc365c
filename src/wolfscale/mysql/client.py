"""The node runs its own statements on MariaDB with this async client, one at a time, in the text protocol."""

import contextlib
import errno as oserrors
import functools
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import trio

from wolfscale.host.net.streams import open_unix_stream
from wolfscale.mysql.auth import scramble, sha1_of_password
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.client_login import finish_login
from wolfscale.mysql.constants import UTF8MB4_GENERAL_CI, Capability, Command, Status
from wolfscale.mysql.errors import ConnectionLost, LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.handshake import (
    Greeting,
    HandshakeResponse,
    build_handshake_response,
    build_tls_request,
    parse_greeting,
)
from wolfscale.mysql.results import (
    EOF_HEADER,
    ERROR_HEADER,
    OK_HEADER,
    Ok,
    parse_column,
    parse_error,
    parse_ok,
    parse_result_end,
    parse_text_row,
)
from wolfscale.mysql.transport import PacketStream

DEFAULT_CAPABILITIES = (
    Capability.MYSQL
    | Capability.LONG_FLAG
    | Capability.PROTOCOL_41
    | Capability.TRANSACTIONS
    | Capability.SECURE_CONNECTION
    | Capability.MULTI_RESULTS
    | Capability.PS_MULTI_RESULTS
    | Capability.PLUGIN_AUTH
    | Capability.CONNECT_ATTRS
    | Capability.SESSION_TRACK
    | Capability.DEPRECATE_EOF
)

ATTRIBUTES = {b"program_name": b"wolfscale"}
ROWS_A_TURN = 256
"""Other tasks, such as a leader's heartbeats, get a turn after this many rows of a result."""

Row = tuple[str | None, ...]
TakeRow = Callable[[Row], Awaitable[None]]
"""This function receives each row of a result that may be too large to hold in memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """A result holds the rows and the status that one statement returned.

    Attributes:
        columns: the column names; empty for a statement without a result set.
        rows: the values as strings, None for NULL. Bytes that are not UTF-8 are kept by `surrogateescape`:
            `value.encode(errors="surrogateescape")` restores them.
        affected_rows: the number of rows changed (0 for a result set).
        gtid: the GTID that the statement wrote, if the server tracks `last_gtid`.
        info: the server's info string, e.g. "Records: 3  Duplicates: 0  Warnings: 0".
        status: the server status flags after the statement.
    """

    columns: tuple[str, ...] = ()
    rows: list[tuple[str | None, ...]]
    affected_rows: int = 0
    last_insert_id: int = 0
    info: str = ""
    gtid: str | None = None
    status: int = 0
    warnings: int = 0

    @property
    def value(self) -> str | None:
        """Return the first value of the first row, or None if there are no rows."""
        return self.rows[0][0] if self.rows else None

    def mappings(self) -> list[dict[str, str | None]]:
        """Return the rows as dictionaries keyed by column name."""
        return [dict(zip(self.columns, row, strict=True)) for row in self.rows]


@dataclass(slots=True)
class Exchange:
    """An exchange consists of one command and its response.

    Attributes:
        over: whether the response has been read to its end, so that the connection can be used again.
    """

    over: bool = False


class Connection:
    """A connection is logged in to a MariaDB server and runs statements on it.

    Several tasks may use one connection: their statements wait for each other. A statement that is cancelled
    or interrupted halfway closes the connection, since the rest of its response could not be distinguished
    from the next response. An error that the server returns (`ServerError`) leaves the connection open.

    Attributes:
        packets: the underlying packet stream, for commands such as COM_BINLOG_DUMP.
        capabilities: the capability flags negotiated for this connection.
        greeting: the server's greeting, with its version, connection id and challenge.
    """

    def __init__(self, packets: PacketStream, greeting: Greeting, capabilities: int) -> None:
        self.packets = packets
        self.greeting = greeting
        self.capabilities = capabilities
        self._lock = trio.Lock()
        self._closed = False

    @property
    def connection_id(self) -> int:
        """Return the server's id of this connection, as CONNECTION_ID() does."""
        return self.greeting.connection_id

    @property
    def server_version(self) -> str:
        """Return the server's version without the "5.5.5-" prefix of MariaDB's greeting."""
        return self.greeting.server_version.removeprefix("5.5.5-")

    @property
    def closed(self) -> bool:
        """Return whether the connection can no longer be used."""
        return self._closed

    @classmethod
    async def connect(
        cls,
        *,
        user: str,
        password: str | None = None,
        sha1_password: bytes | None = None,
        socket_path: str | None = None,
        host: str | None = None,
        port: int | None = None,
        database: str | None = None,
        proxy_header: bytes = b"",
        capabilities: int = int(DEFAULT_CAPABILITIES),
        stream: trio.abc.Stream | None = None,
        tls: ssl.SSLContext | None = None,
        collation: int = UTF8MB4_GENERAL_CI,
    ) -> Connection:
        """Connect to a server and log in.

        Args:
            user: the user name.
            password: the account's password; None or "" means no password.
            sha1_password: SHA1(password), in place of the password; see `wolfscale.mysql.auth`.
            socket_path: the server's unix socket; the alternatives are `host` and `port`, or `stream`.
            host: the server's host name or address.
            port: the server's port, 3306 by default.
            database: the default schema.
            proxy_header: a PROXY protocol header to send before anything else.
            capabilities: the capability flags to request; flags that the server lacks are dropped.
            stream: a connected stream, which this connection closes, even when the login fails.
            tls: the context for TLS with `host`, which also allows MySQL's caching_sha2_password.
            collation: the number of the collation that the login names.

        Raises:
            ConnectionLost: the server cannot be reached, or went away.
            ServerError: the server refused the login.
            LocalProtocolError: the server lacks TLS, or the account's plugin cannot be used.
        """
        packets = PacketStream(stream or await _open_stream(socket_path, host, port))
        try:
            if proxy_header:
                # A server at its connection limit has already sent its error, and reads no more.
                with contextlib.suppress(ConnectionLost):
                    await packets.send_raw(proxy_header)
            greeting = parse_greeting(await packets.read())
            wanted = capabilities | (Capability.CONNECT_WITH_DB if database else 0)
            shared = int(wanted & (greeting.capabilities | Capability.MYSQL))
            if tls is not None:
                if not greeting.capabilities & Capability.SSL:
                    raise LocalProtocolError("the server offers no TLS")
                shared |= int(Capability.SSL)
                await packets.write(build_tls_request(shared, collation=collation))
                await packets.start_tls(tls, server_side=False, server_hostname=host)
            if password:
                sha1_password = sha1_of_password(password)
            await packets.write(
                build_handshake_response(
                    HandshakeResponse(
                        capabilities=shared,
                        user=user.encode(),
                        auth_response=scramble(sha1_password, greeting.salt) if sha1_password else b"",
                        database=(database or "").encode(),
                        attributes=ATTRIBUTES,
                        collation=collation,
                    )
                )
            )
            await finish_login(packets, user, sha1_password, None if tls is None else password)
        except BaseException:
            await packets.aclose_forcefully()
            raise
        return cls(packets, greeting, shared)

    async def query(self, sql: str | bytes) -> Result:
        """Run one statement and read its whole response.

        If there are several results (CALL, or multi-statements where that capability was requested), return
        the first one with columns, or else the last one. The GTID is the last one that the server reported.

        Raises:
            ServerError: the server returned an error; the connection stays usable.
            ConnectionLost: the outcome is unknown; the connection is closed.
        """
        results = await self.query_all(sql)
        chosen = next((result for result in results if result.columns), results[-1])
        gtid = next((result.gtid for result in reversed(results) if result.gtid), None)
        if gtid == chosen.gtid:
            return chosen
        return Result(
            columns=chosen.columns,
            rows=chosen.rows,
            affected_rows=chosen.affected_rows,
            last_insert_id=chosen.last_insert_id,
            info=chosen.info,
            gtid=gtid,
            status=results[-1].status,
            warnings=chosen.warnings,
        )

    async def query_all(self, sql: str | bytes, take: TakeRow | None = None) -> list[Result]:
        """Run statements and return all their results, without the rows if `take` gets them; see `query`."""
        statement = sql if isinstance(sql, bytes) else sql.encode(errors="surrogateescape")
        async with self.exchange() as exchange:
            await self.packets.command(bytes((Command.QUERY,)) + statement)
            results = []
            while True:
                outcome = await self.read_result(take)
                if not isinstance(outcome, Result):
                    exchange.over = True
                    raise parse_error(outcome)
                results.append(outcome)
                if not outcome.status & Status.MORE_RESULTS_EXISTS:
                    exchange.over = True
                    return results

    async def value(self, sql: str | bytes) -> str | None:
        """Run a statement and return its first value, or None if that is NULL or there are no rows."""
        return (await self.query(sql)).value

    async def ping(self) -> None:
        """Send COM_PING and wait for the server's response.

        Raises:
            ConnectionLost: the server did not respond.
        """
        async with self.exchange() as exchange:
            await self.packets.command(bytes((Command.PING,)))
            payload = await self.packets.read()
            exchange.over = True
        if payload[:1] == b"\xff":
            raise parse_error(payload)

    @asynccontextmanager
    async def exchange(self) -> AsyncIterator[Exchange]:
        """Reserve the connection for one command and its response, which the caller exchanges on `packets`.

        On exit the connection is closed, unless the caller has marked the exchange as `over`.

        Raises:
            ConnectionLost: the connection is already closed.
        """
        async with self._lock:
            if self._closed:
                raise ConnectionLost("the connection is closed")
            exchange = Exchange()
            try:
                yield exchange
            finally:
                if not exchange.over:
                    await self.aclose_forcefully()

    async def aclose_forcefully(self) -> None:
        """Close the connection at once; a task that is waiting for a response gets `ConnectionLost`."""
        self._closed = True
        await self.packets.aclose_forcefully()

    async def aclose(self) -> None:
        """Send COM_QUIT and close the connection if it is open. If cancelled, close it at once."""
        if self._closed:
            return
        self._closed = True
        try:
            await self.packets.command(bytes((Command.QUIT,)))
            await self.packets.aclose()
        except ConnectionLost:
            pass
        finally:
            await self.packets.aclose_forcefully()

    async def __aenter__(self) -> Connection:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def read_result(self, take: TakeRow | None = None) -> Result | bytes:
        """Read one result, or the payload of the ERR packet that came instead, within an `exchange`."""
        first = await read_past_progress(self.packets)
        if not first:
            raise RemoteProtocolError("an empty packet starts no result")
        if first[0] == ERROR_HEADER:
            return first
        if first[0] == OK_HEADER:
            return _result((), [], parse_ok(first, self.capabilities))
        if first[0] == 0xFB:
            raise RemoteProtocolError("the server asked for a local file, which was never offered")
        count = PacketBuffer(first).lenenc_int()
        columns = [_column_name(await self.packets.read(), self.capabilities) for _ in range(count)]
        deprecates_eof = self.capabilities & Capability.DEPRECATE_EOF
        if not deprecates_eof:
            await self.packets.read()
        rows: list[tuple[str | None, ...]] = []
        taken = 0
        while True:
            payload = await read_past_progress(self.packets)
            header = payload[0] if payload else -1
            if header == ERROR_HEADER:
                return payload
            if header == EOF_HEADER and (deprecates_eof or len(payload) < 9) and len(payload) < 0xFFFFFF:
                return _result(tuple(columns), rows, parse_result_end(payload, self.capabilities))
            values = parse_text_row(payload, count)
            row = tuple(None if value is None else value.decode(errors="surrogateescape") for value in values)
            if take is None:
                rows.append(row)
            else:
                await take(row)
            taken += 1
            if not taken % ROWS_A_TURN:
                await trio.lowlevel.checkpoint()


@functools.lru_cache(maxsize=256)
def _column_name(payload: bytes, capabilities: int) -> str:
    """Parse a column's name, cached: a node repeats its queries each second, and metadata dominates them."""
    return parse_column(payload, capabilities).name.decode(errors="replace")


def _result(columns: tuple[str, ...], rows: list[tuple[str | None, ...]], ok: Ok) -> Result:
    return Result(
        columns=columns,
        rows=rows,
        affected_rows=ok.affected_rows,
        last_insert_id=ok.last_insert_id,
        info=ok.info.decode(errors="replace"),
        gtid=ok.session_changes.gtid if ok.session_data else None,
        status=ok.status,
        warnings=ok.warnings,
    )


async def read_past_progress(packets: PacketStream) -> bytes:
    """Read the next packet, skipping MariaDB's progress reports; raise the same errors as `packets.read`."""
    while True:
        payload = await packets.read()
        if payload[:3] != b"\xff\xff\xff":
            return payload


async def _open_stream(socket_path: str | None, host: str | None, port: int | None) -> trio.abc.Stream:
    target = socket_path or f"{host}:{port or 3306}"
    try:
        if socket_path is not None:
            return await open_unix_stream(socket_path)
        if host is not None:
            return await trio.open_tcp_stream(host, port or 3306)
    except OSError as error:
        reason = oserrors.errorcode.get(error.errno or 0, "") or str(error)
        raise ConnectionLost(f"cannot connect to MariaDB at {target}: {reason}") from error
    raise LocalProtocolError("connect needs a socket_path, a host or a stream")
