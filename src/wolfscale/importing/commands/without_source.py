"""If the source is lost, the cluster may have the only copy, so its databases can be opened as they are."""

import time
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from wolfscale.cluster.client.target import on_leader
from wolfscale.importing.commands.account_history import name_restrictions
from wolfscale.importing.commands.cluster import Cluster, same
from wolfscale.importing.commands.finish import finishable
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import Applied, Phase, Plan, State, Trouble, deleting, storing
from wolfscale.importing.sequences import sequence_notes


async def possible_losses(cluster: Cluster, state: State, duration: Callable[[float], str]) -> list[str]:
    """Return lines that say what the cluster may lack, with `duration` for the words of some seconds."""
    plan, applied, comparison, lines = state.plan, state.applied, state.comparison, []

    def ago(then: float) -> str:
        return f"{duration(max(0.0, time.time() - then))} ago"

    with suppress(SourceUnavailable, ImportFailed):
        async with await unsealed(plan.sealed, cluster.secret).connect():
            lines.append("source: it still responds, so its applications may still write there")
    if applied is None:
        lines.append("rows: an earlier `finish` has caught up; whatever the source got since is missing")
    else:
        current = ago(applied.current_at)
        lines.append(f"rows: anything after {applied.position} is missing; the cluster was current {current}")
        if applied.attempt is not None:
            lines.append("DDL: the statement after that position was begun, and may have run")
        if state.trouble is not None and state.trouble.has_stopped:
            lines.append(f"stopped: {state.trouble.reason}")
        lines += [
            f"{table}: it is empty, or after a failed `finish` may lack rows and INSERT triggers"
            for table in plan.at_finish
        ]
        lines.append("accounts: changes since the copy may be missing, such as a new password or a REVOKE")
    if comparison is not None and comparison.differing:
        lines += [f"comparison: differs: {each}" for each in comparison.differing]
    elif comparison is not None and comparison.ended_at is not None:
        lines.append(f"comparison: found equal {ago(comparison.ended_at)}")
    else:
        lines.append(f"comparison: only {int(100 * comparison.share) if comparison else 0}% is compared")
    read = ago(state.events.at) if state.events else "at the copy"
    lines.append(f"events: they are defined as they were {read}, and this command enables none")
    if plan.phase.is_closed:
        lines.append("AUTO_INCREMENT: values that the source issued for no row here may be issued again")
        lines += await on_leader(cluster.owner, lambda session: sequence_notes(session, plan.databases))
        lines.append("way back: there will be none, and the import cannot continue if the source returns")
    return lines


async def finish_without_source(cluster: Cluster, plan: Plan, say: Callable[[str], None]) -> None:
    """Stop following and open the databases in one commit, so that no `finish` can go on from there.

    Raises:
        ImportFailed: the import has been cancelled.
    """

    def end(state: State | None) -> list[str]:
        stored = finishable(same(state, plan)).plan
        return [deleting(Applied, Trouble), storing(replace(stored, phase=Phase.FINISHED, sealed=b""))]

    if plan.sealed:
        await name_restrictions(cluster, plan, say)
        await cluster.change(end)
    await cluster.wait_closed(())
    await cluster.drop_account()
