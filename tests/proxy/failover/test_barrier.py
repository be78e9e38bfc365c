"""No session gets the row lock of a transaction that continues on the next leader."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.process_list import AS_SENT
from tests.support.proxy.compressed_client import compressed_client
from tests.support.proxy.dying_leader import dying, fill
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import RawClient, raw_client
from tests.support.proxy.replays import errno_of, fail_over, lose_leader, run
from tests.support.waiting import until
from wolfscale.mysql.constants import Command
from wolfscale.proxy.cluster.stored_programs import StoredPrograms

pytestmark = pytest.mark.mariadb

READ = "SELECT v FROM n WHERE id = 1"
LOCK = f"{READ} FOR UPDATE"
LEVEL = "TRANSACTION ISOLATION LEVEL"
WAYS_TO_LOCK = {
    "write": ("BEGIN", "UPDATE n SET v = v WHERE id = 1"),
    "FOR UPDATE": ("BEGIN", LOCK),
    "SHARE MODE": ("SET autocommit = 0", f"{READ} LOCK IN SHARE MODE"),
    "serializable session": (f"SET SESSION {LEVEL} SERIALIZABLE", "BEGIN", READ),
    "serializable transaction": (f"SET {LEVEL} SERIALIZABLE", "BEGIN", READ),
    "formerly serializable session": (
        *(f"SET SESSION {LEVEL} SERIALIZABLE", "BEGIN", READ),
        f"SET SESSION {LEVEL} READ COMMITTED",
    ),
}


@asynccontextmanager
async def session(servers: Pair, *, compressed: bool = False) -> AsyncIterator[tuple[Cluster, RawClient]]:
    async with (
        cluster(servers) as proxy,
        compressed_client(proxy.address[1]) if compressed else raw_client(proxy) as client,
    ):
        proxy.let_log_tell()
        await fill(proxy)
        yield proxy, client


async def until_at_barrier(proxy: Cluster) -> None:
    await proxy.until_sessions(lambda rows: any("replayed transactions" in row["State"] for row in rows))


@pytest.mark.parametrize("compressed", [False, True], ids=["plain", "compressed"])
@pytest.mark.parametrize("way", WAYS_TO_LOCK)
async def test_idle_transaction_has_its_lock_again_when_the_barrier_opens(
    servers: Pair, way: str, compressed: bool
) -> None:
    async with session(servers, compressed=compressed) as (proxy, holder), raw_client(proxy) as other:
        await run(holder, *WAYS_TO_LOCK[way])
        await fail_over(proxy)
        assert errno_of(await other.query(f"{LOCK} NOWAIT")) == 1205
        await run(holder, "COMMIT")
        await run(other, f"{LOCK} NOWAIT")


async def test_statement_that_waited_for_a_lock_still_waits_for_its_holder(servers: Pair) -> None:
    waits = f"SELECT ID FROM information_schema.PROCESSLIST WHERE {AS_SENT} LIKE 'SELECT v %FOR UPDATE'"
    async with session(servers) as (proxy, holder), raw_client(proxy) as waiter:
        await run(holder, "BEGIN", *["DO 1"] * 50, LOCK, "UPDATE n SET v = 'first' WHERE id = 1")
        await run(waiter, "BEGIN", "DELETE FROM n WHERE id = 3")
        await waiter.send(b"\x03" + LOCK.encode())
        [(thread,)] = await until(lambda: servers.primary.execute(waits))
        await lose_leader(proxy)
        await until(lambda: (thread,) not in servers.primary.execute(waits))
        proxy.change(writable=True)
        await until(lambda: proxy.listener.statistics.transactions_replayed == 2)
        await run(holder, "COMMIT")
        assert (await waiter.read_response(Command.QUERY))[-2] == b"\x05first"
        await run(waiter, "COMMIT")


@pytest.mark.parametrize(
    "statements",
    [*WAYS_TO_LOCK.values(), ("DELETE FROM n",), ("SET @v = locked()",), ("DO locked()",)],
    ids=[*WAYS_TO_LOCK, "autocommit", "SET", "DO"],
)
async def test_statement_that_may_lock_waits_for_the_barrier(
    servers: Pair, statements: tuple[str, ...]
) -> None:
    servers.change(f"CREATE OR REPLACE FUNCTION demo.locked() RETURNS TEXT RETURN ({LOCK})")
    place = statements.index(READ) if READ in statements else -1
    async with session(servers) as (proxy, client):
        proxy.opens_barrier = False
        await fail_over(proxy)
        await run(client, READ, *statements[:place])
        await client.send(b"\x03" + statements[place].encode())
        await until_at_barrier(proxy)
        proxy.change(replaying=False)
        assert not errno_of(await client.read_response(Command.QUERY))


async def test_replay_does_not_queue_for_definitions_behind_a_write(servers: Pair) -> None:
    asked_early = set()
    async with session(servers) as (proxy, holder), raw_client(proxy) as writer:

        async def ask(*, term, names):
            asked_early.update(name.name for name in names if proxy.views.current.replaying)
            return await proxy.state_uses(term=term, names=names)

        await run(writer, "DELETE FROM t WHERE id = 0")
        await run(holder, *WAYS_TO_LOCK["write"])
        await lose_leader(proxy)
        proxy.programs = StoredPrograms(ask)
        await writer.send(b"\x03DELETE FROM t WHERE id = 0")
        await proxy.until_sessions(lambda rows: any("for a leader" in row["State"] for row in rows))
        proxy.change(writable=True)
        assert not errno_of(await writer.read_response(Command.QUERY))
        await run(holder, "COMMIT")
    assert ("n" in asked_early, "t" in asked_early) == (True, False)


async def test_statement_at_the_barrier_gets_1290_on_a_node_that_is_cut_off(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        proxy.opens_barrier = False
        await fail_over(proxy)
        await client.send(b"\x03DELETE FROM n")
        await until_at_barrier(proxy)
        proxy.change(writable=False, cut_off=True)
        assert errno_of(await client.read_response(Command.QUERY)) == 1290


@pytest.mark.parametrize("miss", ["open", "late view", "earlier leader"])
@pytest.mark.parametrize("way", [*WAYS_TO_LOCK, None])
async def test_transaction_that_misses_a_barrier_goes_on_only_without_locks(
    servers: Pair, way: str | None, miss: str
) -> None:
    async with session(servers) as (proxy, client):
        await run(client, *WAYS_TO_LOCK.get(way, ("BEGIN", READ)))
        proxy.opens_barrier, proxy.confirms_replays = False, miss != "late view"
        await fail_over(proxy)
        proxy.change(replaying=miss == "late view")
        if miss == "earlier leader":
            await fail_over(proxy)
        assert errno_of(await client.query("COMMIT")) == (1213 if way else 0)


async def test_leader_that_has_taken_no_writes_has_no_barrier_to_miss(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", LOCK)
        await lose_leader(proxy)
        await fail_over(proxy)
        await run(client, "COMMIT")
        assert proxy.listener.statistics.transactions_replayed == 1


async def test_replay_that_waits_for_a_lock_ends_when_the_barrier_opens(servers: Pair) -> None:
    async with session(servers) as (proxy, client), await servers.primary.connect() as holder:
        await run(client, "SET innodb_lock_wait_timeout = 3600", "BEGIN", LOCK)
        await lose_leader(proxy)
        await holder.query("BEGIN")
        await holder.query("SELECT * FROM demo.n FOR UPDATE")
        proxy.change(writable=True)
        waits = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {AS_SENT} LIKE 'SELECT v %FOR UPDATE'"
        await until(lambda: servers.primary.execute(waits))
        proxy.change(replaying=False)
        assert errno_of(await client.query("COMMIT")) == 1213


async def test_insert_whose_gap_another_replay_has_locked_first_gets_1213(servers: Pair) -> None:
    waits = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {AS_SENT} LIKE 'INSERT INTO n %'"
    async with session(servers) as (proxy, inserter), raw_client(proxy) as deleter:
        await run(inserter, "BEGIN", LOCK, "INSERT INTO n VALUES (5, 'e')")
        await run(deleter, "BEGIN", "DELETE FROM n WHERE id = 9")
        await lose_leader(proxy)
        async with await servers.primary.connect() as holder:
            await holder.query("BEGIN")
            await holder.query("SELECT v FROM demo.n WHERE id = 1 FOR UPDATE")
            proxy.change(writable=True)
            await until(lambda: proxy.listener.statistics.transactions_replayed == 1)
        await until(lambda: servers.primary.execute(waits))
        proxy.change(replaying=False)
        assert errno_of(await inserter.query("COMMIT")) == 1213
        await run(deleter, "COMMIT")
        assert servers.primary.execute("SELECT MAX(id) FROM demo.n") == ((3,),)


async def test_commit_that_was_under_way_and_misses_the_barrier_gets_1213(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await run(client, "BEGIN", "DELETE FROM n WHERE id = 1")
        proxy.confirms_replays = False
        assert errno_of(await leader.die(client, b"\x03COMMIT", committed=False)) == 1213
