"""These pure functions say what the cluster knows against a member's data.

The knowledge has two parts, and both are on disk. Each member reports its own concerns, and the leader's
comparisons give verdicts, which all members pass on.
"""

import sys
from collections.abc import Collection, Iterable

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.members.notice import Cause, Concern, Soundness, Verification

DEFINITIONS = TableName("", "")
"""A concern has this name if any definition, stored program or account may differ."""

SELF_EVIDENT = frozenset({Cause.FAULT, Cause.CORRUPTION, Cause.UNSAFE_DDL})
"""These causes show without a comparison that the member is the wrong one."""
INCOMPLETE = SELF_EVIDENT | {Cause.OMISSION}
"""A table with one of these causes may lack an acknowledged change."""
UNEXPLAINED = frozenset({Cause.CONFLICT, Cause.OMISSION})
"""These causes show that two servers differ, but not which is right."""


def covers(concern: Concern, name: TableName) -> bool:
    """Return whether a concern may apply to an object."""
    return concern.table in (name, DEFINITIONS, None)


def causes_of(concerns: Iterable[Concern], name: TableName) -> set[str]:
    """Return the causes of the concerns that may apply to an object."""
    return {concern.cause for concern in concerns if covers(concern, name)}


def before_unsafe_ddl(concerns: Iterable[Concern]) -> int:
    """Return the last GTID sequence number before any unsafe DDL whose table a member has yet to fetch."""
    return min(
        (each.sequence - 1 for each in concerns if each.cause == Cause.UNSAFE_DDL), default=sys.maxsize
    )


def soundness(member: str, concerns: Iterable[Concern], known: Verification) -> Soundness:
    """Grade a member's data by the worst that is known of any table."""
    causes = {concern.cause for concern in concerns}
    against = [verdict for verdict in known.differing if member in verdict.members]
    if causes & INCOMPLETE or any(verdict.sound or verdict.contradicted == member for verdict in against):
        return Soundness.DAMAGED
    return Soundness.DISPUTED if against or Cause.CONFLICT in causes else Soundness.SOUND


def may_be_source(name: TableName, member: str, concerns: Iterable[Concern], known: Verification) -> bool:
    """Return whether an automatic repair may take an object from a member."""
    causes, verdict = causes_of(concerns, name), known.verdict_on(name)
    if causes & INCOMPLETE:
        return False
    return member in verdict.sound if verdict else Cause.CONFLICT not in causes


def may_be_right(name: TableName, member: str, concerns: Iterable[Concern], known: Verification) -> bool:
    """Return whether a member's object differs from another's, and nothing shows yet which is wrong."""
    if (verdict := known.verdict_on(name)) is not None:
        return member in verdict.members and not verdict.sound
    causes = causes_of(concerns, name)
    return bool(causes & UNEXPLAINED) and not causes & SELF_EVIDENT


def undecided(member: str, concerns: Collection[Concern], known: Verification) -> list[TableName]:
    """Return the named objects of which a member may have the only right copy."""
    names = {verdict.name for verdict in known.differing}
    names.update(concern.table for concern in concerns if concern.table and concern.table != DEFINITIONS)
    return sorted(name for name in names if may_be_right(name, member, concerns, known))
