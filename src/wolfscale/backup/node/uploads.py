"""A node appoints the uploader while it leads, and runs the uploader's process while it is appointed."""

import time
from collections.abc import Sequence
from contextlib import aclosing, suppress

import trio
from msgspec.structs import replace

from wolfscale.backup.node.options import UploaderOptions
from wolfscale.backup.node.wished_backups import WishedBackups
from wolfscale.backup.store.names import VERSION, TermMark
from wolfscale.backup.uploader.appointment import best_uploader, may_back_up
from wolfscale.backup.uploader.comparisons import RequestedComparisons
from wolfscale.backup.uploader.orders import DAY_SECONDS, Orders, Schedule, Source
from wolfscale.backup.uploader.spool import SPOOL
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.child_process import child_process, lines_of, send_line
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.identity import certificate_files
from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.config import Config, previous_secret
from wolfscale.host.child_messages import decoded
from wolfscale.node.node import Node
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.members.backups import BackupNotice, ComparisonRequest, UploaderReport
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.app.backups")

TICK_SECONDS = 1.0
LEADERLESS_SECONDS = 30.0
"""An uploader that has heard of no appointment for this long may have a successor, and only
uploads the log.
"""
CLOCK_SECONDS = 2.0
"""A clock that differs by less counts as equal, since a notice takes time to arrive."""
GIVE_UP_ROUNDS = 6
"""An uploader that fails for as long as this many uploads of the log take turns lets another follower try."""


