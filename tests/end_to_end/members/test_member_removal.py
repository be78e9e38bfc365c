"""Members that come, and that go for good, while clients write."""

import io

import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from tests.support.waiting import TIMEOUT
from wolfscale.backup.reader import BackupReader
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.processes import wait_ended

pytestmark = pytest.mark.cluster


async def wait_gone(cluster: ClusterUnderTest, number: int) -> None:
    """Wait until a removed member's node has stopped by itself."""
    cluster.expect_end(number)
    with trio.fail_after(TIMEOUT):
        await wait_ended(cluster.process_id(number))
    assert "was removed from the cluster" in cluster.log_tail(number)
    assert "Traceback" not in cluster.log_tail(number)
    assert cluster.mariadb_process_ids(number) == []


async def command(cluster: ClusterUnderTest, number: int, *words: str) -> str:
    """Run a command beside a node, which must succeed; returns what it said."""
    code, said, errors = await wolfscale(*words, *config_of(cluster, number))
    assert code == Exit.OK, errors
    return said.decode()


async def save_data_while_one_of_two_is_dead(cluster: ClusterUnderTest, leader: int, other: int) -> None:
    """Nothing can be changed then, and the data can begin a new cluster."""
    cluster.kill(other)
    await cluster.wait_for(
        lambda statuses: (
            (status := statuses[leader]) is not None
            and status.leader is None
            and status.database.state == "replica"
        ),
        "the leader's MariaDB to become a replica",
    )
    name = cluster.node(other).name
    code, _, errors = await wolfscale("remove", name, *config_of(cluster, leader))
    assert code == Exit.FAILED
    assert f"{name} cannot be reached" in errors
    code, backup, errors = await wolfscale("backup", "-", *config_of(cluster, leader))
    assert code == Exit.OK, errors
    reader = BackupReader(io.BytesIO(backup), "the backup")
    assert list(reader.pieces())
    assert reader.end is not None
    assert reader.end.gtid
    cluster.launch(other)
    await cluster.wait_serving(leader, other)


async def test_cluster_grows_to_five_shrinks_to_one_and_goes_on_alone_under_writers(
    cluster: ClusterUnderTest,
) -> None:
    first, second, last = members = cluster.numbers
    async with writers_running(cluster) as writers:
        added = [cluster.add_node(), cluster.add_node()]
        for number in added:
            cluster.launch(number)
        await cluster.wait_serving()
        assert [member.suffrage for member in (await cluster.status_of(last)).members] == ["voter"] * 5
        await writers.wait_acknowledged()

        # The leader, a dead one, one that follows, and of the last two again the leader.
        await command(cluster, last, "switch-over", "--to", cluster.node(first).name)
        said = await command(cluster, last, "remove", cluster.node(first).name)
        assert "4 can vote" in said
        await wait_gone(cluster, first)
        await command(cluster, last, "switch-over", "--to", cluster.node(second).name)
        cluster.kill(added[0])
        await command(cluster, last, "remove", cluster.node(added[0]).name)
        await command(cluster, added[1], "leave")
        await wait_gone(cluster, added[1])
        await writers.wait_acknowledged()
        await save_data_while_one_of_two_is_dead(cluster, second, last)
        await writers.wait_acknowledged()
        await command(cluster, last, "switch-over", "--to", cluster.node(second).name)
        said = await command(cluster, second, "leave")
        assert f"left: {cluster.node(last).name}\n" in said
        await wait_gone(cluster, second)
        await writers.wait_acknowledged()

        code, _, errors = await wolfscale("leave", *config_of(cluster, last))
        assert code == Exit.FAILED
        assert "is the only voter" in errors
        assert await cluster.terminate(last) == 0
        assert "MariaDB stopped orderly=true" in cluster.log_tail(last)
        cluster.launch(last)
        await writers.wait_acknowledged()

        for number in added:
            cluster.forget(number)
        for number in (first, second):
            cluster.wipe(number)
            cluster.launch(number)
        await cluster.wait_serving()
        await writers.wait_acknowledged()
    assert cluster.numbers == members
    assert len((await cluster.status_of(last)).members) == len(members)
    await assert_nothing_lost(cluster, writers)
    await assert_identical(cluster)


async def test_member_without_which_nothing_could_be_written_stays(cluster: ClusterUnderTest) -> None:
    http = Http(cluster)
    leader = await cluster.wait_writable()
    down, other = cluster.followers(leader)
    assert (await http.post(other, "/cluster/remove", {"member": "node-9"})).problem[:2] == (
        404,
        "unknown_member",
    )
    cluster.kill(down)
    refused = await http.post(other, "/cluster/remove", {"member": cluster.node(other).name})
    assert refused.problem[:2] == (409, "no_majority")
    assert len((await cluster.status_of(other)).members) == 3
    cluster.launch(down)
    await cluster.wait_serving()


async def test_lost_member_is_removed_and_told_when_it_comes_back(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    lost, other = cluster.followers(leader)
    cluster.kill(lost)
    await Http(cluster).done(other, "/cluster/remove", {"member": cluster.node(lost).name})
    cluster.launch(lost)
    await wait_gone(cluster, lost)
    cluster.wipe(lost)
    cluster.launch(lost)
    await cluster.wait_serving()
