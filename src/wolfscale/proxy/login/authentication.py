"""This module relays the authentication exchange between a client and MariaDB, and verifies the result.

The server asks the client to respond with the account's plugin. `CLIENT_PLUGINS` lists the plugins that the
proxy relays. It records whether a plugin's response reveals the password, which requires TLS, and whether the
response also lets the proxy open the session's other connections.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio
from msgspec.structs import replace

from wolfscale.mysql.auth import certificate_proof, scramble
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.handshake import build_auth_switch, parse_auth_switch
from wolfscale.mysql.results import (
    EOF_HEADER,
    ERROR_HEADER,
    OK_HEADER,
    build_error,
    build_ok,
    parse_error,
    parse_ok,
)
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.login import CLEAR_TEXT
from wolfscale.proxy.cluster.accounts import (
    CLIENT_ED25519,
    PARSEC,
    Account,
    Authenticated,
    AuthResponse,
    Method,
    matched,
    proven,
)
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import BackendUnavailable, ControlLost, ProxyError

SERVER_SECONDS = 10.0
"""A server has this long for each login packet.

It sends none while an account statement awaits its commit.
"""
_PARSEC_ACCOUNT = re.compile(r"VIA parsec USING '([^']*)'")
_SHA2_FAST_SUCCESS = b"\x01\x03"
"""With this packet caching_sha2_password accepts the response; the OK follows without a client packet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientPlugin:
    """The proxy treats the auth responses of a client plugin according to these properties.

    Attributes:
        needs_tls: the response is, or may be, the password in clear text.
        repeats: the response lets the proxy open further connections.
    """

    needs_tls: bool = False
    repeats: bool = False


CLIENT_PLUGINS = {
    NATIVE_PASSWORD: ClientPlugin(repeats=True),
    CLIENT_ED25519: ClientPlugin(),
    PARSEC: ClientPlugin(),
    "auth_gssapi_client": ClientPlugin(),
    "caching_sha2_password": ClientPlugin(needs_tls=True),
    "dialog": ClientPlugin(needs_tls=True, repeats=True),
    "mysql_clear_password": ClientPlugin(needs_tls=True, repeats=True),
}


@dataclass(frozen=True, slots=True)
class KeptChallenge:
    """A client keeps one mysql_native_password challenge, which stands in for those of its servers.

    At COM_CHANGE_USER, MariaDB repeats the challenge of its greeting, so Connector/C responds to that
    challenge and ignores the one that it is sent. At most one of the session's servers has sent that
    challenge.

    Attributes:
        challenge: the 20 bytes that the client responds to.
        user: the name of the user who is logging in.
        backends: the source of the accounts.
        on_leader: the leader's server handles the login.
    """

    challenge: bytes
    user: str
    backends: Backends
    on_leader: bool

    async def respond(self, auth_response: AuthResponse, asked: bytes) -> bytes:
        """Convert the client's auth response to the kept challenge into a response to a server's challenge.

        A response that cannot be verified is returned unchanged, so that the server refuses it with its own
        error.

        Args:
            auth_response: the client's auth response.
            asked: the server's challenge.

        Raises:
            BackendUnavailable: the accounts cannot be read now.
        """
        if asked == self.challenge or not auth_response.data:
            return auth_response.data
        found = proven(await find_accounts(self.backends, self.user, on_leader=self.on_leader), auth_response)
        if found is None or found.sha1_password is None:
            return auth_response.data
        return scramble(found.sha1_password, asked)


class LoginRefused(Exception):
    """A server has refused the login, and the client has already been sent the error with this number."""

    def __init__(self, errno: int) -> None:
        super().__init__(errno)
        self.errno = errno


class LeaderWanted(Exception):
    """The plugin's auth response is valid for one connection only, so that must be to the leader.

    Attributes:
        payload: the server's auth switch request, which the client has not been sent.
    """

    def __init__(self, payload: bytes) -> None:
        super().__init__("the answer must be the leader's")
        self.payload = payload


