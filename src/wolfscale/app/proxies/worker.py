"""Only the node starts a proxy worker process, as `python -m wolfscale.app.proxies.worker`."""

import contextlib
import copy
import gc
import os
import signal
import socket
import sys
from functools import partial

import trio

from wolfscale.app.proxies.worker_options import WorkerOptions
from wolfscale.cluster.http_sql.serving import serve_data
from wolfscale.cluster.links.leader_links import LeaderLinks
from wolfscale.cluster.links.leader_session import open_log, open_read_session
from wolfscale.cluster.links.peer_sessions import PeerSessions, serve_passed_on
from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.child_messages import decoded
from wolfscale.host.net.bell import Bell
from wolfscale.host.net.host_names import HostNames
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.priority import raise_priority
from wolfscale.host.security.expiry import keep_renewed
from wolfscale.host.watchdog.beating import as_child, ignore_interrupts
from wolfscale.node.errors import NodeError
from wolfscale.node.peers.acceptor import Acceptor
from wolfscale.node.peers.dialer import Dialer
from wolfscale.node.peers.tls import Credentials
from wolfscale.proxy.backend.lost_sessions import ConnectionFile, greeted_id
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.control_stream import ControlClient
from wolfscale.proxy.cluster.follow_requests import FollowRequests
from wolfscale.proxy.cluster.node_backends import ControlledBackends, open_local_socket
from wolfscale.proxy.cluster.read_lease import ReadLease
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login.tls_options import client_tls
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.app.worker")

REPORT_SECONDS = 0.25
LINK_SECONDS = 1.0
"""A worker checks this often that it has a link to the leader."""


def main() -> None:
    """Serve clients until the node exits; after SIGTERM, only let the clients finish their current work."""
    ignore_interrupts()
    options = decoded(sys.stdin.buffer.read(), WorkerOptions)
    logs.configure(
        format=options.log_format,
        level=options.log_level,
        secrets=[options.secret.decode(errors="replace")],
    )
    # Objects created at import time are permanent, and collecting over them stalls sessions for 50 ms.
    gc.freeze()
    raise_priority()
    trio.run(as_child, partial(_run, options))


async def _run(options: WorkerOptions) -> None:
    credentials = Credentials.load(
        options.certificates, options.secret, options.name, options.previous_secret
    )
    tls = client_tls(options.tls, options.secret, options.previous_secret)
    dialer = Dialer(credentials, HostNames(lambda: control.views.current.hosts))
    leader_links = LeaderLinks(dialer)
    clients = [] if options.listen_descriptor is None else [socket.socket(fileno=options.listen_descriptor)]
    peers = socket.socket(fileno=options.peers_descriptor)
    control_socket = socket.socket(fileno=options.control_descriptor)
    stream = trio.SocketStream(trio.socket.from_stdlib_socket(control_socket))
    numbers = SharedNumbers(options.numbers_descriptor)
    control = ControlClient(stream, numbers, options.place)
    lease = ReadLease(numbers, socket.socket(fileno=options.reads_descriptor), control.tables)
    control.views.lease = lease
    bell = Bell(socket.socket(fileno=options.bell_descriptor))
    unchecked_reads = FollowRequests(control.report_unchecked_reads)
    control.views.on_waits_for_server, control.views.on_unchecked_read = bell.ring, unchecked_reads.want
    acknowledged = Acknowledged(numbers, options.place)
    os.close(options.numbers_descriptor)
    connections = ConnectionFile(options.connections_descriptor)

    async def open_local(view: View, proxy_header: bytes) -> trio.abc.Stream:
        stream = await open_local_socket(view, proxy_header)
        try:
            connections.note(stream, await greeted_id(stream))
        except BaseException:
            stream.close()
            raise
        return stream

    async def open_leader(view: View, proxy_header: bytes) -> trio.abc.Stream:
        if view.is_leader:
            return await open_local(view, proxy_header)
        return await leader_links.open(view, proxy_header)

    async def open_own_log(view: View, request: bytes) -> trio.abc.Stream:
        return await open_log(dialer, view.address, request)

    async def drained() -> None:
        await control.report_drained()
        # The node ends this process, and with it other nodes' sessions, once it no longer leads.
        await trio.sleep_forever()

    try:
        async with stream, trio.open_nursery() as nursery:
            await nursery.start(control.run)
            nursery.start_soon(leader_links.run)
            nursery.start_soon(_keep_leader_link, control, leader_links)
            nursery.start_soon(lease.run)
            nursery.start_soon(bell.run, control.views.moves.notify)
            nursery.start_soon(unchecked_reads.run)
            backends = ControlledBackends(
                control,
                open_leader,
                open_own_log,
                leader_links.request_login,
                partial(open_read_session, dialer),
                open_local,
            )
            listener = Listener(backends, options.settings, tls=tls, acknowledged=acknowledged)
            control.handler = listener.respond
            nursery.start_soon(
                _serve_peers, peers, credentials, control, lease, connections, options.place - 1
            )
            nursery.start_soon(keep_renewed, [credentials, *([tls.given] if tls and tls.given else [])])
            nursery.start_soon(_report, control, listener.statistics)
            nursery.start_soon(_follow_server, control.views, listener)
            nursery.start_soon(_drain_on_sigterm, listener)
            await nursery.start(partial(listener.serve, clients, drained=drained))
            if options.data is not None:
                await serve_data(listener, backends, options.data)
    except* ControlLost:
        log.debug("the node is gone")


