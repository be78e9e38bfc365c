"""Transactions through followers see the snapshots of a single MariaDB, also while the leader changes."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import pytest

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http
from tests.support.cluster.under_test import WORKERS, ClusterUnderTest
from tests.support.seeds import CHAOS, chance_from
from tests.support.snapshots import bank
from tests.support.snapshots.checker import check
from tests.support.snapshots.history import History, Read, Span
from tests.support.snapshots.tellers import TRANSFER_SHARES, Tellers
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"election_timeout_ms": 6000}, "proxy": {"workers": WORKERS, "write_wait_ms": 50_000}}
"""The checker must know of each change of the leader, so a stalled machine must not cause an election."""
ROUNDS = 20 if CHAOS else 1
TELLERS_A_NODE = 3
LOCAL_READS = 200
"""Each follower must serve this many reads of transactions under each leader."""
MOST_BATCHES = 30

Change = Callable[[ClusterUnderTest, int, int], Awaitable[None]]


async def kill(cluster: ClusterUnderTest, leader: int, _: int) -> None:
    cluster.kill(leader)
    await cluster.wait_successor(leader)
    cluster.launch(leader)


async def switch_over(cluster: ClusterUnderTest, leader: int, successor: int) -> None:
    await Http(cluster).done(leader, "/cluster/leader", {"to": cluster.node(successor).name})


async def local_reads(cluster: ClusterUnderTest, nodes: Sequence[int]) -> Counter[int]:
    counts: Counter[int] = Counter()
    for node in nodes:
        counts[node] = (await cluster.proxy_counters(node))["local_transaction_reads"]
    return counts


async def wait_local_reads(cluster: ClusterUnderTest, tellers: Tellers, followers: Sequence[int]) -> int:
    """Wait until each follower has served enough reads of transactions, and return their sum."""
    before = await local_reads(cluster, followers)
    for _ in range(MOST_BATCHES):
        await tellers.wait_finished(len(TRANSFER_SHARES))
        served = await local_reads(cluster, followers) - before
        if all(served[node] >= LOCAL_READS for node in followers):
            return served.total()
    pytest.fail(f"the followers {followers} have served too few reads of transactions: {served}")


@pytest.mark.parametrize("seed", range(ROUNDS))
async def test_history_through_followers_with_leader_changes_is_one_of_a_single_server(
    cluster: ClusterUnderTest, seed: int
) -> None:
    chance = chance_from(seed)
    *_, [(snapshot_isolation,)] = await cluster.on_writable(
        [*bank.CREATE, "SELECT @@innodb_snapshot_isolation"]
    )
    history = History(snapshot_isolation=bool(snapshot_isolation))
    tellers, served = Tellers(history, chance), 0
    login = partial(cluster.clients.connect, database="bank", read_timeout=int(TIMEOUT))
    changes: list[Change] = chance.sample([kill, switch_over], 2)
    for change in changes:
        await cluster.wait_level()
        leader = await cluster.wait_writable()
        followers = cluster.followers(leader)
        async with tellers.working(
            [partial(login, node) for node in followers for _ in range(TELLERS_A_NODE)]
        ):
            served += await wait_local_reads(cluster, tellers, followers)
            began = tellers.now()
            await change(cluster, leader, chance.choice(followers))
            # A teller's second transaction from here on has surely begun under the new leader.
            await tellers.wait_finished(2)
            history.leader_changes.append(Span(began, tellers.now()))
            followers.remove(await cluster.wait_successor(leader))
            served += await wait_local_reads(cluster, tellers, followers)
    await cluster.wait_level()
    history.final = bank.parse(await cluster.query(1, bank.select_all(list(bank.TABLES)).sql, "bank"))
    transactions = history.transactions
    reads = sum(isinstance(step, Read) for transaction in transactions for step in transaction.steps)
    errors = Counter(transaction.error for transaction in transactions if transaction.error)
    print(f"{len(transactions)} transactions, {reads} reads, at least {served} local; errors: {dict(errors)}")
    check(history)
    await assert_identical(cluster)
