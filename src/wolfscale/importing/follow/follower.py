"""The follower keeps an import going for as long as its node leads, and records what is in its way."""

import time
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.cluster.client.target import Target, is_transient, on_leader
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError, first_leaf
from wolfscale.host.security.keys import derived_key
from wolfscale.importing.copy.pending import PendingTables
from wolfscale.importing.errors import ImportFailed, SourceUnavailable, Superseded
from wolfscale.importing.follow.applier import Applier, StoppedAt
from wolfscale.importing.follow.comparer import keep_compared
from wolfscale.importing.follow.ddl import DdlRunner
from wolfscale.importing.follow.dump import Dump
from wolfscale.importing.follow.statements import Scope
from wolfscale.importing.follow.transactions import Transactions
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import Applied, Phase, State, Trouble, locked, read_state, storing
from wolfscale.importing.source import Position, Source, is_mysql
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ProtocolError, RemoteProtocolError, ServerError
from wolfscale.mysql.literals import literal

log = logs.logger("wolfscale.import")

RETRY_SECONDS = 0.5
_REPLICA_IDS = 0xC0000000
"""The source knows the follower by a server id from here on, which no real replica is likely to have."""


async def follow(target: Target, secret: bytes) -> None:
    """Follow the source of the cluster's import, until cancelled or until there is none to follow."""
    failures = logs.Repetition()
    while True:
        try:
            if not await _attempt(target, secret):
                return
        except* WolfScaleError as group:
            reason = str(first_leaf(group))
            if times := failures.times(reason):
                log.warning("the import is interrupted", reason=reason, times=times)
        await trio.sleep(RETRY_SECONDS)


async def _attempt(target: Target, secret: bytes) -> bool:
    """Follow until something fails; return whether there is an import to follow."""
    async with await target.connect() as session, await target.connect() as records:
        # The follower of an earlier leader may still run, and reach this one. No client knows the name.
        lock = derived_key(secret, "import lock")[:16].hex()
        if await records.value(f"SELECT GET_LOCK({literal(lock)}, 1)") != "1":
            return True
        while (state := await read_state(records)) and state.trouble and state.trouble.has_stopped:
            await trio.sleep(RETRY_SECONDS)
        if state is None or state.plan.phase is not Phase.FOLLOWING:
            return False
        try:
            source = unsealed(state.plan.sealed, secret)
            async with (
                await target.connect() as progress,
                _applying(source, target, state, session) as applier,
            ):
                log.info(
                    "following the source of the import",
                    source=state.plan.address,
                    position=str(applier.position),
                )
                await keep_compared(source, target, applier, state.plan, progress)
        except* WolfScaleError as group:
            await session.aclose_forcefully()
            if (trouble := trouble_of(first_leaf(group))) is not None:
                await _record(records, trouble)
            raise
    return True


async def catch_up(source: Source, target: Target, pending: PendingTables, position: Position) -> None:
    """Apply the source's binary log for a copy, exactly up to a position, through changes of leader.

    Raises:
        ImportFailed: the operator must act.
        SourceUnavailable: the source is lost, or the cluster is past that position.
    """

    async def attempt(session: Connection) -> bool:
        # A commit whose response was lost may still hold the record.
        applied, state = await locked(session, Applied), await read_state(session)
        if state is None or applied is None or applied.position >= position:
            return applied is not None and applied.position == position
        try:
            async with _applying(source, target, state, session, pending) as applier:
                return await applier.advance(position)
        except ExceptionGroup as group:
            trouble = trouble_of(error := first_leaf(group))
            if trouble is not None and trouble.has_stopped and not isinstance(error, ImportFailed):
                raise ImportFailed(trouble.reason) from error
            raise error from error.__cause__

    if not await on_leader(target, attempt):
        raise SourceUnavailable(f"the cluster cannot stop at the source's position {position}")


@asynccontextmanager
async def _applying(
    source: Source, target: Target, state: State, session: Connection, pending: PendingTables | None = None
) -> AsyncIterator[Applier]:
    """Run an applier during the block."""
    if (applied := state.applied) is None:
        raise Superseded("a command has ended the import")
    async with await source.connect() as binlog:
        try:
            facts = await binlog.query(
                "SELECT UNIX_TIMESTAMP(NOW(3)), @@lower_case_table_names, @@system_time_zone"
            )
        except (ProtocolError, ServerError) as error:
            raise SourceUnavailable(f"the source does not respond: {error}") from error
        [(now, folds, time_zone)] = facts.rows
        transactions = Transactions(session, applied)
        applier = Applier(
            session,
            transactions,
            DdlRunner(target, transactions, is_mysql=is_mysql(binlog), time_zone=time_zone or ""),
            scope=Scope(state.plan.databases, folds != "0", state.plan),
            pending=pending,
            decision=state.decision,
            clock_offset=float(now or 0) - time.time(),
        )
        dump, server_id = Dump(), _REPLICA_IDS | zlib.crc32(state.plan.id.encode()) >> 3
        async with trio.open_nursery() as nursery:
            nursery.start_soon(dump.receive, binlog, applied.position, server_id)
            nursery.start_soon(applier.run, dump)
            yield applier
            nursery.cancel_scope.cancel()


def trouble_of(error: BaseException) -> Trouble | None:
    """Return the record for an error, or None if the error is the cluster's own affair."""
    if isinstance(error, StoppedAt):
        return Trouble(
            reason=str(error), has_stopped=True, statement=error.statement, position=error.position
        )
    if isinstance(error, SourceUnavailable):
        return Trouble(reason=str(error))
    if isinstance(error, ImportFailed):
        return Trouble(reason=str(error), has_stopped=True)
    if isinstance(error, BinlogError | RemoteProtocolError):
        return Trouble(reason=f"the source's binary log cannot be read: {error}", has_stopped=True)
    if isinstance(error, ServerError) and not is_transient(error):
        return Trouble(
            reason=f"the source's changes do not fit the cluster's data: {error}", has_stopped=True
        )
    return None


async def _record(records: Connection, trouble: Trouble) -> None:
    await records.query("BEGIN")
    if await locked(records, Applied) is not None and await locked(records, Trouble) != trouble:
        await records.query(storing(trouble))
    await records.query("COMMIT")
