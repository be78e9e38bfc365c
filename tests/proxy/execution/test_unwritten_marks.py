"""A leader that dies before it has written the mark of a statement: nothing was sent to it."""

import pymysql
import pytest
import trio
import trio.testing

from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import ControlLost, ControlMoved
from wolfscale.proxy.execution import ddl_marker

pytestmark = pytest.mark.mariadb

CREATE = "CREATE TABLE next_ones (a INT)"


@pytest.mark.parametrize(
    ("before", "errno"),
    [
        ([], 0),
        (["BEGIN"], 0),
        (["BEGIN", "DELETE FROM t WHERE id = 0"], 1213),
        (["DO GET_LOCK('a', 1)"], 1927),
    ],
    ids=["alone", "begun", "in a transaction", "with a lock"],
)
async def test_next_leader_runs_it_or_it_says_what_is_lost(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, before: list[str], errno: int
) -> None:
    """That the leader is gone may be known a moment later than that it has not responded."""
    servers.primary.execute("DROP TABLE IF EXISTS demo.next_ones")

    async def begin(self: Cluster, connection_id: int, *, term: int, **_mark) -> None:
        if term == 1:
            news.start_soon(succeed, self)
            raise ControlLost("the node did not answer")

    async def succeed(proxy: Cluster) -> None:
        await trio.testing.wait_all_tasks_blocked()
        proxy.change(writable=False)
        await trio.testing.wait_all_tasks_blocked()
        proxy.change(writable=True, term=2)

    def run(client: pymysql.Connection) -> int:
        try:
            rows(client, CREATE)
        except pymysql.err.MySQLError as error:
            return int(error.args[0])
        return 0

    monkeypatch.setattr(Cluster, "intent_begin", begin)
    async with cluster(servers) as proxy, trio.open_nursery() as news:
        client = await proxy.run(proxy.connect)
        for sql in before:
            await proxy.run(rows, client, sql)
        assert await proxy.run(run, client) == errno
        await proxy.run(client.close)
    assert bool(servers.primary.execute("SHOW TABLES FROM demo LIKE 'next_ones'")) is not bool(errno)


@pytest.mark.parametrize(
    ("before", "after", "keeps_connection"),
    [
        ([], "SELECT 1", False),
        (["BEGIN", "INSERT INTO moved VALUES (1)"], "SELECT COUNT(*) FROM moved", True),
        (["DO GET_LOCK('a', 1)"], "SELECT RELEASE_LOCK('a')", True),
    ],
    ids=["alone", "in a transaction", "with a lock"],
)
async def test_leader_that_stays_runs_it_when_the_proxy_turns_to_another_node(
    servers, monkeypatch, before, after, keeps_connection
):
    """The first mark may have been written, and goes with its connection unless the session needs that."""
    servers.primary.execute("DROP TABLE IF EXISTS demo.next_ones")
    servers.primary.execute("CREATE OR REPLACE TABLE demo.moved (a INT KEY)")
    marked = []

    async def begin(self, connection_id, *, term, **_mark):
        marked.append(connection_id)
        if len(marked) == 1:
            raise ControlMoved("the node was lost")

    monkeypatch.setattr(Cluster, "intent_begin", begin)
    async with cluster(servers) as proxy:
        client = await proxy.run(proxy.connect)
        for sql in (*before, CREATE):
            await proxy.run(rows, client, sql)
        assert await proxy.run(rows, client, after) == [(1,)]
        await proxy.run(client.close)
    first, second = marked
    assert (first == second) is keeps_connection
    assert servers.primary.execute("SHOW TABLES FROM demo LIKE 'next_ones'")


@pytest.mark.parametrize(("is_killed", "errno"), [(False, 1290), (True, 1317)])
async def test_statement_that_loses_node_after_node_ends_in_time_or_by_a_kill(
    servers, monkeypatch, is_killed, errno
):
    servers.primary.execute("DROP TABLE IF EXISTS demo.next_ones")

    async def begin(self, connection_id, *, term, **_mark):
        await proxy.run(rows, other, f"KILL QUERY {client.thread_id()}" if is_killed else "DO 1")
        raise ControlMoved("the node was lost")

    monkeypatch.setattr(Cluster, "intent_begin", begin)
    monkeypatch.setattr(ddl_marker, "GONE_SECONDS", 0)
    async with cluster(servers, limits=SessionLimits(leader_seconds=600 if is_killed else 1)) as proxy:
        with await proxy.run(proxy.connect) as client, await proxy.run(proxy.connect) as other:
            await proxy.run(rows, client, "DO GET_LOCK('a', 1)")
            with pytest.raises(pymysql.MySQLError, match=rf"^\({errno},"):
                await proxy.run(rows, client, CREATE)
            assert await proxy.run(rows, client, "SELECT RELEASE_LOCK('a')") == [(1,)]
    assert not servers.primary.execute("SHOW TABLES FROM demo LIKE 'next_ones'")
