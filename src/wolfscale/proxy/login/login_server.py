"""A login goes to the local MariaDB if that can serve it, and otherwise to the leader's."""

import errno
from dataclasses import dataclass

import trio
from msgspec.structs import replace

from wolfscale.common import logs
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import Greeting, HandshakeResponse, build_handshake_response, parse_greeting
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES
from wolfscale.proxy.backend.login import abandon_login
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.cluster.backends import Backends, IsLocal
from wolfscale.proxy.errors import BackendUnavailable, ProxyError
from wolfscale.proxy.login.authentication import server_word

log = logs.logger("wolfscale.proxy.login.answering_server")

_without_files = logs.Repetition()
_NO_PLUGIN = b"wolfscale"
RETRY_SECONDS = 0.1
"""A server that has failed before its greeting is tried again after this long."""


@dataclass(slots=True)
class LoginServer:
    """A login server is a MariaDB connection that has sent its greeting for a client's login.

    Attributes:
        has_accepted: the server has sent its OK.
    """

    packets: PacketStream
    leader: bool
    term: int
    greeting: Greeting
    has_accepted: bool = False

    async def close(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        """Close the connection after a failed login, which counts only if the client has broken it off."""
        if self.has_accepted or isinstance(error, ConnectionLost | RemoteProtocolError):
            await self.packets.aclose_forcefully()
        else:
            await abandon_login(self.packets)


async def open_server(
    backends: Backends, proxy_header: bytes, is_local: IsLocal
) -> tuple[PacketStream, bool, int]:
    """Connect to a server for a login, waiting until one is available.

    The leader's server is chosen if the local one has not caught up in time.

    Returns:
        The stream, whether the server is the leader's, and the term.
    """
    while True:
        backends.reselect_reader()
        behind = not await is_local()
        views = backends.views
        view = views.current
        if view.database_ready and not behind:
            try:
                stream = await backends.open_local(proxy_header)
            except OSError as error:
                _check_open_files(error)
                if backends.reject_reader():
                    continue
            else:
                return _packets(stream), view.is_leader and view.writable, view.term
        if view.writable and not view.is_leader:
            try:
                stream = await backends.open_leader(proxy_header)
            except OSError as error:
                if behind:
                    await trio.sleep(RETRY_SECONDS)
                    continue
                if view is views.current:
                    raise BackendUnavailable(
                        "Neither this node's MariaDB nor the leader's can be reached; try another node"
                    ) from error
            else:
                return _packets(stream), True, view.term
        if view is views.current:
            await views.changes.wait()


def _check_open_files(error: OSError) -> None:
    """Fail the login if the process is out of descriptors, since no other server would help then.

    Raises:
        BackendUnavailable: the system lets this process open no more files.
    """
    if error.errno not in (errno.EMFILE, errno.ENFILE):
        return
    if times := _without_files.times(error.errno):
        log.error("clients are turned away: allow more open files (LimitNOFILE=)", reason=error, times=times)
    raise BackendUnavailable(
        f"This proxy cannot connect to MariaDB for another client ({error.strerror}): its machine must allow "
        "it more open files (LimitNOFILE= in its unit); try another node"
    ) from error


def _packets(stream: trio.abc.Stream) -> PacketStream:
    return PacketStream(stream, receive_bytes=RECEIVE_BYTES)


async def ask_leader(
    backends: Backends, proxy_header: bytes, asked: HandshakeResponse, *, tls: bool
) -> LoginServer | None:
    """Begin the client's login at the leader's MariaDB, or return None if no leader can be reached.

    Raises:
        ProxyError: the leader's server sent an error instead of a greeting.
        ConnectionLost: the leader's server is gone.
    """
    view = backends.views.current
    if not view.writable or view.is_leader:
        return None
    try:
        stream = await backends.open_leader(proxy_header)
    except OSError:
        return None
    packets = _packets(stream)
    try:
        greeting = parse_greeting(await server_word(packets))
        flag = await begin_tls(packets, greeting, asked) if tls else 0
        # Name an unknown plugin to force an auth switch: the client has responded to another challenge.
        again = replace(asked, auth_response=b"", plugin=_NO_PLUGIN, capabilities=asked.capabilities | flag)
        await packets.write(build_handshake_response(again))
    except ServerError as error:
        await packets.aclose_forcefully()
        raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error
    except BaseException:
        await abandon_login(packets)
        raise
    return LoginServer(packets, True, view.term, greeting)
