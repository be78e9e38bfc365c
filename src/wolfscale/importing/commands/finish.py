"""An import is finished while the source's writers are stopped, so no step here depends on the data's size.

Each step is recorded, and the command can be run again after any interruption.
"""

from collections.abc import Callable

import trio
from msgspec.structs import replace

from wolfscale.importing.commands.account_history import name_restrictions
from wolfscale.importing.commands.cluster import Cluster, following, same
from wolfscale.importing.commands.start import refresh_accounts, same
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.events import copy_events
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import Applied, Phase, Plan, State, Trouble, deleting, read_state, storing
from wolfscale.importing.sequences import advance_sequences
from wolfscale.importing.source import end_of_binlog
from wolfscale.importing.target import on_leader
from wolfscale.mysql.client import Connection

QUIET_SECONDS = 2.0
"""The source must have changed nothing in the databases for this long."""
QUIET_ROUNDS = 2
POLL_SECONDS = 0.05


async def finish(cluster: Cluster, *, ignore_comparison: bool, say: Callable[[str], None]) -> Plan:
    """Catch up with the source, open the databases to clients, and return the finished plan.

    Raises:
        ImportFailed: the import is not ready, or the source still has writers; nothing has changed.
        SourceUnavailable: the source cannot be reached.
    """
    state = await cluster.state()
    if state is None or state.plan.phase is Phase.COPYING:
        state = following(state)
    plan = state.plan
    if plan.phase is Phase.FOLLOWING and not ignore_comparison:
        _check_compared(state)
    if plan.sealed:
        async with await unsealed(plan.sealed, cluster.secret).connect() as source:
            if plan.phase is Phase.FOLLOWING:
                plan = await _leave_source(cluster, plan, source)
                say("caught up with the source")
            if plan.phase is Phase.OPENING:
                plan = await _open(cluster, plan, source)
            await cluster.wait_closed(())
            say(f"clients can write to {', '.join(plan.databases)}")
            await copy_events(source, cluster.target, plan.databases, enable=True)
        await name_restrictions(cluster, plan, say)
        plan = replace(plan, sealed=b"")
        await cluster.change(lambda now: [storing(replace(same(now, plan).plan, sealed=b""))])
    await cluster.drop_account()
    return plan


def _check_compared(state: State) -> None:
    _check_not_stopped(state)
    comparison = state.comparison
    if comparison is not None and comparison.differing:
        raise ImportFailed(
            f"the cluster differs from the source: {'; '.join(comparison.differing)}. Cancel the import and "
            "start again, or add --ignore-comparison if you intend that"
        )
    if comparison is None or comparison.ended_at is None:
        raise ImportFailed(
            "the rows are not compared with the source's yet: let the writers run until "
            "`wolfscale import status` says that the import is ready"
        )


def _check_not_stopped(state: State) -> None:
    if state.trouble is not None and state.trouble.has_stopped:
        raise ImportFailed(f"the import has stopped: {state.trouble.reason}; see `wolfscale import status`")


async def _leave_source(cluster: Cluster, plan: Plan, source: Connection) -> Plan:
    """Stop following once the source has been quiet, and all of its changes are applied."""
    changes = await _catch_up(cluster, plan, source)
    for _ in range(QUIET_ROUNDS):
        quiet_until = trio.current_time() + QUIET_SECONDS
        # What this can still refuse, it refuses while the source is followed.
        plan = await refresh_accounts(cluster, plan, source)
        await copy_events(source, cluster.target, plan.databases, enable=False)
        await trio.sleep_until(quiet_until)
        before, changes = changes, await _catch_up(cluster, plan, source)
        if changes == before:
            break
    opening = replace(plan, phase=Phase.OPENING)

    def leave(state: State | None) -> list[str]:
        if (applied := same(state, plan).applied) is None:
            return []
        if applied.changes != before or applied.attempt is not None:
            raise ImportFailed(
                f"the source still gets writes to {', '.join(plan.databases)}: stop its applications and "
                "its scheduled events, and run the command again"
            )
        return [deleting(Applied, Trouble), storing(opening)]

    await cluster.change(leave)
    return opening


async def _catch_up(cluster: Cluster, plan: Plan, source: Connection) -> int:
    """Wait until all that the source has logged is applied, and return the number of changes."""
    end = await end_of_binlog(source)

    async def wait(session: Connection) -> int:
        while True:
            state = following(same(await read_state(session), plan))
            _check_not_stopped(state)
            if state.applied is not None and state.applied.position >= end:
                return state.applied.changes
            await trio.sleep(POLL_SECONDS)

    return await on_leader(cluster.target, wait)


async def _open(cluster: Cluster, plan: Plan, source: Connection) -> Plan:
    await advance_sequences(source, cluster.target, plan.databases)

    async def store(session: Connection) -> Plan:
        stored = same(await read_state(session), plan).plan
        if stored.phase is Phase.OPENING:
            # This commit follows that position in the binary log, so it proves the position committed.
            way_back = await session.value("SELECT @@gtid_binlog_pos") or ""
            await session.query(storing(stored := replace(stored, phase=Phase.FINISHED, way_back=way_back)))
        return stored

    return await on_leader(cluster.target, store)
