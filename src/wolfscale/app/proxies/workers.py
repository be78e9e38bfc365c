"""A node starts its proxy workers, sends them views, handles their requests and restarts them if they die.

A worker inherits the listening socket and its end of the control stream as descriptors. It reads its options
as JSON from standard input, so that no secret appears in its arguments or environment.
"""

import os
import signal
import socket
import subprocess
import sys
from collections import Counter
from contextlib import nullcontext
from typing import Any

import msgspec
import trio

from wolfscale import logs
from wolfscale.api.models import ProxyStatus
from wolfscale.app.child_messages import encoded
from wolfscale.app.node.identity import certificate_files
from wolfscale.app.node.ids import NodeIds
from wolfscale.app.proxies.account_lookup import AccountLookup
from wolfscale.app.proxies.client_tls import prepare
from wolfscale.app.proxies.descriptor_passing import DescriptorPassing
from wolfscale.app.proxies.error_calls import ErrorCalls
from wolfscale.app.proxies.global_settings import ChangeCall, GlobalSettingCalls
from wolfscale.app.proxies.intent_calls import IntentCalls
from wolfscale.app.proxies.node_queries import NodeQueries
from wolfscale.app.proxies.procedure_calls import ProcedureCall, ProcedureCalls
from wolfscale.app.proxies.session_calls import SessionCalls
from wolfscale.app.proxies.split.lock_calls import LockCalls
from wolfscale.app.proxies.split.table_watch import TableWatch
from wolfscale.app.proxies.tls_settings import tls_options
from wolfscale.app.proxies.views import ViewPublisher
from wolfscale.app.proxies.worker_options import WorkerOptions
from wolfscale.changes import Changes
from wolfscale.config import Config, parse_address
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.control_stream import serve_control
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.cluster.kill_calls import KillCall
from wolfscale.proxy.cluster.limits import DRAIN_SECONDS
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.session.ids import WORKERS
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.written_groups import groups_written, is_written
from wolfscale.replication.mariadb.children import Child, spawn
from wolfscale.statement_report import StatementOrder, StatementSource

log = logs.logger("wolfscale.app.workers")

BACKLOG = 1024
RESTART_SECONDS = 0.5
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
            f"cannot take MySQL clients at {address}: {error.strerror}. Choose another [proxy] bind_address"
        )
        raise OSError(error.errno, reason) from error
    return listener


