"""The leader's node logs in to its MariaDB server on behalf of another node's proxy.

The proxy sends a `LoginRequest` and may send the session's first statement right behind it, so a first write
costs one round trip plus the commit's. The leader's node logs in over its unix socket and restores the
session's settings. It relays nothing to MariaDB until all of that has succeeded, and only if it leads in the
term that the request names. So after a refusal the statement has reached no server, and the session repeats
login, settings and statement step by step, which is the only way that reports errors.

A statement behind a pending login is in flight, and its outcome may stay unknown if the leader stops
responding. `links.leader_links.MAX_PIPELINED` limits their number.

The request and the response are one packet each, in MessagePack. Nodes of different releases exchange them:
fields keep their names, and new fields need defaults.

The node waits for the greeting, the login, the setup and the settings in turn. Sending the last two together
would save only one of five local round trips.
"""

from collections.abc import Mapping, Sequence

import msgspec
import trio

from wolfscale.mysql.constants import Status
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import pieces
from wolfscale.mysql.handshake import HandshakeResponse
from wolfscale.mysql.mariadb_versions import OLDEST, parse_version
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES, BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.gates import LeaderGate, Lease
from wolfscale.proxy.backend.login import log_in
from wolfscale.proxy.cluster.node_backends import StreamOpener
from wolfscale.proxy.cluster.view import View, Views

TERM_SECONDS = 1.0
"""A login waits this long for the requested term: other nodes may hear of it before this process does."""
LOGIN_SECONDS = 10.0


class LoginRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A proxy asks for a connection with its client's `Credentials`.

    Attributes:
        term: the only term in which the node may log in. A lost response is looked up in that term's log.
        settings: the commands that must succeed before the pipelined statement; None if none follows.
        takes_versions: the proxy understands the header with the version of the definitions.
    """

    term: int
    proxy_header: bytes
    user: bytes
    capabilities: int
    collation: int
    max_packet_bytes: int
    attributes: Mapping[bytes, bytes]
    sha1_password: bytes | None
    clear_password: bytes | None
    tls: bool
    settings: Sequence[bytes] | None
    takes_versions: bool = False


class Accepted(msgspec.Struct, frozen=True, kw_only=True, tag="accepted"):
    """The leader's node has opened the connection; the fields are copied from its `BackendConnection`."""

    connection_id: int
    server_version: str
    status: int
    variables: Mapping[bytes, bytes]


class Refused(msgspec.Struct, frozen=True, kw_only=True, tag="refused"):
    """The leader's node has opened no connection. The error is MariaDB's, or the node's if `errno` is 0."""

    errno: int = 0
    sqlstate: str = ""
    message: str


class CommandWithheld(ConnectionLost):
    """The leader's node has ended the connection without passing the command on, so it has not run."""


class RemoteLoginRefused(CommandWithheld):
    """The leader's node has relayed no command, so a statement behind the request has not run.

    Attributes:
        error: MariaDB's error, if the server has refused.
    """

    def __init__(self, refused: Refused) -> None:
        super().__init__(refused.message)
        self.error = ServerError(refused.errno, refused.sqlstate, refused.message) if refused.errno else None


_REQUESTS = msgspec.msgpack.Decoder(LoginRequest)
_RESPONSES: msgspec.msgpack.Decoder[Accepted | Refused] = msgspec.msgpack.Decoder(Accepted | Refused)


def _packet(message: LoginRequest | Accepted | Refused) -> bytes:
    return b"".join(pieces(msgspec.msgpack.encode(message), 0))


# The proxy's side


def login_request(credentials: Credentials, term: int, settings: Sequence[bytes] | None) -> bytes:
    """Build the packet of a `LoginRequest`."""
    response = credentials.response
    return _packet(
        LoginRequest(
            term=term,
            proxy_header=credentials.proxy_header,
            user=response.user,
            capabilities=int(response.capabilities),
            collation=response.collation,
            max_packet_bytes=response.max_packet_bytes,
            attributes=response.attributes,
            sha1_password=credentials.sha1_password,
            clear_password=credentials.clear_password,
            tls=credentials.tls,
            settings=settings,
            takes_versions=True,
        )
    )


def pending_connection(stream: trio.abc.Stream, credentials: Credentials, term: int) -> BackendConnection:
    """Wrap a stream on which a login request was sent in a connection; `finish_login` must follow."""
    return BackendConnection(
        PacketStream(stream, receive_bytes=RECEIVE_BYTES),
        capabilities=credentials.response.capabilities,
        status=int(Status.AUTOCOMMIT),
        connection_id=0,
        term=term,
        leader=True,
        server_version="",
    )


