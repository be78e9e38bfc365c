"""A node starts its proxy workers, sends them views, handles their requests and replaces those that fail.

A worker inherits the listening socket and its end of the control stream as descriptors. It reads its options
as JSON from standard input, so that no secret appears in its arguments or environment.
"""

import os
import signal
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

import trio

from wolfscale.api.models import ProxyStatus
from wolfscale.app.proxies.tls_settings import tls_options
from wolfscale.app.proxies.worker_options import WorkerOptions
from wolfscale.cluster.http_sql.calls import DataOptions
from wolfscale.cluster.http_sql.dispatch import Dispatcher
from wolfscale.cluster.identity import certificate_files
from wolfscale.cluster.links.descriptor_passing import DescriptorPassing
from wolfscale.cluster.proxy_calls.lost_statements import LostStatements
from wolfscale.cluster.proxy_calls.split.table_watch import TableWatch
from wolfscale.cluster.proxy_calls.views import ViewPublisher
from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.config import Config, parse_address, previous_secret
from wolfscale.errors import first_leaf
from wolfscale.host.child_messages import encoded
from wolfscale.host.children import Child
from wolfscale.host.watchdog.children import watched_child
from wolfscale.proxy.backend.lost_sessions import ConnectionFile, end_sessions, new_connection_file
from wolfscale.proxy.cluster.control_stream import Caller, serve_control
from wolfscale.proxy.cluster.declared_calls import Handlers
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.worker_settings import WorkerSettings
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.login.tls_options import prepare
from wolfscale.proxy.session.ids import WORKERS

log = logs.logger("wolfscale.app.workers")

BACKLOG = 1024
RESTART_SECONDS = 0.5
HANG_SECONDS = 10.0
"""This limit is short, since the writes of all nodes pass through the leader's workers."""
REMOTE = -1
"""A standalone proxy, which is not one of this node's workers, has this worker number."""
REMOTE_PAUSE_SECONDS = 0.001
"""Updates to a standalone proxy are batched for this long, since every node reports every commit to it."""


def bind_clients(address: str) -> socket.socket:
    """Return a listening socket for MySQL clients.

    Raises:
        OSError: the address is in use, or does not belong to this machine.
    """
    parsed = parse_address(address)
    family = socket.AF_INET6 if ":" in parsed.host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((parsed.host, parsed.port))
        listener.listen(BACKLOG)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        reason = (
            f"cannot listen for MySQL clients at {address}: {error.strerror}. Choose another [proxy] "
            "bind_address"
        )
        raise OSError(error.errno, reason) from error
    return listener


