"""The applier's task on a real server: cancelled callers, refused statements and a server that is killed."""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.facts.facts_on_one_server import PASSWORD, following
from tests.support.single_server import fresh_node
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.replica.applier import Applier
from wolfscale.replication.mariadb.server.process import Account

pytestmark = pytest.mark.mariadb


@asynccontextmanager
async def replica():
    async with fresh_node() as node:
        await node.boot()
        async with following(node):
            yield node, node.database.applier


async def _use(applier: Applier) -> None:
    await applier.switch(parallel=True)
    async with applier.stopped(), applier.lenient():
        await trio.lowlevel.checkpoint()
    await applier.set_limits(analyzes=True)
    await applier.set_limits(analyzes=False)


async def _is_cancelled_after(notifications: int, applier: Applier) -> bool:
    left = iter(range(notifications, -1, -1))
    with applier.changes.move_on_when(lambda: not next(left, 0)) as scope:
        await _use(applier)
    return scope.cancelled_caught


async def test_caller_that_is_cancelled_at_any_point_leaves_the_threads_running_and_strict():
    async with replica() as (node, applier):
        notifications = 0
        while await _is_cancelled_after(notifications, applier):
            assert await node.database.value("SELECT @@slave_exec_mode") == "STRICT"
            assert (await applier.status()).sql_running
            assert applier.allows_others
            await applier.switch(parallel=False)
            notifications += 1
        assert notifications > 10


async def test_errors_reach_the_caller_and_the_task_goes_on_with_the_next_server():
    async with replica() as (node, applier):
        database, login = node.database, Account(user="feeder", password=PASSWORD)
        [before] = (await database.query("SHOW SLAVE STATUS")).mappings()
        await database.query("STOP SLAVE")
        await database.query("RESET SLAVE ALL")
        with pytest.raises(ServerError):
            await applier.start()
        await database.attach(before["Master_Host"], int(before["Master_Port"]), login)
        assert (await applier.status()).sql_running

        with pytest.raises(OSError, match="full"):
            await _fail_to_move(applier)
        assert not (await applier.status()).configured

        await database.server.kill()
        with pytest.raises(ConnectionLost):
            await applier.detach()
        await node.boot()
        assert not applier.is_attached
        assert not (await applier.status()).configured


async def _fail_to_move(applier: Applier) -> None:
    async with applier.stopped():
        with applier.moving():
            raise OSError("the disk is full")