async def _drain_on_sigterm(listener: Listener) -> None:
    with trio.open_signal_receiver(signal.SIGTERM) as received:
        async for _ in received:
            listener.drain()


async def _follow_server(views: Views, listener: Listener) -> None:
    """Have each commit applied at once, because with `max_lag` every read depends on the lag."""
    while True:
        if listener.settings.max_lag:
            views.follow_server()
        await sleep_aligned(REPORT_SECONDS)


async def _report(control: ControlClient, statistics: Statistics) -> None:
    """Report changed counters to the node often enough for a rate over one second to be about right.

    A node that stalls gets the report later. The task that reads the control stream detects a node that has
    exited.
    """
    reported = None
    while True:
        if statistics != reported:
            with contextlib.suppress(ControlLost):
                now = copy.copy(statistics)
                await control.report_counters(now.as_dict())
                reported = now
        await sleep_aligned(REPORT_SECONDS)


async def _keep_leader_link(control: ControlClient, links: LeaderLinks) -> None:
    """Keep a link to the leader ready for the next session, and report to the node why that fails.

    Raft's links do not show this, since they can outlive the ability to make new connections.
    """
    reported = None
    while True:
        problem = ""
        try:
            with control.views.while_term_lasts():
                if not (view := control.views.current).is_leader:
                    await links.prepare(view)
        except NodeError as error:
            problem = str(error)
        if problem != reported:
            with contextlib.suppress(ControlLost):
                await control.report_leader_link(problem)
                reported = problem
        await sleep_aligned(LINK_SECONDS)


async def _serve_peers(
    peers: socket.socket,
    credentials: Credentials,
    control: ControlClient,
    lease: ReadLease,
    connections: ConnectionFile,
    number: int,
) -> None:
    """Serve the sessions that other nodes' proxies have on this node's MariaDB."""
    loop = EventLoop()
    sessions = PeerSessions(loop, control.views, lease, control.interrupt_lost, connections)
    acceptor = Acceptor(credentials)
    sessions.register(acceptor.handle)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(loop.run)
        nursery.start_soon(_report_peers, control, sessions)
        await serve_passed_on(peers, acceptor, number)


async def _report_peers(control: ControlClient, sessions: PeerSessions) -> None:
    """Report to the node how many sessions from other nodes this worker serves, promptly after a change."""
    reported = 0
    while True:
        await sessions.changes.wait_until(lambda seen=reported: sessions.open != seen)  # type: ignore[misc]
        with contextlib.suppress(ControlLost):
            now = sessions.open
            await control.report_peer_sessions(now)
            reported = now
        await trio.sleep(REPORT_SECONDS)


if __name__ == "__main__":
    main()