class Workers:
    """This class supervises all proxy worker processes of one node, and handles their requests.

    Args:
        config: the node's configuration.
        count: the number of workers.
        secret: the cluster secret.
        listener: the listening socket for clients, shared by all workers; None if only HTTP needs them.
        data: the sender of the requests of the data API; None if that is switched off.
        data_options: returns the options of the data API, given the descriptor of a worker's stream.
        publisher: the source of the views that the workers are sent; the caller runs it.
        numbers_descriptor: the memory that the workers share with this process, which has slot 0; `run`
            closes the descriptor.
        handlers: the handlers of the calls that any proxy may send.
        callers: a set that holds a caller for each proxy while it follows this node.
        tables: the publisher of the changes of tables; `run` runs it.
        lost: the interrupter of the statements that a worker leaves behind when it dies.
        descriptor_passing: the sender of other nodes' sessions to the workers; `run` closes it.
        show_problem: takes the reason why a new client could get no session on the leader, or "".

    Raises:
        CertificateUnusable: the operator's certificate for clients cannot be used.
    """

    def __init__(
        self,
        *,
        config: Config,
        count: int,
        secret: bytes,
        listener: socket.socket | None,
        data: Dispatcher | None,
        data_options: Callable[[int], DataOptions],
        publisher: ViewPublisher,
        numbers_descriptor: int,
        handlers: Handlers,
        callers: set[Caller],
        tables: TableWatch,
        lost: LostStatements,
        descriptor_passing: DescriptorPassing,
        show_problem: Callable[[str], None],
    ) -> None:
        self._config = config
        self._count = count
        self._settings = WorkerSettings(ProxySettings.of(config.proxy))
        self._secret = secret
        self._listener = listener
        self._data = data
        self._data_options = data_options
        self._publisher = publisher
        self._numbers_descriptor = numbers_descriptor
        self._handlers = handlers
        self._callers = callers
        self._places: set[int] = set()
        self._tables = tables
        self._lost = lost
        self._descriptor_passing = descriptor_passing
        self._show_problem = show_problem
        self._link_problems: dict[int, str] = {}
        """Each worker that has started says why it cannot reach the leader, or "" if it can."""
        self._reports: dict[int, dict[str, int]] = {}
        self._past: Counter[str] = Counter()
        self._children: dict[int, Child] = {}
        self._draining = False
        self._drained: set[int] = set()
        self._ends = Changes()
        """This notifier fires when a worker has drained its client sessions or has exited."""
        address = config.proxy.bind_address
        self._tls = None if listener is None else tls_options(config, node=config.node.id, listen=address)
        if self._tls is not None:
            prepare(self._tls, secret, config.data_dir, previous_secret(config, secret))

    async def run(self) -> None:
        """Keep the proxy workers running until cancelled, then stop them all."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._tables.run)
                for number in range(self._count):
                    nursery.start_soon(self._keep_running, number, nursery)
        finally:
            os.close(self._numbers_descriptor)
            self._descriptor_passing.close()
            if self._data is not None:
                self._data.close()

    async def configure(self, config: Config) -> None:
        """Send the workers the settings of a new configuration, and wait until they have taken them.

        Raises:
            WolfScaleError: a worker has not responded in time.
        """
        await self._settings.change(ProxySettings.of(config.proxy))

    def close(self) -> None:
        """Close the sockets on which clients would wait for a worker, when none will run any more."""
        self._close_port()
        self._descriptor_passing.close()

    def _close_port(self) -> None:
        if self._listener is not None:
            self._listener.close()

    async def drain(self) -> None:
        """Stop accepting clients, and wait for the sessions to finish their current work.

        Sessions from other nodes continue until this node no longer leads, or until `run` is cancelled.
        """
        self._draining = True
        self._close_port()
        for child in self._children.values():
            child.send_signal(signal.SIGTERM)
        await self._ends.wait_until(lambda: self._children.keys() <= self._drained)

    def status(self) -> ProxyStatus:
        """Return the proxy's address, with its session count and counters summed over the workers."""
        total = Counter(self._past)
        for report in self._reports.values():
            total.update(report)
        sessions = total.pop("sessions", 0)
        address = self._config.proxy.bind_address
        return ProxyStatus(address=address, sessions=sessions, counters=dict(total))

    def process_ids(self) -> list[int | None]:
        """Return the process id of each worker, or None for one that is not running."""
        return [child.pid if (child := self._children.get(number)) else None for number in range(self._count)]

    async def _keep_running(self, number: int, nursery: trio.Nursery) -> None:
        ends = logs.Repetition()
        while not self._draining:
            with self._publisher.leases.serving() as reads, new_connection_file() as connections:
                async with self._publisher.readers.bell_of(number + 1) as bell:
                    code = await self._run_one(number, reads, bell, connections)
                left = self._lost.left_in(ConnectionFile(connections))
            nursery.start_soon(end_sessions, self._lost.interrupt, self._publisher.views.current.term, left)
            self._link_problems.pop(number, None)
            self._update_problem()
            report = self._reports.pop(number, {})
            report.pop("sessions", None)
            self._past.update(report)
            if not self._draining and (times := ends.times(code)):
                log.warning(
                    "a proxy worker ended; starting another", worker=number, exit_code=code, times=times
                )
            await trio.sleep(RESTART_SECONDS)

    def _update_problem(self) -> None:
        # A client may be accepted by any worker that runs.
        problems = self._link_problems.values()
        self._show_problem(max(problems, default="" if self._draining else "no proxy worker runs"))

    async def _run_one(self, number: int, reads: socket.socket, bell: socket.socket, connections: int) -> int:
        (ours, theirs), (requests, their_requests) = socket.socketpair(), socket.socketpair()
        descriptors = (
            theirs.fileno(),
            reads.fileno(),
            bell.fileno(),
            self._descriptor_passing.descriptor,
            self._numbers_descriptor,
            connections,
            their_requests.fileno(),
        )
        port = None if self._listener is None else self._listener.fileno()
        inherited = descriptors if port is None else (*descriptors, port)
        with theirs, requests, their_requests:
            async with watched_child(
                "wolfscale.app.proxies.worker", limit_seconds=HANG_SECONDS, descriptors=inherited
            ) as child:
                theirs.close()
                their_requests.close()
                assert child.stdin is not None
                options = self._options(*descriptors, port=port, place=number + 1)
                # The encoded options fit into the pipe's buffer, so this write does not block.
                with child.stdin as pipe:
                    pipe.write(encoded(options))
                return await self._serve_until_exit(number, child, ours, requests)

    async def _serve_until_exit(
        self, number: int, child: Child, control: socket.socket, requests: socket.socket
    ) -> int:
        self._children[number] = child
        try:
            stream = trio.SocketStream(trio.socket.from_stdlib_socket(control))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._serve, number, stream)
                if self._data is not None:
                    nursery.start_soon(self._data.serve, requests)
                code = await child.wait()
                nursery.cancel_scope.cancel()
            return code
        finally:
            del self._children[number]
            self._settings.forget(number)
            self._descriptor_passing.note(number, 0)
            self._ends.notify()

    def _options(
        self,
        control_descriptor: int,
        reads_descriptor: int,
        bell_descriptor: int,
        peers_descriptor: int,
        numbers_descriptor: int,
        connections_descriptor: int,
        requests_descriptor: int,
        port: int | None,
        place: int,
    ) -> WorkerOptions:
        return WorkerOptions(
            name=self._config.node.id,
            secret=self._secret,
            previous_secret=previous_secret(self._config, self._secret),
            certificates=certificate_files(self._config),
            listen_descriptor=port,
            control_descriptor=control_descriptor,
            reads_descriptor=reads_descriptor,
            bell_descriptor=bell_descriptor,
            peers_descriptor=peers_descriptor,
            numbers_descriptor=numbers_descriptor,
            connections_descriptor=connections_descriptor,
            data=None if self._data is None else self._data_options(requests_descriptor),
            place=place,
            settings=self._settings.for_new_worker(place - 1),
            tls=self._tls,
            log_format=logs.current_format(),
            log_level=logs.current_level(),
        )

    async def watch(self, _kind: str, _header: bytes, stream: trio.abc.Stream) -> None:
        """Serve the control stream of a standalone proxy on another machine."""
        await self._serve(REMOTE, stream)

    async def _serve(self, number: int, stream: trio.abc.Stream) -> None:
        # Workers that share a slot would issue the same session ids, so they share only when slots run out.
        place = next((place for place in range(WORKERS) if place not in self._places), WORKERS - 1)
        self._places.add(place)
        publisher = self._publisher
        remote = number == REMOTE
        try:
            with publisher.followed() if remote else nullcontext():
                await serve_control(
                    stream,
                    publisher.remote_views if remote else publisher.views,
                    (self._handlers if remote else self._handlers_of(number)).handle,
                    place=place,
                    is_local=not remote,
                    callers=self._callers,
                    pause_seconds=REMOTE_PAUSE_SECONDS if remote else 0.0,
                    beside=None if remote else partial(self._settings.keep_current, number),
                )
        except* ControlLost as group:
            log.debug("the control stream of a worker ended", worker=number, reason=str(first_leaf(group)))
        finally:
            self._places.discard(place)

    def _handlers_of(self, number: int) -> Handlers:
        def on_counters(counters: dict[str, int]) -> None:
            self._reports[number] = counters

        def on_peer_sessions(open: int) -> None:
            self._descriptor_passing.note(number, open)

        def on_leader_link(problem: str) -> None:
            self._link_problems[number] = problem
            self._update_problem()

        def on_drained() -> None:
            self._drained.add(number)
            self._ends.notify()

        handlers = Handlers(self._handlers)
        handlers.add(NodeCalls.report_counters, on_counters)
        handlers.add(NodeCalls.report_peer_sessions, on_peer_sessions)
        handlers.add(NodeCalls.report_leader_link, on_leader_link)
        handlers.add(NodeCalls.report_drained, on_drained)
        handlers.add(NodeCalls.report_unchecked_reads, self._publisher.readers.on_unchecked_reads)
        return handlers
