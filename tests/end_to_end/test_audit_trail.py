"""A node's log has each administrative command, and each refusal of its proxy even in a flood."""

import getpass
import re

import pymysql
import pytest
import trio

from tests.support.cluster.commands import cluster_from, config_of, wolfscale
from tests.support.cluster.logs import CANARY, logged
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.waiting import until
from wolfscale.cluster.command_log import BEGUN, ENDED
from wolfscale.common.logs import audit
from wolfscale.config.reloader import ASKED
from wolfscale.demo.accounts import ACCOUNT
from wolfscale.demo.plan import free_ports
from wolfscale.proxy.audit_trail import REFUSED

pytestmark = pytest.mark.cluster

FLOOD = 3 * audit.LINES_FOR_ONE


async def lines_of(cluster, number, command):
    """Wait for the end of a command in a node's log, and return the command's lines."""

    def found(*events):
        return [line for line in logged(cluster, number, *events) if line["command"].strip('"') == command]

    await until(lambda: found(ENDED), f"the end of {command}")
    return found(BEGUN, ENDED)


async def test_command_is_logged_by_its_node_with_user_and_address(cluster, tmp_path):
    (tmp_path / "word").write_text(CANARY)
    options = ("--database", "demo", "--password-file", str(tmp_path / "word"), *config_of(cluster, 2))
    assert (await wolfscale("account", "create", "audited", *options))[0] == 0
    begun, ended = (await lines_of(cluster, 2, "account create"))[-2:]
    assert (begun["who"], begun["origin"], ended["exit_code"]) == (getpass.getuser(), "127.0.0.1", "0")
    assert begun["arguments"].startswith('"audited --database demo ')
    assert CANARY not in cluster.node(2).log_path.read_text()


async def test_command_whose_node_does_not_respond_is_logged_by_a_peer(cluster, tmp_path):
    config = tmp_path / "elsewhere.toml"
    config.write_text(
        f'[node]\nid = "x"\ndata_dir = "{tmp_path}"\nbind_address = "127.0.0.1:{free_ports(1)[0]}"\n'
        f'[cluster]\npeers = ["{cluster.node(3).peer_address}"]\nsecret_file = "{cluster.plan.secret_path}"\n'
    )
    code, _, _ = await wolfscale("import", "cancel", "--config", str(config))
    assert (await lines_of(cluster, 3, "import cancel"))[-1]["exit_code"] == str(code) == "1"


async def test_reload_is_logged_with_the_user_that_the_kernel_names(cluster):
    before = len(logged(cluster, 1, ASKED))
    assert (await wolfscale("reload", *config_of(cluster, 1)))[0] == 0
    [line] = await until(lambda: logged(cluster, 1, ASKED)[before:], "the line")
    assert (line["who"], line["origin"]) == (getpass.getuser(), "localhost")


async def test_backup_is_logged_and_its_restore_at_the_new_nodes_start(cluster, tmp_path):
    follower = cluster.followers(await cluster.wait_writable())[0]
    assert (await wolfscale("backup", str(tmp_path / "all"), *config_of(cluster, follower)))[0] == 0
    assert (await lines_of(cluster, follower, "backup create"))[-1]["exit_code"] == "0"
    async with cluster_from(tmp_path / "all") as restored:
        begun, ended = await lines_of(restored, 1, "restore")
        assert (begun["origin"], ended["exit_code"]) == ('"data directory"', "0")


def flood(connect):
    with connect() as client:
        for _ in range(FLOOD):
            with pytest.raises(pymysql.MySQLError, match="does not allow"):
                rows(client, "SHUTDOWN")


def refusals(log):
    counts = re.findall(rf"{audit.FLOOD} who={ACCOUNT} .*{REFUSED}\" count=(\d+)", log)
    return log.count(f"{REFUSED} who={ACCOUNT} origin=127.0.0.1 error=1227") + sum(map(int, counts))


async def test_flood_is_counted_whole_when_its_standalone_proxy_stops(cluster):
    async with standalone_proxy(cluster) as proxy:
        await trio.to_thread.run_sync(flood, proxy.connect)
    assert refusals(proxy.log) == FLOOD


async def test_flood_is_counted_whole_when_its_node_stops(cluster):
    number = cluster.followers(await cluster.wait_writable())[0]

    async def restart():
        await cluster.terminate(number)
        log = cluster.node(number).log_path.read_text()
        cluster.launch(number)
        await cluster.wait_serving()
        return refusals(log)

    before = await restart()  # Other tests may have begun a count.
    await trio.to_thread.run_sync(flood, lambda: cluster.clients.connect(number))
    assert await restart() - before == FLOOD
