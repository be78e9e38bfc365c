"""Every node shows the statements of all proxies, in SQL, over HTTP and with `wolfscale top`."""

import json

import pymysql
import pytest
import trio

from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.waiting import until
from wolfscale.demo import Part
from wolfscale.demo.writers import connect

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 2}}
OWN_CLUSTER = True
"""The test counts all statements since the start, and leaves a node dead."""


async def test_statements_of_all_proxies_are_counted_once(cluster):
    leader = await cluster.wait_writable()
    lost, other = cluster.followers(leader)
    sql, text = "SELECT 'hidden' AS `[red]\x1b[2J`", "SELECT ? AS `[red]\x1b[2J`"
    for number in [*cluster.numbers] * 4:
        await run(cluster, number, [sql] * 5)

    def through(proxy):
        with proxy.connect() as client, client.cursor(pymysql.cursors.DictCursor) as cursor:
            rows(client, sql)
            cursor.execute("SHOW WOLFSCALE STATEMENTS ORDER BY `Rows` DESC LIMIT 1")
            return cursor.fetchall()

    async with standalone_proxy(cluster) as proxy:
        [row] = await trio.to_thread.run_sync(through, proxy)
        assert (row["Statement"], row["Calls"]) == (text, 61)
        assert f"node-{leader} (leader)" in row["Ran_on"]
        _, printed, _ = await wolfscale("top", "--json", "--sort", "rows", *config_of(cluster, other))
        report = json.loads(printed)
        assert (report["statements"][0]["calls"], report["missing"]) == (61, [])
        assert report["running_missing"] == []

    async def is_found():
        _, printed, _ = await wolfscale(
            "top", "--sort", "running_seconds", "--limit", "1", *config_of(cluster, other)
        )
        return b"DO GET_LOCK(?, ?)" in printed and b"1 running, for up to" in printed

    async with trio.open_nursery() as nursery:
        with connect(cluster.node(leader).mysql_port) as holder:
            await trio.to_thread.run_sync(rows, holder, "SELECT GET_LOCK('hidden', 0)")
            nursery.start_soon(run, cluster, lost, ["DO GET_LOCK('hidden', 600)"])
            await until(is_found)

    hint = f"/* wolfscale_node = node-{lost} */ "
    _, listed = await run(cluster, other, [hint + "SHOW GLOBAL STATUS", "SHOW WOLFSCALE STATEMENTS"])
    places = {row[2]: row[12:14] for row in listed}
    assert places["SHOW GLOBAL STATUS"] == (f"node-{lost}", "wolfscale_node selects that node")
    with pytest.raises(pymysql.NotSupportedError, match="wolfscale_node is set"):
        await run(cluster, other, [hint + "SET GLOBAL long_query_time = 1"])

    cluster.kill(lost, Part.BOTH)
    _, [(_, _, warning)] = await run(cluster, other, ["SHOW WOLFSCALE STATEMENTS", "SHOW WARNINGS"])
    assert f"through node-{lost} are missing" in warning
    code, printed, _ = await wolfscale("top", *config_of(cluster, leader))
    assert code == 0
    assert warning.encode() in printed
    assert rb"SELECT ? AS `[red]\x1b[2J`" in printed
