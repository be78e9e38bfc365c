"""This module builds a node's parts from its configuration, and starts and stops them in the right order."""

import gc
import os
import signal
import socket as sockets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import trio
from prometheus_client import CollectorRegistry

from wolfscale import __version__, logs
from wolfscale.api.models import ProxyStatus
from wolfscale.api.server import ServerOptions, bind_http, serve_http
from wolfscale.api.services import Services
from wolfscale.api.serving.requests import RequestCounts
from wolfscale.app.database_parts import DatabaseParts, build_database_parts, tuning_of
from wolfscale.app.drain import Drain
from wolfscale.app.http_access import http_options
from wolfscale.app.node.database import allow_connections
from wolfscale.app.node.database_access import keep_database_access
from wolfscale.app.proxies.call_handlers import call_handlers
from wolfscale.app.proxies.workers import Workers, bind_clients
from wolfscale.config import Config, parse_address
from wolfscale.config.reloader import Reloader, ignore_hangups
from wolfscale.config.sizes import Sizes, sizes_of
from wolfscale.coordination.announcement import Announcement
from wolfscale.coordination.bootstrap import check_not_bootstrapped_before, keep_note
from wolfscale.coordination.cluster import NodeCluster
from wolfscale.coordination.identity import (
    certificate_files,
    cluster_secret,
    lock_data_directory,
    node_account,
)
from wolfscale.coordination.ids import NodeIds, NodePlace
from wolfscale.coordination.leadership.preferred_leader import keep_preferred_leader
from wolfscale.coordination.leadership.removal import Removals, RemovedFromCluster
from wolfscale.coordination.leadership.slow_member import SlowMember
from wolfscale.coordination.leadership.switch_over import SwitchOvers
from wolfscale.coordination.older_leader import hold_for_older_leaders
from wolfscale.coordination.partitions import Partitions
from wolfscale.coordination.peer_streams import PeerStreams
from wolfscale.coordination.retention import Retention
from wolfscale.coordination.settings_watch import build_settings_watch
from wolfscale.coordination.sites.calls import RestartNeeded, SiteCalls
from wolfscale.coordination.sites.takeover_watch import TakeoverWatch
from wolfscale.coordination.verification import Verifications
from wolfscale.duties.backups import BackupDuty
from wolfscale.duties.helper_columns import HelperColumns
from wolfscale.duties.imports import ImportDuty
from wolfscale.duties.stored_programs import watch_programs
from wolfscale.gateway.api_account import api_account, keep_account
from wolfscale.gateway.gateway import Gateway
from wolfscale.host.watchdog.service import as_service
from wolfscale.links.descriptor_passing import DescriptorPassing
from wolfscale.links.peer_sessions import PeerSessions
from wolfscale.node.node import Node
from wolfscale.node.options import NodeOptions
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.observation.delays import DelayMeter
from wolfscale.observation.metrics.registry import build_registry
from wolfscale.observation.recorder import Recorder
from wolfscale.observation.status.node_status import NodeStatusSource
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers, shared_memory
from wolfscale.proxy.cluster.staleness import Staleness
from wolfscale.proxy_service.account_lookup import AccountLookup
from wolfscale.proxy_service.ddl_marker_calls import DdlMarkerCalls
from wolfscale.proxy_service.error_calls import ErrorCalls
from wolfscale.proxy_service.global_settings import GlobalSettingCalls
from wolfscale.proxy_service.name_lookup import NameLookup
from wolfscale.proxy_service.node_queries import NodeQueries
from wolfscale.proxy_service.procedure_calls import ProcedureCalls
from wolfscale.proxy_service.session_calls import SessionCalls
from wolfscale.proxy_service.snapshots import long_snapshots
from wolfscale.proxy_service.split.lock_calls import LockCalls
from wolfscale.proxy_service.split.table_watch import TableWatch
from wolfscale.proxy_service.statement_calls import StatementCalls
from wolfscale.proxy_service.views import ViewPublisher
from wolfscale.proxy_service.write_locks import WriteLockCalls
from wolfscale.proxy_service.zone_calls import ZoneCalls
from wolfscale.raft.types import Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.lifecycle.promotion import ANNOUNCED_SECONDS
from wolfscale.replication.lifecycle.witness import run_witness
from wolfscale.replication.log.fragments import is_compressed, sequence_of
from wolfscale.replication.mariadb.server.error_log import keep_error_log_short
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.members.notice import MemberNotice, encode_notice
from wolfscale.replication.members.past_writes import PastWrites
from wolfscale.replication.members.ranking import best_successor
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.wal import WalOptions

