"""This module builds the parts of a node and connects them; `wolfscale.app.member` starts them."""

import os
from pathlib import Path

from prometheus_client import CollectorRegistry

from wolfscale.api.models import ProxyStatus
from wolfscale.api.server import ServerOptions
from wolfscale.api.services import Services
from wolfscale.api.serving.requests import RequestCounts
from wolfscale.app.database_parts import DatabaseParts, tuning_of
from wolfscale.app.drain import Drain
from wolfscale.app.http_access import http_options
from wolfscale.app.proxies.call_handlers import call_handlers
from wolfscale.app.proxies.witness import WitnessOptions
from wolfscale.app.proxies.workers import Workers, bind_clients
from wolfscale.backup.node.uploads import BackupDuty
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.http_sql.api_account import api_account
from wolfscale.cluster.http_sql.calls import DataOptions
from wolfscale.cluster.http_sql.dispatch import Dispatcher
from wolfscale.cluster.identity import certificate_files, given_to_clients
from wolfscale.cluster.ids import NodeIds, NodePlace
from wolfscale.cluster.key_watch import KeyWatch
from wolfscale.cluster.leadership.removal import Removals
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.cluster.links.descriptor_passing import DescriptorPassing
from wolfscale.cluster.links.node_lease import NodeLease
from wolfscale.cluster.links.peer_sessions import PeerSessions
from wolfscale.cluster.metrics.registry import build_registry
from wolfscale.cluster.old_proxies import announcing_old_proxies
from wolfscale.cluster.partitions import Partitions
from wolfscale.cluster.peer_streams import PeerStreams
from wolfscale.cluster.proxy_calls.account_lookup import AccountLookup
from wolfscale.cluster.proxy_calls.confirmed_position import ConfirmedPosition
from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.cluster.proxy_calls.error_calls import ErrorCalls
from wolfscale.cluster.proxy_calls.global_settings import GlobalSettingCalls
from wolfscale.cluster.proxy_calls.leader_state import sessions_with_state
from wolfscale.cluster.proxy_calls.lost_statements import LostStatements
from wolfscale.cluster.proxy_calls.name_lookup import NameLookup
from wolfscale.cluster.proxy_calls.node_queries import NodeQueries
from wolfscale.cluster.proxy_calls.procedure_calls import ProcedureCalls
from wolfscale.cluster.proxy_calls.replay_calls import ReplayCalls
from wolfscale.cluster.proxy_calls.session_calls import SessionCalls
from wolfscale.cluster.proxy_calls.snapshots import long_snapshots
from wolfscale.cluster.proxy_calls.split.lock_calls import LockCalls
from wolfscale.cluster.proxy_calls.split.table_watch import TableWatch
from wolfscale.cluster.proxy_calls.statement_calls import StatementCalls
from wolfscale.cluster.proxy_calls.views import ViewPublisher
from wolfscale.cluster.proxy_calls.write_locks import WriteLockCalls
from wolfscale.cluster.proxy_calls.zone_calls import ZoneCalls
from wolfscale.cluster.settings_watch import build_settings_watch
from wolfscale.cluster.sites.calls import SiteCalls
from wolfscale.cluster.sites.takeover_watch import TakeoverWatch
from wolfscale.cluster.status.node_status import NodeStatusSource
from wolfscale.cluster.status.recorder import Recorder
from wolfscale.cluster.verification import Verifications
from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.config import Config
from wolfscale.config.reloader import Reloader
from wolfscale.config.sizes import Sizes
from wolfscale.importing.node.following import ImportDuty
from wolfscale.importing.node.status import announced_import
from wolfscale.node.membership.identity import ClusterSecret
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers, shared_memory
from wolfscale.replication.mariadb.waits import Waits
from wolfscale.replication.members.notice import MemberNotice, encode_notice
from wolfscale.replication.members.past_writes import PastWrites
from wolfscale.replication.members.steps import DatabaseState


