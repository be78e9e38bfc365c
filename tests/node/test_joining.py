"""Ways into a cluster and out of it."""

import logging
import shutil
import time
from collections.abc import Iterable
from pathlib import Path

import pytest
import trio

from tests.node.node_cluster import TIMEOUT, cluster, committed_everywhere, open_storage, propose
from tests.support.waiting import until
from wolfscale.demo.plan import free_ports
from wolfscale.node import BootstrapRefused, ClusterSecret, JoinRefused, NodeOptions
from wolfscale.node.membership import keeper as membership_keeper
from wolfscale.node.membership.admission import JoinRequest, JoinResponse
from wolfscale.node.membership.identity import Identity, load_or_create_identity, save_identity
from wolfscale.node.membership.join import Joiner
from wolfscale.node.membership.keeper import MembershipKeeper
from wolfscale.node.node import Node
from wolfscale.raft.types import Suffrage


async def test_joiner_is_a_learner_until_it_asks_for_the_vote(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.start("node-1", bootstrap=True)
        two = await nodes.start("node-2")
        member = await two.node.wait_member()
        assert (member.number, member.suffrage) == (2, Suffrage.LEARNER)
        await two.node.become_voter()
        assert two.node.member is not None
        assert two.node.member.suffrage is Suffrage.VOTER
        await two.node.become_voter()


async def test_joiner_that_waits_for_a_long_log_says_so_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.INFO, logger="wolfscale.node.residence")
    asked, ask, is_known = 0, Joiner.join, MembershipKeeper._is_known

    async def counted(joiner: Joiner, request: JoinRequest, also: Iterable[str] = ()) -> JoinResponse:
        nonlocal asked
        asked += 1
        return await ask(joiner, request, also)

    def knows_late(keeper: MembershipKeeper) -> bool:
        return is_known(keeper) and (keeper.identity.name == "node-1" or asked >= 3)

    monkeypatch.setattr(Joiner, "join", counted)
    monkeypatch.setattr(MembershipKeeper, "_is_known", knows_late)
    async with cluster(tmp_path) as nodes:
        await nodes.start("node-1", bootstrap=True)
        await nodes.start("node-2", election_timeout=0.3)
        await until(lambda: asked >= 3)
    told = [record.__dict__["wolfscale_fields"].get("progress") for record in caplog.records]
    assert told.count("admitted; waiting for the log") == 1