async def authenticate(
    client: PacketStream,
    server: PacketStream,
    auth_response: AuthResponse,
    *,
    secure: bool,
    final: bool,
    first: bytes | None = None,
    kept: KeptChallenge | None = None,
) -> bytes:
    """Relay the authentication exchange, and return the server's OK without sending it to the client.

    Args:
        client: the client, which has sent its handshake response or COM_CHANGE_USER.
        server: the server, to which that packet was forwarded.
        auth_response: the client's latest auth response, which this function updates.
        secure: the connection between client and proxy is encrypted.
        final: stay with this server even if the plugin's response is valid for one connection only.
        first: a packet that was already read from the server.
        kept: the challenge that the client is sent in place of the server's own.

    Raises:
        LoginRefused: the server refused, and the client has been sent the error.
        LeaderWanted: the client must authenticate with the leader's MariaDB.
        ProxyError: the proxy does not allow the plugin.
        ConnectionLost: the client or the server is gone.
        RemoteProtocolError: the client or the server broke the protocol.
    """
    while True:
        payload = await server_word(server) if first is None else first
        first, asked = None, b""
        header = payload[0] if payload else -1
        if header == OK_HEADER:
            return payload
        if header == ERROR_HEADER:
            with suppress(ConnectionLost):  # A client that leaves at once has been refused all the same.
                await client.write(_explained(payload))
            raise LoginRefused(parse_error(payload).errno)
        if header == EOF_HEADER:
            switch = parse_auth_switch(payload)
            plugin = _allowed(switch.plugin, secure=secure)
            if not plugin.repeats and not final:
                raise LeaderWanted(payload)
            # A native challenge has a NUL terminator. Others have none, and may contain a final NUL byte.
            auth_response.salt = switch.salt if switch.plugin == NATIVE_PASSWORD else switch.data
            auth_response.plugin = switch.plugin
            if kept is not None and switch.plugin == NATIVE_PASSWORD:
                asked = switch.salt
                auth_response.salt = kept.challenge
                payload = build_auth_switch(NATIVE_PASSWORD, kept.challenge)
        elif auth_response.plugin == NATIVE_PASSWORD:
            # The server continues an exchange without an auth switch, which a native password never needs.
            raise _not_supported("another plugin")
        await client.write(payload)
        if payload == _SHA2_FAST_SUCCESS:
            continue
        # The client reads a timeout's error only after it has sent its response.
        client.next_sequence = client.next_sequence + 1 & 0xFF
        auth_response.data = await client.read()
        auth_response.count = 1 if header == EOF_HEADER else auth_response.count + 1
        await server.write(
            await kept.respond(auth_response, asked) if kept is not None and asked else auth_response.data
        )


async def past_refused(server: PacketStream, auth_response: AuthResponse) -> bytes:
    """Return the leader's first auth packet, skipping a native password that another server has refused.

    Some clients, PyMySQL among them, accept only one auth switch.

    Args:
        server: the leader's server, which has been sent the handshake response.
        auth_response: the client's latest auth response.

    Raises: as `server_word`.
    """
    payload = await server_word(server)
    is_switch = payload[:1] == bytes((EOF_HEADER,))
    if not is_switch or not auth_response.plugin == NATIVE_PASSWORD == parse_auth_switch(payload).plugin:
        return payload
    await server.write(auth_response.data)  # the leader refuses it too, and tries the next method
    return await server_word(server)


async def server_word(server: PacketStream) -> bytes:
    """Read a server's next packet of a login, within `SERVER_SECONDS`.

    Raises:
        BackendUnavailable: the server sent nothing in time, which is not the client's fault.
        ConnectionLost: the server is gone.
    """
    with trio.move_on_after(SERVER_SECONDS):
        return await server.read()
    raise BackendUnavailable(
        f"MariaDB has not responded to this login for {SERVER_SECONDS:g} s: it hangs, or an account "
        "statement (CREATE USER, GRANT) waits for a majority of the nodes, or for followers that lag. See "
        "`wolfscale status`, then try again"
    )


def _allowed(name: str, *, secure: bool) -> ClientPlugin:
    plugin = CLIENT_PLUGINS.get(name)
    if plugin is None:
        raise _not_supported(name)
    if plugin.needs_tls and not secure:
        raise ProxyError(
            Errno.NOT_SUPPORTED_AUTH_MODE,
            "08004",
            f"This account logs in by {name}, which sends the password in clear text: connect with TLS "
            "(mariadb --ssl)",
            fatal=True,
        )
    return plugin


def _not_supported(plugin: str) -> ProxyError:
    return ProxyError(
        Errno.NOT_SUPPORTED_AUTH_MODE,
        "08004",
        f"This account logs in by {plugin}, which the proxy does not support; give it "
        f"{NATIVE_PASSWORD} (ALTER USER ... IDENTIFIED VIA {NATIVE_PASSWORD} USING PASSWORD('...'))",
        fatal=True,
    )


def _explained(payload: bytes) -> bytes:
    """Return a server's login error, with advice added if the account needs `unix_socket`."""
    error = parse_error(payload)
    if error.errno != Errno.ACCESS_DENIED_NO_PASSWORD_ERROR:
        return payload
    return build_error(error.errno, error.sqlstate, f"{error.message} ({_AT_THE_SOCKET})")


