"""A client's login: answered by MariaDB itself, watched by the proxy.

The greeting and all that follows is relayed between the client and a real server, so that accounts, hosts,
locks and error numbers are MariaDB's own. TLS and compression are between client and proxy. The proxy takes
away what it cannot carry, asks the server for session tracking, and keeps the proof: with the stored hash it
gives SHA1(password), which opens the session's other connections.

The server beside the node answers. Where the account's plugin proves one challenge only, the challenge has to
be the leader's, and the whole session is the leader's with it.
"""

import contextlib
from collections.abc import Sequence

import msgspec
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
from wolfscale.proxy.backend.login import log_in_again
from wolfscale.proxy.backend.pool import ConnectionPool
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.cluster.accounts import Account, Authenticated, AuthResponse
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.authentication import (
    KeptChallenge,
    LeaderWanted,
    LoginRefused,
    authenticate,
    find_accounts,
    past_refused,
    prove,
    prove_certificate,
    server_word,
)
from wolfscale.proxy.login.client_tls import ClientTls, InsecureTransport, is_secure, secure
from wolfscale.proxy.login.compression import begin_compression
from wolfscale.proxy.login.login_server import (
    LoginServer,
    ask_leader,
    open_server,
    wait_for_accounts,
)
from wolfscale.proxy.login.recent_accounts import RecentAccounts
from wolfscale.proxy.login.restrictions import leader_only, refuse_node_account

MAX_LOGIN_BYTES = 1 << 17
"""What a client may send before it is logged in, in one packet."""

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
"""Capabilities that change the bytes in ways that the proxy does not carry between client and server.

Of these, clients are offered TLS and compression, which end at the proxy.
"""


class LoggedIn(msgspec.Struct, frozen=True, kw_only=True):
    """A session that may begin.

    Attributes:
        connection: to the server that answered the login.
        credentials: what opens others.
        database: the schema asked for, in UTF-8.
    """

    connection: BackendConnection
    credentials: Credentials
    database: bytes


class _Handshake(msgspec.Struct, frozen=True, kw_only=True):
    """A handshake is the greeting that a client got, and its response.

    Attributes:
        greeting: as the client got it.
        response: as a server gets it: without what is not relayed, and with session tracking.
        client_capabilities: those that hold between the client and the proxy.
        compresses: the client has asked for compression.
        fingerprint: of the certificate that the client was shown; empty without TLS.
        proxy_header: tells a server the client's address.
    """

    greeting: Greeting
    response: HandshakeResponse
    client_capabilities: int
    compresses: bool
    fingerprint: bytes
    proxy_header: bytes

    def proof(self) -> AuthResponse:
        """Return the client's first auth response; a dialogue with the server updates it."""
        proof = AuthResponse(self.greeting.salt, self.response.answer)
        if self.response.plugin:
            proof.plugin = self.response.plugin.decode(errors="replace")
        return proof


async def relay_login(
    client: PacketStream,
    backends: Backends,
    proxy_header: bytes,
    tls: ClientTls | None,
    session_id: int,
    *,
    recent_accounts: RecentAccounts,
    pool: ConnectionPool,
) -> LoggedIn:
    """Log a client in.

    Args:
        client: a fresh connection.
        backends: where the servers are.
        proxy_header: the PROXY header with the client's address.
        tls: what the client is offered; None: nothing.
        session_id: what the client is told as its connection's id.
        recent_accounts: the worker's.
        pool: the worker's; the client may log in on one.

    Raises:
        LoginRefused: the client has been told.
        ProxyError: to be told to the client, who waits for a greeting or for the end of its login.
        ConnectionLost: the client or the server went away.
        RemoteProtocolError: the client sent nonsense; to be answered with its errno.
    """
    async with contextlib.AsyncExitStack() as on_failure:

        async def connect() -> LoginServer:
            opened = await _connect(client, backends, proxy_header)
            on_failure.push_async_callback(opened.packets.aclose_forcefully)
            return opened

        # Greet the client. If a pooled connection may serve it, no server is needed for that.
        server, greeting = None, recent_accounts.greeting
        if greeting is not None and pool.has_local(proxy_header) and await _is_current(backends):
            # Whoever has listened could repeat the response to a challenge that was used before.
            greeting = replace(greeting, salt=new_salt())
        else:
            server = await connect()
            greeting = server.greeting
        handshake = await _shake_hands(client, greeting, tls, session_id, proxy_header)
        response, proof, encrypted = handshake.response, handshake.proof(), is_secure(client)
        user = response.user_name
        refuse_node_account(backends, user)

        if server is None:
            # Log in on a pooled connection of the same account, if the password can be checked here.
            known = recent_accounts.checked(user, proof, greeting, secure=encrypted)
            if known and (pooled := await _log_in_pooled(handshake, known, backends, pool)):
                connection, ok = pooled
                on_failure.push_async_callback(connection.abort)
                logged_in = await _admit(client, handshake, connection, ok, proof, known, tls_account=False)
                on_failure.pop_all()
                return logged_in
            # Otherwise a new connection gets the client's response, made anew for its own challenge.
            server = await connect()
            if greeting.capabilities & ~NOT_RELAYED & ~server.greeting.capabilities:
                raise ConnectionLost("another server answers than the one that the client was greeted for")
            kept = KeptChallenge(greeting.salt, user, backends)
            response = replace(response, answer=await kept.answer(proof, server.greeting.salt))

        # Send the server the response. It must know that the client came by TLS if the account requires that.
        accounts: Sequence[Account] = ()
        if encrypted and server.greeting.capabilities & Capability.SSL:
            accounts = await find_accounts(backends, user)
        tls_account = any(account.tls for account in accounts)
        await _send_response(server, response, tls=tls_account)

        # Relay the plugin's dialogue. If that holds for one connection only, it must be the leader's.
        try:
            ok = await authenticate(client, server.packets, proof, secure=encrypted, final=server.leader)
        except LeaderWanted as wanted:
            first = wanted.payload
            if (leader := await ask_leader(backends, proxy_header, response, tls=tls_account)) is not None:
                on_failure.push_async_callback(leader.packets.aclose_forcefully)
                await server.packets.aclose_forcefully()
                server, first = leader, await past_refused(leader.packets, proof)
            ok = await authenticate(client, server.packets, proof, secure=encrypted, final=True, first=first)

        # Check what the client has proved: on its unix socket, the server's OK is not enough.
        connection = _connection_to(server, response, ok)
        try:
            proven = recent_accounts.proven(user, proof)
            if proven is None:
                accounts = accounts or await find_accounts(backends, user)
                recent_accounts.note(user, accounts)
                if not server.leader or backends.views.current.is_leader:
                    recent_accounts.note_greeting(server.greeting)
                proven = await prove(backends, connection, user, proof, accounts)
            await connection.setup()
        except ServerError as error:
            raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error

        logged_in = await _admit(client, handshake, connection, ok, proof, proven, tls_account=tls_account)
        on_failure.pop_all()
        return logged_in