async def test_joiner_finds_the_leader_through_a_follower(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        leader = await nodes.leader()
        follower = next(one for one in nodes.running if one is not leader)
        three = await nodes.start("node-3", peers=["127.0.0.1:1", follower.node.address])
        await three.node.become_voter()
        await committed_everywhere(nodes.running, await propose(leader, b"1"))


async def test_witness_keeps_the_log_and_votes_but_hands_leadership_on(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        witness = await nodes.start("witness", suffrage=Suffrage.WITNESS)
        await witness.node.become_voter()
        leader = await nodes.leader()
        await committed_everywhere(nodes.running, await propose(leader, b"1"))
        await leader.stop()
        other = next(one for one in nodes.running if one not in {leader, witness})
        assert await nodes.leader(among=[other]) is other


async def test_several_nodes_that_join_at_once_are_taken_in_one_after_the_other(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        peers = [one.node.address]

        async def join(name: str) -> None:
            newcomer = await nodes.start(name, peers=peers)
            await newcomer.node.become_voter()

        async with trio.open_nursery() as nursery:
            for number in range(2, 6):
                nursery.start_soon(join, f"node-{number}")
        assert sorted(member.number for member in one.node.membership.members) == [1, 2, 3, 4, 5]
        assert len(one.node.membership.voters()) == 5


async def test_node_without_its_disk_takes_the_place_of_its_old_self(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        lost = nodes.running[2]
        peers = [one.node.address for one in nodes.running[:2]]
        await lost.stop()
        nodes.running.remove(lost)
        new = await nodes.start("node-3", directory="other-disk", bind_address=lost.node.address, peers=peers)
        await new.node.become_voter()
        assert new.node.id != lost.node.id
        assert new.node.number == 4
        assert [member.number for member in new.node.membership.members] == [1, 2, 4]
        await committed_everywhere(nodes.running, await propose(await nodes.leader(), b"1"))


async def test_node_that_lost_its_log_only_gets_a_new_identity(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        lost = nodes.running[2]
        await lost.stop()
        shutil.rmtree(lost.options.data_dir / "log")
        new = await nodes.restart(lost)
        assert new.node.id != lost.node.id
        assert (await new.node.wait_member()).number == 4


async def test_voter_has_its_number_on_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def save_slowly(data_dir: Path, saved: Identity) -> None:
        time.sleep(0.2)
        save_identity(data_dir, saved)

    monkeypatch.setattr(membership_keeper, "save_identity", save_slowly)
    async with cluster(tmp_path) as nodes:
        for one in await nodes.grow(3):
            saved = load_or_create_identity(one.options.data_dir, one.node.name)
            assert saved.number == one.node.number > 0


async def test_joiner_with_the_name_of_a_live_member_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        twin = await nodes.start("node-2", directory="twin", election_timeout=0.2)
        await twin.stopped()
        assert isinstance(twin.error, JoinRefused)
        assert "a running member has that name" in str(twin.error)


async def test_joiner_with_another_secret_is_told_which_file_to_copy(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        stranger = await nodes.start("node-2", secret=b"quite another secret")
        await stranger.stopped()
        assert isinstance(stranger.error, JoinRefused)
        assert "copy the file cluster-secret" in str(stranger.error)
        assert len(one.node.membership.members) == 1


async def test_node_without_peers_and_state_is_told_about_bootstrap(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", peers=[])
        await one.stopped()
        assert isinstance(one.error, JoinRefused)
        assert "--bootstrap" in str(one.error)


async def test_bootstrap_beside_a_living_cluster_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one = await nodes.start("node-1", bootstrap=True)
        two = await nodes.start("node-2", bootstrap=True, peers=[one.node.address])
        await two.stopped()
        assert isinstance(two.error, BootstrapRefused)


async def test_bootstrap_beside_a_cluster_with_another_secret_is_refused_and_makes_no_secret(
    tmp_path: Path,
) -> None:
    with trio.fail_after(TIMEOUT):
        async with cluster(tmp_path) as nodes:
            one = await nodes.start("node-1", bootstrap=True)
            directory = tmp_path / "flag-left-in-a-unit-file"
            directory.mkdir()
            path = directory / "cluster-secret"
            path.write_text("made by this very start")
            secret = ClusterSecret(value=path.read_bytes(), path=path, created=True)
            node = await Node.create(
                NodeOptions(
                    name="node-2",
                    data_dir=directory,
                    bind_address="127.0.0.1:0",
                    secret=secret,
                    peers=(one.node.address,),
                    bootstrap=True,
                ),
                storage=open_storage(directory / "log"),
            )
            with pytest.raises(BootstrapRefused, match="another cluster secret"):
                await node.run()
            assert secret.path is not None
            assert not secret.path.exists()


async def test_bootstrap_flag_on_existing_state_just_rejoins(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        first = nodes.running[0]
        await first.stop()
        nodes.running.remove(first)
        back = await nodes.start(
            "node-1",
            bootstrap=True,
            bind_address=first.node.address,
        )
        leader = await nodes.leader()
        await committed_everywhere(nodes.running, await propose(leader, b"1"))
        assert back.node.id == first.node.id


async def test_member_that_moved_is_known_under_its_new_address(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3)
        mover = nodes.running[2]
        peers = [one.node.address for one in nodes.running[:2]]
        await mover.stop()
        nodes.running.remove(mover)
        back = await nodes.start("node-3", peers=peers)
        assert back.node.address != mover.node.address
        for one in nodes.running:
            await one.node.role_changes.wait_until(
                lambda one=one: one.node.membership.get(back.node.id).address == back.node.address  # type: ignore[misc]
            )


async def test_member_whose_machine_gets_another_address_is_known_under_that(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(2)
        (port,) = free_ports(1)
        peers = [one.node.address for one in nodes.running]
        mover = await nodes.start(
            "node-3",
            bind_address=f"0.0.0.0:{port}",
            advertise_address=f"127.0.0.1:{port}",
            follows_machine=True,
            peers=peers,
        )
        await mover.node.become_voter()
        moved = f"127.0.0.2:{port}"
        monkeypatch.setattr(
            "wolfscale.node.node.address_after_move",
            lambda address, _peer: None if address == moved else moved,
        )
        # Its connections break with the old address, so it dials again.
        other = nodes.running[1]
        await other.stop()
        await nodes.restart(other)
        for one in nodes.running:
            await one.node.role_changes.wait_until(
                lambda one=one: one.node.membership.get(mover.node.id).address == moved  # type: ignore[misc]
            )


@pytest.mark.parametrize("copies_configuration", [True, False])
async def test_copy_of_a_running_member_ends_and_says_why(tmp_path: Path, copies_configuration: bool) -> None:
    async with cluster(tmp_path) as nodes:
        original = (await nodes.grow(3))[2]
        peers = [one.node.address for one in nodes.running[:2]]
        await original.stop()
        shutil.copytree(original.options.data_dir, tmp_path / "copy")
        original = await nodes.restart(original)
        address = original.node.address if copies_configuration else None
        copy = await nodes.start("node-3", directory="copy", peers=peers, advertise_address=address)
        await copy.stopped()
        assert isinstance(copy.error, JoinRefused)
        assert f"node-3 is already running at {original.node.address}" in str(copy.error)
        assert original.error is None


async def test_copy_at_another_address_is_sent_nothing_of_the_log(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one, two, original = await nodes.grow(3)
        await original.stop()
        shutil.copytree(original.options.data_dir, tmp_path / "copy")
        original = await nodes.restart(original)
        copy = await nodes.start("node-3", directory="copy", peers=[one.node.address, two.node.address])
        assert isinstance(copy.error, JoinRefused), "it has started"
        assert not copy.node.connected(one.node.id)
        assert one.node.membership.get(original.node.id).address == original.node.address


async def test_leader_that_moved_is_known_under_its_new_address(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        one, two, mover = await nodes.grow(3)
        # A voter with a longer log would stand itself, so the mover has all, and the leader stops last.
        await mover.node.log.changes.wait_until(
            lambda: mover.node.commit_index == one.node.status().last_index
        )
        for each in (two, mover, one):
            await each.stop()
        # Only the node that has moved stands for election.
        voters = [
            await nodes.start(
                each.node.name,
                bind_address=each.node.address,
                peers=[one.node.address, two.node.address],
                election_timeout=TIMEOUT,
            )
            for each in (one, two)
        ]
        back = await nodes.start("node-3", peers=[one.node.address, two.node.address], election_timeout=0.3)
        for each in (*voters, back):
            await each.node.role_changes.wait_until(
                lambda each=each: each.node.membership.get(back.node.id).address == back.node.address  # type: ignore[misc]
            )
        await back.node.role_changes.wait_until(lambda: back.node.is_leader)


async def test_members_that_all_moved_find_each_other(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        before = list(await nodes.grow(3, election_timeout=0.3))
        for one in before:
            await one.stop()
        nodes.running.clear()
        addresses = [f"127.0.0.1:{port}" for port in free_ports(3)]
        for one, address in zip(before, addresses, strict=True):
            await nodes.start(one.node.name, bind_address=address, peers=addresses, election_timeout=0.3)
        for one in nodes.running:
            await one.node.role_changes.wait_until(
                lambda one=one: [member.address for member in one.node.membership.members] == addresses  # type: ignore[misc]
            )


async def test_member_that_was_removed_learns_it_and_does_not_come_back(tmp_path: Path) -> None:
    async with cluster(tmp_path) as nodes:
        await nodes.grow(3, election_timeout=0.3)
        leader = await nodes.leader()
        gone = next(one for one in nodes.running if one is not leader)
        await gone.node.remove_member(gone.node.id)
        assert leader.node.membership.get(gone.node.id) is None
        await propose(leader, b"1")
        await gone.stop()
        back = await nodes.restart(gone)
        await back.node.role_changes.wait_until(lambda: back.node.removed)
        assert len(leader.node.membership.members) == 2
