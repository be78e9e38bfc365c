"""The server that answers a login: the one beside the node if it can, else the leader's."""

import errno
from dataclasses import dataclass

import trio
from msgspec.structs import replace

from wolfscale import logs
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.handshake import Greeting, HandshakeResponse, build_handshake_response, parse_greeting
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES
from wolfscale.proxy.backend.server_tls import begin_tls
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import BackendUnavailable, ProxyError
from wolfscale.proxy.login.authentication import server_word

log = logs.logger("wolfscale.proxy.login.answering_server")

BEHIND_SECONDS = 1.0
"""For the MariaDB beside the node to apply what is committed, before the leader's answers a login."""

_without_files = logs.Repetition()
_NO_PLUGIN = b"wolfscale"


@dataclass(frozen=True, slots=True)
class LoginServer:
    """A server that has been connected to for a login."""

    packets: PacketStream
    leader: bool
    term: int
    greeting: Greeting


async def wait_for_accounts(views: Views) -> int:
    """Let the MariaDB beside the node apply what a login needs now, within a bound; that GTID sequence.

    An account, a grant or a database that was acknowledged before the client came must be there. Nobody waits
    for as long as what was waited for is still missing: a long ALTER TABLE would delay every client.
    """
    needed = views.progress.known_sequence
    if views.missed_at_login <= views.progress.applied_sequence < needed:
        with trio.move_on_after(BEHIND_SECONDS):
            await views.wait_applied(
                lambda: views.progress.applied_sequence >= needed or not views.current.database_ready
            )
        if views.progress.applied_sequence < needed:
            views.missed_at_login = needed
    return needed


async def open_server(backends: Backends, proxy_header: bytes) -> tuple[PacketStream, bool, int]:
    """Connect to the server that answers; whether it is the leader's, and its term. Waits until one does.

    It is the leader's where the one beside the node has not applied in time what a login needs.
    """
    backends.reselect_reader()
    views = backends.views
    needed = await wait_for_accounts(views)
    behind = views.progress.applied_sequence < needed
    while True:
        backends.reselect_reader()
        views = backends.views
        view = views.current
        if view.database_ready and not (behind and view.writable and not view.is_leader):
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
                    behind = False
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
    """Waiting for another server, or trying the leader's, would not help.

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
    """Begin the client's login at the leader's MariaDB; None: there is none that can be reached.

    Raises:
        ProxyError: it refuses the client before any login.
        ConnectionLost: it is gone.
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
        # A plugin that nobody has: what the client has said was to another challenge than this server's.
        again = replace(asked, answer=b"", plugin=_NO_PLUGIN, capabilities=asked.capabilities | flag)
        await packets.write(build_handshake_response(again))
    except ServerError as error:
        await packets.aclose_forcefully()
        raise ProxyError(error.errno, error.sqlstate, error.message, fatal=True) from error
    except BaseException:
        await packets.aclose_forcefully()
        raise
    return LoginServer(packets, True, view.term, greeting)
