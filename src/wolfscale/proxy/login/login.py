"""A client's log-in: answered by MariaDB itself, watched by the proxy.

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
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import (
    build_greeting,
    build_handshake_response,
    parse_greeting,
    parse_handshake_response,
)
from wolfscale.mysql.results import build_error, parse_ok, rewrite_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.backend.log_in import log_in_again
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.backend.spare_connections import SpareConnections
from wolfscale.proxy.cluster.accounts import Account, Proof, Proven
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.answering_server import (
    AnsweringServer,
    ask_leader,
    open_server,
    wait_for_accounts,
)
from wolfscale.proxy.login.authentication import (
    KeptChallenge,
    LeaderWanted,
    LogInRefused,
    authenticate,
    find_accounts,
    past_refused,
    prove,
    prove_certificate,
    server_word,
)
from wolfscale.proxy.login.client_tls import ClientTls, is_secure
from wolfscale.proxy.login.compression import begin_compression
from wolfscale.proxy.login.greeting import hear, shown_greeting
from wolfscale.proxy.login.recent_accounts import RecentAccounts
from wolfscale.proxy.login.restrictions import leader_only, refuse_node_account

MAX_LOG_IN_BYTES = 1 << 17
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
        connection: to the server that answered the log-in.
        credentials: what opens others.
        database: the schema asked for, in UTF-8.
    """

    connection: BackendConnection
    credentials: Credentials
    database: bytes


async def relay_log_in(
    client: PacketStream,
    backends: Backends,
    proxy_header: bytes,
    tls: ClientTls | None,
    session_id: int,
    *,
    recent_accounts: RecentAccounts,
    spare_connections: SpareConnections,
) -> LoggedIn:
    """Log a client in.

    Args:
        client: a fresh connection.
        backends: where the servers are.
        proxy_header: the PROXY header with the client's address.
        tls: what the client is offered; None: nothing.
        session_id: what the client is told as its connection's id.
        recent_accounts: the worker's.
        spare_connections: the worker's; the client may log in on one.

    Raises:
        LogInRefused: the client has been told.
        ProxyError: to be told to the client, who waits for a greeting or for the end of its log-in.
        ConnectionLost: the client or the server went away.
        RemoteProtocolError: the client sent nonsense; to be answered with its errno.
    """
    log_in = _LogIn(client, backends, proxy_header, recent_accounts, spare_connections)
    try:
        await log_in.greet(tls, session_id)
        logged_in = await log_in.take_over()
        if logged_in is not None:
            return logged_in
        await log_in.answer_server()
        ok, proof = await log_in.authenticate()
        return await log_in.finish(ok, proof)
    except BaseException:
        await log_in.aclose()
        raise


