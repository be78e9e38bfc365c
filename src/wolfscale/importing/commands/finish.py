"""An import is finished while the writers are stopped, so only `at_finish` depends on the data's size.

Each step is recorded, and the command can be run again after any interruption.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import trio
from msgspec.structs import replace

from wolfscale.cluster.client.target import on_leader
from wolfscale.errors import first_leaf
from wolfscale.importing.check.check import check_variables
from wolfscale.importing.commands.account_history import name_restrictions
from wolfscale.importing.commands.at_finish import copy_at_finish
from wolfscale.importing.commands.cluster import Cluster, following, same
from wolfscale.importing.commands.start import refresh_accounts
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.events import copy_events
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import Applied, Phase, Plan, State, Trouble, deleting, read_state, storing
from wolfscale.importing.sequences import advance_sequences
from wolfscale.importing.source import Source, end_of_binlog
from wolfscale.importing.upstream import own_lag
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ProtocolError, ServerError

QUIET_SECONDS = 2.0
"""The source must have changed nothing in the databases for this long."""
QUIET_ROUNDS = 2
POLL_SECONDS = 0.05
PING_SECONDS = 0.5
LOST_SECONDS = 10.0
"""The source counts as lost once it has not responded to this command, or to the leader, for this long."""
GRACE_SECONDS = 3.0
"""A step that has all it needs from a lost source has this long to complete its changes."""

IF_LOST = "if the source is lost for good, run `wolfscale import finish --without-source`"
IF_LAGGING = (
    "fix that, or wait; if the source has all that it will ever get, run `wolfscale import finish "
    "--ignore-source-lag`"
)


async def finish(
    cluster: Cluster, *, ignore_comparison: bool, say: Callable[[str], None], ignore_source_lag: bool = False
) -> Plan:
    """Catch up with the source, open the databases to clients, and return the finished plan.

    Raises:
        ImportFailed: the import is not ready, or the source still has writers; nothing has changed.
        SourceUnavailable: the source cannot be reached, or was lost meanwhile.
    """
    state = finishable(await cluster.state())
    plan = state.plan
    if plan.phase is Phase.FOLLOWING and not ignore_comparison:
        _check_compared(state)
    if plan.sealed:
        async with _watched(unsealed(plan.sealed, cluster.secret)) as source:
            if plan.phase is Phase.FOLLOWING:
                plan = await _leave_source(cluster, plan, source, say, ignore_lag=ignore_source_lag)
                say("caught up with the source")
            if plan.phase is Phase.OPENING:
                plan = await _open(cluster, plan, source, say)
            await cluster.wait_closed(())
            say(f"clients can write to {', '.join(plan.databases)}")
            await copy_events(source, cluster.target, plan.databases, enable=True, is_dump=plan.is_dump)
        await name_restrictions(cluster, plan, say)
        plan = replace(plan, sealed=b"")
        await cluster.change(lambda now: [storing(replace(same(now, plan).plan, sealed=b""))])
    await cluster.drop_account()
    return plan


def finishable(state: State | None) -> State:
    """Return the state of an import that has copied its data.

    Raises:
        ImportFailed: there is no such import.
    """
    return following(state) if state is None or state.plan.phase is Phase.COPYING else state


@asynccontextmanager
async def _watched(source: Source) -> AsyncIterator[Connection]:
    """Yield a session on the source, and end the block with `SourceUnavailable` if the source is lost."""

    async def watch() -> None:
        with suppress(trio.TooSlowError, ProtocolError, ServerError):
            while not session.closed:
                with trio.fail_after(LOST_SECONDS):
                    await probe.ping()
                await trio.sleep(PING_SECONDS)
        await trio.sleep(GRACE_SECONDS)
        raise ConnectionLost("it does not respond")

    try:
        async with (
            await source.connect() as session,
            await source.connect() as probe,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(watch)
            yield session
            nursery.cancel_scope.cancel()
    except (ExceptionGroup, SourceUnavailable) as raised:
        error = first_leaf(raised)
        # A lost session on the leader does not come this far, since `on_leader` opens another.
        if not isinstance(error, ConnectionLost | SourceUnavailable):
            raise error from error.__cause__
        what = f"the source {source} is gone: {error}" if isinstance(error, ConnectionLost) else error
        raise SourceUnavailable(f"{what}. Run the command again when it is back; {IF_LOST}") from error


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
            "the rows have not been compared with the source's yet: let the writers run until `wolfscale "
            "import status` says that the import is ready" + (f"; {IF_LOST}" if state.trouble else "")
        )


def _check_not_stopped(state: State) -> None:
    if state.trouble is not None and state.trouble.has_stopped:
        raise ImportFailed(
            f"the import has stopped: {state.trouble.reason}; see `wolfscale import status`; {IF_LOST}"
        )


async def _leave_source(
    cluster: Cluster, plan: Plan, source: Connection, say: Callable[[str], None], *, ignore_lag: bool
) -> Plan:
    """Stop following once the source has been quiet, and all of its changes are applied."""
    if not plan.is_dump:
        await check_variables(source, cluster.owner)
    notes = await _let_source_catch_up(cluster, plan, ignore_lag=ignore_lag)
    changes = await _catch_up(cluster, plan, source)
    for _ in range(QUIET_ROUNDS):
        quiet_until = trio.current_time() + QUIET_SECONDS
        # What this can still refuse, it refuses while the source is followed.
        plan = await refresh_accounts(cluster, plan, source)
        await copy_events(source, cluster.target, plan.databases, enable=False)
        await trio.sleep_until(quiet_until)
        notes = await _let_source_catch_up(cluster, plan, ignore_lag=ignore_lag)
        before, changes = changes, await _catch_up(cluster, plan, source)
        if changes == before and plan.unfollowed:
            plan = await copy_at_finish(cluster, plan, say)
            notes = await _let_source_catch_up(cluster, plan, ignore_lag=ignore_lag)
            changes = await _catch_up(cluster, plan, source)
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
    for note in notes:
        say(f"note: {note}")
    return opening


async def _let_source_catch_up(cluster: Cluster, plan: Plan, *, ignore_lag: bool) -> list[str]:
    """Wait briefly for a source that gets changes from other servers, and return what remains in doubt."""
    lag = await own_lag(unsealed(plan.sealed, cluster.secret))
    if lag.reasons and not ignore_lag:
        raise ImportFailed(f"{'; '.join(lag.reasons)}. So commits may be missing: {IF_LAGGING}")
    return lag.reasons + lag.notes


async def _catch_up(cluster: Cluster, plan: Plan, source: Connection) -> int:
    """Wait until all that the source has logged is applied, and return the number of changes."""
    end = await end_of_binlog(source)

    async def wait(session: Connection) -> int:
        followed_at = trio.current_time()
        while True:
            state = following(same(await read_state(session), plan))
            _check_not_stopped(state)
            if state.applied is not None and state.applied.position >= end:
                return state.applied.changes
            if state.trouble is None:
                followed_at = trio.current_time()
            elif trio.current_time() > followed_at + LOST_SECONDS:
                raise SourceUnavailable(f"the leader cannot follow the source: {state.trouble.reason}")
            await trio.sleep(POLL_SECONDS)

    return await on_leader(cluster.target, wait)


async def _open(cluster: Cluster, plan: Plan, source: Connection, say: Callable[[str], None]) -> Plan:
    for note in await advance_sequences(source, cluster.target, plan.databases):
        say(f"note: {note}")

    async def store(session: Connection) -> Plan:
        stored = same(await read_state(session), plan).plan
        if stored.phase is Phase.OPENING:
            # This commit follows that position in the binary log, so it proves the position committed.
            way_back = await session.value("SELECT @@gtid_binlog_pos") or ""
            await session.query(storing(stored := replace(stored, phase=Phase.FINISHED, way_back=way_back)))
        return stored

    return await on_leader(cluster.target, store)
