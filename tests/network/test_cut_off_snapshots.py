"""Transactions through each node and a standalone proxy see one MariaDB while a node is cut off or frozen."""

from functools import partial

from tests.network.network_cluster import MARKS, network_cluster
from tests.support.cluster.comparing import assert_identical
from tests.support.seeds import chance_from
from tests.support.snapshots import bank
from tests.support.snapshots.checker import check
from tests.support.snapshots.history import DEADLOCK, NO_LEADER, OUTCOME_UNKNOWN, History, Span
from tests.support.snapshots.tellers import Tellers
from tests.support.waiting import TIMEOUT, until

pytestmark = MARKS

SETTINGS = {"proxy": {"write_wait_ms": 5000}}
ERRORS = frozenset({DEADLOCK, OUTCOME_UNKNOWN, NO_LEADER})
TRANSACTIONS = 10


async def test_history_through_a_proxy_and_nodes_without_a_leader_is_one_of_a_single_server() -> None:
    async with network_cluster(settings=SETTINGS, has_proxy=True) as cluster:
        *_, [(isolated,)] = await cluster.on_writable([*bank.CREATE, "SELECT @@innodb_snapshot_isolation"])
        history = History(snapshot_isolation=bool(isolated), failover_errors=ERRORS)
        tellers = Tellers(history, chance_from(0))
        login = partial(cluster.clients.connect, database="bank", read_timeout=int(TIMEOUT))

        async def cut_off(node: int) -> None:
            """Leave a node only its link to the proxy, until it has refused a transaction."""
            earlier = len(history.transactions)
            for other in cluster.followers(node):
                cluster.network.cut(node, other)
            await cluster.wait_successor(node)
            await until(lambda: any(each.error == NO_LEADER for each in history.transactions[earlier:]))
            cluster.network.heal()

        async def freeze(node: int) -> None:
            cluster.pause(node)
            await cluster.wait_successor(node)
            cluster.resume(node)

        # Every second teller has autocommit off.
        async with tellers.working([partial(login, node) for node in cluster.entrances for _ in range(2)]):
            await tellers.wait_finished(TRANSACTIONS)
            for fault, hits_leader in ((cut_off, False), (cut_off, True), (freeze, True)):
                leader, began = await cluster.wait_writable(), tellers.now()
                await fault(leader if hits_leader else cluster.followers(leader)[0])
                await cluster.wait_serving()
                await tellers.wait_finished(2)
                history.leader_changes.append(Span(began, tellers.now()))
                await tellers.wait_finished(TRANSACTIONS)
        await cluster.wait_level()
        history.final = bank.parse(await cluster.query(1, bank.select_all(list(bank.TABLES)).sql, "bank"))
        check(history)
        await assert_identical(cluster)
