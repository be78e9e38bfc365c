"""An operator can resume an import that has stopped, have its rows compared again, or cancel it."""

import secrets
import time

import trio
from msgspec.structs import replace

from wolfscale.importing.accounts import drop_accounts
from wolfscale.importing.commands.account_history import read_history
from wolfscale.importing.commands.cluster import Cluster, check_not_of_dump, drop_databases, following, same
from wolfscale.importing.commands.start import refresh_accounts
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import sealed, unsealed
from wolfscale.importing.records import (
    Applied,
    Comparison,
    Decision,
    Phase,
    Plan,
    State,
    Trouble,
    deleting,
    storing,
)
from wolfscale.importing.source import identity_of

UNRESPONSIVE_SECONDS = 5.0

_CHANGED = "another command has just changed the import: run this one again"


async def resume(cluster: Cluster, *, instead: str | None, password: str | None, same_server: bool) -> Plan:
    """Let the follower try again, or take over a copy; return the plan, which `copy` then needs.

    Args:
        cluster: the cluster.
        instead: what replaces the statement at which the import has stopped; empty to skip it.
        password: a new password for the source.
        same_server: whether the server at the source's address is the same one under another name.

    Raises:
        ImportFailed: the import has not stopped at a statement that could be replaced.
        SourceUnavailable: the source cannot be reached.
    """
    state = await cluster.state()
    check_not_of_dump(state)
    if state is None or state.plan.phase is not Phase.COPYING:
        state = following(state)
    plan, stop = state.plan, state.trouble
    if not plan.sealed:
        raise ImportFailed("the import is partly cancelled: run `wolfscale import cancel` again")
    has_stopped = stop is not None and stop.has_stopped
    if not has_stopped and password is None and not same_server and await _is_running(cluster, state):
        raise ImportFailed("the import has not stopped: `wolfscale import status` shows what it does")
    source = unsealed(plan.sealed, cluster.secret)
    source = replace(
        source, password=password or source.password, identity="" if same_server else source.identity
    )
    async with await source.connect() as connection:
        source = replace(source, identity=await identity_of(connection))
        if plan.phase is Phase.COPYING:
            await cluster.alone(plan)  # A suspended copy may hold the records' locks.
        # A view may have failed for a grant that its definer has got since the copy.
        plan = await refresh_accounts(cluster, plan, connection)
    new_id = secrets.token_hex(8) if plan.phase is Phase.COPYING else plan.id
    resumed = replace(plan, id=new_id, sealed=sealed(source, cluster.secret))
    records = [storing(resumed)]
    if instead is not None:
        if stop is None or stop.position is None:
            raise ImportFailed(
                "the import has not stopped at a statement, so none can be skipped or replaced"
            )
        records += [storing(Decision(position=stop.position, instead=instead)), deleting(Comparison)]

    def statements(now: State | None) -> list[str]:
        if now is not None and now.plan == resumed:
            return []
        if (now := same(now, plan)).plan.phase is not plan.phase:
            raise ImportFailed(_CHANGED)
        if now.applied is None or now.trouble != stop or stop is None or not stop.has_stopped:
            return records
        # Only at a statement has the operator decided that an earlier attempt does not count.
        applied = now.applied if stop.position is None else replace(now.applied, attempt=None)
        return [deleting(Trouble), storing(applied), *records]

    await cluster.change(statements)
    return resumed


async def _is_running(cluster: Cluster, state: State) -> bool:
    """Return whether something works on an import that has not stopped; a killed copy falls silent."""
    if state.plan.phase is not Phase.COPYING or state.copying is None:
        return True
    await trio.sleep(min(UNRESPONSIVE_SECONDS, max(0, state.copying.at + UNRESPONSIVE_SECONDS - time.time())))
    return same(await cluster.state(), state.plan).copying != state.copying


async def compare_again(cluster: Cluster) -> None:
    """Have the follower compare all rows anew."""
    await cluster.followed()
    await cluster.change(lambda _: [deleting(Comparison)])


async def cancellable(cluster: Cluster) -> Plan:
    """Return the plan of an import that clients have not written to.

    Raises:
        ImportFailed: there is no such import.
    """
    state = await cluster.state()
    if state is None or not state.plan.phase.is_closed:
        raise ImportFailed("no import is under way, so there is nothing to cancel")
    return state.plan


async def cancel(cluster: Cluster, plan: Plan) -> None:
    """End an import, and drop the databases and the accounts that it has made."""
    # Under a new id the plan keeps the databases closed, and ends the commands that still work on it.
    ending = replace(plan, id=secrets.token_hex(8), phase=Phase.COPYING, sealed=b"")

    def stop(state: State | None) -> list[str]:
        if state is not None and state.plan.id == ending.id:
            return []
        if same(state, plan).plan != plan:
            raise ImportFailed(_CHANGED)
        return [deleting(Applied, Trouble, Comparison), storing(ending)]

    await cluster.prepare()
    if plan.phase is Phase.COPYING:
        await cluster.alone(plan)
    await cluster.change(stop)
    await drop_databases((await cluster.alone(ending)).target, plan.databases)
    await drop_accounts(cluster.target, plan.accounts, await read_history(cluster))
    await cluster.forget()
