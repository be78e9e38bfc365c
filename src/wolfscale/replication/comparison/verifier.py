"""The leader's verifier runs the comparisons that users ask for, and a slow one of everything in between."""

import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.comparison import Bookmarks
from wolfscale.replication.comparison.panel import Panel, Panels, VerifyRefused
from wolfscale.replication.comparison.report import Report

log = logs.logger("wolfscale.replication.verify")

QUIET_SECONDS = 300.0
"""The background comparison waits until all members have served for this long, or for its interval."""
ABANDONED_SECONDS = 15.0
"""A comparison ends when nobody has asked for its report for this long."""
FOLLOW_UP_SECONDS = 5.0
"""A user may ask for a repair this long after the last report."""
_POLL_SECONDS = 1.0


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
        panels: opens the comparisons.
        background: returns the settings of the background comparison.
    """

    def __init__(self, panels: Panels, background: Callable[[], Background]) -> None:
        self._panels = panels
        self._findings = panels.findings
        self._background = background
        self._job: _Job | None = None
        self._bookmarks: Bookmarks = {}
        self._changes = Changes()

    @property
    def is_attended(self) -> bool:
        """Return whether a user follows a comparison, or may be about to act on its report."""
        return self._job is not None and trio.current_time() < self._job.asked_at + FOLLOW_UP_SECONDS

    def start(self, only: TableName | None, share: float) -> Report:
        """Begin to compare everything, a schema or a table, and return the report so far.

        Raises:
            VerifyRefused: this member is not the primary, or another comparison is under way.
        """
        if not self._panels.is_primary():
            raise VerifyRefused("the leader does not accept writes yet: try again")
        if self._job is not None and self._job.report.running:
            raise VerifyRefused(
                f"another comparison is under way: wait until it has ended, or {ABANDONED_SECONDS:g} s if "
                "it was interrupted"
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
                "the leader does not know this comparison, perhaps because the leader has changed: start it "
                "again"
            )
        self._job.asked_at = trio.current_time()
        return self._job.report

    async def run(self) -> None:
        """Run comparisons until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._compare_in_background)
            while True:
                await self._changes.wait_until(lambda: self._job is not None and self._job.report.running)
                assert self._job is not None
                await self._run_job(self._job)

    def abandon(self) -> None:
        """End a user's comparison with an error, after `run` has failed."""
        if self._job is not None and (report := self._job.report).running:
            report.running, report.current = False, ""
            report.error = "the comparison has failed unexpectedly: see the leader's log, and start it again"

    async def _run_job(self, job: _Job) -> None:
        report, only, began, clones = job.report, job.only, time.time(), self._clones()

        def is_wanted() -> bool:
            return trio.current_time() < job.asked_at + ABANDONED_SECONDS

        async def compare_all(panel: Panel) -> None:
            names = await panel.comparison.objects(only)
            for name in names:
                await panel.compare(
                    name, programs_of=only.schema if only and only.schema != name.schema else ""
                )
            for verdict in self._findings.current.differing:
                dropped = verdict.name
                if dropped not in names and only in (None, dropped, TableName(dropped.schema, "")):
                    await panel.judge.decide(dropped, (), panel.members, is_whole=True)
            if not names:
                raise VerifyRefused(f"no member has a database or table {only}")

        await self._panels.run(report, job.share, is_wanted, compare_all)
        report.running, report.current = False, ""
        if only is None and not (report.error or report.differences or report.left_out):
            self._findings.note(equal_at=began, ended_at=time.time(), began_at=0.0, done=None)
            self._findings.clear(clones)

    def _clones(self) -> tuple[int, ...]:
        """Return the ids of the concerns about clones, which end with a pass that finds all data equal."""
        concerns = self._findings.concerns().values()
        return tuple(each.id for own in concerns for each in own if each.is_clone and each.id)

    def _all_serve(self) -> bool:
        members = set(self._panels.cluster.names_with_data())
        return self._panels.is_primary() and len(members) > 1 and members <= self._panels.comparable()

    def _is_pass_due(self) -> bool:
        state = self._findings.current
        is_old = time.time() >= state.ended_at + self._background().interval_seconds
        return is_old or bool(state.began_at) or not set(self._clones()) <= set(state.clones)

    async def _compare_in_background(self) -> None:
        quiet_since = time.time()
        while True:
            await sleep_aligned(_POLL_SECONDS)
            background = self._background()
            due = quiet_since + min(QUIET_SECONDS, background.interval_seconds)
            if not (background.share and self._all_serve()):
                quiet_since = time.time()
            elif time.time() >= due and self._is_pass_due():
                report, is_wanted = Report(), partial(self._may_go_on, background.share)
                await self._panels.run(report, background.share, is_wanted, self._go_on)
                if report.error:
                    log.info("the background comparison pauses", reason=report.error)
                quiet_since = time.time()

    def _may_go_on(self, share: float) -> bool:
        """Return whether a pass may continue at a share; one that pauses resumes at the current share."""
        return self._background().share == share and self._all_serve()

    async def _go_on(self, panel: Panel) -> None:
        """Begin a pass over all data, or go on after the last object that one has compared."""
        findings, report = self._findings, panel.report
        if report.left_out:
            raise VerifyRefused(report.left_out[0])
        if not findings.current.began_at:
            findings.note(began_at=time.time(), done=None, flawed=False, clones=self._clones())
            self._bookmarks.clear()
        panel.comparison.bookmarks = self._bookmarks
        for name in await panel.comparison.objects(None):
            state = findings.current
            if not state.began_at:
                return  # a user's comparison has covered everything meanwhile
            if state.done is None or name > state.done:
                # A clone has its donor's indexes, and counts as an independent copy after this pass.
                await panel.compare(name, with_all=True, turn=None if state.clones else state.passes)
                is_flawed = state.flawed or report.left_out or findings.current.differing
                findings.note(done=name, flawed=bool(is_flawed))
        state = findings.current
        if report.left_out:
            log.warning(
                "the background comparison could not compare some objects",
                what="; ".join(report.left_out[:5]),
            )
        if partial := report.partial_indexes:
            log.info("the background comparison read indexes only in part", what="; ".join(partial[:5]))
        if state.began_at and not state.flawed:
            findings.note(equal_at=state.began_at)
            findings.clear(state.clones)
        findings.note(ended_at=time.time(), began_at=0.0, done=None, passes=state.passes + 1)
