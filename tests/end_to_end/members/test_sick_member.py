"""A member's failing task does not end its node, and its broken MariaDB does not fill any disk."""

from dataclasses import replace

import pytest
import trio

from tests.support.cluster.bulk import insert_bulk
from tests.support.cluster.logs import logged
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.api.models import HostStatus
from wolfscale.app.admin import FILE_NAME
from wolfscale.common.tasks import side_tasks

pytestmark = pytest.mark.cluster

SETTINGS = {"wal": {"segment_size_mb": 1, "max_size_mb": 2}}
OWN_CLUSTER = True
ROWS = "SELECT number, MD5(data) FROM demo.bulk ORDER BY number"


async def _host(cluster: ClusterUnderTest, number: int) -> HostStatus:
    """Return what another node knows of a member's machine."""
    status = await cluster.status_of(cluster.followers(number)[0])
    return next(each.host for each in status.members if each.name == cluster.node(number).name)


async def _outgrow_logs(cluster: ClusterUnderTest, leader: int, purging: list[int]) -> None:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.bulk (number INT PRIMARY KEY, data LONGBLOB)"])
    created = (await cluster.status_of(leader)).log.last_index
    await trio.to_thread.run_sync(insert_bulk, cluster, leader, 20)
    await cluster.wait_for(
        lambda found: all(found[each] and found[each].log.first_index > created for each in purging),
        f"the nodes {purging} to purge their logs",
    )


async def test_stopped_replica_holds_only_its_own_log_and_needs_no_clone(
    cluster: ClusterUnderTest, nobody_in_doubt: None
) -> None:
    leader = await cluster.wait_writable()
    stopped, other = cluster.followers(leader)

    async def holders() -> tuple[str, ...]:
        return (await _host(cluster, stopped)).log_held_for

    with await cluster.admin(stopped) as connection, connection.cursor() as cursor:
        cursor.execute("STOP SLAVE SQL_THREAD")
        await _outgrow_logs(cluster, leader, [leader, other])
        assert cluster.node(stopped).name in await until(holders, "status to name the holder")
        cursor.execute("START SLAVE SQL_THREAD")
    await cluster.wait_level()
    assert await cluster.query(stopped, ROWS) == await cluster.query(leader, ROWS)


async def test_server_that_cannot_start_holds_no_log_and_is_cloned_later(cluster: ClusterUnderTest) -> None:
    broken = await cluster.wait_writable()
    node = cluster.node(broken)
    cluster.plant(broken)
    cluster.kill(broken)
    leader = await cluster.wait_successor(broken)
    cluster.plan.write_node(
        replace(node, settings={**node.settings, "database": {"options": ["--mistyped"]}})
    )
    cluster.launch(broken)
    await until(lambda: cluster.status(broken), "the node to run")
    await _outgrow_logs(cluster, leader, list(cluster.numbers))
    assert await cluster.terminate(broken) == 0
    cluster.plan.write_node(node)
    cluster.launch(broken)
    await cluster.wait_serving()
    await cluster.wait_level()
    assert cluster.was_cloned(broken)
    assert await cluster.query(broken, ROWS) == await cluster.query(leader, ROWS)


async def test_failing_side_task_is_reported_and_does_its_work_later(cluster: ClusterUnderTest) -> None:
    number = cluster.followers(await cluster.wait_writable())[0]
    cluster.failing_tasks.add(name := "access file for tools")
    await cluster.terminate(number)
    path = cluster.node(number).data_dir / FILE_NAME
    path.unlink()
    path.mkdir()
    cluster.launch(number)

    async def failed() -> list[tuple[str, str]]:
        return [(task.name, task.error) for task in (await _host(cluster, number)).failed_tasks]

    assert await until(failed, "a peer to know of the failure") == [(name, "IsADirectoryError")]
    path.rmdir()
    await until(path.is_file, "the task to write its file")
    await cluster.wait_serving()
    assert "save_database_access" in logged(cluster, number, side_tasks.FAILED)[0]["traceback"]
