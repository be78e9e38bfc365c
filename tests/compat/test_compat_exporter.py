"""Debian's mysqld_exporter reports the server of its own node, by the recipe in docs/monitoring.md."""

import contextlib
import functools
import os
import subprocess
import urllib.request

import pytest
import trio

from tests.compat.compat_environment import DIRECTORY
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import POLL_SECONDS, TIMEOUT
from wolfscale.demo.plan import LOOPBACK, free_ports

pytestmark = pytest.mark.compat

PACKAGE = "prometheus-mysqld-exporter"
ACCOUNT = (
    "CREATE USER exporter@'127.0.0.1' IDENTIFIED BY 'scraped'",
    "GRANT PROCESS, REPLICATION CLIENT, SLAVE MONITOR ON *.* TO exporter@'127.0.0.1'",
)
OPTIONS = "[client]\nhost = 127.0.0.1\nport = {}\nuser = exporter+wolfscale_node=local\npassword = scraped\n"
COLLECTORS = ("engine_innodb_status", "info_schema.processlist", "info_schema.innodb_metrics", "binlog_size")


@pytest.fixture
def exporter(tmp_path):
    """Return the exporter's path. The package is only unpacked, since installing it starts a service."""
    program = os.environ.get("WOLFSCALE_EXPORTER", DIRECTORY / "exporter/usr/bin" / PACKAGE)
    if not os.path.exists(program):
        DIRECTORY.mkdir(exist_ok=True)
        subprocess.run(["apt-get", "download", PACKAGE], cwd=tmp_path, check=True)
        subprocess.run(["dpkg", "-x", *tmp_path.glob("*.deb"), DIRECTORY / "exporter"], check=True)
    return program


def fetch(address):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}/metrics", timeout=TIMEOUT) as response:
        lines = response.read().decode().splitlines()
    samples = (line.rsplit(" ", 1) for line in lines if line.startswith("mysql_"))
    return {name: float(value) for name, value in samples}


async def scrape(exporter, port, directory):
    options, log = directory / "exporter.cnf", directory / "exporter.log"
    options.write_text(OPTIONS.format(port))
    address = f"{LOOPBACK}:{free_ports(1)[0]}"
    command = [exporter, f"--config.my-cnf={options}", f"--web.listen-address={address}"]
    command += [f"--collect.{name}" for name in COLLECTORS]
    metrics = None
    with log.open("w") as errors, trio.fail_after(TIMEOUT):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(functools.partial(trio.run_process, command, stderr=errors))
            while metrics is None:
                await trio.sleep(POLL_SECONDS)
                with contextlib.suppress(OSError):
                    metrics = await trio.to_thread.run_sync(fetch, address)
            nursery.cancel_scope.cancel()
    assert "level=error" not in log.read_text().lower(), log.read_text()
    return metrics


async def test_exporter_reports_its_own_node_also_without_a_leader(exporter, tmp_path):
    cluster = ClusterUnderTest(settings={"proxy": {"user_consistency": {"exporter": "node"}}})

    async def check(number, *, leads):
        metrics = await scrape(exporter, cluster.node(number).mysql_port, tmp_path)
        [(server_id,)] = await cluster.query(number, "SELECT @@server_id")
        assert metrics["mysql_up"] == 1
        assert metrics["mysql_global_variables_server_id"] == int(server_id)
        assert metrics["mysql_global_variables_read_only"] == (not leads)
        assert leads or any(name.startswith("mysql_slave_status_") for name in metrics)

    try:
        await cluster.start()
        await cluster.on_writable(ACCOUNT)
        await cluster.wait_level()
        leader = await cluster.wait_writable()
        for number in cluster.numbers:
            await check(number, leads=number == leader)
        last, other = cluster.followers(leader)
        cluster.kill_together([leader, other])
        await check(last, leads=False)
    finally:
        await cluster.stop()
        cluster.remove_files()
