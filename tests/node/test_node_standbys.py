"""Followers without clients: they say so, are spared, and step in when another one stalls."""

from types import SimpleNamespace
from unittest.mock import patch

import pytest
import trio
import trio.testing
from node_cluster import cluster, committed_everywhere, propose

from wolfscale.app.node.standby import announce_standby, hurry_definitions, spare_standbys
from wolfscale.changes import Changes
from wolfscale.node import pending_commits
from wolfscale.replication.mariadb.demand import Demand
from wolfscale.replication.members.notice import MemberNotice, encode_notice


@pytest.mark.autojump
async def test_node_is_a_standby_without_clients_and_takes_that_back_at_once():
    announcement, clients, told = SimpleNamespace(standby=False), [1], []
    lifecycle = SimpleNamespace(feed_demand=Demand(), tell_peers=lambda: told.append(announcement.standby))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(announce_standby, lifecycle, announcement, lambda: bool(clients), Changes())
        await trio.sleep(10)
        assert not announcement.standby
        clients.clear()
        await trio.sleep(10)
        assert announcement.standby
        lifecycle.feed_demand.renew()
        await trio.testing.wait_all_tasks_blocked()
        assert told == [True, False]
        nursery.cancel_scope.cancel()


@pytest.mark.autojump
async def test_node_whose_clients_stop_reading_is_a_standby_at_once_unless_one_has_just_waited():
    announcement, paused, feed = SimpleNamespace(standby=False), Changes(), Demand()
    lifecycle = SimpleNamespace(feed_demand=feed, applied_demand=Demand(feed), tell_peers=lambda: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(announce_standby, lifecycle, announcement, lambda: False, paused)
        for demand, standby in ((lifecycle.applied_demand, False), (feed, True)):
            for _ in range(5):
                demand.renew()
                await trio.sleep(0.3)
            paused.notify()
            await trio.testing.wait_all_tasks_blocked()
            assert announcement.standby is standby
        assert not feed.lasts
        lifecycle.applied_demand.renew()
        await trio.testing.wait_all_tasks_blocked()
        assert not announcement.standby
        nursery.cancel_scope.cancel()


async def test_leader_goes_by_what_its_followers_say(tmp_path):
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3, election_timeout=60.0)
        leader = await nodes.leader()
        one, older = (one.node for one in nodes.running if one is not leader)
        older.publish(b"\x80")  # no such field
        send, named = trio.open_memory_channel(1000)
        leader.node.set_standbys = send.send_nowait
        nodes.nursery.start_soon(spare_standbys, leader.node)
        for standby, expected in ((True, {one.id}), (False, set())):
            one.publish(encode_notice(MemberNotice(standby=standby)))
            while (found := await named.receive()) != expected:
                assert older.id not in found


async def test_definition_is_told_to_a_spared_standby_without_a_tick(tmp_path):
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3, election_timeout=60.0)
        leader, definitions = await nodes.leader(), Changes()
        standby = next(one for one in nodes.running if one is not leader)
        await committed_everywhere(nodes.running, await propose(leader, b"1"))
        nodes.nursery.start_soon(hurry_definitions, leader.node, definitions)
        raft = leader.node._driver.raft
        with patch.object(raft, "tick"), patch.object(leader.node._driver, "_tell_of_commits"):
            leader.node.set_standbys(frozenset({standby.node.id}))
            raft.sparing.spared.add(standby.node.id)
            index = await propose(leader, b"2")
            definitions.notify()
            await committed_everywhere(nodes.running, index)


@pytest.mark.parametrize("patience", [0.01, 0.0], ids=["usual", "each commit is late"])
async def test_overdue_commit_reaches_the_spared_follower_without_a_tick(tmp_path, monkeypatch, patience):
    monkeypatch.setattr(pending_commits, "LEAST_SECONDS", patience)
    monkeypatch.setattr(pending_commits, "MOST_SECONDS", patience)
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3, election_timeout=60.0)
        leader = await nodes.leader()
        fast, slow = (one for one in nodes.running if one is not leader)
        await committed_everywhere(nodes.running, await propose(leader, b"1"))
        raft = leader.node._driver.raft
        with fast.storage.hang():
            await propose(leader, b"2")
        leader.node.set_standbys(frozenset({slow.node.id}))
        with patch.object(raft, "tick"):
            with slow.storage.hang():
                await propose(leader, b"3")
                assert raft.sparing.spared == {slow.node.id}
            with fast.storage.hang():
                index = await propose(leader, b"4")
                assert fast.storage.durable_index < index == slow.storage.durable_index
