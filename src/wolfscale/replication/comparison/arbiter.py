"""The leader compares at once the objects about which a member has a concern.

It compares them again, like those that differ, whenever there is news: a member has returned, has been
repaired or has a further concern.
"""

import math
from collections.abc import Hashable
from dataclasses import dataclass, field
from functools import partial

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.definitions import STATEMENT_TABLES
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.comparison.judge import Judge
from wolfscale.replication.comparison.panel import Panel, Panels
from wolfscale.replication.comparison.report import Report
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.members.notice import Cause

SHARE = 0.5
"""The servers are read for this share of the time while there is news."""
IDLE_SHARE, IDLE_SECONDS = 0.02, 5.0
"""Without news an object is compared again for this share of the time, and after this pause at the least."""
_POLL_SECONDS = 1.0

_Subject = TableName | None


@dataclass(slots=True)
class _Case:
    """A case has the facts under which its subject was last compared, and the time of the next comparison."""

    facts: set[Hashable] = field(default_factory=set)
    due: float = -math.inf


class Arbiter:
    """Each member with a MariaDB has an arbiter, which works while that server is the primary."""

    def __init__(self, cluster: Cluster, findings: Findings, panels: Panels) -> None:
        self._cluster = cluster
        self._findings = findings
        self._panels = panels
        self._cases: dict[_Subject, _Case] = {}

    async def watch_conflicts(self) -> None:
        """Note at once if the leader's writes fit no majority, since each further one may overwrite a row."""
        weighed: set[tuple[TableName, str]] = set()
        while True:
            await sleep_aligned(_POLL_SECONDS)
            concerns = self._findings.concerns() if self._panels.is_primary() else {}
            conflicts = {
                (each.table, member)
                for member, own in concerns.items()
                for each in own
                if each.table and each.cause == Cause.CONFLICT
            }
            for name in {name for name, _ in conflicts - weighed}:
                await Judge(self._cluster, self._findings).weigh_conflicts(name)
            weighed = conflicts

    async def examine_due(self) -> None:
        """Compare what is due, until cancelled."""
        while True:
            await sleep_aligned(_POLL_SECONDS)
            if not self._panels.is_primary():
                self._cases.clear()
            elif len(self._cluster.names_with_data()) == 1:
                self._close_all()
            else:
                for name in await self._findings.follow_ddl():
                    self._cases.pop(name, None)
                for subject in self._due():
                    await self._examine(subject)

    def _close_all(self) -> None:
        """Forget all differences, since the only copy is right."""
        concerns = self._findings.concerns()[self._cluster.name]
        self._findings.note(differing=())
        self._findings.clear(each.id for each in concerns if each.cause != Cause.CORRUPTION)

    def _facts(self) -> dict[_Subject, set[Hashable]]:
        """Return each subject that is open, with the facts that a verdict on it depends on."""
        present, known = self._panels.comparable(), self._findings.current
        facts: dict[_Subject, set[Hashable]] = {verdict.name: {*present} for verdict in known.differing}
        known_to_differ = {
            (verdict.name, member) for verdict in known.differing for member in verdict.members
        }
        for member, concerns in self._findings.concerns().items():
            for each in concerns:
                is_copy = each.cause == Cause.COPY
                if not each.id or each.is_clone or (is_copy and member not in present):
                    continue
                if each.cause == Cause.UNSAFE_DDL and member != self._cluster.name:
                    continue  # that follower is fetching the table
                facts.setdefault(each.table, {*present}).add((member, each.cause))
                if is_copy or (each.table, member) not in known_to_differ:
                    facts[each.table].add(each.id)  # a repetition is news too
        return facts if len(present) > 1 else {}

    def _due(self) -> list[_Subject]:
        facts, now = self._facts(), trio.current_time()
        self._cases = {subject: self._cases.get(subject, _Case()) for subject in facts}
        for subject, case in self._cases.items():
            case.facts &= facts[subject]
        return [name for name, case in self._cases.items() if case.facts != facts[name] or now >= case.due]

    async def _examine(self, subject: _Subject) -> None:
        if (facts := self._facts().get(subject)) is None:
            return
        report, began = Report(), trio.current_time()
        await self._panels.run(report, SHARE, lambda: True, partial(self._compare, subject))
        now = trio.current_time()
        parts = tuple(f"{each}: " for each in (subject, *self._panels.comparable()))
        is_cut_short = report.error or any(line.startswith(parts) for line in report.left_out)
        pause = 0.0 if is_cut_short else (now - began) * SHARE / IDLE_SHARE
        self._cases[subject] = _Case(facts, now + max(IDLE_SECONDS, pause))

    async def _compare(self, subject: _Subject, panel: Panel) -> None:
        if subject is not None and subject != DEFINITIONS:
            await panel.compare(subject)
            return
        if not panel.comparison.has_one_version:
            return  # the concern waits for the end of the upgrade
        is_whole = True
        for name in await panel.comparison.objects(None):
            if subject is None or name in STATEMENT_TABLES or not await panel.is_defined_alike(name):
                is_whole &= await panel.compare(name)
        has_majority = 2 * len(panel.members) > len(self._cluster.names_with_data())
        is_complete = any(
            not any(each.table == subject and each.cause == Cause.OMISSION for each in concerns)
            for member, concerns in self._findings.concerns().items()
            if member in panel.members
        )
        is_unanimous = panel.members >= set(self._cluster.names_with_data())
        is_decided = all(each.sound for each in panel.report.differences)
        if is_whole and is_decided and (is_unanimous or (has_majority and is_complete)):
            panel.judge.clear(subject, panel.members)
