"""Survivors form a new cluster by their orders, and the old cluster can do nothing to it."""

from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import pytest

from tests.node.node_cluster import Cluster, Running, cluster, committed_everywhere, open_storage, propose
from tests.support.reports import report
from tests.support.waiting import until
from wolfscale.cluster.sites.errors import TakeoverRefused
from wolfscale.cluster.sites.survey import REPORT, Report, Survey
from wolfscale.cluster.sites.takeover_plan import plan_takeover
from wolfscale.cluster.sites.takeover_watch import TakeoverWatch
from wolfscale.node import Node
from wolfscale.node.membership.admission import JoinRequest, JoinResponse, Standing
from wolfscale.node.membership.identity import load_or_create_identity
from wolfscale.node.membership.join import query_node
from wolfscale.node.membership.replacement import REPLACED_FILE, load_replacement
from wolfscale.node.membership.takeover import ORDER_FILE, TERM_GAP, execute_order, store_order
from wolfscale.raft.types import EntryKind, Index, NodeId

WITNESS = {"state": "none", "has_data": False}
CHOICES = {
    "the longer log": (report("a", {1: 1}, 9, 9), report("b", {1: 1}, 7, 7), ""),
    "the later term": (report("a", {1: 1, 2: 6}, 7, 5), report("b", {1: 1}, 9, 5), ""),
    "commits before a later term": (report("a", {1: 1}, 9, 9), report("b", {1: 1, 2: 6}, 7, 5), ""),
    "a witness": (report("a", {1: 1}, 9, 9, first_index=8, **WITNESS), report("b", {1: 1}, 7, 7), ""),
    "no gap": (report("a", {1: 1}, 6, 6), report("b", {1: 1}, 9, 9, first_index=8, **WITNESS), "b"),
}


@pytest.mark.parametrize(("source", "other", "left_out"), CHOICES.values(), ids=CHOICES)
def test_plan_continues_the_log_with_the_most_commits(source: Report, other: Report, left_out: str) -> None:
    for reports in ((source, other), (other, source)):
        plan = plan_takeover(Survey(reports=reports, unresponsive={}))
        assert plan.source is source
        assert [one.name for one in plan.left_out] == list(left_out)
        assert [member.name for member in plan.lost] == ["c", "d", "e"]


REFUSALS = {
    "a majority": [report(name, {1: 1}, 5, 5) for name in "abc"],
    "still hears from the leader": [report("a", {1: 1}, 5, 5), report("b", {1: 1}, 5, 5, leader="c")],
    "is restarting": [report("a", {1: 1}, 5, 5, restarting=True)],
    "has data": [report("a", {1: 1}, 5, 5, **WITNESS)],
}


@pytest.mark.parametrize(("words", "reports"), REFUSALS.items(), ids=REFUSALS)
def test_plan_is_refused(words: str, reports: list[Report]) -> None:
    with pytest.raises(TakeoverRefused, match=words):
        plan_takeover(Survey(reports=tuple(reports), unresponsive={}))


def report_of(one: Running) -> Report:
    node, history = one.node, one.node.history()
    return Report(
        id=node.id,
        name=node.name,
        number=node.number,
        address=node.address,
        term=node.term,
        membership=node.membership,
        first_index=one.storage.first_index,
        last_index=one.storage.last_index,
        committed=history.commit_index,
        history=history,
        state="replica",
        has_data=True,
    )


async def give_orders(nodes: Cluster, survivors: Sequence[Running], count: int) -> list[Running]:
    """Restart the survivors, of which the first `count` get their orders."""
    for one in survivors:
        await one.stop()
    plan = plan_takeover(Survey(reports=tuple(map(report_of, survivors)), unresponsive={}))
    for survivor, order in list(zip(plan.survivors, plan.orders(), strict=True))[:count]:
        directory = nodes.directory / survivor.name
        # The process dies once after it has done all but delete the order.
        store_order(directory, order)
        storage = open_storage(directory / "log")
        execute_order(directory, load_or_create_identity(directory, survivor.name), storage)
        storage.close()
        store_order(directory, order)
    return [await nodes.restart(one) for one in survivors]


async def standing_at(asker: Running, asked: Running) -> JoinResponse:
    node = asker.node
    request = JoinRequest(
        id=node.id,
        name=node.name,
        address=node.address,
        number=node.number,
        takeover_term=node.history().takeover_term,
    )
    response = await query_node(node._rpc, asked.node.address, request)
    assert isinstance(response, JoinResponse)
    return response