class Workers:
    """This class supervises all proxy worker processes of one node, and handles their requests.

    Args:
        config: the node's configuration.
        count: the number of workers.
        secret: the cluster secret.
        listener: the listening socket for clients, shared by all workers.
        publisher: the source of the views that the workers are sent; the caller runs it.
        numbers_descriptor: the memory that the workers share with this process, which has slot 0; `run`
            closes the descriptor.
        accounts: the handler of account lookups.
        intents: the RPCs that set and clear the leader's intent mark.
        procedures: the RPC that asks the leader whether a procedure is stateless.
        errors: the RPC that reports errors which may show damage.
        settings: the RPCs that replicate SET GLOBAL.
        sessions: the RPCs for KILL and the process list, which query the workers.
        statements: the source of the cluster's statistics by digest.
        tables: the publisher of the changes of tables; `run` runs it.
        locks: the RPCs about the locks that split transactions owe.
        ids: the generator of unique ids.
        questions: the handler of queries for the commit position and the member list.
        log: the replicated log, which shows what a former leader committed.
        descriptor_passing: the sender of other nodes' sessions to the workers; `run` closes it.

    Raises:
        CertificateUnusable: the operator's certificate for clients cannot be used.
    """

    def __init__(
        self,
        *,
        config: Config,
        count: int,
        secret: bytes,
        listener: socket.socket,
        publisher: ViewPublisher,
        numbers_descriptor: int,
        accounts: AccountLookup,
        intents: IntentCalls,
        procedures: ProcedureCalls,
        errors: ErrorCalls,
        settings: GlobalSettingCalls,
        sessions: SessionCalls,
        statements: StatementSource,
        tables: TableWatch,
        locks: LockCalls,
        ids: NodeIds,
        questions: NodeQueries,
        log: ReplicatedLog,
        descriptor_passing: DescriptorPassing,
    ) -> None:
        self._config = config
        self._count = count
        self._secret = secret
        self._listener = listener
        self._publisher = publisher
        self._numbers_descriptor = numbers_descriptor
        self._accounts = accounts
        self._intents = intents
        self._procedures = procedures
        self._errors = errors
        self._settings = settings
        self._sessions = sessions
        self._statements = statements
        self._places: set[int] = set()
        self._tables = tables
        self._locks = locks
        self._ids = ids
        self._queries = questions
        self._log = log
        self._descriptor_passing = descriptor_passing
        self._reports: dict[int, dict[str, int]] = {}
        self._past: Counter[str] = Counter()
        self._children: dict[int, Child] = {}
        self._draining = False
        self._drained: set[int] = set()
        self._ends = Changes()
        """This notifier fires when a worker has drained its client sessions or has exited."""
        self._tls = tls_options(config, node=config.node.id, listen=config.proxy.bind_address)
        if self._tls is not None:
            prepare(self._tls, secret, config.data_dir)

    async def run(self) -> None:
        """Keep the proxy workers running until cancelled, then stop them all."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._tables.run)
                for number in range(self._count):
                    nursery.start_soon(self._keep_running, number)
        finally:
            os.close(self._numbers_descriptor)
            self._descriptor_passing.close()

    async def drain(self) -> None:
        """Stop accepting clients, and wait up to a timeout for the sessions to finish their current work.

        Sessions from other nodes continue until this node no longer leads, or until `run` is cancelled.
        """
        self._draining = True
        self._listener.close()
        with trio.move_on_after(DRAIN_SECONDS):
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

    async def _keep_running(self, number: int) -> None:
        ends = logs.Repetition()
        while not self._draining:
            code = await self._run_one(number)
            report = self._reports.pop(number, {})
            report.pop("sessions", None)
            self._past.update(report)
            if not self._draining and (times := ends.times(code)):
                log.warning(
                    "a proxy worker ended; starting another", worker=number, exit_code=code, times=times
                )
            await trio.sleep(RESTART_SECONDS)

    async def _run_one(self, number: int) -> int:
        ours, theirs = socket.socketpair()
        with theirs:
            child = self._spawn(theirs, place=number + 1)
        self._children[number] = child
        try:
            stream = trio.SocketStream(trio.socket.from_stdlib_socket(ours))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._serve, number, stream)
                code = await child.wait()
                nursery.cancel_scope.cancel()
            return code
        finally:
            del self._children[number]
            self._descriptor_passing.note(number, 0)
            self._ends.notify()
            await child.end()

    def _spawn(self, control: socket.socket, place: int) -> Child:
        descriptors = (
            self._listener.fileno(),
            control.fileno(),
            self._descriptor_passing.descriptor,
            self._numbers_descriptor,
        )
        child = spawn(
            [sys.executable, "-m", "wolfscale.app.proxies.worker"],
            stdin=subprocess.PIPE,
            stderr=None,
            pass_descriptors=descriptors,
        )
        assert child.stdin is not None
        # The encoded options fit into the pipe's buffer, so this write does not block.
        with child.stdin as pipe:
            pipe.write(encoded(self._options(*descriptors, place)))
        return child

    def _options(
        self,
        listen_descriptor: int,
        control_descriptor: int,
        peers_descriptor: int,
        numbers_descriptor: int,
        place: int,
    ) -> WorkerOptions:
        proxy = self._config.proxy
        return WorkerOptions(
            name=self._config.node.id,
            secret=self._secret,
            certificates=certificate_files(self._config),
            listen_descriptor=listen_descriptor,
            control_descriptor=control_descriptor,
            peers_descriptor=peers_descriptor,
            numbers_descriptor=numbers_descriptor,
            place=place,
            max_connections=proxy.max_connections,
            server_connections=proxy.server_connections,
            reuse_connections=proxy.reuse_connections,
            write_wait=proxy.write_wait_ms / 1000,
            read_wait=proxy.read_wait_ms / 1000,
            transaction_replay=proxy.transaction_replay,
            consistency=proxy.consistency,
            local_transaction_reads=proxy.local_transaction_reads,
            max_lag=proxy.max_lag,
            max_staleness=proxy.max_staleness_seconds,
            tls=self._tls,
            proxy_protocol_networks=proxy.proxy_protocol_networks,
            log_format=logs.current_format(),
            log_level=logs.current_level(),
        )

    async def watch(self, _kind: str, _header: bytes, stream: trio.abc.Stream) -> None:
        """Serve the control stream of a standalone proxy on another machine."""
        await self._serve(REMOTE, stream)

    async def _serve(self, number: int, stream: trio.abc.Stream) -> None:
        async def handle(name: str, arguments: dict[str, Any]) -> Any:
            return await self._handle(number, name, arguments)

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
                    handle,
                    place=place,
                    process=None if remote else number + 1,
                    callers=self._sessions.workers,
                    pause_seconds=REMOTE_PAUSE_SECONDS if remote else 0.0,
                )
        except* ControlLost as group:
            log.debug("the control stream of a worker ended", worker=number, reason=str(group.exceptions[0]))
        finally:
            self._places.discard(place)

    async def _handle(self, number: int, name: str, arguments: dict[str, Any]) -> Any:
        match name:
            case "accounts":
                return await self._accounts.accounts(str(arguments["user"]))
            case "table_changes":
                return await self._tables.changes(arguments["after"], int(arguments["through"]))
            case "table_sources":
                return await self._tables.sources(msgspec.convert(arguments["tables"], list[TableName]))
            case "lock_tables":
                await self._locks.lock_tables(term=int(arguments["term"]), begins=bool(arguments["begins"]))
            case "is_overtaken":
                return await self._locks.is_overtaken(
                    term=int(arguments["term"]), tables=arguments["tables"], after=int(arguments["after"])
                )
            case "ids":
                return await self._ids.take(int(arguments["count"]))
            case "follow_server":
                self._publisher.views.on_waits_for_server()
            case "read_position":
                return await self._queries.read_position()
            case "is_written":
                return await is_written(
                    self._log, term=int(arguments["term"]), sequence=int(arguments["sequence"])
                )
            case "groups_written" | "groups_written_by_unknown":
                return await groups_written(
                    self._log,
                    term=int(arguments["term"]),
                    thread_id=int(arguments["thread_id"]),
                    after=int(arguments["after"]),
                    definition=bool(arguments.get("definition")),
                    marked=bool(arguments.get("marked")),
                )
            case "spread_settings":
                await self._settings.spread(
                    term=int(arguments["term"]),
                    names=arguments["names"],
                    defaults=arguments["defaults"],
                    user=str(arguments["user"]),
                )
            case "change_settings":
                return await self._settings.change(msgspec.convert(arguments, ChangeCall))
            case "kill":
                call = msgspec.convert(arguments["call"], KillCall)
                return msgspec.to_builtins(await self._sessions.kill(call))
            case "interrupt":
                return await self._sessions.interrupt(
                    int(arguments["connection_id"]),
                    leader=bool(arguments["leader"]),
                    term=int(arguments["term"]),
                    connection=bool(arguments["connection"]),
                )
            case "interrupt_at":
                return await self._sessions.interrupt_at(
                    str(arguments["address"]),
                    int(arguments["connection_id"]),
                    connection=bool(arguments["connection"]),
                )
            case "report_error":
                await self._errors.report(msgspec.convert(arguments["report"], ErrorReport))
            case "is_applying_blocked":
                return await self._sessions.is_applying_blocked()
            case "sessions":
                return await self._sessions.listed()
            case "processes":
                described = bool(arguments.get("described"))
                return msgspec.to_builtins(await self._sessions.processes(described=described))
            case "statements":
                order = StatementOrder(arguments["order"])
                return await self._statements.statements(order, int(arguments["limit"]), arguments["user"])
            case "settings":
                return await self._settings.listed()
            case "members":
                return self._queries.members()
            case "releases":
                return self._queries.releases()
            case "intent_begin":
                await self._intents.begin(
                    int(arguments["connection_id"]),
                    term=int(arguments.get("term", 0)),
                    tables=arguments.get("tables"),
                )
            case "intent_end":
                await self._intents.end(
                    int(arguments["connection_id"]),
                    term=int(arguments.get("term", 0)),
                    finished=bool(arguments["finished"]),
                )
            case "is_stateless":
                return await self._procedures.is_stateless(msgspec.convert(arguments, ProcedureCall))
            case "report" if number != REMOTE:
                self._reports[number] = {str(key): int(value) for key, value in arguments["counters"].items()}
                self._publisher.local_reads.note(self.status().counters)
            case "peer_sessions" if number != REMOTE:
                self._descriptor_passing.note(number, int(arguments["open"]))
            case "drained" if number != REMOTE:
                self._drained.add(number)
                self._ends.notify()
            case _:
                raise WolfScaleError(
                    f"this node knows no request {name!r}: worker and node differ in version"
                )
        return None
