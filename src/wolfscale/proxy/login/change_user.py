"""COM_CHANGE_USER is a login in the middle of a session, and is relayed like the first login."""

import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

from msgspec.structs import replace

from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import rewrite_ok
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.credentials import Credentials
from wolfscale.proxy.cluster.accounts import ED25519, PARSEC, AuthResponse
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.authentication import (
    KeptChallenge,
    LeaderWanted,
    LoginRefused,
    authenticate,
    find_accounts,
    verify,
)
from wolfscale.proxy.login.client_tls import is_secure
from wolfscale.proxy.login.restrictions import leader_only, refuse_node_account
from wolfscale.proxy.sql.node_choice import user_and_node
from wolfscale.proxy.sql.set_statement import role_command

_IN_UTF8 = bytes((Command.QUERY,)) + b"SET NAMES utf8mb4"
_FOR_ONE_CONNECTION = frozenset({ED25519, PARSEC, "gssapi", "caching_sha2_password"})
"""These server plugins ask for an auth response that opens no further connection."""


async def relay_change_user(
    client: PacketStream,
    connection: BackendConnection,
    command: ChangeUser,
    payload: bytes,
    backends: Backends,
    before: Credentials,
    leader: Callable[[], Awaitable[BackendConnection]],
) -> tuple[BackendConnection, Credentials, bytes]:
    """Relay a COM_CHANGE_USER and its authentication exchange, up to the server's OK.

    Args:
        client: the client that has sent the command.
        connection: the connection that runs the command; of no use afterwards if this function raises.
        command: the parsed command.
        payload: the command as the client sent it.
        backends: the source of the accounts.
        before: the session's credentials until now.
        leader: a function that opens the connection to the leader, for a plugin whose response is valid for
            one connection only.

    Returns:
        The connection that has changed its user, the new credentials, and the unsent OK payload for the
        client.

    Raises:
        LoginRefused: the server refused, and the client has been sent the error.
        ProxyError: the proxy refuses the login, which ends the session.
    """
    account, node = user_and_node(command.user)
    if node:
        command = dataclasses.replace(command, user=account)
        payload = command.build()
    response = replace(
        before.response, user=command.user, collation=command.collation or before.response.collation
    )
    user = response.user_name
    refuse_node_account(backends, user)
    auth_response = AuthResponse(before.challenge, command.auth_response)
    if command.plugin:
        auth_response.plugin = command.plugin.decode(errors="replace")
    secure = is_secure(client)

    async def change(carrier: BackendConnection, *, final: bool) -> bytes:
        kept = KeptChallenge(before.challenge, user, backends, carrier.leader) if before.challenge else None
        # The old user's deferred commands must not be sent with the new user's first query.
        carrier.deferred = ()
        async with _without_role(carrier):
            await carrier.packets.command(payload)
            return await authenticate(
                client, carrier.packets, auth_response, secure=secure, final=final, kept=kept
            )

    if not connection.leader and await _begins_on_leader(backends, user):
        connection = await leader()
    try:
        ok = await change(connection, final=connection.leader)
    except LeaderWanted:
        await connection.abort()
        connection = await leader()
        ok = await change(connection, final=True)
    try:
        accounts = await find_accounts(backends, user, on_leader=connection.leader)
        proven = await verify(connection, accounts, user, auth_response)
    except ServerError as error:
        raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error
    credentials = replace(
        before,
        response=response,
        node=node,
        sha1_password=proven.sha1_password,
        clear_password=proven.clear_password,
        reopens=proven.reopens,
        leader_only=leader_only(proven, auth_response, connection),
    )
    return connection, credentials, rewrite_ok(ok, connection.capabilities, before.client_capabilities)


async def _begins_on_leader(backends: Backends, user: str) -> bool:
    """Return whether to pass over the local server, since the user's plugin may need the leader.

    MariaDB counts an abandoned COM_CHANGE_USER against the client's host, and takes no PROXY header in it.
    """
    accounts = await find_accounts(backends, user, on_leader=False)
    methods = [method for account in accounts for method in account.methods]
    needs_leader = [method.plugin in _FOR_ONE_CONNECTION for method in methods]
    return any(needs_leader) and (all(needs_leader) or backends.views.current.writable)


@asynccontextmanager
async def _without_role(connection: BackendConnection) -> AsyncIterator[None]:
    """Drop the role, which MariaDB would leave to the next account, and restore it if the login fails."""
    role = None
    # An expired password allows the SET but not the query; a dropped account allows no SET ROLE.
    with suppress(ServerError):
        role = await connection.value("CURRENT_ROLE()")
    with suppress(ServerError):
        await connection.run((role_command(None),))
    try:
        yield
    except LoginRefused:
        if role is not None:
            # The reset that follows a refusal restores the character set.
            with suppress(ServerError, ConnectionLost):
                await connection.run((_IN_UTF8, role_command(role)))
        raise