async def finish_login(connection: BackendConnection, statement: bytes | None = None) -> None:
    """Read the response to a pending login, and close the connection if the login fails.

    Args:
        connection: the connection whose login is pending.
        statement: a command to send first, whose response follows the login's response.

    Raises:
        RemoteLoginRefused: the statement has not run.
        ConnectionLost, RemoteProtocolError: the statement may have run.
    """
    try:
        if statement is not None:
            try:
                await connection.packets.command(statement)
            except ConnectionLost as error:
                # MariaDB begins no command before it has the last byte.
                raise RemoteLoginRefused(Refused(message=str(error))) from error
        response = _decoded(_RESPONSES, await connection.packets.read())
        if isinstance(response, Refused):
            raise RemoteLoginRefused(response)
    except BaseException:
        await connection.abort()
        raise
    connection.connection_id = response.connection_id
    connection.server_version = response.server_version
    connection.version = parse_version(response.server_version) or OLDEST
    connection.tracker.status = response.status
    connection.keep_variables(response.variables)


# The leader's side


async def serve_login(
    peer: PacketStream, views: Views, open_server: StreamOpener, lease: Lease
) -> tuple[LoginRequest, bytes, BackendConnection | None]:
    """Read a proxy's login request, and log in to the local MariaDB on its behalf.

    Args:
        peer: the stream from the proxy; the bytes after the request stay unread.
        views: the views that show whether this node leads.
        open_server: a function that opens a stream to this node's MariaDB, with a PROXY header.
        lease: the node's lease, without which its MariaDB may have outdated accounts.

    Returns:
        The request, the response packet, and the connection unless the response is a refusal.

    Raises:
        ConnectionLost, RemoteProtocolError: the proxy has sent no request.
    """
    request = _decoded(_REQUESTS, await peer.read())
    try:
        with trio.fail_after(LOGIN_SECONDS):
            connection = await _open(request, views, open_server, lease)
    except ServerError as error:
        refused = Refused(errno=error.errno, sqlstate=error.sqlstate, message=error.message)
        return request, _packet(refused), None
    except trio.TooSlowError:
        refused = Refused(message=f"its MariaDB did not finish a login in {LOGIN_SECONDS:g} s")
        return request, _packet(refused), None
    except (OSError, ConnectionLost, RemoteProtocolError) as error:
        return request, _packet(Refused(message=str(error))), None
    accepted = Accepted(
        connection_id=connection.connection_id,
        server_version=connection.server_version,
        status=connection.tracker.status,
        variables=connection.variables,
    )
    return request, _packet(accepted), connection


async def _open(
    request: LoginRequest, views: Views, open_server: StreamOpener, lease: Lease
) -> BackendConnection:
    term = request.term
    with trio.move_on_after(TERM_SECONDS):
        await views.changes.wait_until(lambda: _leads(views.current, term) or views.current.term > term)
    _check_leads(views.current, term)
    if not await LeaderGate(views, lease, term).is_confirmed():
        raise ConnectionLost(f"no majority confirms that {views.current.node} is the leader in term {term}")
    stream = await open_server(views.current, request.proxy_header)
    connection = await log_in(stream, _credentials(request), leader=True, term=term)
    try:
        if request.settings is not None:
            await connection.run(request.settings)
            if connection.forbidden_changes:
                raise ConnectionLost("the connection begins with a variable that no session may set")
        _check_leads(views.current, term)
    except BaseException:
        await connection.quit()
        raise
    return connection


def _leads(view: View, term: int) -> bool:
    return view.is_leader and view.term == term


def _check_leads(view: View, term: int) -> None:
    if not _leads(view, term):
        raise ConnectionLost(f"{view.node} is not the leader in term {term}")


def _credentials(request: LoginRequest) -> Credentials:
    return Credentials(
        response=HandshakeResponse(
            capabilities=request.capabilities,
            user=request.user,
            max_packet_bytes=request.max_packet_bytes,
            collation=request.collation,
            attributes=request.attributes,
        ),
        sha1_password=request.sha1_password,
        proxy_header=request.proxy_header,
        client_capabilities=request.capabilities,
        clear_password=request.clear_password,
        tls=request.tls,
    )


def _decoded[MessageT](decoder: msgspec.msgpack.Decoder[MessageT], payload: bytes) -> MessageT:
    try:
        return decoder.decode(payload)
    except msgspec.DecodeError as error:
        raise RemoteProtocolError(f"a malformed message of a login between nodes: {error}") from error
