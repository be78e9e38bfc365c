"""The command `take-over` waits for unresponsive members, and then gives each survivor its order."""

import contextlib
from collections.abc import Callable

import msgspec
import trio

from wolfscale.cluster.sites.calls import TAKE_OVER, TakeOverCall
from wolfscale.cluster.sites.errors import ChangeFailed, SurveyFailed
from wolfscale.cluster.sites.survey import Report, Survey, take_survey
from wolfscale.cluster.sites.takeover_plan import Plan, check_no_majority, plan_takeover
from wolfscale.node.errors import RpcError
from wolfscale.node.peers.rpc import RpcClient

POLL_SECONDS = 0.2
ORDER_SECONDS = 10.0
WRITABLE_SECONDS = 180.0
"""The command waits this long for the survivors to restart, and for one of them to take writes."""


async def wait_for_members(
    seconds: float, say: Callable[[str], None], rpc: RpcClient, address: str
) -> Survey:
    """Repeat the survey for some time, since a member may be starting.

    Raises:
        SurveyFailed: the node at this address does not respond.
        TakeoverRefused: the cluster can elect a leader by itself.
    """
    deadline = trio.current_time() + seconds
    survey = await take_survey(rpc, address)
    check_no_majority(survey)
    say(f"no majority responds; waiting {seconds:g} s for more members")
    while trio.current_time() < deadline:
        await trio.sleep(POLL_SECONDS)
        survey = await take_survey(rpc, address)
        check_no_majority(survey)
    return survey


async def take_over(plan: Plan, say: Callable[[str], None], rpc: RpcClient, address: str) -> Report:
    """Give the survivors their orders, and return the report of the new leader once it takes writes.

    Raises:
        SurveyFailed, TakeoverRefused: a last survey has failed, or speaks against a takeover.
        ChangeFailed: the plan is outdated, a survivor did not confirm, or none takes writes in time.
    """
    again = "run `wolfscale take-over` again"
    if _basis(plan_takeover(await take_survey(rpc, address))) != _basis(plan):
        raise ChangeFailed("the members have changed meanwhile; nothing was done", next_step=again)
    orders = plan.orders()
    # The source comes last: no new cluster exists before its order, and all others are ready by then.
    for survivor, order in zip(plan.survivors, orders, strict=True):
        call = TakeOverCall(order=order, last_index=survivor.last_index)
        try:
            await rpc.call(survivor.address, TAKE_OVER, msgspec.msgpack.encode(call), timeout=ORDER_SECONDS)
        except RpcError as error:
            raise ChangeFailed(f"{survivor.name} did not confirm: {error}", next_step=again) from error
    say("the survivors are restarting")
    ids = {order.id for order in orders}
    with trio.move_on_after(WRITABLE_SECONDS):
        while True:
            await trio.sleep(POLL_SECONDS)
            with contextlib.suppress(SurveyFailed):
                for report in (await take_survey(rpc, plan.source.address)).reports:
                    if report.writable and report.id in ids:
                        return report
    raise ChangeFailed(
        f"the survivors were told to take over, but none has accepted writes for {WRITABLE_SECONDS:g} s",
        next_step=f"see `wolfscale status`: they may still be applying the log. If one is lost, {again}",
    )


def _basis(plan: Plan) -> list[tuple[str, int]]:
    return [(one.id, one.last_index) for one in plan.survivors]
