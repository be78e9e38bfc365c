"""An old majority that learns of a takeover serves nobody, keeps its data, and can join the new cluster."""

from pathlib import Path

import pymysql
import pytest
import trio

from tests.support.cluster.backups import planned
from tests.support.cluster.commands import cluster_from, config_of, run, wolfscale
from tests.support.cluster.health import get, is_replaced_replica
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

OLD, SURVIVOR = (1, 2), 3
SITES = "SELECT site FROM demo.orders"


async def assert_old_members_serve_nobody(cluster: ClusterUnderTest) -> None:
    await cluster.wait_for(
        lambda found: all(is_replaced_replica(found[number]) for number in OLD), "the old members to know"
    )
    for number in OLD:
        with pytest.raises(OSError, match="attempts to connect"):
            await trio.open_tcp_stream("127.0.0.1", cluster.node(number).mysql_port)
        for path in ("/health", "/health?role=member", "/ids"):
            assert (await get(cluster, number, path))[0] == 503
        for path, body in (("/query", {"sql": SITES}), ("/write/ddl", {"sql": "DROP TABLE demo.orders"})):
            assert (await Http(cluster).post(number, path, body)).problem == (503, "replaced", None)


async def test_old_majority_stops_serving_is_backed_up_and_joins_again(tmp_path: Path) -> None:
    async with planned(3, {"proxy": {"workers": 1}}) as cluster:
        await cluster.start()
        await run(cluster, 1, ["CREATE TABLE demo.orders (site CHAR(3) PRIMARY KEY)"])
        await cluster.wait_level(*cluster.numbers)
        for number in OLD:
            await cluster.wait_checkpointed(number, (await cluster.status_of(number)).applied.index)
        cluster.kill_together(OLD)
        await cluster.wait_for(lambda found: bool((one := found[SURVIVOR]) and not one.leader), "no leader")
        code, _, said = await wolfscale("take-over", "--wait", "0", "--yes", *config_of(cluster, SURVIVOR))
        assert code == Exit.OK, said
        await run(cluster, SURVIVOR, ["INSERT INTO demo.orders VALUES ('new')"])

        # While the survivor is down, the old members cannot know.
        await cluster.terminate(SURVIVOR)
        for number in OLD:
            cluster.launch(number)
        await cluster.wait_writable()
        await run(cluster, 1, ["INSERT INTO demo.orders VALUES ('old')"])
        # Once a proxy follows the survivor, it dials only those old members that are configured.
        async with standalone_proxy(cluster, OLD, servers=2) as proxy:
            with await trio.to_thread.run_sync(cluster.clients.connect, 1) as client:
                cluster.launch(SURVIVOR)
                await assert_old_members_serve_nobody(cluster)
                with pytest.raises(pymysql.OperationalError):
                    await trio.to_thread.run_sync(rows, client, SITES)
            await until(lambda: all(f"node-{number} serves no clients" in proxy.log for number in OLD))

        await cluster.terminate(SURVIVOR)
        cluster.kill_together(OLD)
        for number in OLD:
            cluster.launch(number)
        await assert_old_members_serve_nobody(cluster)
        code, shown, _ = await wolfscale("status", *config_of(cluster, 1))
        assert (code, b"node-1 was replaced" in shown) == (Exit.FAILED, True), shown
        await cluster.wait_row_count(1, SITES, 1)
        await cluster.terminate(2)
        code, _, said = await wolfscale("backup", str(tmp_path / "old"), *config_of(cluster, 1))
        assert code == Exit.OK, said

        await cluster.terminate(1)
        cluster.wipe(2)
        for number in (SURVIVOR, 2):
            cluster.launch(number)
        await cluster.wait_serving(2, SURVIVOR)
        assert await run(cluster, 2, [SITES]) == [(("new",),)]

    async with cluster_from(tmp_path / "old") as restored:
        assert await run(restored, 1, [SITES]) == [(("old",),)]
