"""A read that takes its snapshots again leaves no trace, whatever happens between its steps (README.md)."""

import itertools
from contextlib import AsyncExitStack
from functools import partial

import pytest

from tests.support.cluster.under_test import WORKERS
from tests.support.differential.allowances import INTERRUPTED
from tests.support.differential.client import Client
from tests.support.differential.program import KILL, KILL_QUERY, Loss, Moment, Way
from tests.support.differential.second_tries import generate, plots
from tests.support.differential.servers import STANDALONE, Servers, running_servers
from tests.support.differential.shrinking import CHOSEN, differences
from tests.support.differential.stops import stopped_read
from tests.support.proxy.raw_client import MODERN_CLIENT
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import until

pytestmark = pytest.mark.cluster

LEAST_ROUNDS = 10 if CHAOS else 1
SPARE_ROUNDS = 3
"""A busy node may leave a read to the task or the leader, so a round may miss what it was made for."""
WAYS = (Way.RELAY.value, Way.TASK.value)
MOMENTS = (Moment.LOCAL.value, Moment.LEADER.value, Moment.WAIT.value)
DATABASE = "tries"


async def run_rounds(servers: Servers, loss: Loss, wanted: set[tuple[str, str, str]]) -> list[str]:
    """Run each plot until all wanted events have met a read, and return the programs that differ."""
    if CHOSEN:
        name, seed = CHOSEN.split(":")
        return await differences(servers, [generate(int(seed), loss)]) if name == loss.value else []
    chance, count = chance_from(list(Loss).index(loss)), len(plots(loss))
    for done in range(1, LEAST_ROUNDS + SPARE_ROUNDS + 1):
        first = chance.randrange(1 << 24) * count
        if differing := await differences(servers, [generate(first + n, loss) for n in range(count)]):
            return differing
        if not (lacking := wanted - set(servers.reached)) and done >= LEAST_ROUNDS:
            break
        print(f"not reached yet: {sorted(lacking)}")
    assert not lacking
    return []


async def test_read_among_commits_ddl_and_kills_runs_as_on_one_mariadb():
    wanted = {
        *itertools.product(("commit", "DDL", KILL), WAYS, ("a further try", "READ COMMITTED")),
        *itertools.product([KILL_QUERY], WAYS, (*MOMENTS, "READ COMMITTED")),
        ("commit", "either", "the last try"),
    }
    async with running_servers(has_stops=True) as servers:
        differing = await run_rounds(servers, Loss.NONE, wanted)
    assert not differing


async def test_read_among_losses_of_the_leader_runs_as_on_one_mariadb():
    differing = []
    async with running_servers(has_stops=True) as servers:
        for loss in (Loss.SWITCHOVER, Loss.KILL):
            wanted = {
                *itertools.product([loss.value], WAYS, MOMENTS[:2]),
                (loss.value, "either", "after a further try"),
            }
            differing += await run_rounds(servers, loss, wanted)
        counts = await servers.counts()
    assert not differing
    assert CHOSEN or counts["transactions_replayed"]


async def connect(stack: AsyncExitStack, servers: Servers, number: int) -> Client:
    return Client(await stack.enter_async_context(await servers.connect(number, DATABASE, MODERN_CLIENT)))


async def local_reads(client: Client) -> int:
    [(_, count)] = (await client.connection.query("SHOW WOLFSCALE STATUS LIKE '%local_transaction_r%'")).rows
    return int(count)


async def spoil_first_try(servers: Servers, reader: Client, writer: Client) -> int | None:
    """Commit between a transaction's snapshots, and return its worker if a second try has kept it local."""
    change, worker = "UPDATE a, b SET a.n = a.n + 1, b.n = b.n + 1 WHERE a.id = 1 AND b.id = 1", None
    before = await local_reads(reader)
    await reader.run("BEGIN")
    read = partial(reader.run, "SELECT n FROM a WHERE id = 1")
    async with stopped_read(servers.directory, DATABASE, Way.RELAY, read) as stopped:
        async for stop in stopped:
            if stop.moment is Moment.LOCAL and worker is None:
                worker = stop.worker
                await writer.connection.query(change)
    [committed] = await writer.run("SELECT n FROM a WHERE id = 1")
    [later] = await reader.run("SELECT n FROM b WHERE id = 1")
    await writer.connection.query(change)
    # SHOW leaves the rest of the transaction to the leader, whose snapshot must be the same.
    are_local = await local_reads(reader) == before + 2
    [last] = await reader.run("SELECT n FROM b WHERE id = 1")
    await reader.run("COMMIT")
    assert stopped.response[0].rows == later.rows == last.rows == committed.rows
    return worker if stopped.retaken and are_local else None


async def test_second_try_through_a_standalone_proxy_keeps_the_reads_on_a_follower():
    async with running_servers(has_stops=True) as servers, AsyncExitStack() as stack:
        await servers.prepare(DATABASE, ())
        await stack.enter_async_context(servers.with_standalone_proxy())
        reader, writer = [await connect(stack, servers, n) for n in (STANDALONE, servers.places[0])]
        await until(partial(spoil_first_try, servers, reader, writer), "a second try")


async def test_second_try_in_each_worker_keeps_the_reads_on_the_follower():
    async with running_servers(has_stops=True) as servers, AsyncExitStack() as stack:
        await servers.prepare(DATABASE, ())
        writer, workers = await connect(stack, servers, servers.places[0]), set()

        async def has_met_all_workers():
            reader = await connect(stack, servers, servers.places[1])
            workers.add(await until(partial(spoil_first_try, servers, reader, writer), "a second try"))
            return len(workers) == WORKERS

        await until(has_met_all_workers)


async def test_kill_query_while_the_leader_takes_over_interrupts_the_write():
    async with running_servers(has_stops=True) as servers, AsyncExitStack() as stack:
        await servers.prepare(DATABASE, ())
        client, killer = [await connect(stack, servers, servers.places[1]) for _ in range(2)]
        write, errnos = partial(client.run, "UPDATE a SET n = 0"), {}

        async def has_killed_in(way):
            for sql in ("BEGIN", "SELECT n FROM a WHERE id = 1"):
                await client.connection.query(sql)
            met = None
            async with stopped_read(servers.directory, DATABASE, way, write) as stopped:
                async for stop in stopped:
                    if stop.moment is Moment.LOCAL:
                        met = stop.way
                        await killer.connection.query(f"KILL QUERY {client.connection.connection_id}")
            await client.connection.query("ROLLBACK")
            errnos[way] = stopped.response[-1].errno
            return met is way

        for way in (Way.TASK, Way.RELAY):
            await until(partial(has_killed_in, way), f"a KILL in the {way.value}")
    assert errnos == {Way.TASK: INTERRUPTED, Way.RELAY: INTERRUPTED}
