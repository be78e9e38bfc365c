"""This module turns the state of an import into the leader's notice, and that into the import's status."""

import msgspec
from msgspec.structs import replace

from wolfscale.api.findings.imports import SHOWN_TABLES
from wolfscale.api.models import ImportStatus
from wolfscale.importing.records import Comparison, Phase, State, Trouble
from wolfscale.mysql.redaction import shorten
from wolfscale.replication.members.notice import MemberNotice

MAX_DIFFERING = 10
MAX_CHARACTERS = 500


def import_status(state: State, now: float) -> ImportStatus:
    """Return what anybody may know of an import at a time, in seconds since 1970."""
    plan, applied, trouble, comparison = state.plan, state.applied, state.trouble, state.comparison
    copying = state.copying if plan.phase is Phase.COPYING else None
    is_following = plan.phase is Phase.FOLLOWING
    return ImportStatus(
        source=plan.address,
        databases=plan.databases,
        phase=plan.phase.value,
        copied_share=copying.share if copying else None,
        copy_seconds_left=copying.seconds_left if copying else None,
        copy_silent_seconds=_since(copying.at, now) if copying else None,
        lag_seconds=_since(applied.current_at, now) if applied and is_following else None,
        compared_share=(comparison.share if comparison.ended_at is None else 1.0) if comparison else None,
        compared_seconds_ago=_since(comparison.ended_at, now) if comparison and comparison.ended_at else None,
        differing=comparison.differing if comparison else (),
        problem=trouble.reason if trouble else "",
        stopped=trouble is not None and trouble.has_stopped,
        without_rows=tuple(map(str, plan.without_rows)),
        at_finish=tuple(map(str, plan.at_finish)),
    )


def for_notice(state: State) -> bytes:
    """Encode a state without its secrets and in a bounded size; the notice has the databases already."""
    trouble, comparison = state.trouble, state.comparison
    if trouble is not None:
        trouble = Trouble(reason=shorten(trouble.reason, MAX_CHARACTERS), has_stopped=trouble.has_stopped)
    if comparison is not None:
        differing = tuple(shorten(each, MAX_CHARACTERS) for each in comparison.differing[:MAX_DIFFERING])
        comparison = Comparison(share=comparison.share, differing=differing, ended_at=comparison.ended_at)
    plan = replace(state.plan, databases=(), sealed=b"", accounts=())
    kept = SHOWN_TABLES + 1  # The last one shows that there are more.
    plan = replace(plan, without_rows=plan.without_rows[:kept], at_finish=plan.at_finish[:kept])
    return msgspec.json.encode(
        State(plan=plan, copying=state.copying, applied=state.applied, trouble=trouble, comparison=comparison)
    )


def announced_import(leader: MemberNotice) -> ImportStatus | None:
    """Return the status of the import in the leader's notice, by the leader's clock; None without one."""
    try:
        state = msgspec.json.decode(leader.import_state, type=State)
    except msgspec.MsgspecError:
        return None
    return import_status(replace(state, plan=replace(state.plan, databases=leader.closed)), leader.host.clock)


def _since(then: float, now: float) -> float:
    return round(max(0.0, now - then), 3)
