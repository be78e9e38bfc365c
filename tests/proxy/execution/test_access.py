"""A check of access is routed like a read of no table, and a login waits for a leader as a read does."""

from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.read_lease import Confirmation
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.execution.access import LoginAccess, UnconfirmedLogin

pytestmark = pytest.mark.autojump

FOLLOWER = View(
    term=1,
    leader="a",
    writable=True,
    database_ready=True,
    committed_sequence=10,
    applied_sequence=10,
)


async def login(*, holds=False, result=None, limits=None, **changes):
    """Return whether a login is local, and its wait on the mock clock, if only rows have changed since 10."""

    async def confirm(_term, **_options):
        return result or await trio.sleep_forever()

    views = Views(replace(FOLLOWER, **changes))
    tables = TableChanges(None)
    tables.note_barrier(10, is_wholesale=True)
    tables.note_received(20, is_scanned=True)
    views.lease = SimpleNamespace(holds=lambda _: holds, confirm=confirm, tables=tables)
    began = trio.current_time()
    access = LoginAccess(SimpleNamespace(views=views), limits or SessionLimits())
    is_local = await access.is_local()
    await access.admit("app")
    return is_local, trio.current_time() - began


@pytest.mark.parametrize("level", [None, Level.STRONG, Level.LEADER])
async def test_login_under_a_lease_waits_for_no_leader_and_no_rows(level):
    limits = SessionLimits(consistency=level, max_lag=1)
    assert await login(holds=True, limits=limits, committed_sequence=20) == (True, 0)


async def test_login_without_a_lease_goes_to_the_leader_if_the_log_is_behind():
    assert await login(result=Confirmation.RECEIVED) == (True, 0)
    assert await login(result=Confirmation.BEHIND) == (False, 0)


@pytest.mark.parametrize(
    "changes",
    [{}, {"leader": None, "writable": False}, {"is_leader": True}, {"cut_off": True}],
    ids=["silent leader", "no leader", "deposed", "cut off"],
)
async def test_login_that_nobody_confirms_is_refused(changes):
    with pytest.raises(UnconfirmedLogin):
        await login(**changes)


async def test_login_waits_for_a_new_leader_if_only_that_will_have_the_accounts():
    with pytest.raises(UnconfirmedLogin):
        await login(result=Confirmation.BEHIND, writable=False)


@pytest.mark.parametrize("rule", [{"consistency": Level.NODE}, {"user_consistency": {"app": Level.NODE}}])
async def test_login_that_the_operator_allows_old_rows_needs_only_the_known_commits(rule):
    limits = SessionLimits(**rule)
    assert await login(limits=limits, leader=None, writable=False, cut_off=True) == (True, 0)
    is_local, _ = await login(limits=limits, committed_sequence=11)
    assert not is_local
