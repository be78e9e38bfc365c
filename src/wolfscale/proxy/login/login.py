"""MariaDB itself authenticates a client, while the proxy relays and observes the login.

The greeting and all that follows is relayed between the client and a real server, so that accounts, hosts,
locks and error numbers are MariaDB's own. TLS and compression end at the proxy. The proxy removes the
capabilities that it cannot relay, asks the server for session tracking, and keeps the auth response. With the
stored hash, that response yields SHA1(password), which opens the session's other connections.

The local server handles the login, unless it may lack a change of the accounts (`execution.access`).
If the response of the account's plugin is valid for one challenge only, the challenge must be the leader's,
and the whole session runs on the leader. Without a leader, such a session stays local and gets an error when
it would write.

If the pool has a connection for the client's address, the proxy itself sends the server's recent greeting
with a new challenge. A client whose native password it can verify then logs in on a pooled connection with
COM_CHANGE_USER. Every other client, and a client that is refused there, gets a new connection.
"""

import contextlib
from collections.abc import Awaitable, Callable, Sequence

import msgspec
import trio
from msgspec.structs import replace

from wolfscale.mysql.auth import new_salt
from wolfscale.mysql.constants import NATIVE_PASSWORD, Capability
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import (
    Greeting,
    HandshakeResponse,
    build_greeting,
    build_handshake_response,
    is_tls_request,
    parse_greeting,
    parse_handshake_response,
)
from wolfscale.mysql.results import build_error, parse_ok, rewrite_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.login import abandon_login, log_in_again
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.cluster.accounts import Account, Authenticated, AuthResponse
from wolfscale.proxy.cluster.backends import Backends, IsLocal
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.errors import AccountsLost, BackendUnavailable, ProxyError
from wolfscale.proxy.login.authentication import (
    SERVER_SECONDS,
    KeptChallenge,
    LeaderWanted,
    authenticate,
    find_accounts,
    past_refused,
    prove_certificate,
    server_word,
    verify,
)
from wolfscale.proxy.login.client_tls import ClientTls, InsecureTransport, is_secure, secure
from wolfscale.proxy.login.compression import begin_compression
from wolfscale.proxy.login.login_server import (
    RETRY_SECONDS,
    LoginServer,
    ask_leader,
    open_server,
)
from wolfscale.proxy.login.origin import Origin
from wolfscale.proxy.login.recent_accounts import RecentAccounts
from wolfscale.proxy.login.restrictions import leader_only, refuse_node_account
from wolfscale.proxy.sql.node_choice import user_and_node

MAX_LOGIN_BYTES = 1 << 17
"""A packet from a client that is not logged in yet may be at most this long.

MariaDB would take the header of a login packet of 854,541 bytes for the beginning of a PROXY header.
"""

NOT_RELAYED = int(
    Capability.SSL
    | Capability.COMPRESS
    | Capability.ZSTD_COMPRESSION_ALGORITHM
    | Capability.MARIADB_COM_MULTI
    | Capability.MARIADB_PROGRESS
    | Capability.MARIADB_CACHE_METADATA
    | Capability.OPTIONAL_RESULTSET_METADATA
    | Capability.QUERY_ATTRIBUTES
)
"""These capabilities change the wire format in ways that the proxy does not relay.

Clients are still offered TLS and compression, which end at the proxy. With cached metadata a server omits the
column definitions that it has last sent on its own connection, whereas the client keeps those of whichever
connection ran the statement last.
"""
_RETRIES = 2
"""A login begins again so often if its server is lost after the greeting."""
_SERVER_LOST = "MariaDB has closed the connection during this login. See `wolfscale status`, then try again"


class LoggedIn(msgspec.Struct, frozen=True, kw_only=True):
    """A session begins with this result of a successful login.

    Attributes:
        connection: the connection to the server that handled the login.
        credentials: the credentials that open further connections.
        database: the default schema that the client asked for, in UTF-8.
        is_unconfirmed: an administrator has logged in by accounts that no leader has confirmed.
    """

    connection: BackendConnection
    credentials: Credentials
    database: bytes
    is_unconfirmed: bool = False


