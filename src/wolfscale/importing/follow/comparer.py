"""The follower compares the cluster's rows with the source's while both change.

It opens a snapshot on the source, holds the applier at that position, and opens one on the leader. The
progress is stored, so a comparison goes on after a failover, and with newer snapshots from time to time.
"""

import time

import trio

from wolfscale.cluster.client.target import Target, is_transient
from wolfscale.common import logs
from wolfscale.importing.compare import Outdated, compare_some
from wolfscale.importing.errors import SourceUnavailable
from wolfscale.importing.follow.applier import Applier
from wolfscale.importing.records import Comparison, Plan, locked, read_state, storing
from wolfscale.importing.source import (
    Source,
    begin_snapshot,
    end_of_binlog,
    open_snapshots,
    release_locks_early,
)
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ProtocolError, ServerError

log = logs.logger("wolfscale.import")

POLL_SECONDS = 0.5
MAX_LAG_SECONDS = 10.0
"""With more lag no comparison begins, since the source's snapshot would wait for the applier."""
STEP_SECONDS = 2.0
SNAPSHOT_SECONDS = 300.0
"""A snapshot lasts this long, since MySQL takes a lock for each; only one step if DDL would wait for it."""


async def keep_compared(
    source: Source, target: Target, applier: Applier, plan: Plan, records: Connection
) -> None:
    """Compare the rows whenever the record `Comparison` has not ended, until cancelled.

    Raises:
        ConnectionLost, ServerError: the session `records` on the leader has failed.
    """
    failures = logs.Repetition()
    while True:
        await trio.sleep(POLL_SECONDS)
        if not _is_due(await _stored(records), applier):
            continue
        try:
            async with await source.connect() as theirs, await target.connect() as ours:
                await release_locks_early(ours)
                seconds = SNAPSHOT_SECONDS if await release_locks_early(theirs) else 0
                while await _compare(theirs, ours, applier, plan, records, seconds=seconds):
                    await ours.query("ROLLBACK")
        except (Outdated, SourceUnavailable, ProtocolError, ServerError) as error:
            if times := failures.times(str(error)):
                log.info("the comparison with the source is interrupted", reason=str(error), times=times)
            if isinstance(error, ServerError) and not is_transient(error):
                failed = Comparison(differing=(f"the comparison has failed: {error}",), ended_at=time.time())
                await _store(records, await _stored(records), failed)


async def _compare(
    theirs: Connection,
    ours: Connection,
    applier: Applier,
    plan: Plan,
    records: Connection,
    *,
    seconds: float,
) -> bool:
    """Go on with a comparison for as long as one pair of snapshots lasts; return whether to go on at once."""
    if not _is_due(so_far := await _stored(records), applier):
        return False
    with applier.held():
        position, _ = await open_snapshots(theirs)
        if not await applier.advance(position):
            return False
        await begin_snapshot(ours)
        ddl_run = applier.ddl_run
    deadline = trio.current_time() + seconds
    while True:
        before = so_far or Comparison()
        result = await compare_some(
            theirs, ours, plan.databases, before, seconds=STEP_SECONDS, left_out=plan.unfollowed
        )
        if is_suspect := result.differing != before.differing:
            # Snapshots do not cover definitions, so DDL can make equal tables look different.
            await ours.query("ROLLBACK")
            await theirs.query("ROLLBACK")
            await applier.wait_reached(await end_of_binlog(theirs))
        has_ddl = applier.ddl_run != ddl_run
        if (has_ddl and (is_suspect or so_far is None)) or not await _store(records, so_far, result):
            return False
        if result.ended_at is not None:
            log.info("compared the imported rows with the source's", differing=len(result.differing))
        if is_suspect or has_ddl or result.ended_at is not None or trio.current_time() > deadline:
            return True
        so_far = result


def _is_due(so_far: Comparison | None, applier: Applier) -> bool:
    return (so_far is None or so_far.ended_at is None) and applier.lag_seconds <= MAX_LAG_SECONDS


async def _stored(records: Connection) -> Comparison | None:
    state = await read_state(records)
    return None if state is None else state.comparison


async def _store(records: Connection, old: Comparison | None, new: Comparison) -> bool:
    """Store a comparison's progress, unless a command has meanwhile asked for another comparison."""
    await records.query("BEGIN")
    if is_current := await locked(records, Comparison) == old:
        await records.query(storing(new))
    await records.query("COMMIT")
    return is_current
