"""COM_CHANGE_USER: a login in the middle of a session, relayed like the first one."""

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
from wolfscale.proxy.cluster.accounts import AuthResponse
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.login.authentication import (
    KeptChallenge,
    LeaderWanted,
    LoginRefused,
    authenticate,
    prove,
)
from wolfscale.proxy.login.client_tls import is_secure
from wolfscale.proxy.login.restrictions import leader_only, refuse_node_account
from wolfscale.proxy.sql.set_statement import role_command

_IN_UTF8 = bytes((Command.QUERY,)) + b"SET NAMES utf8mb4"


async def relay_change_user(
    client: PacketStream,
    connection: BackendConnection,
    command: ChangeUser,
    payload: bytes,
    backends: Backends,
    before: Credentials,
    leader: Callable[[], Awaitable[BackendConnection]],
) -> tuple[BackendConnection, Credentials, bytes]:
    """Relay the dialogue up to the server's OK.

    Args:
        client: has sent the command.
        connection: carries it; of no use afterwards if this raises.
        command: the command, parsed.
        payload: and as it was sent.
        backends: knows the accounts.
        before: the session's credentials until now.
        leader: opens the session's connection to the leader, for a plugin that proves one challenge only.

    Returns:
        The connection that has changed its user, the new credentials, and the payload of the OK packet for
        the client, not sent yet.

    Raises:
        LoginRefused: the server refused and the client has been told.
        ProxyError: the proxy refuses; the session ends with it.
    """
    response = replace(
        before.response, user=command.user, collation=command.collation or before.response.collation
    )
    user = response.user_name
    refuse_node_account(backends, user)
    proof = AuthResponse(before.challenge, command.answer)
    if command.plugin:
        proof.plugin = command.plugin.decode(errors="replace")
    secure = is_secure(client)
    kept = KeptChallenge(before.challenge, user, backends) if before.challenge else None

    async def change(carrier: BackendConnection, *, final: bool) -> bytes:
        # The session whose it was ends here; the next one must not get it with the first question.
        carrier.deferred = ()
        async with _without_role(carrier):
            await carrier.packets.command(payload)
            return await authenticate(client, carrier.packets, proof, secure=secure, final=final, kept=kept)

    try:
        ok = await change(connection, final=connection.leader)
    except LeaderWanted:
        await connection.abort()
        connection = await leader()
        ok = await change(connection, final=True)
    try:
        proven = await prove(backends, connection, user, proof)
    except ServerError as error:
        raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error
    credentials = replace(
        before,
        response=response,
        sha1_password=proven.sha1_password,
        clear_password=proven.clear_password,
        reopens=proven.reopens,
        leader_only=leader_only(proven, proof, connection),
    )
    return connection, credentials, rewrite_ok(ok, connection.capabilities, before.client_capabilities)


@asynccontextmanager
async def _without_role(connection: BackendConnection) -> AsyncIterator[None]:
    """Drop the role, which MariaDB would leave to the next account; a refused login gets it back."""
    role = None
    # An expired password allows the SET and not the query; an account that was dropped allows no SET ROLE.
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