class _Handshake(msgspec.Struct, frozen=True, kw_only=True):
    """A handshake pairs the greeting that a client was sent with the client's response.

    Attributes:
        greeting: the greeting as the client received it.
        response: the response as a server gets it: without `NOT_RELAYED`, and with session tracking.
        client_capabilities: the capability flags in effect between the client and the proxy.
        compresses: the client has asked for compression.
        fingerprint: the SHA-256 of the certificate that the client was shown; empty without TLS.
        proxy_header: the PROXY header that gives a server the client's address.
        node: the node that the client has chosen in its user name, or "".
    """

    greeting: Greeting
    response: HandshakeResponse
    client_capabilities: int
    compresses: bool
    fingerprint: bytes
    proxy_header: bytes
    node: str

    def auth_response(self) -> AuthResponse:
        """Return the client's first auth response, which an exchange with the server later updates."""
        auth_response = AuthResponse(self.greeting.salt, self.response.auth_response)
        if self.response.plugin:
            auth_response.plugin = self.response.plugin.decode(errors="replace")
        return auth_response


async def relay_login(
    client: PacketStream,
    backends: Backends,
    origin: Origin,
    tls: ClientTls | None,
    session_id: int,
    *,
    recent_accounts: RecentAccounts,
    pool: ConnectionPool,
    is_local: IsLocal,
    take_place: Callable[[BackendConnection, str], Awaitable[None]],
) -> LoggedIn:
    """Log a client in, on a pooled connection or on a new one.

    Args:
        client: the newly accepted client.
        backends: the servers that can handle the login.
        origin: the client's address, which a PROXY header after the greeting may still replace.
        tls: the TLS that the client is offered; None offers no TLS.
        session_id: the connection id for the client's greeting.
        recent_accounts: the worker's cache of accounts.
        pool: the worker's pool of connections.
        is_local: the decision between the local server and the leader's.
        take_place: the last check before the client's OK, given the connection and the user name.

    Raises:
        LoginRefused: the client has been sent the error.
        ProxyError, ServerError: the caller must send this error to the client, which awaits a response.
        ConnectionLost: the client or the server went away.
        RemoteProtocolError: the client broke the protocol; the caller must send it this error's number.
    """
    proxy_header, redefined = origin.certain_part, backends.views.progress.redefined
    async with contextlib.AsyncExitStack() as on_failure:

        async def connect() -> LoginServer:
            opened = await _connect(backends, proxy_header, is_local)
            on_failure.push_async_exit(opened.close)
            return opened

        # Greet the client. If a pooled connection may serve it, no server is needed for that.
        server, greeting = None, recent_accounts.greeting
        if (
            greeting is not None
            and pool.has_local(origin.proxy_header)
            and backends.views.current.database_ready
            and await is_local()
        ):
            # An eavesdropper could replay the response to a challenge that was used before.
            greeting = replace(greeting, salt=new_salt())
        else:
            server = await connect()
            greeting = server.greeting
        handshake = await _shake_hands(client, greeting, tls, session_id, origin, view=backends.views.current)
        if server is not None:
            server.packets.queue_raw(origin.proxy_header.removeprefix(proxy_header))
        proxy_header = origin.proxy_header
        response, auth_response, encrypted = handshake.response, handshake.auth_response(), is_secure(client)
        user = response.user_name
        refuse_node_account(backends, user)
        recent_accounts.forget_before(backends.views.progress.redefined)

        if server is None:
            # Log in on a pooled connection of the same account, if the password can be checked here.
            known = recent_accounts.checked(user, auth_response, greeting, secure=encrypted)
            if known and (pooled := await _log_in_pooled(handshake, known, backends, pool)):
                connection, ok = pooled
                on_failure.push_async_callback(connection.abort)
                await take_place(connection, user)
                logged_in = await _admit(
                    client, handshake, connection, ok, auth_response, known, tls_account=False
                )
                on_failure.pop_all()
                return logged_in

        retries, sequence = _RETRIES, client.next_sequence

        async def log_in_at(server: LoginServer | None) -> LoggedIn:
            nonlocal retries
            response, auth_response = handshake.response, handshake.auth_response()
            if server is None:
                # A new connection gets the client's auth response, converted to its own challenge.
                server = await connect()
                if greeting.capabilities & ~NOT_RELAYED & ~server.greeting.capabilities:
                    await abandon_login(server.packets)
                    raise ConnectionLost("the login did not reach the server that greeted the client")
                kept = KeptChallenge(greeting.salt, user, backends, server.leader)
                response = replace(
                    response, auth_response=await kept.respond(auth_response, server.greeting.salt)
                )

            # Send the server the response. If the account requires TLS, MariaDB must see TLS on its own side.
            accounts: Sequence[Account] = ()
            if encrypted and server.greeting.capabilities & Capability.SSL:
                accounts = await find_accounts(backends, user, on_leader=server.leader)
            tls_account = any(account.tls for account in accounts)
            await _send_response(server, response, tls=tls_account)

            # Relay the plugin's exchange. If it is valid for one connection only, that must be to the leader.
            try:
                ok = await authenticate(
                    client, server.packets, auth_response, secure=encrypted, final=server.leader
                )
            except LeaderWanted as wanted:
                first = wanted.payload
                try:
                    leader = await ask_leader(backends, proxy_header, response, tls=tls_account)
                except ConnectionLost, RemoteProtocolError:
                    await abandon_login(server.packets)
                    raise
                if leader is not None:
                    on_failure.push_async_exit(leader.close)
                    await abandon_login(server.packets)
                    server, first, accounts = leader, await past_refused(leader.packets, auth_response), ()
                ok = await authenticate(
                    client, server.packets, auth_response, secure=encrypted, final=True, first=first
                )
            server.has_accepted = True

            # Verify the client's auth response: on the server's unix socket, its OK is not enough.
            connection = _connection_to(server, response, ok)
            try:
                recent_accounts.forget_before(backends.views.progress.redefined)
                is_here = not server.leader or backends.views.current.is_leader
                proven = recent_accounts.proven(user, auth_response) if is_here else None
                if proven is None:
                    accounts = accounts or await find_accounts(backends, user, on_leader=server.leader)
                    recent_accounts.note(user, accounts, redefined)
                    if is_here:
                        recent_accounts.note_greeting(server.greeting)
                    proven = await verify(connection, accounts, user, auth_response)
                await connection.setup()
            except ServerError as error:
                raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error

            retries = 0  # a session takes its place only once
            await take_place(connection, user)
            return await _admit(
                client, handshake, connection, ok, auth_response, proven, tls_account=tls_account
            )

        # A server may be lost meanwhile, as in a switchover. Another can take over while the client has been
        # sent nothing since its greeting.
        while True:
            try:
                logged_in = await log_in_at(server)
            except (ConnectionLost, AccountsLost) as error:
                if not retries or client.next_sequence != sequence:
                    if isinstance(error, AccountsLost):
                        raise
                    # If the client is the one that is gone, this fails in the same way or goes unread.
                    await client.write(build_error(Errno.SERVER_SHUTDOWN, "08S01", _SERVER_LOST))
                    raise
                server, retries = None, retries - 1
                await on_failure.aclose()
            else:
                on_failure.pop_all()
                return logged_in


