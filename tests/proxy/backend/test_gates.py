"""The leader's node passes no command on without its lease, and one that it keeps back runs elsewhere."""

from collections.abc import Iterator

import pytest

from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import RawClient, raw_client
from tests.support.waiting import until
from wolfscale.mysql.constants import Command
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.mariadb

INSERT = "INSERT INTO demo.t (v) VALUES ('new')"


@pytest.fixture(autouse=True)
def _procedure(servers: Pair) -> Iterator[None]:
    servers.change(f"CREATE PROCEDURE demo.adds() {INSERT}")
    yield
    servers.change("DROP PROCEDURE demo.adds")
    servers.change("DELETE FROM demo.t WHERE id > 3")


def written(servers: Pair) -> int:
    return len(servers.primary.execute("SELECT v FROM demo.t WHERE id > 3"))


async def run(client: RawClient, *statements: str) -> None:
    for sql in statements:
        await client.send(b"\x03" + sql.encode())
        first, *_ = await client.read_response(Command.QUERY)
        assert first[0] != 0xFF, parse_error(first)


def depose(proxy: Cluster) -> None:
    """End the lease, and have no majority confirm the leader; the next login finds its successor."""
    lease = proxy.leaders_lease

    def confirms() -> bool:
        lease.is_held = True
        return False

    lease.is_held, lease.confirms = False, confirms


async def test_command_without_a_lease_runs_once_a_majority_confirms_the_leader(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await run(client, INSERT)
        written_when_asked = []
        proxy.leaders_lease.confirms = lambda: written_when_asked.append(written(servers)) is None
        await run(client, INSERT)
        assert written_when_asked == []
        proxy.leaders_lease.is_held = False
        await run(client, INSERT)
        assert (written_when_asked, written(servers), len(proxy.leader_streams)) == ([2], 3, 1)


@pytest.mark.parametrize("is_known", [True, False], ids=["relay", "task"])
@pytest.mark.parametrize("sql", [INSERT, "CALL demo.adds()", f"BEGIN NOT ATOMIC {INSERT}; END"])
async def test_command_that_a_deposed_leader_keeps_back_runs_once_and_without_an_error(
    servers: Pair, sql: str, is_known: bool
) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await run(client, *[sql if is_known else "INSERT demo.t SET v = 'first'"] * 3)
        depose(proxy)
        await run(client, sql)
        assert (written(servers), len(proxy.leader_streams)) == (4, 2)


async def test_login_on_a_deposed_leader_is_refused_before_its_statement(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        lease = proxy.leaders_lease
        lease.is_held, lease.confirms = False, lambda: False
        await client.send(b"\x03" + INSERT.encode())
        await until(lambda: len(proxy.leader_streams) > 2)
        assert written(servers) == 0
        lease.is_held = True
        await client.read_response(Command.QUERY)
        assert written(servers) == 1
