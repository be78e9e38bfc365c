"""The leader's verifier runs the comparisons that users ask for, and a slow one of everything in between.

What they have found goes to the peers in the leader's notice. Each member keeps it in a file, so the next
leader goes on with the same table.
"""

import math
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.host.durability import replace_file
from wolfscale.mysql.changed_tables import TableName
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.comparison.comparison import Bookmarks, Comparison, Member, MemberLost
from wolfscale.replication.comparison.reader import LocalReader, ReaderLost
from wolfscale.replication.comparison.remote import RemoteReader
from wolfscale.replication.comparison.report import Report
from wolfscale.replication.errors import ReplicationError
from wolfscale.replication.feed.feed import Feed
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.members.cluster import Cluster, Peer
from wolfscale.replication.members.notice import Differing, Verification
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.replication.verify")

VERIFICATION_FILE = "verification"
QUIET_SECONDS = 300.0
"""The background comparison waits until all members have served for this long, or for its interval."""
ABANDONED_SECONDS = 15.0
"""A comparison ends when nobody has asked for its report for this long."""
MAX_DIFFERING = 20
"""A notice names no more objects that differ than this."""
_POLL_SECONDS = 1.0
_SAVE_SECONDS = 5.0


class VerifyRefused(ReplicationError):
    """A comparison cannot begin, or is not known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Background:
    """These settings control the background comparison.

    Attributes:
        share: the share of the time in which it may read the servers; 0 switches it off.
        interval_seconds: the pause between two passes over all data.
    """

    share: float = 0.0
    interval_seconds: float = 0.0


@dataclass(slots=True, kw_only=True)
class _Job:
    report: Report
    only: TableName | None
    share: float
    asked_at: float


class Verifier:
    """Each member with a MariaDB has a verifier, which compares while that server is the primary.

    Args:
        cluster: the node and its peers.
        database: the node's server.
        feed: the node's binlog server.
        is_primary: returns whether the server takes writes.
        directory: the directory in which `verification` is kept.
        background: the settings of the background comparison.

    Attributes:
        verification: the newest findings that this member knows of.
    """

    def __init__(
        self,
        cluster: Cluster,
        database: Database,
        feed: Feed,
        *,
        is_primary: Callable[[], bool],
        directory: Path,
        background: Background,
    ) -> None:
        self._cluster = cluster
        self._database = database
        self._feed = feed
        self._is_primary = is_primary
        self._members = cluster.names_with_data
        self._path = path = directory / VERIFICATION_FILE
        self._background = background
        self._job: _Job | None = None
        self._bookmarks: Bookmarks = {}
        self._changes = Changes()
        try:
            self.verification = msgspec.json.decode(path.read_bytes(), type=Verification)
        except (OSError, msgspec.MsgspecError):  # the peers have it too, and the next pass finds it again
            self.verification = Verification()

    def start(self, only: TableName | None, share: float) -> Report:
        """Begin to compare everything, a schema or a table, and return the report so far.

        Raises:
            VerifyRefused: this member is not the primary, or another comparison is under way.
        """
        if not self._is_primary():
            raise VerifyRefused("the leader takes no writes yet: try again")
        if self._job is not None and self._job.report.running:
            raise VerifyRefused(
                f"another comparison is under way: wait for its end, or {ABANDONED_SECONDS:g} s if it was "
                "interrupted"
            )
        report = Report(id=secrets.token_hex(8))
        self._job = _Job(report=report, only=only, share=share, asked_at=trio.current_time())
        self._changes.notify()
        return report

    def report(self, job: str) -> Report:
        """Return the report of the newest comparison that was asked for.

        Raises:
            VerifyRefused: that comparison has another id.
        """
        if self._job is None or self._job.report.id != job:
            raise VerifyRefused(
                "the leader does not know this comparison, perhaps it has changed: begin again"
            )
        self._job.asked_at = trio.current_time()
        return self._job.report

    async def run(self) -> None:
        """Run comparisons and keep their findings, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_findings)
            if self._background.share:
                nursery.start_soon(self._compare_in_background)
            while True:
                await self._changes.wait_until(lambda: self._job is not None and self._job.report.running)
                assert self._job is not None
                await self._run_job(self._job)

    async def _run_job(self, job: _Job) -> None:
        report, began = job.report, time.time()

        def is_wanted() -> bool:
            return trio.current_time() < job.asked_at + ABANDONED_SECONDS

        async def compare_all(comparison: Comparison) -> None:
            names = await comparison.objects(job.only)
            if not names:
                self._note(
                    differing=tuple(each for each in self.verification.differing if each.name != job.only)
                )
                raise VerifyRefused(f"no member has a database or table {job.only}")
            for name in names:
                await self._compare_with_the_rest(comparison, report, name, job.only)

        await self._with_comparison(report, job.share, is_wanted, compare_all)
        report.running, report.current = False, ""
        if job.only is None and not (report.error or report.differences or report.left_out):
            self._note(equal_at=began, ended_at=time.time(), began_at=0.0, done=None, differing=())

    async def _compare_with_the_rest(
        self, comparison: Comparison, report: Report, name: TableName, only: TableName | None
    ) -> None:
        """Compare an object, and go on without a follower that drops out."""
        programs_of = only.schema if only is not None and only.schema != name.schema else ""
        while True:
            try:
                await self._compare(comparison, report, name, programs_of=programs_of)
                return
            except MemberLost as error:
                rest = [member for member in comparison.members if member.name != error.member]
                if len(rest) < 2 or error.member == self._cluster.name:
                    raise
                comparison.members = rest
                report.leave_out(str(error))

    async def _compare(
        self, comparison: Comparison, report: Report, name: TableName, *, programs_of: str = ""
    ) -> None:
        """Compare an object, and raise or clear its alert."""
        omitted = len(report.left_out)
        await comparison.compare(name, programs_of=programs_of)
        found = [each for each in report.differences if (each.database, each.table) == name]
        others = tuple(each for each in self.verification.differing if each.name != name)
        if found:
            members = tuple(sorted({member for each in found for member in _odd_ones(each.groups)}))
            log.error("the members' data differs", table=str(name), members=", ".join(members))
            self._note(
                differing=(*others, Differing(name=name, members=members))[:MAX_DIFFERING], flawed=True
            )
        elif others != self.verification.differing:
            all_there = len(comparison.members) == len(self._members())
            if all_there and len(report.left_out) == omitted and not programs_of:
                self._note(differing=others)

    async def _with_comparison(
        self,
        report: Report,
        share: float,
        is_wanted: Callable[[], bool],
        work: Callable[[Comparison], Awaitable[None]],
    ) -> None:
        """Do some work with all members that can be read, and note in the report why it ended early."""

        async def end_when_unwanted(scope: trio.CancelScope) -> None:
            while self._is_primary() and is_wanted():
                await trio.sleep(_POLL_SECONDS / 4)
            report.error = "the leader changed, or nobody asked for the report any more"
            scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(end_when_unwanted, nursery.cancel_scope)
            try:
                async with AsyncExitStack() as stack:
                    members = await self._open_members(stack, report)
                    user = self._database.account.user
                    await work(Comparison(members, self._cluster.log, report, node_user=user, share=share))
            except InvariantError:
                raise
            except (WolfScaleError, OSError) as error:
                report.error = str(error)
            nursery.cancel_scope.cancel()

    async def _open_members(self, stack: AsyncExitStack, report: Report) -> list[Member]:
        cluster, database = self._cluster, self._database
        own = await stack.enter_async_context(
            LocalReader.open(database, cluster.log, self._feed, yields=True)
        )
        members = [Member(name=cluster.name, version=database.version, reader=own)]
        peers = {peer.name: peer for peer in cluster.peers()}
        for name in sorted(set(self._members()) - {cluster.name}):
            try:
                if obstacle := _obstacle(peers.get(name)):
                    raise ReaderLost(obstacle)
                reader = await stack.enter_async_context(RemoteReader.open(cluster, peers[name], yields=True))
                members.append(Member(name=name, version=peers[name].notice.server_version, reader=reader))
            except ReaderLost as error:
                report.leave_out(f"{name}: {error}")
        report.members, report.total_members = sorted(member.name for member in members), len(self._members())
        if len(members) < 2:
            raise VerifyRefused(f"there is no other member to compare {cluster.name} with")
        return members

    def _all_serve(self) -> bool:
        peers = {peer.name: peer for peer in self._cluster.peers()}
        others = set(self._members()) - {self._cluster.name}
        return self._is_primary() and bool(others) and not any(_obstacle(peers.get(name)) for name in others)

    async def _compare_in_background(self) -> None:
        quiet = min(QUIET_SECONDS, self._background.interval_seconds)
        while True:
            while not self._all_serve():
                await sleep_aligned(_POLL_SECONDS)
            # A member that was away may have been repaired or cloned meanwhile.
            if self.verification.differing:
                await self._in_background(self._check_again)
            due = time.time() + quiet
            while self._all_serve():
                state = self.verification
                if time.time() >= max(
                    due, 0 if state.began_at else state.ended_at + self._background.interval_seconds
                ):
                    await self._in_background(self._go_on)
                    due = time.time() + quiet
                await sleep_aligned(_POLL_SECONDS)

    async def _in_background(self, work: Callable[[Report, Comparison], Awaitable[None]]) -> None:
        report = Report()
        await self._with_comparison(report, self._background.share, self._all_serve, partial(work, report))
        if report.error:
            log.info("the background comparison pauses", reason=report.error)

    async def _check_again(self, report: Report, comparison: Comparison) -> None:
        for differing in self.verification.differing:
            await self._compare(comparison, report, differing.name)

    async def _go_on(self, report: Report, comparison: Comparison) -> None:
        """Begin a pass over all data, or go on after the last object that one has compared."""
        if report.left_out:
            raise VerifyRefused(report.left_out[0])
        if not self.verification.began_at:
            self._note(began_at=time.time(), done=None, flawed=False)
            self._bookmarks.clear()
        comparison.bookmarks = self._bookmarks
        names = await comparison.objects(None)
        for name in names:
            state = self.verification
            if not state.began_at:
                return  # a user's comparison has covered everything meanwhile
            if state.done is None or name > state.done:
                await self._compare(comparison, report, name)
                self._note(done=name, flawed=self.verification.flawed or bool(report.left_out))
        state = self.verification
        if report.left_out:
            log.warning("the background comparison left something out", what="; ".join(report.left_out[:5]))
        self._note(
            equal_at=state.equal_at if state.flawed or not state.began_at else state.began_at,
            ended_at=time.time(),
            began_at=0.0,
            done=None,
            differing=tuple(each for each in state.differing if each.name in set(names)),
        )

    def _note(self, **changes: object) -> None:
        version = max(self.verification.version[0], self._cluster.term), self.verification.version[1] + 1
        self.verification = replace(self.verification, version=version, **changes)

    async def _keep_findings(self) -> None:
        saved, saved_at = self.verification, -math.inf
        while True:
            await sleep_aligned(_POLL_SECONDS)
            known = [peer.notice.verification for peer in self._cluster.peers() if peer.notice.verification]
            self.verification = max([self.verification, *known], key=lambda each: each.version)
            if self.verification != saved and trio.current_time() > saved_at + _SAVE_SECONDS:
                saved, saved_at = self.verification, trio.current_time()
                with suppress(OSError):  # a full disk has an alert of its own
                    await trio.to_thread.run_sync(
                        partial(replace_file, mode=0o600), self._path, msgspec.json.encode(saved)
                    )


def _obstacle(peer: Peer | None) -> str:
    """Return why a follower cannot be compared, or an empty string if it can."""
    if peer is None:
        return "it is not heard from"
    if peer.notice.verification is None:
        return "it runs an older WolfScale"
    state = peer.notice.state
    return "" if state is DatabaseState.REPLICA else f"its MariaDB is {state.value}"


def _odd_ones(groups: Sequence[Sequence[str]]) -> list[str]:
    """Return the members outside the majority, or all of them if there is none."""
    everybody = [member for group in groups for member in group]
    return everybody[len(groups[0]) :] if 2 * len(groups[0]) > len(everybody) else everybody
