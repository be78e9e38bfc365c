"""At the default level, a read on any node sees the writes that were acknowledged through any other."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
import trio

from tests.support.cluster.proxy import rows, standalone_proxy, status
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo import Part

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"workers": 1}}
SCHEMA = (
    "DROP TABLE IF EXISTS child",
    "CREATE OR REPLACE TABLE counter (id INT PRIMARY KEY, n INT UNIQUE) SELECT 1 id, 0 n",
    "CREATE TABLE child (n INT REFERENCES counter (n) ON UPDATE CASCADE)",
    "INSERT INTO child VALUES (0)",
    "CREATE OR REPLACE TABLE copied (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n",
    "CREATE TRIGGER copies AFTER UPDATE ON counter FOR EACH ROW UPDATE copied SET n = NEW.n",
    "CREATE OR REPLACE TABLE quiet (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n",
    "CREATE OR REPLACE VIEW counted AS SELECT n FROM counter",
)
INCREMENT, READ = "UPDATE counter SET n = n + 1", "SELECT n FROM counter"
READS = (
    (READ,),
    ("SELECT n FROM child",),
    ("SELECT n FROM copied",),
    ("SELECT n FROM counted",),
    ("SELECT counter.n FROM quiet JOIN demo.counter USING (id)",),
    ("WITH quiet AS (SELECT n FROM counter) SELECT n FROM quiet",),
    ("START TRANSACTION READ ONLY", "SELECT n FROM quiet", READ),
    ("SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "BEGIN", "SELECT n FROM quiet", READ),
)


@pytest.fixture
def clients(cluster):
    """Yield a client of each node by its number, the leader's first."""
    leader = trio.run(cluster.wait_writable)
    with ExitStack() as stack:
        numbers = leader, *cluster.followers(leader)
        found = {number: stack.enter_context(cluster.clients.connect(number)) for number in numbers}
        for sql in SCHEMA:
            rows(found[leader], sql)
        yield found


async def get_lease(cluster, clients, number):
    async def has_lease():
        rows(clients[number], READ)
        return (await cluster.status_of(number)).read_lease

    await until(has_lease, f"node-{number} to get a lease")


def is_local(client, sql):
    before = status(client, "local_statements")
    rows(client, sql)
    return status(client, "local_statements") != before


@pytest.mark.parametrize("level", ["DEFAULT", "'strong'"])
def test_read_sees_the_write_just_before_it_on_any_node(clients, level):
    chance, pool = random.Random(0), list(clients.values())
    for client in pool:
        assert rows(client, "SELECT @@wolfscale_consistency") == [("cluster",)]
        rows(client, f"SET wolfscale_consistency = {level}")
    before = int(status(pool[1], "local_statements"))
    for n in range(1, 200):
        (writer, reader), statements = chance.sample(pool, 2), chance.choice(READS)
        # A transaction's snapshot is as new as its first read, not as its start.
        early = len(statements) // 2
        for sql in statements[:early]:
            rows(reader, sql)
        rows(writer, INCREMENT)
        assert [rows(reader, sql) for sql in statements[early:]][-1] == [(n,)], statements
        rows(reader, "COMMIT")
    assert int(status(pool[1], "local_statements")) > before + 20


async def test_read_waits_only_for_the_changes_of_its_own_tables(cluster, clients):
    leader, follower, _ = clients
    reader = clients[follower]
    await get_lease(cluster, clients, follower)
    with ThreadPoolExecutor() as threads, closing(await cluster.admin(follower)) as admin:
        await cluster.wait_level()
        rows(admin, "BEGIN")
        rows(admin, "SELECT n FROM demo.counter FOR UPDATE")
        rows(clients[leader], INCREMENT)
        await until(lambda: is_local(reader, "SELECT n FROM quiet"))
        assert await cluster.query(follower, READ, "demo") == ((0,),)
        assert "once the local server has applied" in rows(reader, f"WOLFSCALE EXPLAIN {READ}")[0][1]
        waiting = threads.submit(rows, reader, "SELECT n FROM child")
        rows(admin, "ROLLBACK")
        assert waiting.result(TIMEOUT) == [(1,)]


async def test_other_tables_are_read_while_a_new_leader_catches_up(cluster, clients):
    leader, *followers = clients
    await cluster.wait_level()
    term = (await cluster.status_of(leader)).term
    with ExitStack() as stack:
        for number in followers:
            admin = stack.enter_context(closing(await cluster.admin(number)))
            rows(admin, "BEGIN")
            rows(admin, "SELECT n FROM demo.counter FOR UPDATE")
        rows(clients[followers[0]], INCREMENT)
        await cluster.run_on(leader, ["OPTIMIZE TABLE copied"], "demo")
        cluster.pause(leader, Part.NODE)
        stack.callback(cluster.resume, leader, Part.NODE)

        async def is_elected():
            return (await cluster.status_of(followers[0])).term > term

        await until(is_elected)
        for number in followers:
            for client in clients[number], stack.enter_context(cluster.clients.connect(number)):
                assert rows(client, "SELECT n FROM quiet") == rows(client, "SELECT 0") == [(0,)]
            assert await cluster.query(number, READ, "demo") == ((0,),)
    await cluster.wait_serving()


@pytest.mark.parametrize("place", [1, 0], ids=["follower", "leader"])
async def test_frozen_holder_is_passed_by_commits_and_wakes_without_a_lease(cluster, clients, place):
    frozen, other = list(clients)[place], list(clients)[2]
    await get_lease(cluster, clients, frozen)
    with ThreadPoolExecutor() as threads, cluster.clients.connect(frozen) as in_transaction:
        in_transaction.autocommit(False)
        cluster.pause(frozen, Part.NODE)
        try:
            if not place:
                await cluster.wait_writable(other_than=frozen)
            rows(clients[other], INCREMENT)
            waiting = [threads.submit(rows, client, READ) for client in (clients[frozen], in_transaction)]
        finally:
            cluster.resume(frozen, Part.NODE)
        assert [read.result(TIMEOUT) for read in waiting] == [[(1,)]] * 2
    await cluster.wait_serving()


async def test_standalone_proxy_sees_the_write_just_before_its_read(cluster, clients):
    writer = next(iter(clients.values()))
    async with standalone_proxy(cluster) as proxy:
        with proxy.connect() as reader:
            assert rows(reader, "SELECT @@wolfscale_consistency") == [("cluster",)]
            for n in range(1, 50):
                rows(writer, INCREMENT)
                assert rows(reader, READ) == [(n,)]
