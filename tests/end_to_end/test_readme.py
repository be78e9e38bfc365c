"""The first steps of the README work as they are written, whichever node leads."""

import re

import pytest
import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.paths import ROOT
from wolfscale.cli.demo import FailoverHelp
from wolfscale.demo.cluster import Part
from wolfscale.demo.plan import MYSQL_PORT

pytestmark = pytest.mark.cluster

README = (ROOT / "README.md").read_text(encoding="utf-8")


async def pasted(command: str) -> str:
    # The exit code of `status` tells of the moment, and is no matter here.
    done = await trio.run_process(command, shell=True, capture_stdout=True, cwd="/", check=False)
    return done.stdout.decode()


def form_of(text: str) -> str:
    """Return a text without its numbers, its indentation, and the directory of the program."""
    return " ".join(re.sub(r"\d+|\S*/bin/", "", text).split())


async def test_sql_of_the_readme_has_its_output(cluster: ClusterUnderTest) -> None:
    steps = re.findall(r"^    \$ (mariadb .* -P )(\d+)(.*)\n((?:    [^$].*\n)*)", README, re.M)
    assert len({port for _, port, _, _ in steps}) == 2
    for before, port, after, output in steps:
        node = cluster.node(int(port) - MYSQL_PORT + 1)
        assert (await pasted(f"{before}{node.mysql_port}{after}")).split() == output.split()


async def test_commands_that_the_demo_prints_follow_the_leader(cluster: ClusterUnderTest) -> None:
    failover = FailoverHelp(cluster)
    for _ in range(2):
        leader = await cluster.wait_writable()
        statuses = await cluster.statuses()
        news = failover.news(statuses)
        assert form_of(news) in form_of(README)
        assert not failover.news(statuses)
        _, kill, status = news.splitlines()
        assert kill.split() == ["kill", "-9", str(cluster.process_id(leader))]
        cluster.kill(leader, Part.NODE)
        successor = await cluster.wait_writable(other_than=leader)
        await cluster.wait_level(*(number for number in cluster.numbers if number != leader))
        assert re.search(rf"node-{successor} +leader", await pasted(status))
        cluster.launch(leader)
        await cluster.wait_level()