def events(one: Running) -> list[bytes]:
    entries = one.storage.entries(Index(1), one.node.commit_index, 1 << 20)
    return [entry.data for entry in entries if entry.kind is EntryKind.EVENTS]


async def test_minority_takes_over_at_the_second_attempt_and_ignores_the_old_majority(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        everybody = list(await nodes.grow(5))
        leader = await nodes.leader()
        behind, ahead, *rest = (one for one in everybody if one is not leader)
        await committed_everywhere(everybody, await propose(leader, b"1"))
        await behind.stop()
        await committed_everywhere([ahead], await propose(leader, b"2"))
        await ahead.stop()
        leader = await nodes.leader(among=[leader, *rest])
        await propose(leader, b"3")
        old = [one for one in everybody if one not in (behind, ahead)]
        for one in old:
            await one.stop()

        survivors = await give_orders(nodes, [behind, ahead], 1)
        waiting = survivors[0].node
        await waiting.role_changes.wait_until(lambda: "take-over" in (waiting.joining or ""))
        survivors = await give_orders(nodes, survivors, 2)
        new = await nodes.leader(among=survivors)
        assert new.node.term > 2 * TERM_GAP
        assert not (new.options.data_dir / ORDER_FILE).exists()

        old = [await nodes.restart(one) for one in old]
        leader = await nodes.leader(among=old)
        await propose(leader, b"4")
        await until(
            lambda: sum("take-over" in (link.error or "") for link in leader.node.status().links) >= 2
        )
        for one in (behind, ahead):
            await leader.node.remove_member(one.node.id)
        new = await nodes.leader(among=survivors)
        for asker, asked in ((new, leader), (leader, new)):
            response = await standing_at(asker, asked)
            assert (response.standing, "left out" in response.reason) == (Standing.ALIVE, True)

        # A new member gets the old memberships too, and must not contact those whom they list.
        joiner = await nodes.start("late", peers=[one.node.address for one in survivors])
        await joiner.node.become_voter()
        survivors.append(joiner)
        new = await nodes.leader(among=survivors)
        await committed_everywhere(survivors, await propose(new, b"5"))
        assert [events(one) for one in survivors] == [[b"1", b"2", b"5"]] * 3
        assert not any(one.node.connected(joiner.node.id) for one in old)
        assert events(leader) == [b"1", b"2", b"3", b"4"]
        assert leader.node.term < TERM_GAP
        assert not any(one.error or one.node.removed for one in nodes.running)


def watching(nodes: Cluster, name: str, *, asks: bool = True) -> Callable[[Node], None]:
    """Return what gives a node its watch, and lets it respond with its report."""

    def prepare(node: Node) -> None:
        def own() -> Report:
            found = report("a", {1: 1}, 0, 0, history=node.history(), membership=node.membership)
            return msgspec.structs.replace(found, id=node.id, term=node.term, replaced=node.replaced)

        async def respond(_payload: bytes) -> bytes:
            return msgspec.msgpack.encode(own())

        node.handle_rpc(REPORT, respond)
        watch = TakeoverWatch(node, nodes.directory / name, (), own)
        if asks:
            nodes.nursery.start_soon(watch.run)

    return prepare


async def test_old_member_learns_of_the_takeover_tells_another_and_remembers_it(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        everybody = list(await nodes.grow(3))
        await committed_everywhere(everybody, await propose(await nodes.leader(), b"1"))
        for one in everybody:
            await one.stop()
        [everybody[0]] = await give_orders(nodes, everybody[:1], 1)
        await everybody[0].stop()
        survivor, told, asking = [
            await nodes.start(
                one.node.name,
                bind_address=one.node.address,
                prepare=watching(nodes, one.node.name, asks=asks),
            )
            for one, asks in zip(everybody, (True, False, True), strict=True)
        ]
        await told.node.role_changes.wait_until(lambda: told.node.replaced is not None)
        directory = asking.options.data_dir
        await until((directory / REPLACED_FILE).exists)
        assert survivor.node.replaced is None
        assert (await Node.create(asking.options, storage=asking.storage)).replaced == asking.node.replaced
        assert load_replacement(directory, NodeId("a later id")) is None