async def _is_current(backends: Backends) -> bool:
    """Wait briefly for the server beside the node to have all accounts; return whether it has, and serves."""
    views = backends.views
    needed = await wait_for_accounts(views)
    return needed <= views.progress.applied_sequence and views.current.database_ready


async def _connect(client: PacketStream, backends: Backends, proxy_header: bytes) -> LoginServer:
    """Connect to a server and read its greeting. If it sends an error instead, the client gets that."""
    while True:
        packets, leader, term = await open_server(backends, proxy_header)
        try:
            return LoginServer(packets, leader, term, parse_greeting(await server_word(packets)))
        except BaseException as error:
            await packets.aclose_forcefully()
            if isinstance(error, ServerError):
                await client.write(build_error(error.errno, error.sqlstate, error.message))
                raise LoginRefused from error
            if leader or not isinstance(error, ConnectionLost) or not backends.reject_reader():
                raise


async def _shake_hands(
    client: PacketStream, greeting: Greeting, tls: ClientTls | None, session_id: int, proxy_header: bytes
) -> _Handshake:
    """Send the client a server's greeting, change to TLS if it asks for that, and read its response."""
    offered = greeting.capabilities & ~NOT_RELAYED
    shown = offered | Capability.COMPRESS | (0 if tls is None else Capability.SSL)
    greeting = replace(greeting, capabilities=shown, connection_id=session_id)
    client.max_payload_bytes = MAX_LOGIN_BYTES
    await client.write(build_greeting(greeting), sequence=0)
    payload, fingerprint = await client.read(), b""
    if is_tls_request(payload):
        if tls is None:
            raise ProxyError(
                Errno.HANDSHAKE_ERROR,
                "08S01",
                "This proxy does not take TLS ([proxy] tls = false): connect without it (mariadb --skip-ssl)",
                fatal=True,
            )
        fingerprint = await secure(client, tls)
        payload = await client.read()
    elif tls is not None and tls.required:
        raise InsecureTransport
    response = parse_handshake_response(payload)
    shared = int(response.capabilities & (offered | Capability.MYSQL | Capability.CONNECT_WITH_DB))
    return _Handshake(
        greeting=greeting,
        response=replace(response, capabilities=int(shared | Capability.SESSION_TRACK)),
        client_capabilities=shared,
        compresses=bool(response.capabilities & Capability.COMPRESS),
        fingerprint=fingerprint,
        proxy_header=proxy_header,
    )


async def _log_in_pooled(
    handshake: _Handshake, proven: Authenticated, backends: Backends, pool: ConnectionPool
) -> tuple[BackendConnection, bytes] | None:
    """Return a pooled connection that has logged in as the client, and its OK packet.

    None means that there is none, or that it refuses. A new connection then tells the client why.
    """
    view, response = backends.views.current, handshake.response
    spare = pool.take_local(handshake.proxy_header, response, view) if view.database_ready else None
    if spare is not None:
        credentials = _credentials(handshake, spare.connection, handshake.proof(), proven, tls_account=False)
        with contextlib.suppress(ConnectionLost, ServerError, RemoteProtocolError):
            return await log_in_again(spare, credentials, database=response.database)
    return None


async def _send_response(server: LoginServer, response: HandshakeResponse, *, tls: bool) -> None:
    flag = await begin_tls(server.packets, server.greeting, response) if tls else 0
    # Each side counts its own packets, so that the client may be one ahead. A server that turns the client's
    # address away has said so by now, and reads no more.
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
    proof: AuthResponse,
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
        leader_only=leader_only(proven, proof, connection),
        challenge=proof.salt if proof.plugin == NATIVE_PASSWORD else handshake.greeting.salt,
    )


async def _admit(
    client: PacketStream,
    handshake: _Handshake,
    connection: BackendConnection,
    ok: bytes,
    proof: AuthResponse,
    proven: Authenticated,
    *,
    tls_account: bool,
) -> LoggedIn:
    """Send the client the server's OK, which ends the login."""
    response = handshake.response
    credentials = _credentials(handshake, connection, proof, proven, tls_account=tls_account)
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
