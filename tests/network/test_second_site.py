"""The votes move to a second site and back, and then that site takes over from the lost first one."""

from pathlib import Path

import pytest

from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.support.cluster.backups import backing_up, wait_uploaded
from tests.support.cluster.commands import config_of, run
from tests.support.cluster.health import is_replaced_replica
from tests.support.cluster.writing import assert_nothing_lost, writers_running, written_wholly
from tests.support.forked_nodes import run_command
from wolfscale.api.models import NodeStatus
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.conditions import Statuses, writable_node
from wolfscale.node.membership.takeover import TERM_GAP

pytestmark = [*MARKS, pytest.mark.skipif(not Path("/dev/net/tun").exists(), reason="needs tap devices")]

NEAR, FAR = (1, 2), (3, 4)
ROUND_TRIP_SECONDS = 0.04
NOTE = "INSERT INTO written (writer, number, note) VALUES (0, {}, 'note')"
NOTES = "SELECT number FROM demo.written WHERE writer = 0"


async def command(cluster: NetworkCluster, number: int, *arguments: str) -> tuple[int, str]:
    """Run a command on a node's host, and return its exit code and all that it printed."""
    host = cluster.network.namespace(number)
    code, output, errors = await run_command(*arguments, *config_of(cluster, number), network=host)
    return code, output.decode() + errors


def names(numbers: tuple[int, ...]) -> list[str]:
    return [f"node-{number}" for number in numbers]


def voters(status: NodeStatus) -> list[str]:
    return sorted(member.name for member in status.members if member.suffrage == "voter")


async def move_votes(cluster: NetworkCluster, site: tuple[int, ...]) -> None:
    code, said = await command(cluster, 1, "move-votes", *names(site))
    assert code == Exit.OK, said
    leader = await cluster.wait_writable()
    assert leader in site
    assert voters(await cluster.status_of(leader)) == names(site)


def newest_terms(store: Path) -> dict[Path, int]:
    return {
        directory: max(int(mark.name.split("-")[1]) for mark in directory.glob("term-*"))
        for directory in store.iterdir()
    }


def both_sites_lead(statuses: Statuses) -> bool:
    sites = ({number: statuses[number] for number in site} for site in (NEAR, FAR))
    return all(writable_node(site) is not None for site in sites)


async def test_second_site_gets_the_votes_gives_them_back_and_takes_over(tmp_path: Path) -> None:
    without_vote = {number: {"node": {"voter": False}} for number in FAR}
    settings = {**backing_up(str(tmp_path)), "proxy": {"workers": 1}}
    async with network_cluster(4, settings=settings, node_settings=without_vote) as cluster:
        cluster.network.move_away(FAR, ROUND_TRIP_SECONDS)
        for number in cluster.numbers:
            cluster.plant(number)

        async with writers_running(cluster, 2) as writers:
            await move_votes(cluster, FAR)
            # Its configuration says that it votes.
            await cluster.terminate(2)
            cluster.launch(2)
            await cluster.wait_serving(2)
            await writers.wait_acknowledged(30)
            status = await cluster.status_of(2)
            assert voters(status) == names(FAR)
            assert not any(member.wants_vote for member in status.members if member.name == "node-2")
            await move_votes(cluster, NEAR)
            await writers.wait_acknowledged(30)
        await assert_nothing_lost(cluster, writers)
        await wait_uploaded(cluster, 1)
        [old_directory] = newest_terms(tmp_path)

        code, said = await command(cluster, 3, "take-over", "--yes")
        assert (code, "a majority of the voters responds" in said) == (Exit.FAILED, True), said

        # The command will run on the survivor that has less, and a commit reaches no survivor.
        async with writers_running(cluster, 2) as writers:
            cluster.network.cut(1, 3)
            cluster.network.cut(2, 3)
            await run(cluster, 1, [NOTE.format(1)])
            await cluster.wait_row_count(4, NOTES, 1)
            copied = {row[:2] for row in await cluster.query(4, "SELECT * FROM demo.written") if row[0]}
            cluster.network.isolate(*NEAR)
            await run(cluster, 1, [NOTE.format(2)])
            cluster.kill_together(NEAR)
            await cluster.wait_for(
                lambda found: all((one := found[number]) and one.leader is None for number in FAR),
                "the survivors to miss their leader",
            )
            said = "changed meanwhile"
            while "changed meanwhile" in said:  # a stalled survivor has missed one of two surveys
                code, said = await command(cluster, 3, "take-over", "--wait", "0", "--yes")
            assert code == Exit.OK, said
            assert "continues with the log of node-4" in said
            before = set(writers.record.acknowledged)
            await writers.wait_acknowledged(30)
        await cluster.wait_level(*FAR)
        for number in FAR:
            present = await written_wholly(cluster, number, writers)
            assert present >= writers.record.acknowledged - before
            assert present >= {key for key in copied if key[0] in writers.writers}
            assert cluster.keeps_its_data(number)
        new = await cluster.status_of(3)
        assert new.term > TERM_GAP
        assert voters(new) == names(FAR)

        # The old majority returns, and works among itself until it reaches a survivor.
        for number in NEAR:
            cluster.launch(number)
        await cluster.wait_for(both_sites_lead, "each site to have a leader")
        await run(cluster, 1, [NOTE.format(3)])
        await run(cluster, 3, [NOTE.format(4)])
        for number in (1, 3):
            await wait_uploaded(cluster, number)
        cluster.network.heal()
        await cluster.wait_for(
            lambda found: all(is_replaced_replica(found[number]) for number in NEAR),
            "the old members to know that they were replaced",
        )
        assert (await cluster.status_of(1)).term < TERM_GAP
        await cluster.wait_row_count(2, NOTES, 3)
        await cluster.wait_row_count(4, NOTES, 2)
        assert await cluster.query(2, NOTES) == ((1,), (2,), (3,))
        assert await cluster.query(4, NOTES) == ((1,), (4,))
        assert not any(map(cluster.was_cloned, cluster.numbers))
        terms = newest_terms(tmp_path)
        assert terms.pop(old_directory) < TERM_GAP
        assert [term > TERM_GAP for term in terms.values()] == [True]