class BackupDuty:
    """The duty owns the `backups` part of a node's notice. One task runs `run`.

    Args:
        config: the node's configuration.
        secret: the cluster secret.
        node: the Raft node.
        announcement: the object that adds that part to the node's notices.
        server: the node's MariaDB and its lifecycle; None on a witness, which is never the uploader.

    Attributes:
        wished: the backups that operators ask for.
    """

    def __init__(
        self,
        config: Config,
        secret: bytes,
        node: Node,
        announcement: Announcement,
        server: tuple[Database, Lifecycle] | None,
    ) -> None:
        self._config = config
        self._secret = secret
        self._node = node
        self._cluster = NodeCluster(node)
        self._announcement = announcement
        self._server = server
        self._appointed_at = float("-inf")
        self._history_at = 0.0
        self._leader_ahead = 0.0
        self._failing_since: float | None = None
        self._requests: dict[str, ComparisonRequest] = {}
        self._ends = logs.Repetition()
        target = config.backup.target if server is not None else None
        announcement.backups = BackupNotice(
            target=target or "", archive_seconds=config.backup.archive_every_seconds, store_format=VERSION
        )
        self.wished = WishedBackups(node, announcement, server[1] if server else None, self._may_back_up)

    @property
    def _own(self) -> BackupNotice:
        return self._announcement.backups

    def _note(self, **changes: object) -> None:
        self._announcement.backups = replace(self._own, **changes)

    async def run(self) -> None:
        """Follow the appointments until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_while_appointed)
            while True:
                peers = self._cluster.peers()
                self._follow_appointment(peers)
                self._learn(peers)
                await sleep_aligned(TICK_SECONDS)

    def configure(self, config: Config) -> None:
        """Take a new schedule, which the keeper gets with its next orders."""
        self._config = config
        self._note(archive_seconds=config.backup.archive_every_seconds)

    def resign(self) -> None:
        """Tell the members that `run` has failed, so that another one keeps the backups."""
        self._take_report(UploaderReport())
        self._note(appointed="", keeps=False, gave_up_at=time.time())

    def _follow_appointment(self, peers: Sequence[Peer]) -> None:
        """Note whether this member is the uploader; without a leader it stays, to upload the log's end."""
        node = self._node
        own = best_uploader([self._cluster.own, *peers], node.id) if node.is_leader else ""
        leader = node.leader.id if node.leader else None
        appointed = own or next((peer.notice.backups.appointed for peer in peers if peer.id == leader), "")
        self._note(appointed=own)
        # The store knows a cluster by its newest term, which an older history would not have.
        history = self._history() if appointed == node.id else ()
        if history and history[-1].term == node.term:
            self._appointed_at = trio.current_time()
            self._note(keeps=True)
        elif appointed and appointed != node.id:
            self._note(keeps=False)

    def _learn(self, peers: Sequence[Peer]) -> None:
        """Keep the newest word on the store, so that it outlives its uploader."""
        known = [self._own.report.restorable, *(peer.notice.backups.report.restorable for peer in peers)]
        newest = max(filter(None, known), key=lambda each: each.at, default=None)
        self._note(report=replace(self._own.report, restorable=newest))

    def _take_report(self, report: UploaderReport) -> None:
        now = trio.current_time()
        if not report.problem or report.copied_bytes is not None:
            self._failing_since = None
        elif self._failing_since is None:
            self._failing_since = now
        elif now > self._failing_since + GIVE_UP_ROUNDS * self._own.archive_seconds:
            self._failing_since = now
            self._note(gave_up_at=time.time())
        if report.restorable is not None and not report.problem:
            self._note(gave_up_at=0.0)
        self._requests = report.requests  # no peer needs them, and a notice has little room
        self.wished.take(report.outcomes)
        restorable = report.restorable or self._own.report.restorable
        self._note(report=replace(report, restorable=restorable, requests={}, outcomes={}))

    async def _keep_while_appointed(self) -> None:
        while self._own.target:
            if self._own.keeps:
                try:
                    problem = f"its process has exited with code {await self._run_process()}"
                except OSError as error:
                    problem = f"its process cannot be started: {error}"
                if self._own.keeps:
                    self._take_report(UploaderReport(problem=problem))
                    self.wished.fail(problem)
                    if times := self._ends.times(problem):
                        log.warning("the backup uploader failed", reason=problem, times=times)
            if not self._own.keeps:
                self._take_report(UploaderReport())
                self.wished.drop()
            await sleep_aligned(TICK_SECONDS)

    async def _run_process(self) -> int:
        log.info("this member is now the backup uploader", target=self._own.target)
        async with (
            child_process("wolfscale.app.backups.process") as (child, to_child, from_child),
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(self._confirm_history)
            nursery.start_soon(self._send_orders, to_child)
            nursery.start_soon(self._read_reports, from_child)
            while self._own.keeps and child.exit_code is None:
                with trio.move_on_after(TICK_SECONDS):
                    await child.wait()
            nursery.cancel_scope.cancel()
        return await child.wait()

    async def _confirm_history(self) -> None:
        """Keep asking the leader what is committed, which a frozen or isolated member may not know."""
        while True:
            asked_at = time.time()
            if await self._cluster.has_whole_log():
                self._history_at = asked_at
            await sleep_aligned(TICK_SECONDS)

    async def _send_orders(self, stream: trio.abc.SendStream) -> None:
        assert self._server is not None
        _, lifecycle = self._server
        comparisons = RequestedComparisons(lifecycle.concerns)
        with suppress(trio.BrokenResourceError):
            await send_line(stream, self._options())
            while True:
                can_compare = lifecycle.serving and not self._is_alone
                compared_for = await comparisons.follow(self._requests, can_compare=can_compare)
                await send_line(stream, self._orders(compared_for))
                await sleep_aligned(TICK_SECONDS)

    async def _read_reports(self, stream: trio.abc.ReceiveStream) -> None:
        async with aclosing(lines_of(stream)) as lines:
            async for line in lines:
                self._take_report(decoded(line, UploaderReport))

    def _history(self) -> tuple[TermMark, ...]:
        history = self._node.history()
        # The terms before a takeover are also the old cluster's, which may still write to its directory.
        after = history.takeover_term
        starts = [start for start in history.starts_until(self._node.commit_index) if start.term > after]
        return tuple(TermMark(start.term, start.token.hex()) for start in starts if start.token)

    def _options(self) -> UploaderOptions:
        backup = self._config.backup
        return UploaderOptions(
            name=self._node.name,
            secret=self._secret,
            previous_secret=previous_secret(self._config, self._secret),
            certificates=certificate_files(self._config),
            target=self._own.target,
            rclone_config=backup.rclone_config,
            spool=self._config.data_dir / SPOOL,
        )

    def _clocks_ahead(self, peers: Sequence[Peer]) -> dict[str, float]:
        """Return the seconds by which each peer's clock is ahead of this machine's, by id."""
        ages = {str(id_): trio.current_time() - each.received_at for id_, each in self._node.notices.items()}
        hosts = {peer.id: peer.notice.host for peer in peers if peer.notice.host.clock}
        ahead = {id_: host.clock_offset(time.time() - ages[id_]) for id_, host in hosts.items()}
        return {id_: seconds if abs(seconds) > CLOCK_SECONDS else 0.0 for id_, seconds in ahead.items()}

    @property
    def _is_alone(self) -> bool:
        return len(self._cluster.names_with_data()) == 1

    def _may_back_up(self) -> bool:
        assert self._server is not None
        _, lifecycle = self._server
        is_current = trio.current_time() < self._appointed_at + LEADERLESS_SECONDS
        is_sure = lifecycle.serving and not lifecycle.is_in_doubt()
        return is_current and is_sure and may_back_up(self._cluster.own, self._cluster.peers())

    def _orders(self, compared_for: tuple[str, ...]) -> Orders:
        assert self._server is not None
        database, lifecycle = self._server
        own, peers, backup = self._cluster.own, self._cluster.peers(), self._config.backup
        source = None
        if self._may_back_up():
            source = Source(
                socket_path=database.socket_path,
                user=database.account.user,
                password=database.account.password,
                data_directory=str(database.data_directory),
                program=str(database.server.program),
            )
        ahead = self._clocks_ahead(peers)
        if (leader := self._node.leader) is not None:
            self._leader_ahead = 0.0 if self._node.is_leader else ahead.get(leader.id, self._leader_ahead)
        return Orders(
            at=time.time(),
            schedule=Schedule(
                every=backup.every_hours * 3600,
                offset=backup.seconds_after_midnight,
                keep=backup.keep_days * DAY_SECONDS,
                archive_every=backup.archive_every_seconds,
                weeks=backup.keep_weeks,
                months=backup.keep_months,
            ),
            history=self._history(),
            history_at=self._history_at,
            members=tuple(sorted(member.name for member in self._node.membership.members)),
            addresses=tuple(
                one.address for one in (own, *peers) if one.notice.state is not DatabaseState.NONE
            ),
            applied_sequence=lifecycle.applied_sequence,
            committed_sequence=lifecycle.committed_sequence,
            lineage=own.notice.lineage or 0,
            source=source,
            newest_lineage=newest_lineage([own, *peers]),
            wrong=lifecycle.findings.current.wrong,
            compared_for=compared_for,
            is_alone=self._is_alone,
            leader_ahead=self._leader_ahead,
            others_ahead=min(ahead.values(), default=None),
            store_format=min(
                (peer.notice.backups.store_format for peer in peers if peer.notice.backups.target),
                default=VERSION,
            ),
            wishes=self.wished.waiting,
        )