async def _connect(backends: Backends, proxy_header: bytes, is_local: IsLocal) -> LoginServer:
    """Connect to a server and read its greeting; raise `ServerError` if it sends an error instead."""
    deadline = trio.current_time() + SERVER_SECONDS
    while True:
        packets, leader, term = await open_server(backends, proxy_header, is_local)
        try:
            return LoginServer(packets, leader, term, parse_greeting(await server_word(packets)))
        except BaseException as error:
            await abandon_login(packets)
            if not isinstance(error, ConnectionLost):
                raise
        if trio.current_time() >= deadline:
            raise BackendUnavailable(_SERVER_LOST)
        if leader or not backends.reject_reader():
            # The view names a server that has ended until its node has noticed, or another one leads.
            await trio.sleep(RETRY_SECONDS)


async def _shake_hands(
    client: PacketStream,
    greeting: Greeting,
    tls: ClientTls | None,
    session_id: int,
    origin: Origin,
    *,
    view: View,
) -> _Handshake:
    """Send the client a server's greeting, change to TLS if it asks for that, and read its response."""
    offered = greeting.capabilities & ~NOT_RELAYED
    shown = offered | Capability.COMPRESS | (0 if tls is None else Capability.SSL)
    greeting = replace(greeting, capabilities=shown, connection_id=session_id)
    client.max_payload_bytes = MAX_LOGIN_BYTES
    await client.write(build_greeting(greeting), sequence=0)
    await origin.read_after_greeting(client)
    payload, fingerprint = await client.read(), b""
    if has_tls := is_tls_request(payload):
        if tls is None:
            raise ProxyError(
                Errno.HANDSHAKE_ERROR,
                "08S01",
                "This proxy does not accept TLS ([proxy] tls = false): connect without it (mariadb "
                "--skip-ssl)",
                fatal=True,
            )
        fingerprint = await secure(client, tls, tls_1_3_only=view.tls_1_3_only)
        # The client reads a timeout's error only after it has sent its response.
        client.next_sequence = client.next_sequence + 1 & 0xFF
        payload = await client.read()
    response = parse_handshake_response(payload)
    user, node = user_and_node(response.user)
    origin.user = response.text(user)
    # As in MariaDB, a unix socket counts as secure.
    if not has_tls and origin.address and (view.requires_tls or (tls is not None and tls.required)):
        raise InsecureTransport(offered=tls is not None)
    shared = int(response.capabilities & (offered | Capability.MYSQL | Capability.CONNECT_WITH_DB))
    return _Handshake(
        greeting=greeting,
        response=replace(response, user=user, capabilities=int(shared | Capability.SESSION_TRACK)),
        client_capabilities=shared,
        compresses=bool(response.capabilities & Capability.COMPRESS),
        fingerprint=fingerprint,
        node=node,
        proxy_header=origin.proxy_header,
    )


