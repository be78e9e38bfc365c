"""Tests of replayed transactions share these steps."""

from tests.support.proxy.pair import Cluster
from tests.support.proxy.raw_client import RawClient
from wolfscale.mysql.results import parse_error


async def run(client: RawClient, *statements: str) -> None:
    """Run statements that must succeed."""
    for sql in statements:
        response = await client.query(sql)
        assert not errno_of(response), (sql, parse_error(response[-1]))


def errno_of(response: list[bytes]) -> int:
    return parse_error(response[-1]).errno if response[-1][0] == 0xFF else 0


async def lose_leader(proxy: Cluster) -> None:
    """End the term and roll back its transactions; no leader takes writes yet."""
    proxy.change(term=proxy.views.current.term + 1, writable=False)
    for session in proxy.listener._all_sessions():
        await session.connections.fence(proxy.views.current.term)


async def fail_over(proxy: Cluster, *meanwhile: str) -> None:
    """Change the leader, and let others run statements before any replay."""
    await lose_leader(proxy)
    await proxy.run(proxy.pair.primary.execute, "USE demo", *meanwhile)
    proxy.change(writable=True)
