"""Status names the settings that differ between members, and none that merely follow a role or a size."""

import functools
from collections.abc import Mapping

import pytest

from tests.support.cluster.commands import run, wolfscale
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until_equal

pytestmark = pytest.mark.cluster

LARGER = {
    "database": {"buffer_pool_mb": 160, "durability": "full", "apply_threads": 2},
    "proxy": {"max_connections": 100},
}
OTHER = {
    "database": {"options": ["--sql-mode=ANSI_QUOTES", "--init-connect=SET @key = 'hunter2'"]},
    "proxy": {"consistency": "node"},
}


async def differing(cluster: ClusterUnderTest, number: int) -> Mapping[str, list[str]]:
    """Return the members whose value is not the first member's, by setting."""
    return {
        each.name: [name for name, value in each.values.items() if value != each.values.get("node-1")]
        for each in (await cluster.status_of(number)).differing_settings
    }


async def sessions(cluster: ClusterUnderTest) -> dict[str, int | None]:
    return {member.name: member.sessions for member in (await cluster.status_of(1)).members}


async def test_differences_are_named_on_every_member_until_they_are_gone() -> None:
    cluster = ClusterUnderTest(node_settings={2: LARGER, 3: OTHER})

    async def wait_differing(expected: Mapping[str, list[str]]) -> None:
        for number in cluster.numbers:
            await until_equal(functools.partial(differing, cluster, number), expected)

    try:
        await cluster.start()
        lasting = {"init_connect": ["node-3"], "[proxy] consistency": ["node-3"]}
        await wait_differing({"sql_mode": ["node-3"], **lasting})
        _, output, _ = await wolfscale("status", "--endpoint", cluster.node(2).endpoint)
        assert b"ANSI_QUOTES" in output
        assert "hunter2" not in (await cluster.status_of(3)).model_dump_json()

        await cluster.on_writable(["GRANT ALL ON *.* TO app"])
        await run(cluster, 1, ["SET GLOBAL sql_mode = 'TRADITIONAL'"])
        await cluster.query(2, "SET GLOBAL wait_timeout = 77")
        await wait_differing({"wait_timeout": ["node-2"], **lasting})

        with cluster.clients.connect(2):
            await until_equal(functools.partial(sessions, cluster), {"node-1": 0, "node-2": 1, "node-3": 0})
    finally:
        await cluster.stop()
        cluster.remove_files()