async def _log_in_pooled(
    handshake: _Handshake, proven: Authenticated, backends: Backends, pool: ConnectionPool
) -> tuple[BackendConnection, bytes] | None:
    """Log the client in on a pooled connection, and return the connection and its OK packet.

    None means that no pooled connection fits or that the login failed. A new connection then gives the client
    the server's error.
    """
    view, response = backends.views.current, handshake.response
    pooled = pool.take_local(handshake.proxy_header, response, view) if view.database_ready else None
    if pooled is not None:
        credentials = _credentials(
            handshake, pooled.connection, handshake.auth_response(), proven, tls_account=False
        )
        with contextlib.suppress(ConnectionLost, ServerError, RemoteProtocolError):
            return await log_in_again(pooled, credentials, database=response.database)
    return None


async def _send_response(server: LoginServer, response: HandshakeResponse, *, tls: bool) -> None:
    flag = await begin_tls(server.packets, server.greeting, response) if tls else 0
    # The two sides number their packets separately, so the client may be one ahead after its TLS request. A
    # server that rejects the client's host has already sent its error and stopped reading.
    with contextlib.suppress(ConnectionLost):
        response = replace(response, capabilities=int(response.capabilities | flag))
        await server.packets.write(build_handshake_response(response))


def _connection_to(server: LoginServer, response: HandshakeResponse, ok: bytes) -> BackendConnection:
    connection = BackendConnection(
        server.packets,
        capabilities=response.capabilities,
        status=parse_ok(ok, response.capabilities).status,
        connection_id=server.greeting.connection_id,
        term=server.term,
        leader=server.leader,
        server_version=server.greeting.server_version,
    )
    connection.challenge = server.greeting.salt
    return connection


def _credentials(
    handshake: _Handshake,
    connection: BackendConnection,
    auth_response: AuthResponse,
    proven: Authenticated,
    *,
    tls_account: bool,
) -> Credentials:
    return Credentials(
        response=handshake.response,
        proxy_header=handshake.proxy_header,
        client_capabilities=handshake.client_capabilities,
        sha1_password=proven.sha1_password,
        clear_password=proven.clear_password,
        reopens=proven.reopens,
        tls=tls_account,
        node=handshake.node,
        leader_only=leader_only(proven, auth_response, connection),
        challenge=auth_response.salt if auth_response.plugin == NATIVE_PASSWORD else handshake.greeting.salt,
    )


async def _admit(
    client: PacketStream,
    handshake: _Handshake,
    connection: BackendConnection,
    ok: bytes,
    auth_response: AuthResponse,
    proven: Authenticated,
    *,
    tls_account: bool,
) -> LoggedIn:
    """Send the client the server's OK, which ends the login."""
    response = handshake.response
    credentials = _credentials(handshake, connection, auth_response, proven, tls_account=tls_account)
    if is_secure(client):
        ok = prove_certificate(
            ok, response.capabilities, proven, credentials.challenge, handshake.fingerprint
        )
    await client.write(rewrite_ok(ok, response.capabilities, handshake.client_capabilities))
    if handshake.compresses:
        begin_compression(client)
    has_database = response.capabilities & Capability.CONNECT_WITH_DB
    database = response.text(response.database).encode() if has_database else b""
    return LoggedIn(connection=connection, credentials=credentials, database=database)