class _LogIn:
    """One log-in, step by step."""

    def __init__(
        self,
        client: PacketStream,
        backends: Backends,
        proxy_header: bytes,
        recent_accounts: RecentAccounts,
        spare_connections: SpareConnections,
    ) -> None:
        self._client = client
        self._recent_accounts = recent_accounts
        self._spare_connections = spare_connections
        self._backends = backends
        self._proxy_header = proxy_header
        self._packets: PacketStream | None = None
        self._accounts: Sequence[Account] | None = None
        self._tls_account = False

    async def aclose(self) -> None:
        """It came to nothing: close the connection to the server."""
        if self._packets is not None:
            await self._packets.aclose_forcefully()

    async def greet(self, tls: ClientTls | None, session_id: int) -> None:
        """Let the client answer a server's greeting."""
        client, recent = self._client, self._recent_accounts.greeting
        client.max_payload_bytes = MAX_LOG_IN_BYTES
        if recent is not None and await self._may_find_spare():
            # To a challenge that was used before, whoever has listened could repeat the answer.
            greeting = replace(recent, salt=new_salt())
        else:
            await self._connect()
            greeting = self._server.greeting
        offered = self._offered = greeting.capabilities & ~NOT_RELAYED
        self._greeting = shown_greeting(greeting, offered, tls, session_id)
        await client.write(build_greeting(self._greeting), sequence=0)
        said, self._fingerprint = await hear(client, tls)
        response = self._response = parse_handshake_response(said)
        self._compresses = bool(response.capabilities & Capability.COMPRESS)
        refuse_node_account(self._backends, response.user_name)
        self._shared = response.capabilities & (offered | Capability.MYSQL | Capability.CONNECT_WITH_DB)
        self._asked = replace(response, capabilities=int(self._shared | Capability.SESSION_TRACK))

    async def _may_find_spare(self) -> bool:
        """Tell whether the server beside the node can answer the login, and has a pooled connection."""
        if not self._spare_connections.has_local(self._proxy_header):
            return False
        views = self._backends.views
        needed = await wait_for_accounts(views)
        return needed <= views.progress.applied_sequence and views.current.database_ready

    async def _connect(self) -> None:
        """Connect to a server, and read its greeting."""
        while True:
            packets, leader, term = await open_server(self._backends, self._proxy_header)
            self._packets = packets
            try:
                greeting = parse_greeting(await server_word(packets))
                break
            except ServerError as error:
                await self._client.write(build_error(error.errno, error.sqlstate, error.message))
                raise LogInRefused from error
            except ConnectionLost:
                if leader or not self._backends.reject_reader():
                    raise
                await packets.aclose_forcefully()
        self._server = AnsweringServer(packets, leader, term, greeting)

    async def take_over(self) -> LoggedIn | None:
        """Log in on the spare connection, if there is one.

        Returns:
            None where a server has greeted, and can be answered with what the client has said. That is so too
            where the client cannot have the spare connection: a new one says why, if it is refused.
        """
        if self._packets is not None:
            return None
        asked, proof, known, view = self._asked, self._proof(), self._known(), self._backends.views.current
        if known is not None and view.database_ready:
            spare = self._spare_connections.take_local(self._proxy_header, asked, view)
            if spare is not None:
                credentials = self._credentials(known, proof, spare.connection)
                try:
                    connection, ok = await log_in_again(spare, credentials, database=asked.database)
                except (ConnectionLost, ServerError, RemoteProtocolError):
                    pass
                else:
                    return await self._let_in(ok, connection, known, credentials)
        await self._connect()
        if self._offered & ~self._server.greeting.capabilities:
            raise ConnectionLost("another server answers than the one that the client was greeted for")
        kept = KeptChallenge(self._greeting.salt, self._response.user_name, self._backends)
        self._asked = replace(asked, answer=await kept.answer(proof, self._server.greeting.salt))
        return None

    async def answer_server(self) -> None:
        """Answer the server's greeting with the client's words."""
        server, asked, flag = self._server, self._asked, 0
        if is_secure(self._client) and server.greeting.capabilities & Capability.SSL:
            # MariaDB must know that the client came by TLS where the account asks for it.
            self._accounts = await find_accounts(self._backends, asked.user_name)
            self._tls_account = any(account.tls for account in self._accounts)
            flag = await begin_tls(server.packets, server.greeting, asked) if self._tls_account else 0
        # Each side counts its own packets, so that the client may be one ahead. A server that turns the
        # client's address away has said so by now, and reads no more.
        with contextlib.suppress(ConnectionLost):
            answer = replace(asked, capabilities=int(asked.capabilities | flag))
            await server.packets.write(build_handshake_response(answer))

    async def authenticate(self) -> tuple[bytes, Proof]:
        """Have the dialogue, with the leader's server if it has to be; the OK, and what the client said."""
        client, server, proof = self._client, self._server, self._proof()
        encrypted = is_secure(client)
        try:
            ok = await authenticate(client, server.packets, proof, secure=encrypted, final=server.leader)
        except LeaderWanted as wanted:
            moved = await ask_leader(self._backends, self._proxy_header, self._asked, tls=self._tls_account)
            if moved is None:
                first = wanted.payload
            else:
                await server.packets.aclose_forcefully()
                self._server = server = moved
                self._packets = moved.packets
                first = await past_refused(server.packets, proof)
            ok = await authenticate(client, server.packets, proof, secure=encrypted, final=True, first=first)
        return ok, proof

    def _known(self) -> Proven | None:
        """What the client's answer proves by accounts as of just now, if the server will ask no more."""
        user, recent = self._response.user_name, self._recent_accounts
        secure = is_secure(self._client)
        if self._greeting.plugin != NATIVE_PASSWORD or not recent.have_passwords_only(user, secure=secure):
            return None
        return recent.proven(user, self._proof())

    def _proof(self) -> Proof:
        """What the client has answered to the greeting."""
        response = self._response
        proof = Proof(self._greeting.salt, response.answer)
        if response.plugin:
            proof.plugin = response.plugin.decode(errors="replace")
        return proof

    def _connection(self, status: int) -> BackendConnection:
        server = self._server
        connection = BackendConnection(
            server.packets,
            capabilities=self._asked.capabilities,
            status=status,
            connection_id=server.greeting.connection_id,
            term=server.term,
            leader=server.leader,
            server_version=server.greeting.server_version,
        )
        connection.challenge = server.greeting.salt
        return connection

    async def finish(self, ok: bytes, proof: Proof) -> LoggedIn:
        """Find out what was proved, make the connection the session's, and let the client in."""
        user = self._response.user_name
        connection = self._connection(parse_ok(ok, self._asked.capabilities).status)
        try:
            proven = self._recent_accounts.proven(user, proof)
            if proven is None:
                accounts = self._accounts or await find_accounts(self._backends, user)
                self._recent_accounts.note(user, accounts)
                view = self._backends.views.current
                if not self._server.leader or view.is_leader:
                    self._recent_accounts.note_greeting(self._server.greeting)
                proven = await prove(self._backends, connection, user, proof, accounts)
            await connection.setup()
        except ServerError as error:
            raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error
        return await self._let_in(ok, connection, proven, self._credentials(proven, proof, connection))

    def _credentials(self, proven: Proven, proof: Proof, connection: BackendConnection) -> Credentials:
        return Credentials(
            response=self._asked,
            proxy_header=self._proxy_header,
            client_capabilities=int(self._shared),
            sha1_password=proven.sha1_password,
            clear_password=proven.clear_password,
            reopens=proven.reopens,
            tls=self._tls_account,
            leader_only=leader_only(proven, proof, connection),
            challenge=proof.salt if proof.plugin == NATIVE_PASSWORD else self._greeting.salt,
        )

    async def _let_in(
        self, ok: bytes, connection: BackendConnection, proven: Proven, credentials: Credentials
    ) -> LoggedIn:
        asked, response = self._asked, self._response
        if is_secure(self._client):
            ok = prove_certificate(ok, asked.capabilities, proven, credentials.challenge, self._fingerprint)
        await self._client.write(rewrite_ok(ok, asked.capabilities, self._shared))
        if self._compresses:
            begin_compression(self._client)
        has_database = response.capabilities & Capability.CONNECT_WITH_DB
        database = response.text(response.database).encode() if has_database else b""
        return LoggedIn(connection=connection, credentials=credentials, database=database)
