"""SQLAlchemy's clients need no retry code when leaders are killed.

WOLFSCALE_KILLS sets the number of kills, and pytest's option `-s` shows the counts after each.
"""

import os
import random
import threading
from collections import Counter
from collections.abc import Sequence

import pytest
import sqlalchemy
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.orm_ledger import Payer, Payment, create_tables
from tests.support.cluster.proxy import standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.mariadb_versions import parse_version

pytestmark = pytest.mark.cluster

KILLS = int(os.environ.get("WOLFSCALE_KILLS") or (100 if CHAOS else 2))
WALLETS = range(1, 9)
LOGS_THREAD_ID = (11, 5)
"""From this version the binary log names each transaction's connection, so every commit can be decided."""
SMALLEST_SAMPLE = 100
"""The share of unknown outcomes among fewer commits in flight is a matter of chance."""


async def wait_payments(payers: Sequence[Payer], more: int) -> None:
    wanted = {payer: len(payer.payments) + more for payer in payers}
    await until(lambda: all(len(payer.payments) >= count for payer, count in wanted.items()), "payments")


def failures(payers: Sequence[Payer]) -> list[Payment]:
    return [payment for payer in payers for payment in payer.payments if payment.error]


async def kill_leaders(cluster: ClusterUnderTest, payers: Sequence[Payer], chance: random.Random) -> int:
    """Kill one leader after another, and return how many commits were in flight."""
    in_flight: set[Payment] = set()
    for kill in range(1, KILLS + 1):
        leader = await cluster.wait_writable()
        await wait_payments(payers, chance.randint(5, 10))
        cluster.kill_together([leader])
        # Counting before the processes have exited would include commits that the leader still acknowledged.
        in_flight.update(payment for payer in payers if (payment := payer.committing))
        await wait_payments(payers, 2)
        cluster.launch(leader)
        await cluster.wait_serving()
        failed = failures(payers)
        unknown = {payment for payment in failed if payment.is_unknown}
        in_flight |= unknown
        print(
            f"{kill} kills, {sum(len(payer.payments) for payer in payers)} transactions, "
            f"{len(in_flight)} commits in flight, {len(unknown)} of them unknown; "
            f"errors by number: {dict(Counter(payment.error[0] for payment in failed if payment.error))}"
        )
    return len(in_flight)


async def pay_and_check(cluster: ClusterUnderTest, engine: sqlalchemy.Engine) -> None:
    chance, stop = chance_from(1), threading.Event()
    await trio.to_thread.run_sync(create_tables, engine, WALLETS)
    payers = [Payer(engine, wallet, random.Random(chance.getrandbits(64))) for wallet in WALLETS]
    async with trio.open_nursery() as nursery:
        for payer in payers:
            # The payers slow down while a killed node starts, since it needs the processors.
            nursery.start_soon(trio.to_thread.run_sync, payer.work, stop, cluster.nobody_awaited)
        try:
            in_flight = await kill_leaders(cluster, payers, chance)
        finally:
            stop.set()
    await assert_identical(cluster)
    for payer in payers:
        await trio.to_thread.run_sync(payer.assert_exact)
    [(version,)] = await cluster.query(1, "SELECT VERSION()")
    print(f"the ledger is exact and the servers are identical, on {version}")
    failed = failures(payers)
    decides_all = (parse_version(version) or ()) >= LOGS_THREAD_ID
    unexpected = Counter(payment.error for payment in failed if decides_all or not payment.is_unknown)
    assert not unexpected, "\n".join(f"{count} times {error}" for error, count in unexpected.items())
    if in_flight >= SMALLEST_SAMPLE:
        assert len(failed) < in_flight / 10


async def through_standalone_proxy(cluster: ClusterUnderTest) -> None:
    # The clients of a node's own proxy would lose their connections with it.
    async with standalone_proxy(cluster, cluster.numbers, write_wait_ms=int(1000 * TIMEOUT)) as proxy:
        engine = sqlalchemy.create_engine(
            f"mysql+pymysql://{ACCOUNT}:{PASSWORD}@{LOOPBACK}:{proxy.port}/{DATABASE}"
        )
        try:
            await pay_and_check(cluster, engine)
        finally:
            engine.dispose()


# An async test would have a fixed time limit, whatever the number of kills.
@pytest.mark.timeout(600 + KILLS * TIMEOUT)
def test_orm_clients_without_retries_under_killed_leaders_keep_an_exact_ledger(
    cluster: ClusterUnderTest,
) -> None:
    trio.run(through_standalone_proxy, cluster)
