"""Three containers' nodes, without an engine: bootstrapped from variables, used, stopped, wiped and back
again.
"""

from collections.abc import Iterator
from pathlib import Path

import pymysql
import pytest

from tests.containers.unprivileged_cluster import MARKS, variables, wait_serving
from tests.containers.unprivileged_nodes import IMAGE_USER, Machine, UnprivilegedNode, wait_for

pytestmark = MARKS


@pytest.fixture(scope="module")
def nodes() -> Iterator[list[UnprivilegedNode]]:
    """Three nodes that serve; a test leaves them so."""
    machine = Machine()
    found = [UnprivilegedNode(machine, name, given) for name, given in variables().items()]
    try:
        # The first node last: the others wait for the secret that it makes.
        for node in reversed(found):
            node.start()
        wait_serving(found)
        yield found
    finally:
        for node in found:
            node.end()
        machine.remove()


def leader_of(nodes: list[UnprivilegedNode]) -> UnprivilegedNode:
    response = nodes[0].execute("-m", "wolfscale", "status", "--json")
    assert response.returncode == 0, response.stderr
    return next(
        node for node in nodes if f'"name": "{node.name}"' in response.stdout.partition('"leader"')[2]
    )


def test_nodes_from_variables_serve_their_first_account(nodes: list[UnprivilegedNode]) -> None:
    first, second, third = nodes
    second.query("CREATE TABLE demo.t (a INT PRIMARY KEY)")
    third.query("INSERT INTO demo.t VALUES (1), (2)")
    for node in nodes:
        assert node.query("SELECT a FROM demo.t ORDER BY a") == ((1,), (2,))
    with pytest.raises(pymysql.err.MySQLError):
        first.query("SELECT 1", password="wrong")
    with pytest.raises(pymysql.err.MySQLError):
        first.query("CREATE DATABASE another")


def test_nodes_and_their_servers_run_as_the_image_s_user(nodes: list[UnprivilegedNode]) -> None:
    for node in nodes:
        for file in (node.volume / "identity.json", node.volume / "mysql" / "ibdata1"):
            assert file.stat().st_uid == IMAGE_USER
        status = dict(
            line.split(":", 1) for line in Path(f"/proc/{node.process_id}/status").read_text().splitlines()
        )
        assert status["Uid"].split() == [str(IMAGE_USER)] * 4
        assert int(status["CapEff"], 16) == int(status["CapBnd"], 16) == 0


def test_account_made_beside_a_follower_logs_in_everywhere(nodes: list[UnprivilegedNode]) -> None:
    leader = leader_of(nodes)
    follower = next(node for node in nodes if node is not leader)
    create = ("-m", "wolfscale", "account", "create")
    made = follower.execute(*create, "owner", "--administrator", "--password-file", "-", text="a word\n")
    assert made.returncode == 0, made.stderr
    for node in nodes:
        wait_for(lambda node=node: logs_in(node, "owner", "a word"), f"the account at {node.name}")  # type: ignore[misc]
    leader.query("CREATE DATABASE shop", user="owner", password="a word")

    made = leader.execute(*create, "seller", "--database", "shop", "--password-file", "-", text="b word")
    assert made.returncode == 0, made.stderr
    follower.query("CREATE TABLE shop.t (a INT)", user="seller", password="b word")
    again = follower.execute(*create, "seller", "--database", "shop", "--password-file", "-", text="c word")
    assert again.returncode == 1
    assert "account password seller" in again.stderr
    assert "Traceback" not in again.stderr

    changed = follower.execute(
        "-m", "wolfscale", "account", "password", "seller", "--password-file", "-", text="d word"
    )
    assert changed.returncode == 0, changed.stderr
    assert logs_in(leader, "seller", "d word")
    assert not logs_in(leader, "seller", "b word")
    unknown = follower.execute(
        "-m", "wolfscale", "account", "password", "nobody", "--password-file", "-", text="x"
    )
    assert unknown.returncode == 1
    assert "no account 'nobody'" in unknown.stderr


def test_time_zones_loaded_beside_a_follower_are_known_everywhere(nodes: list[UnprivilegedNode]) -> None:
    leader = leader_of(nodes)
    follower = next(node for node in nodes if node is not leader)
    with pytest.raises(pymysql.err.MySQLError, match="Unknown or incorrect time zone"):
        leader.query("SET time_zone = 'Europe/Berlin'")
    loaded = follower.execute("-m", "wolfscale", "time-zones")
    assert loaded.returncode == 0, loaded.stderr
    query = "SELECT CAST(CONVERT_TZ('2026-07-01 12:00', 'UTC', 'Europe/Berlin') AS CHAR)"
    for node in nodes:
        assert node.query(query) == (("2026-07-01 14:00:00",),)
        node.query("SET time_zone = 'Europe/Berlin'")


def logs_in(node: UnprivilegedNode, user: str, password: str) -> bool:
    try:
        return node.query("SELECT 1", user=user, password=password) == ((1,),)
    except pymysql.err.OperationalError:
        return False


def test_leader_told_to_stop_ends_in_good_order_and_comes_back(nodes: list[UnprivilegedNode]) -> None:
    leader = leader_of(nodes)
    others = [node for node in nodes if node is not leader]
    assert leader.stop() == 0
    others[0].query("INSERT INTO demo.t VALUES (3)")
    assert not any((leader.volume / "server").glob("*.pid")), "MariaDB was stopped, not killed"
    leader.start()
    wait_serving([leader])
    for node in nodes:
        wait_for(lambda node=node: count(node) == 3, f"{node.name} to have it all")  # type: ignore[misc]


def count(node: UnprivilegedNode) -> int:
    return int(node.query("SELECT COUNT(*) FROM demo.t")[0][0])


def test_first_node_that_lost_its_volume_bootstraps_no_second_cluster(nodes: list[UnprivilegedNode]) -> None:
    first, *others = nodes
    for node in nodes:
        assert node.stop() == 0
    first.wipe()
    said = first.log.stat().st_size
    first.start()
    wait_for(lambda: "joining" in first.log.read_text()[said:], "node-1 to ask its peers")
    assert "rejoins as a new member" in first.log.read_text()[said:]
    assert not first.is_healthy()
    for node in others:
        node.start()
    wait_serving(nodes)
    for node in nodes:
        wait_for(lambda node=node: count(node) == 3, f"{node.name} to have it all")  # type: ignore[misc]
    assert "makes a new cluster" not in first.log.read_text()[said:]
