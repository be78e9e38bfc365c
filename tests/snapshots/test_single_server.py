"""The checker accepts what a single MariaDB does, unless it is told of a stronger isolation level."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.cluster.clients import Client
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import CHAOS, chance_from
from tests.support.snapshots import bank
from tests.support.snapshots.checker import Anomaly, check
from tests.support.snapshots.history import History
from tests.support.snapshots.tellers import Tellers

pytestmark = pytest.mark.mariadb

TRANSACTIONS = 400 if CHAOS else 60


@pytest.fixture(scope="module")
def server() -> Iterator[ScratchMariaDB]:
    with ScratchMariaDB() as running:
        yield running


async def record(server: ScratchMariaDB, *, snapshot_isolation: bool) -> History:
    def login() -> Client:
        return server.pymysql(database="bank")

    server.execute(*bank.CREATE, f"SET GLOBAL innodb_snapshot_isolation = {snapshot_isolation}")
    history = History(snapshot_isolation=snapshot_isolation)
    tellers = Tellers(history, chance_from(1))
    async with tellers.working([login] * 6):
        await tellers.wait_finished(TRANSACTIONS)
    history.final = bank.parse(server.execute("USE bank", bank.select_all(list(bank.TABLES)).sql))
    return history


@pytest.mark.parametrize("snapshot_isolation", [False, True])
async def test_history_at_both_levels_is_accepted(server: ScratchMariaDB, snapshot_isolation: bool) -> None:
    check(await record(server, snapshot_isolation=snapshot_isolation))


async def test_read_committed_is_rejected_as_repeatable_read(server: ScratchMariaDB) -> None:
    # Transactions overlap by chance, so a history without an anomaly is possible.
    for _ in range(20):
        history = await record(server, snapshot_isolation=False)
        history.transactions = [replace(each, is_repeatable=True) for each in history.transactions]
        try:
            check(history)
        except Anomaly:
            return
    pytest.fail("the checker has accepted every history")
