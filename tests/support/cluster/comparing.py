"""These helpers check that all servers of a cluster hold the same rows, definitions and accounts."""

from functools import partial

import trio

from tests.support import contents as any_server
from tests.support.cluster.damage import wait_sound
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.contents import Contents, differences
from tests.support.waiting import TIMEOUT

_OWN_SCHEMA = "of `wolfscale`."


async def contents(cluster: ClusterUnderTest, number: int) -> Contents:
    """Return everything on a member's server that must be the same on all, by label."""
    found = await any_server.contents(partial(cluster.run_on, number))
    unreadable = [label for label, value in found.items() if value is None]
    assert not unreadable, f"node-{number}: no {unreadable}"
    return found


async def assert_identical(cluster: ClusterUnderTest) -> None:
    """Wait until all nodes are level, then compare everything on their servers."""
    with trio.fail_after(TIMEOUT):
        while (differing := await _differences(cluster)) and all(_OWN_SCHEMA in label for label in differing):
            # A primary's node writes rows of its own now and then: they came between the nodes' responses.
            pass
    assert not differing, f"not the same on all nodes: {differing}"


async def _differences(cluster: ClusterUnderTest) -> set[str]:
    await wait_sound(cluster)
    found: dict[int, Contents] = {}

    async def read(number: int) -> None:
        found[number] = await contents(cluster, number)

    async with trio.open_nursery() as nursery:
        for number in cluster.numbers:
            nursery.start_soon(read, number)
    return differences(found)
