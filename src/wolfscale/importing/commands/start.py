"""An import begins with a check and a copy, after which the leader follows the source."""

import secrets
import time
from collections.abc import Callable, Sequence

import trio
from msgspec.structs import replace

from wolfscale.importing.accounts import account_findings, copy_accounts, new_accounts
from wolfscale.importing.check.check import check
from wolfscale.importing.check.finding import Finding
from wolfscale.importing.commands.cluster import Cluster
from wolfscale.importing.copy.copy import copy
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.events import copy_events, event_findings
from wolfscale.importing.keys import sealed
from wolfscale.importing.records import TABLE, Applied, Copying, Phase, Plan, State, storing
from wolfscale.importing.source import Position, Source, identity_of, is_mysql
from wolfscale.importing.target import on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.privileges import SHIELDED

REPORT_SECONDS = 2.0


async def findings(cluster: Cluster, source: Source, databases: Sequence[str]) -> list[Finding]:
    """Return what is in the way of an import, and what its operator should know; nothing is changed."""
    _check_none_is_open(await cluster.state())
    await cluster.check_closable(databases)
    found = await check(source, databases, cluster.owner)
    async with await source.connect() as theirs:

        async def of_objects(ours: Connection) -> list[tuple[str, str, bool]]:
            names = [name for name in databases if name not in SHIELDED]
            of_events = await event_findings(theirs, names)
            return await account_findings(theirs, ours, names, reserved=cluster.reserved) + of_events

        try:
            problems = await on_leader(cluster.owner, of_objects)
        except ServerError:
            # The check has named the missing privilege.
            if not any(finding.blocks for finding in found):
                raise
            problems = []
    return found + [Finding(problem=what, remedy=how, blocks=blocks) for what, how, blocks in problems]


async def start(
    cluster: Cluster,
    source: Source,
    databases: Sequence[str],
    *,
    jobs: int,
    report: Callable[[Copying], None],
) -> None:
    """Close the databases to clients, copy them, and hand the source over to the leader's follower.

    Raises:
        ImportFailed, SourceUnavailable: the copy has failed, and must be cancelled.
    """
    async with await source.connect() as theirs:
        source = replace(source, identity=await identity_of(theirs))
        plan = Plan(
            id=secrets.token_hex(8),
            phase=Phase.COPYING,
            address=str(source),
            databases=tuple(databases),
            sealed=sealed(source, cluster.secret),
            is_mysql=is_mysql(theirs),
        )

        def begin(state: State | None) -> list[str]:
            if state is None or state.plan.id != plan.id:
                _check_none_is_open(state)
            return [f"DELETE FROM {TABLE}", storing(plan), storing(Copying(at=time.time()))]

        await cluster.prepare()
        await cluster.change(begin)
        await cluster.wait_closed(databases)
        # Views and stored programs need their definers.
        plan = await refresh_accounts(cluster, plan, theirs)
    began = time.time()
    position = await _copy(cluster, plan, source, jobs, report)
    async with await source.connect() as theirs:
        plan = await refresh_accounts(cluster, plan, theirs)
        await copy_events(theirs, cluster.target, databases, enable=False)
    records = replace(plan, phase=Phase.FOLLOWING), Applied(position=position, current_at=began)
    await cluster.change(
        lambda state: list(map(storing, records)) if same(state, plan).plan.phase is Phase.COPYING else []
    )


async def refresh_accounts(cluster: Cluster, plan: Plan, theirs: Connection) -> Plan:
    """Bring the imported accounts up to date, and return the plan that names them all."""

    async def find(ours: Connection) -> list[tuple[str, str]]:
        return await new_accounts(theirs, ours, plan.databases, reserved=cluster.reserved)

    if new := set(await on_leader(cluster.target, find)).difference(plan.accounts):
        accounts = (*plan.accounts, *sorted(new))
        await cluster.change(lambda state: [storing(replace(same(state, plan).plan, accounts=accounts))])
        plan = replace(plan, accounts=accounts)
    await copy_accounts(
        theirs, cluster.target, plan.databases, owned=plan.accounts, reserved=cluster.reserved
    )
    return plan


def same(state: State | None, plan: Plan) -> State:
    """Return a state that belongs to a plan's import.

    Raises:
        ImportFailed: that import has been cancelled.
    """
    if state is None or state.plan.id != plan.id:
        raise ImportFailed("the import has been cancelled by another command")
    return state


async def _copy(
    cluster: Cluster, plan: Plan, source: Source, jobs: int, report: Callable[[Copying], None]
) -> Position:
    newest = Copying(at=time.time())

    def note(progress: Copying) -> None:
        nonlocal newest
        report(newest := progress)

    def store(state: State | None) -> list[str]:
        same(state, plan)
        return [storing(replace(newest, at=time.time()))]

    async def keep_stored() -> None:
        while True:
            await trio.sleep(REPORT_SECONDS)
            await cluster.change(store)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_stored)
        position = await copy(source, plan.databases, cluster.target, jobs=jobs, report=note)
        nursery.cancel_scope.cancel()
    return position


def _check_none_is_open(state: State | None) -> None:
    if state is not None and (state.plan.phase.is_closed or state.plan.sealed):
        raise ImportFailed(
            f"an import from {state.plan.address} is under way: end it with `wolfscale import finish` or "
            "`wolfscale import cancel`"
        )
