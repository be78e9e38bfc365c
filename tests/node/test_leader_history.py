"""The history of leaders gives each change its true cause or none, on every member and after restarts."""

from itertools import permutations
from pathlib import Path

import pytest

from tests.node.node_cluster import TIMEOUT, Cluster, Running, cluster, committed_everywhere, propose
from tests.support.waiting import until
from wolfscale.node import Node, RpcFailed
from wolfscale.node.leader_history import EXCHANGE, FILE_NAME
from wolfscale.node.leader_records import MAX_RECORDS, Ending, Kind, LeaderRecord, leader_changes, merge
from wolfscale.raft.history import TAKEOVER_TOKEN, History, TermStart
from wolfscale.raft.types import Index, Term

NEVER = 600.0


async def causes(one: Running) -> list[tuple[str, str]]:
    return [(change.leader, change.cause) for change in await one.node.leader_history.changes()]


async def stored(nodes: Cluster, one: Running) -> None:
    nodes.nursery.start_soon(one.node.leader_history.run)
    await until((one.options.data_dir / FILE_NAME).exists)


async def test_history_names_a_transfer_and_a_death_on_every_member(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        first, second, third = await nodes.grow(3, election_timeout=NEVER)
        first.node.transfer_leadership(second.node.id, reason="it was stopping")
        await committed_everywhere(nodes.running, await propose(await nodes.leader(among=[second]), b"1"))
        await causes(second)  # this shares its record, as its task would
        await second.stop()
        last = await nodes.leader(among=[first, third])
        await committed_everywhere([first, third], await propose(last, b"2"))
        for one in (first, third):
            assert await causes(one) == [
                ("node-1", "the cluster was bootstrapped"),
                ("node-2", "node-1 transferred leadership: it was stopping"),
                (last.node.name, "the connection to node-2 was lost"),
            ]
            assert all(change.time_is_exact for change in await one.node.leader_history.changes())


async def test_history_says_that_a_leader_stepped_down_without_a_majority(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        first, second = await nodes.grow(2)
        leader = await nodes.leader()
        follower = second if leader is first else first
        term = leader.node.term
        await follower.stop()
        await leader.node.role_changes.wait_until(lambda: not leader.node.is_leader)
        await nodes.restart(follower)
        changes = await (await nodes.leader()).node.leader_history.changes()
        assert next(change.kind for change in changes if change.term > term) == Kind.NO_MAJORITY


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_history_survives_a_restart_and_its_damage_stops_no_node(
    tmp_path: Path, is_damaged: bool
) -> None:
    async with cluster(tmp_path) as nodes:
        [one] = await nodes.grow(1)
        await nodes.leader()
        await stored(nodes, one)
        await one.stop()
        if is_damaged:
            (one.options.data_dir / FILE_NAME).write_bytes(b'[{"leader": "\xff')
        await nodes.restart(one)
        kept = [("node-1", "the cluster was bootstrapped"), ("node-1", "node-1 was restarted")]
        assert await causes(await nodes.leader()) == ([("node-1", "not known")] if is_damaged else kept)


async def test_node_without_a_log_brings_no_history_into_its_new_cluster(tmp_path: Path) -> None:
    (tmp_path / "node-1").mkdir()
    (tmp_path / "node-1" / FILE_NAME).write_text('[{"term": 7, "leader": "other", "time": 1}]')
    async with cluster(tmp_path) as nodes:
        await nodes.grow(1)
        assert await causes(await nodes.leader()) == [("node-1", "the cluster was bootstrapped")]


async def test_leader_of_an_older_release_has_no_exact_time_and_gives_no_reason(tmp_path: Path) -> None:
    def as_older(node: Node) -> None:
        del node._rpc_server._handlers[EXCHANGE]

    async with cluster(tmp_path) as nodes:
        older = await nodes.start("older", bootstrap=True, election_timeout=NEVER, prepare=as_older)
        newer = await nodes.start("newer", election_timeout=NEVER)
        await newer.node.become_voter()
        assert await older.node.hand_over(newer.node.id, timeout=TIMEOUT)
        first, second = await (await nodes.leader(among=[newer])).node.leader_history.changes()
        assert (first.time_is_exact, second.time_is_exact) == (False, True)
        assert second.cause == "older transferred leadership"
        with pytest.raises(RpcFailed, match="malformed"):
            await older.node.call(newer.node.address, EXCHANGE, b"{")


def log_with(*terms: int, takeover: int = 0) -> History:
    return History(
        starts=tuple(
            TermStart(
                term=Term(term), index=Index(10 * term), token=TAKEOVER_TOKEN if term == takeover else b"x"
            )
            for term in terms
        )
    )


@pytest.mark.parametrize(
    ("history", "lost_term", "previous", "kind"),
    [
        (log_with(2, 5), 2, "a", Kind.TIMEOUT),
        (log_with(2, 5), 1, "a", Kind.UNKNOWN),
        (log_with(2, 3, 5), 2, None, Kind.UNKNOWN),
        (log_with(2), 2, None, Kind.UNKNOWN),
        (log_with(5), 2, None, Kind.UNKNOWN),
        (log_with(2, 4, 5, takeover=4), 2, None, Kind.TAKEOVER),
    ],
)
def test_cause_is_given_only_if_it_concerns_the_leader_directly_before(
    history: History, lost_term: int, previous: str | None, kind: Kind
) -> None:
    records = (
        LeaderRecord(term=2, leader="a", time=1),
        LeaderRecord(term=5, leader="b", time=2, after=Ending(term=lost_term, kind=Kind.TIMEOUT)),
    )
    _, change = leader_changes(records, history)
    assert (change.previous, change.kind) == (previous, kind)


def test_merge_keeps_the_leaders_own_account_in_any_order() -> None:
    own, ending = Ending(term=2, kind=Kind.DISCONNECTION), Ending(term=3, kind=Kind.NO_MAJORITY)
    records = (
        LeaderRecord(term=3, leader="a", time=5, is_exact=True, after=own),
        LeaderRecord(term=3, leader="a", time=4, after=Ending(term=2, kind=Kind.TIMEOUT)),
        LeaderRecord(term=3, leader="a", time=6, ending=ending),
    )
    merged = LeaderRecord(term=3, leader="a", time=5, is_exact=True, after=own, ending=ending)
    assert {merge((*merge(order[:2]), order[2])) for order in permutations(records)} == {(merged,)}


def test_merge_keeps_only_the_newest_terms() -> None:
    merged = merge(LeaderRecord(term=term, leader="a", time=0) for term in range(MAX_RECORDS + 5, 0, -1))
    assert [record.term for record in merged] == list(range(6, MAX_RECORDS + 6))