_AT_THE_SOCKET = (
    "accounts with unix_socket log in at MariaDB's own socket only; through the proxy an account needs a "
    "password: ALTER USER ... IDENTIFIED VIA mysql_native_password USING PASSWORD('...')"
)


def prove_certificate(
    ok: bytes, capabilities: int, proven: Authenticated, challenge: bytes, fingerprint: bytes
) -> bytes:
    """Add to the OK packet of a TLS login the hash that ties the proxy's certificate to the password.

    Since 11.4, clients accept a certificate without a trusted CA if the OK holds a hash of the stored
    password, the challenge and the certificate. MariaDB sends that hash only at a connection's first login,
    and for its own certificate, so the proxy replaces it.

    Args:
        ok: the server's OK packet.
        capabilities: the capability flags with which the server sent it.
        proven: the result of the client's authentication.
        challenge: the newest mysql_native_password challenge that the client was sent.
        fingerprint: the SHA-256 of the certificate that the client was shown.
    """
    known = proven.password_hash
    info = certificate_proof(known, challenge, fingerprint) if known and fingerprint else b""
    return build_ok(replace(parse_ok(ok, capabilities), info=info), capabilities)


async def find_accounts(backends: Backends, user: str, *, on_leader: bool) -> Sequence[Account]:
    """Return all accounts that a client with this user name may be logged in to, locally or on the leader.

    Raises:
        BackendUnavailable: the accounts cannot be read now.
    """
    try:
        if on_leader and not backends.views.current.is_leader:
            return await backends.node.accounts(user, on_leader=True)
        node = backends.reading_node or backends.node
        return await node.accounts(user)
    except ControlLost as error:
        raise BackendUnavailable(f"The accounts cannot be read now: {error}") from error


async def verify(
    connection: BackendConnection, accounts: Sequence[Account], user: str, auth_response: AuthResponse
) -> Authenticated:
    """Verify a login that a server has accepted against the given accounts.

    Args:
        connection: the connection that has logged in.
        accounts: all accounts that the connection may be logged in to.
        user: the name that the client gave.
        auth_response: the client's last auth response.

    Raises:
        ProxyError: the client itself has not authenticated, so the session must not begin.
        ServerError: the query for CURRENT_USER() failed.
        ConnectionLost: the server is gone.
    """
    if any(account.trusts_the_socket for account in accounts):
        current = await connection.value("CURRENT_USER()") or b""
        accounts = matched(accounts, current.decode(errors="replace"))
    found = proven(accounts, auth_response)
    if found is None and auth_response.plugin == PARSEC:
        found = proven([await _own_account(connection)], auth_response)
    if found is not None:
        return found
    if any(account.trusts_the_socket for account in accounts):
        raise ProxyError(
            Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
            "28000",
            f"Access denied for user '{user}' ({_AT_THE_SOCKET})",
            fatal=True,
        )
    plugin = CLIENT_PLUGINS.get(auth_response.plugin)
    if (
        plugin is not None
        and auth_response.count
        and auth_response.plugin not in (NATIVE_PASSWORD, CLIENT_ED25519)
    ):
        # Only the server can check this response, and none of the account's methods trusts the socket.
        password = _clear_password(auth_response)
        return Authenticated(None, reopens=password is not None, clear_password=password)
    raise ProxyError(
        Errno.NOT_SUPPORTED_AUTH_MODE,
        "08004",
        f"The account '{user}' was changed during the login, or did not log in by {NATIVE_PASSWORD}, "
        "ed25519 or, with TLS, by clear text: see SHOW CREATE USER, and try again",
        fatal=True,
    )


async def _own_account(connection: BackendConnection) -> Account:
    """Read a connection's parsec account from its own server, since each server uses its own salt."""
    try:
        [[shown]] = await connection.run((b"%cSHOW CREATE USER" % Command.QUERY,))
    except ServerError:
        shown = b""  # the password has expired
    found = _PARSEC_ACCOUNT.search((shown or b"").decode(errors="replace"))
    methods = (Method(PARSEC, found[1]),) if found else ()
    return Account(user="", host="", methods=methods)


def _clear_password(auth_response: AuthResponse) -> bytes | None:
    """Return the clear-text password, if that was the only thing that the client was asked for."""
    if auth_response.plugin not in CLEAR_TEXT or auth_response.count != 1:
        return None
    return PacketBuffer(auth_response.data).null_terminated_or_rest()
