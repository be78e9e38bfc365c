"""The leader turns each object's comparison into a verdict, and clears the concerns about it."""

import secrets
from collections.abc import Collection, Sequence, Set

from msgspec.structs import replace

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.comparison.report import Difference
from wolfscale.replication.comparison.verdict import Evidence, right_group
from wolfscale.replication.log.table_history import is_created_after
from wolfscale.replication.members.cluster import Cluster, last_resorts_of
from wolfscale.replication.members.damage import UNEXPLAINED, causes_of, covers
from wolfscale.replication.members.notice import Cause, Concern, Differing

log = logs.logger("wolfscale.replication.verify")

_CALL_FOR_REPAIR = UNEXPLAINED | {Cause.FAILED_STATEMENT}
"""A difference that only a comparison has found harms no commit, and waits for an operator."""


class Judge:
    """A judge accompanies one comparison, which cannot disprove what is reported after its start."""

    def __init__(self, cluster: Cluster, findings: Findings) -> None:
        self._cluster = cluster
        self._findings = findings
        self._concerns = findings.concerns()
        self._known = findings.current

    async def decide(
        self,
        name: TableName,
        found: Sequence[Difference],
        compared: Set[str],
        *,
        is_whole: bool,
        has_indexes: bool = True,
    ) -> None:
        """Record what the comparison of an object shows, and name the right members in each difference.

        Args:
            name: the object.
            found: its differences.
            compared: the members that were compared to the end.
            is_whole: whether all of the object was compared.
            has_indexes: whether all its indexes were read whole; nothing less ends a verdict on one.
        """
        findings = self._findings
        if findings.current.verdict_on(name):
            await findings.follow_ddl()  # the table may be equal only because it has another name now
        is_newer = findings.current.verdict_on(name) and not self._known.verdict_on(name)
        earlier = findings.current.verdict_on(name)
        unread = earlier.members if earlier and earlier.indexes and not has_indexes else ()
        if not found and (is_newer or unread or not is_whole):
            return
        evidence = await self._evidence(name, found, differs=bool(found))
        if not found and compared >= evidence.members:
            findings.set_verdict(name, None)
            self.clear(name, compared, confirms_copies=True)
            return
        sound = set(compared) if found else right_group([sorted(compared)], evidence)
        for each in found:
            each.sound = sorted(right_group(each.groups, evidence, votes=not each.shown_alike))
            sound.intersection_update(each.sound)
        sound.difference_update(unread)
        if found or sound:
            self._record(name, found, evidence, compared, sound, is_whole=is_whole)
        if is_whole:
            self.clear(name, sound)

    async def weigh_conflicts(self, name: TableName) -> None:
        """Record that the leader is contradicted, if its changes of a table have not fitted a majority."""
        evidence, leader = await self._evidence(name, (), differs=True), self._cluster.name
        others = evidence.having({Cause.CONFLICT})
        earlier = self._findings.current.verdict_on(name) or Differing(name=name, members=())
        if earlier.sound or leader in others or not others:
            return
        if right_group([sorted(others), [leader]], evidence) == others:
            log.error(
                "a majority could not apply the leader's changes to a table, "
                "so the leader's copy may be wrong: run `wolfscale verify`",
                table=str(name),
            )
            members = tuple(sorted({leader, *others, *earlier.members}))
            self._findings.set_verdict(name, replace(earlier, members=members, contradicted=leader))

    def clear(self, name: TableName | None, members: Set[str], *, confirms_copies: bool = False) -> None:
        """Clear these members' concerns about an object; only its own server can rule out corruption."""
        stay = {Cause.CORRUPTION} if confirms_copies else {Cause.CORRUPTION, Cause.COPY}
        if ids := [
            each.id
            for member in members
            for each in self._concerns.get(member, ())
            if each.table == name and each.cause not in stay
        ]:
            self._findings.clear(ids)

    def _record(
        self,
        name: TableName,
        found: Sequence[Difference],
        evidence: Evidence,
        compared: Set[str],
        sound: Set[str],
        *,
        is_whole: bool,
    ) -> None:
        earlier = self._findings.current.verdict_on(name) or Differing(name=name, members=())
        opposed = {m for each in found for group in each.groups for m in group if m not in (each.sound or ())}
        # A member that lags because of its conflicts is outvoted in its absence.
        complaining = {
            member
            for member, concerns in evidence.concerns.items()
            if any(each.table == name and each.cause in UNEXPLAINED for each in concerns)
        }
        wrong = (opposed | complaining | compared | set(earlier.members)) & evidence.members - sound
        is_urgent = is_whole and evidence.having(_CALL_FOR_REPAIR)
        still = earlier.indexes if wrong.intersection(earlier.members) else ()
        verdict = Differing(
            name=name,
            members=tuple(sorted(wrong)),
            sound=tuple(sorted(sound | (evidence.trusted - wrong))) if sound else (),
            contradicted="" if sound else earlier.contradicted,
            corrupt=tuple(sorted(evidence.corrupt)),
            repair=1 + secrets.randbits(31) if is_urgent else earlier.repair,
            indexes=tuple(sorted({each.index for each in found if each.index}.union(still))),
        )
        if wrong and (verdict.members, verdict.sound) != (earlier.members, earlier.sound):
            log.error(
                "the members' data differs",
                table=str(name),
                members=", ".join(verdict.members),
                right=", ".join(verdict.sound) or "unknown",
            )
        self._findings.set_verdict(name, verdict if wrong else None)

    async def _evidence(self, name: TableName, found: Sequence[Difference], *, differs: bool) -> Evidence:
        async def applies(concern: Concern) -> bool:
            if differs and concern.is_clone and concern.sequence:
                return not await is_created_after(self._cluster.log, name, concern.sequence)
            return covers(concern, name)

        concerns = {
            member: [each for each in own if await applies(each)]
            for member, own in (self._concerns | self._findings.concerns()).items()
        }
        earlier = self._findings.current.verdict_on(name)
        return Evidence(
            members=set(self._cluster.names_with_data()),
            concerns=concerns,
            corrupt={member for each in found for member in each.corrupt},
            trusted=set(earlier.sound if earlier else ()),
            awaits_operator=bool(last_resorts_of(self._cluster).unaccepted),
        )


def overrule(findings: Findings, source: str, names: Collection[TableName]) -> None:
    """Record an operator's decision that a member is right about these objects."""
    own = [each for each in findings.concerns().get(source, ()) if each.table in names]
    for name in names:
        if (verdict := findings.current.verdict_on(name)) is not None and source not in verdict.sound:
            # The leader that ran unsafe DDL may be away, and knows nothing against its own result.
            away = findings.members if Cause.UNSAFE_DDL in causes_of(own, name) else ()
            others = tuple(sorted({*verdict.members, *verdict.sound, *away} - {source}))
            findings.set_verdict(
                name, Differing(name=name, members=others, sound=(source,), indexes=verdict.indexes)
            )
    findings.clear(each.id for each in own if each.cause in UNEXPLAINED | {Cause.UNSAFE_DDL})