class MemberParts:
    """The parts of a node exist for one run of it. A witness has no database parts and no workers."""

    def __init__(
        self,
        reloader: Reloader,
        sizes: Sizes,
        node: Node,
        storage: RaftStorage,
        parts: DatabaseParts | None,
        announcement: Announcement,
        secrets: ClusterSecret,
        note: Path,
    ) -> None:
        config, secret = reloader.current, secrets.value
        self.reloader = reloader
        self.sizes = sizes
        self._secrets = secrets
        self.has_port = config.proxy.enabled and not config.node.witness
        self.announcement = announcement
        self.side_tasks = announcement.side_tasks
        self.note = note
        self.storage = storage
        self.node = node
        self.database_parts = parts
        self.waits = parts.database.waits if parts is not None else Waits()
        self.http_options = http_options(config, secret) if config.api.enabled else ServerOptions()
        # The workers check the same files as often, and so hold the same certificate for clients.
        given = [*(given_to_clients(config.proxy) if self.has_port else ()), self.http_options.given]
        http_clients = self.http_options.policy.previous_tokens.clients
        self.keys = KeyWatch(node, secrets, announcement, list(filter(None, given)), http_clients)
        self.ids = NodeIds(NodePlace(node), config.data_dir)
        self.workers: Workers | None = None
        self.partitions = Partitions(node, announcement)
        self.recorder = Recorder(
            node=node,
            storage=storage,
            lifecycle=parts.lifecycle if parts is not None else None,
            proxy=self._proxy_status,
            worker_ids=lambda: self.workers.process_ids() if self.workers is not None else [],
            announcement=announcement,
        )
        memory = shared_memory(1 + sizes.workers) if sizes.workers else None
        self.numbers = numbers = SharedNumbers(memory)
        self.publisher = publisher = ViewPublisher(
            node,
            parts.database if parts else None,
            parts.lifecycle if parts else None,
            numbers,
            config,
            announcement,
        )
        self.settings_watch = build_settings_watch(
            node, lambda: self.config, parts.lifecycle if parts else None, announcement, secret
        )
        self._status = NodeStatusSource(
            node,
            self.notice,
            self._proxy_status,
            self.partitions,
            self.settings_watch,
            lambda: publisher.leases.is_cut_off,
            announced_import,
        )
        callers: set[Caller] = set()
        self.drain = Drain(lambda: reloader.current.proxy.drain_seconds, callers)
        self.locks = LockCalls(
            node,
            publisher,
            announcement,
            callers,
            lambda: parts.lifecycle.marked_sessions.count if parts else 0,
        )
        self.ddl_markers = ddl_markers = DdlMarkerCalls(node, parts.lifecycle if parts else None, self.locks)
        errors = ErrorCalls(node, parts.lifecycle if parts else None)
        self.switch_overs = SwitchOvers(
            node, parts.lifecycle if parts else None, publisher.views, long_snapshots, sessions_with_state
        )
        self._removals = Removals(node, self.switch_overs)
        self.sites = SiteCalls(config, node, storage, self.notice, announcement, self.switch_overs)
        self.takeovers = TakeoverWatch(node, config.data_dir, config.cluster.peers, self.sites.report)
        self._verifications = Verifications(node, parts.lifecycle if parts else None)
        server = (parts.database, parts.lifecycle) if parts else None
        self.zones = ZoneCalls(node, publisher.views, server)
        self.write_locks = WriteLockCalls(
            node,
            publisher.views.progress,
            callers,
            announcement,
            self.publish_notice,
            self.zones,
            server[0] if server else None,
        )
        self.backups = BackupDuty(config, secret, node, announcement, server)
        self.imports: ImportDuty | None = None
        self._statements = StatementCalls(node, callers)
        self.api_account = api_account(secret, secrets.previous)
        logs.hide(*self.api_account.passwords)
        self.data = Dispatcher(self._write_wait_seconds) if config.api.runs_sql else None
        self.reloads = Changes()
        if parts is not None:
            self.imports = ImportDuty(config, secret, node, announcement, parts.database, parts.lifecycle)
            parts.lifecycle.before_writable = self.imports.read
            replays = ReplayCalls(node, parts.lifecycle, callers, config.cluster.election_timeout_ms / 1000)
            parts.lifecycle.wait_for_replays = replays.wait_for_replays
            accounts = AccountLookup(node, parts.database, parts.lifecycle.is_in_doubt)
            procedures = ProcedureCalls(node, parts.lifecycle, parts.database)
            settings = GlobalSettingCalls(node, parts.lifecycle)
            sessions = SessionCalls(node, parts.lifecycle, parts.database.sessions, callers)
            lost = LostStatements(parts.lifecycle, parts.database)
            if memory is not None:
                tables = TableWatch(
                    node.log,
                    node.reads.log,
                    publisher.leases.has_readers,
                    parts.database.query,
                    publisher.views,
                    numbers,
                )
                confirmed = ConfirmedPosition(node, publisher.views, self._write_wait_seconds)
                handlers = call_handlers(
                    views=publisher.views,
                    accounts=accounts,
                    ddl_markers=ddl_markers,
                    procedures=procedures,
                    zones=self.zones,
                    errors=errors,
                    deadly=announcement.deadly_statements,
                    settings=settings,
                    sessions=sessions,
                    lost=lost,
                    statements=self._statements,
                    tables=tables,
                    names=NameLookup(parts.database.query, publisher.rebindings, publisher.views),
                    locks=self.locks,
                    write_locks=self.write_locks,
                    replays=replays,
                    ids=self.ids,
                    queries=NodeQueries(self._status.status, confirmed.sequence),
                    past_writes=PastWrites(
                        NodeCluster(node),
                        lambda: node.leader.id if node.leader else None,
                        self._write_wait_seconds,
                    ),
                )
                self.workers = Workers(
                    config=config,
                    count=sizes.workers,
                    secret=secret,
                    listener=bind_clients(config.proxy.bind_address) if self.has_port else None,
                    data=self.data,
                    data_options=self._data_options,
                    publisher=publisher,
                    numbers_descriptor=memory,
                    handlers=handlers,
                    callers=callers,
                    tables=tables,
                    lost=lost,
                    descriptor_passing=DescriptorPassing(node, sizes.workers),
                    show_problem=lambda problem: announcement.show_of_host(proxy_problem=problem),
                )
                self.takeovers.handle_stream(
                    "watch", announcing_old_proxies(self.workers.watch, announcement)
                )
            PeerStreams(
                node,
                parts.database,
                parts.lifecycle,
                lambda: tuning_of(reloader.current).clone_bytes_per_second,
            ).register()
            peer_sessions = PeerSessions(node.loop, publisher.views, NodeLease(node), lost.interrupt)
            peer_sessions.register(self.takeovers.handle_stream)

    @property
    def config(self) -> Config:
        """Return the configuration as the last reload left it."""
        return self.reloader.current

    async def configure(self, config: Config) -> None:
        """Give a reloaded configuration to the parts that keep its values."""
        self.announcement.configure(config)
        self.backups.configure(config)
        self.publisher.isolation.seconds = config.proxy.write_wait_ms / 1000
        self.reloads.notify()
        if self.workers is not None:
            await self.workers.configure(config)

    def _write_wait_seconds(self) -> float:
        return self.config.proxy.write_wait_ms / 1000

    def _data_options(self, descriptor: int) -> DataOptions:
        return DataOptions(
            descriptor=descriptor,
            user=self.api_account.user,
            passwords=self.api_account.passwords,
            default_database=self.config.database.database,
            has_server=self.database_parts is not None,
        )

    def witness_options(self, descriptor: int) -> WitnessOptions:
        """Return the options of the process that serves a witness's data API over a socket."""
        config = self.config
        return WitnessOptions(
            name=config.node.id,
            secret=self._secrets.value,
            previous_secret=self._secrets.previous,
            certificates=certificate_files(config),
            peers=(*config.cluster.peers, *self.publisher.views.current.peers),
            settings=ProxySettings.of(config.proxy),
            data=self._data_options(descriptor),
        )

    def http_services(self) -> Services:
        """Build what the routes of the HTTP API call."""
        requests = RequestCounts()
        return Services(
            status=self._status,
            ids=self.ids,
            history=self.recorder,
            metrics=self._metrics(requests),
            requests=requests,
            data=self.data,
            leader=self.switch_overs,
            leader_changes=self.node.leader_history.changes,
            members=self._removals,
            verifier=self._verifications,
            backups=self.backups.wished,
            statements=self._statements,
            side_tasks=self.side_tasks,
            refusal=self.takeovers.refusal,
        )

    def publish_notice(self) -> None:
        """Send the node's present notice to the other members."""
        self.node.publish(encode_notice(self.notice()))

    def notice(self) -> MemberNotice:
        """Return what the node tells the other members about itself."""
        if self.database_parts is None:
            return self.announcement.complete(MemberNotice(state=DatabaseState.NONE, reason=self.waits.text))
        return self.announcement.complete(self.database_parts.lifecycle.notice())

    def process_ids(self) -> list[int]:
        """Return the process ids of the node, its MariaDB and its proxy workers."""
        workers = self.workers.process_ids() if self.workers is not None else []
        server = self.database_parts.database.process_id if self.database_parts is not None else None
        return [id for id in (os.getpid(), server, *workers) if id]

    def _metrics(self, requests: RequestCounts) -> CollectorRegistry:
        parts = self.database_parts
        return build_registry(
            node=self.node,
            storage=self.storage,
            database=(parts.lifecycle, parts.binlog_server) if parts is not None else None,
            notice=self.notice,
            status=self._status,
            requests=requests,
            ids_given=lambda: self.ids.given,
        )

    def _proxy_status(self) -> ProxyStatus | None:
        return self.workers.status() if self.workers is not None and self.has_port else None
