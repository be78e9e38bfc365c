"""An operator can resume an import that has stopped, have its rows compared again, or cancel it."""

import secrets

from msgspec.structs import replace

from wolfscale.importing.accounts import drop_accounts
from wolfscale.importing.commands.cluster import Cluster, define, following
from wolfscale.importing.commands.start import refresh_accounts, same
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import sealed, unsealed
from wolfscale.importing.records import (
    TABLE,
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
from wolfscale.mysql.literals import identifier


async def resume(cluster: Cluster, *, instead: str | None, password: str | None, same_server: bool) -> None:
    """Let the follower try again.

    Args:
        cluster: the cluster.
        instead: what replaces the statement at which the import has stopped; empty to skip it.
        password: a new password for the source.
        same_server: whether the server at the source's address is the same one under another name.

    Raises:
        ImportFailed: the import has not stopped at a statement that could be replaced.
        SourceUnavailable: the source cannot be reached.
    """
    state = await cluster.followed()
    plan, stop = state.plan, state.trouble
    if (stop is None or not stop.has_stopped) and password is None and not same_server:
        raise ImportFailed("the import has not stopped: `wolfscale import status` shows what it does")
    source = unsealed(plan.sealed, cluster.secret)
    source = replace(
        source, password=password or source.password, identity="" if same_server else source.identity
    )
    async with await source.connect() as connection:
        source = replace(source, identity=await identity_of(connection))
        # A view may have failed for a grant that its definer has got since the copy.
        plan = await refresh_accounts(cluster, plan, connection)
    records = [storing(replace(plan, sealed=sealed(source, cluster.secret)))]
    if instead is not None:
        if stop is None or stop.position is None:
            raise ImportFailed(
                "the import has not stopped at a statement, so none can be skipped or replaced"
            )
        records += [storing(Decision(position=stop.position, instead=instead)), deleting(Comparison)]

    def statements(now: State | None) -> list[str]:
        now = following(same(now, plan))
        if now.applied is None or now.trouble != stop or stop is None or not stop.has_stopped:
            return records
        # Only at a statement has the operator decided that an earlier attempt does not count.
        applied = now.applied if stop.position is None else replace(now.applied, attempt=None)
        return [deleting(Trouble), storing(applied), *records]

    await cluster.change(statements)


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
    ending = replace(plan, id=secrets.token_hex(8), phase=Phase.COPYING)

    def stop(state: State | None) -> list[str]:
        if state is not None and state.plan.id == ending.id:
            return []
        if same(state, plan).plan != plan:
            raise ImportFailed("another command has just changed the import: run this one again")
        return [deleting(Applied, Trouble, Comparison), storing(ending)]

    await cluster.prepare()
    await cluster.change(stop)
    drops = (f"DROP DATABASE IF EXISTS {identifier(name)}" for name in plan.databases)
    await define(cluster.target, "SET SESSION foreign_key_checks=0", *drops)
    await drop_accounts(cluster.target, plan.accounts)
    await cluster.change(lambda _: [f"DELETE FROM {TABLE}"])
    await cluster.drop_account()
    await cluster.wait_closed(())
