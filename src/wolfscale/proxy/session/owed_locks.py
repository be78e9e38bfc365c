"""A worker has its sessions take the locks that they owe, and reports those that hold table locks."""

from collections.abc import Callable
from contextlib import suppress
from time import monotonic

import trio

from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.lock_demand import HOLD_SECONDS, LockDemand
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.session.session import Session

RETRY_SECONDS = 0.002
"""A session that is using its connection to the leader is tried again after this long."""


async def take_owed_locks(sessions: list[Session]) -> None:
    """Wait until none of the sessions owes a lock. They must incur no new debts meanwhile."""

    async def take(session: Session) -> None:
        while session.owes_locks and not await session.take_owed_locks():
            await trio.sleep(RETRY_SECONDS)

    async with trio.open_nursery() as nursery:
        for session in sessions:
            if session.owes_locks:
                nursery.start_soon(take, session)


async def report_table_locks(
    sessions: Callable[[], list[Session]], demand: LockDemand, backends: Backends
) -> None:
    """Keep the leader demanding locks while a session holds or awaits table locks, until cancelled."""
    while True:
        await demand.locks_tables.wait_until(lambda: monotonic() < demand.locked_at + HOLD_SECONDS)
        await trio.sleep(HOLD_SECONDS / 5)
        while any(session.locks_tables for session in sessions()):
            with suppress(ControlLost):
                await backends.node.lock_tables(term=backends.views.current.term, begins=False)
            await trio.sleep(HOLD_SECONDS / 5)