log = logs.logger("wolfscale.app.member")

STOP_SECONDS = 75.0
"""A stop may take this long, apart from the time in which it waits for clients."""
STEP_DOWN_SECONDS = 20.0
PROMOTION_SECONDS = 3.0
"""A former leader waits this long for its successor to take writes, before it ends its sessions."""


def run(config: Config, *, bootstrap: bool, note: Path, source: Path | None = None) -> int:
    """Run a node until SIGTERM or SIGINT, and return the exit code of the process.

    Args:
        config: the node's configuration.
        bootstrap: whether the node may bootstrap a new cluster.
        note: the file that guards against a second bootstrap; see `wolfscale.coordination.bootstrap`.
        source: the file that the configuration was read from, which a reload reads again.

    Raises:
        WolfScaleError: the node could not start, or had to stop.
        OSError: a directory or an address cannot be used.
    """
    # Each full collection would delay heartbeats to visit the permanent objects of all modules.
    gc.freeze()
    ignore_hangups()
    return trio.run(as_service, _run, Reloader(config, source, f"node {config.node.id}"), bootstrap, note)


async def _run(reloader: Reloader, bootstrap: bool, note: Path) -> int:
    config = reloader.current
    if bootstrap:
        check_not_bootstrapped_before(note, config.data_dir)
    lock_data_directory(config.data_dir)
    allow_connections(config)
    secret = cluster_secret(config, bootstrap=bootstrap)
    logs.hide(secret.value.decode(errors="replace"))
    if secret.created:
        log.info("made the cluster's secret: other nodes need a copy of this file", path=secret.path)
    storage = RaftStorage.open(
        config.data_dir,
        wal_options=WalOptions(
            compression=config.wal.compression,
            is_compressed=is_compressed,
            segment_bytes=config.wal.segment_size_mb << 20,
            fsync=config.wal.fsync,
        ),
        key_of=sequence_of,
    )
    node = await Node.create(
        NodeOptions(
            name=config.node.id,
            data_dir=config.data_dir,
            bind_address=str(parse_address(config.node.bind_address)),
            secret=secret,
            advertise_address=config.advertised_address(),
            follows_machine=config.follows_machine,
            peers=config.cluster.peers,
            bootstrap=bootstrap,
            suffrage=Suffrage.WITNESS if config.node.witness else Suffrage.VOTER,
            heartbeat_interval=config.cluster.heartbeat_interval_ms / 1000,
            election_timeout=config.cluster.election_timeout_ms / 1000,
            certificates=certificate_files(config),
        ),
        storage=storage,
    )
    account = node_account(config, secret.value)
    logs.hide(account.password)
    announcement = Announcement(
        config, leader=lambda: node.leader.id if node.leader else "", address=lambda: node.address
    )
    sizes = sizes_of(config)
    parts = build_database_parts(reloader, sizes, node, account, announcement, secret.value)
    try:
        return await _Member(reloader, sizes, node, storage, parts, announcement, secret.value, note).run()
    finally:
        storage.close()


class _Member:
    """A member owns the running parts of a node for the duration of one call of `run`."""

    def __init__(
        self,
        reloader: Reloader,
        sizes: Sizes,
        node: Node,
        storage: RaftStorage,
        parts: DatabaseParts | None,
        announcement: Announcement,
        secret: bytes,
        note: Path,
    ) -> None:
        config = reloader.current
        self._reloader = reloader
        self._sizes = sizes
        self._announcement = announcement
        self._side_tasks = announcement.side_tasks
        self._note = note
        self._storage = storage
        self._node = node
        self._parts = parts
        self._waits = parts.database.waits if parts is not None else Waits()
        self._stopping, self._http_stopping, self._http_ended = trio.Event(), trio.Event(), trio.Event()
        self._http_options = http_options(config, secret) if config.api.enabled else ServerOptions()
        self._ids = NodeIds(NodePlace(node), config.data_dir)
        self._workers: Workers | None = None
        self._partitions = Partitions(node, announcement)
        self._recorder = Recorder(
            node=node,
            storage=storage,
            lifecycle=parts.lifecycle if parts is not None else None,
            proxy=self._proxy_status,
            worker_ids=lambda: self._workers.process_ids() if self._workers is not None else [],
            announcement=announcement,
        )
        memory = shared_memory(1 + sizes.workers) if sizes.workers else None
        numbers = SharedNumbers(memory)
        self._publisher = publisher = ViewPublisher(
            node,
            parts.database if parts else None,
            parts.lifecycle if parts else None,
            numbers,
            config,
            announcement,
        )
        self._settings_watch = build_settings_watch(
            node, lambda: self._config, parts.lifecycle if parts else None, announcement, secret
        )
        self._status = NodeStatusSource(
            node,
            self._notice,
            self._proxy_status,
            self._partitions,
            self._settings_watch,
            lambda: publisher.leases.is_cut_off,
        )
        callers: set[Caller] = set()
        self._drain = Drain(lambda: reloader.current.proxy.drain_seconds, callers)
        self._locks = LockCalls(
            node,
            publisher,
            announcement,
            callers,
            lambda: parts.lifecycle.marked_sessions.count if parts else 0,
        )
        ddl_markers = DdlMarkerCalls(node, parts.lifecycle if parts else None, self._locks)
        errors = ErrorCalls(node, parts.lifecycle if parts else None)
        self._switch_overs = SwitchOvers(
            node, parts.lifecycle if parts else None, publisher.views, long_snapshots
        )
        self._removals = Removals(node, self._switch_overs)
        self._sites = SiteCalls(config, node, storage, self._notice, announcement, self._switch_overs)
        self._takeovers = TakeoverWatch(node, config.data_dir, config.cluster.peers, self._sites.report)
        self._is_told_to_stop = False
        self._verifications = Verifications(node, parts.lifecycle if parts else None)
        server = (parts.database, parts.lifecycle) if parts else None
        self._zones = ZoneCalls(node, publisher.views.progress, server)
        self._write_locks = WriteLockCalls(
            node, publisher.views.progress, callers, announcement, self._publish_notice, self._zones
        )
        self._backups = BackupDuty(config, secret, node, announcement, server)
        self._imports: ImportDuty | None = None
        self._statements = StatementCalls(node, callers)
        self._api_account = api_account(secret)
        logs.hide(self._api_account.password)
        self._staleness = Staleness(config.proxy.max_staleness_seconds if parts is not None else 0)
        self._gateway = Gateway(
            node=node,
            views=publisher.views,
            acknowledged=Acknowledged(numbers),
            ddl_markers=ddl_markers,
            errors=errors,
            zones=self._zones,
            account=self._api_account,
            default_database=config.database.database,
            node_account=config.database.user,
            write_wait_seconds=config.proxy.write_wait_ms / 1000,
            read_wait_seconds=config.proxy.read_wait_ms / 1000,
            staleness=self._staleness,
        )
        if parts is not None:
            self._imports = ImportDuty(config, secret, node, announcement, parts.database, parts.lifecycle)
            parts.lifecycle.before_writable = self._imports.read
            accounts = AccountLookup(node, parts.database, parts.lifecycle.is_in_doubt)
            procedures = ProcedureCalls(node, parts.lifecycle, parts.database)
            if memory is not None:
                tables = TableWatch(
                    node.log,
                    node.reads.log,
                    publisher.leases.has_readers,
                    parts.database.query,
                    publisher.views,
                    numbers,
                )
                handlers = call_handlers(
                    views=publisher.views,
                    accounts=accounts,
                    ddl_markers=ddl_markers,
                    procedures=procedures,
                    zones=self._zones,
                    errors=errors,
                    settings=GlobalSettingCalls(node, parts.lifecycle),
                    sessions=SessionCalls(node, parts.lifecycle, parts.database.sessions, callers),
                    statements=self._statements,
                    tables=tables,
                    names=NameLookup(parts.database.query, publisher.rebindings, publisher.views),
                    locks=self._locks,
                    write_locks=self._write_locks,
                    ids=self._ids,
                    queries=NodeQueries(self._status.status, self._gateway.confirmed_sequence),
                    past_writes=PastWrites(
                        NodeCluster(node),
                        lambda: node.leader.id if node.leader else None,
                        lambda: reloader.current.proxy.write_wait_ms / 1000,
                    ),
                )
                self._workers = Workers(
                    config=config,
                    count=sizes.workers,
                    secret=secret,
                    listener=bind_clients(config.proxy.bind_address),
                    publisher=publisher,
                    numbers_descriptor=memory,
                    handlers=handlers,
                    callers=callers,
                    tables=tables,
                    descriptor_passing=DescriptorPassing(node, sizes.workers),
                )
                self._takeovers.handle_stream("watch", self._workers.watch)
            PeerStreams(
                node,
                parts.database,
                parts.lifecycle,
                lambda: tuning_of(reloader.current).clone_bytes_per_second,
            ).register()
            PeerSessions(node.loop, publisher.views).register(self._takeovers.handle_stream)

    @property
    def _config(self) -> Config:
        return self._reloader.current

    async def run(self) -> int:
        """Run the node until a signal, a failure or its removal from the cluster, then shut it down in order.

        Raises:
            RemovedFromCluster: the cluster no longer has a member with this node's identity.
            RestartNeeded: the node must start again, for a takeover.
        """
        http = bind_http(self._config.api.bind_address) if self._config.api.enabled else None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_signals)
            self._side_tasks.start(nursery, "reload", partial(self._reloader.run, self._configure))
            nursery.start_soon(self._stop_when_removed)
            nursery.start_soon(self._sites.stop_when_ordered, self._stopping)
            async with self._services(nursery, http):
                await self._stopping.wait()
                stop_began = trio.current_time()
            # Let pending HTTP requests, such as the one for this node's removal, get their responses.
            self._http_stopping.set()
            await self._http_ended.wait()
            nursery.cancel_scope.cancel()
        log.info("stopped", node=self._node.id, seconds=round(trio.current_time() - stop_began, 3))
        if self._node.removed:
            raise RemovedFromCluster(f"{self._node.name} was removed from the cluster, or replaced")
        if self._sites.restarting and not self._is_told_to_stop:
            raise RestartNeeded(f"{self._node.name} must start again, for a takeover")
        return 0

    async def _configure(self, config: Config) -> None:
        """Give a reloaded configuration to the parts that keep its values."""
        self._announcement.configure(config)
        self._backups.configure(config)
        self._gateway.write_wait_seconds = self._publisher.isolation.seconds = (
            config.proxy.write_wait_ms / 1000
        )
        self._gateway.read_wait_seconds = config.proxy.read_wait_ms / 1000
        if self._parts is not None:
            self._staleness.set_limit(config.proxy.max_staleness_seconds)
        if self._workers is not None:
            await self._workers.configure(config)

    async def _stop_when_removed(self) -> None:
        """Stop the node once it is removed from the cluster, because its reads would grow ever more stale."""
        await self._node.role_changes.wait_until(lambda: self._node.removed)
        self._stopping.set()

    @asynccontextmanager
    async def _services(self, nursery: trio.Nursery, http: sockets.socket | None) -> AsyncIterator[None]:
        """Start the node's services in dependency order, and stop them in reverse order.

        All but the side tasks guard the data or what clients see, so their failure ends the node.
        """
        await nursery.start(self._recorder.run)
        services = None
        if http is not None:
            requests = RequestCounts()
            services = Services(
                status=self._status,
                ids=self._ids,
                history=self._recorder,
                metrics=self._metrics(requests),
                requests=requests,
                sql=self._gateway,
                leader=self._switch_overs,
                leader_changes=self._node.leader_history.changes,
                members=self._removals,
                verifier=self._verifications,
                statements=self._statements,
                side_tasks=self._side_tasks,
                refusal=self._takeovers.refusal,
            )
            nursery.start_soon(self._gateway.run)
            await nursery.start(self._serve_http, services, http)
        else:
            self._http_ended.set()
        await nursery.start(self._node.run)
        nursery.start_soon(self._takeovers.run)
        nursery.start_soon(self._publisher.run)
        nursery.start_soon(self._locks.run)
        nursery.start_soon(self._write_locks.run)
        if self._imports is not None:
            nursery.start_soon(self._imports.run)
        self._start_side_tasks(nursery)
        lifecycle_scope = trio.CancelScope()
        lifecycle_ended = trio.Event()
        if self._parts is not None:
            nursery.start_soon(hold_for_older_leaders, self._node, self._parts.binlog_server.gate.holds)
            await nursery.start(self._parts.binlog_server.run)
            self._start_database_side_tasks(nursery, self._parts)
            nursery.start_soon(self._run_lifecycle, self._parts.lifecycle, lifecycle_scope, lifecycle_ended)
        workers_scope = trio.CancelScope()
        if self._workers is not None:
            nursery.start_soon(self._run_workers, self._workers, workers_scope)
        log.info(
            "started",
            node=self._node.id,
            version=__version__,
            database=self._config.database_mode.value,
            data_dir=self._config.data_dir,
            clients=self._config.proxy.bind_address if self._workers is not None else None,
            http=self._config.api.bind_address if http is not None else None,
            cores=round(self._sizes.resources.cores, 2),
            memory_mb=self._sizes.resources.memory_mb,
            workers=self._sizes.workers or None,
            buffer_pool_mb=self._sizes.buffer_pool_mb or None,
        )
        try:
            yield
        finally:
            log.info("stopping", node=self._node.id)
            if self._parts is not None:
                with trio.move_on_after(self._drain.max_seconds + STOP_SECONDS, shield=True) as scope:
                    await self._withdraw(self._parts, services)
                    scope.deadline = min(scope.deadline, trio.current_time() + STOP_SECONDS)
                    # Step down even without a successor: a kill would force MariaDB to recover.
                    await self._step_down(self._parts.lifecycle)
                    workers_scope.cancel()
                    lifecycle_scope.cancel()
                    await lifecycle_ended.wait()
                    await self._parts.lifecycle.stop()

    def _start_side_tasks(self, nursery: trio.Nursery) -> None:
        node, start = self._node, partial(self._side_tasks.start, nursery)
        start("log of long waits", self._waits.watch)
        start("history of leaders", node.leader_history.run)
        start("lease on ids", self._ids.run)
        start("search for partitions", self._partitions.run, after_failure=self._partitions.forget)
        start("comparison of settings", self._settings_watch.run, after_failure=self._settings_watch.forget)
        meter = DelayMeter(
            self._storage.statistics.fsync_seconds, self._process_ids, self._sizes.resources.cores
        )
        slow_member = SlowMember(
            node,
            meter.measure,
            self._announcement,
            self._switch_overs,
            is_enabled=lambda: self._config.cluster.avoid_slow_members,
        )
        start("comparison of delays", slow_member.run)
        start("automatic backups", self._backups.run, after_failure=self._backups.resign)
        start("note against a second bootstrap", partial(keep_note, node, self._note))
        need = self._parts.lifecycle.log_need if self._parts is not None else None
        retention = Retention(
            node, self._storage, lambda: self._config.wal, self._announcement, self._notice, need
        )
        start("purge of the log", retention.run)
        if self._config.api.enabled:
            # Without recent polls, all data counts as stale.
            start("staleness of HTTP reads", partial(self._staleness.run, self._gateway.confirmed_sequence))
        if self._parts is None:
            start(
                "witness's status", partial(run_witness, NodeCluster(node), self._waits, self._publish_notice)
            )

    def _start_database_side_tasks(self, nursery: trio.Nursery, parts: DatabaseParts) -> None:
        config, database, lifecycle = self._config, parts.database, parts.lifecycle
        start = partial(self._side_tasks.start, nursery)
        start(
            "access file for tools",
            partial(keep_database_access, config.data_dir, database, lifecycle.changes),
        )
        start("room for a clone", partial(self._announcement.watch_clone_room, database.data_directory))
        start(
            "preferred leader",
            partial(
                keep_preferred_leader,
                self._node,
                lifecycle,
                self._switch_overs,
                priority=lambda: self._config.node.priority,
            ),
        )
        start("removal of helper columns", HelperColumns(database, lifecycle, self._gateway).run)
        start("rotation of the error log", partial(keep_error_log_short, database))
        start("account for HTTP", partial(keep_account, database, lifecycle, self._api_account))
        start(
            "scan of stored programs",
            partial(watch_programs, database, lifecycle, self._zones, config.database.user),
        )

    async def _serve_http(
        self, services: Services, http: sockets.socket, task_status: trio.TaskStatus[None]
    ) -> None:
        try:
            await serve_http(
                services,
                http,
                stop=self._http_stopping.wait,
                options=self._http_options,
                task_status=task_status,
            )
        finally:
            self._http_ended.set()

    async def _run_lifecycle(self, lifecycle: Lifecycle, scope: trio.CancelScope, ended: trio.Event) -> None:
        try:
            with scope:
                await lifecycle.run()
        finally:
            ended.set()

    async def _run_workers(self, workers: Workers, scope: trio.CancelScope) -> None:
        with scope:
            await self._takeovers.while_serving(workers.run)
            workers.close()

    async def _withdraw(self, parts: DatabaseParts, http: Services | None) -> None:
        """Announce the stop and drain the clients, and meanwhile transfer leadership to a successor."""
        parts.lifecycle.retire()
        self._publisher.note_stopping()
        drain = self._drain
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                partial(drain.run, parts, self._workers, http, is_planned=self._is_told_to_stop)
            )
            if self._node.is_leader:
                # The others may have been told to stop too. Then the clients need this leader to finish.
                with trio.move_on_after(ANNOUNCED_SECONDS):
                    await drain.ended.wait()
                if not drain.ended.is_set() and best_successor(NodeCluster(self._node).peers()) is not None:
                    await self._step_down(parts.lifecycle)
                    views = self._publisher.views
                    with trio.move_on_after(0 if drain.ended.is_set() else PROMOTION_SECONDS):
                        await views.changes.wait_until(lambda: views.current.writable)
            drain.leader_settled.set()

    async def _step_down(self, lifecycle: Lifecycle) -> None:
        if lifecycle.state is not DatabaseState.PRIMARY:
            return
        has_successors = NodeCluster(self._node).votes_elsewhere > 0
        async with self._switch_overs.prepared_to_stop(lifecycle):
            lifecycle.step_down(reason="it was stopping")
            with trio.move_on_after(STEP_DOWN_SECONDS):
                await lifecycle.changes.wait_until(
                    lambda: (
                        lifecycle.primary_term is None
                        and lifecycle.state is not DatabaseState.DEMOTING
                        and not (has_successors and self._node.is_leader)
                    )
                )

    async def _watch_signals(self) -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as received:
            async for number in received:
                log.info("told to stop", signal=signal.Signals(number).name)
                if self._is_told_to_stop:
                    self._drain.cut_short()
                self._is_told_to_stop = True
                self._stopping.set()

    def _metrics(self, requests: RequestCounts) -> CollectorRegistry:
        parts = self._parts
        return build_registry(
            node=self._node,
            storage=self._storage,
            database=(parts.lifecycle, parts.binlog_server) if parts is not None else None,
            notice=self._notice,
            status=self._status,
            requests=requests,
            ids_given=lambda: self._ids.given,
        )

    def _publish_notice(self) -> None:
        self._node.publish(encode_notice(self._notice()))

    def _notice(self) -> MemberNotice:
        if self._parts is None:
            return self._announcement.complete(
                MemberNotice(state=DatabaseState.NONE, reason=self._waits.text)
            )
        return self._announcement.complete(self._parts.lifecycle.notice())

    def _process_ids(self) -> list[int]:
        workers = self._workers.process_ids() if self._workers is not None else []
        server = self._parts.database.process_id if self._parts is not None else None
        return [id for id in (os.getpid(), server, *workers) if id]

    def _proxy_status(self) -> ProxyStatus | None:
        return self._workers.status() if self._workers is not None else None
