"""As many connections as the configuration allows clients: of the server, and of files."""

import resource
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.single_server import fresh_node
from wolfscale.app.node.database import build_server
from wolfscale.config import load
from wolfscale.config.sizes import sizes_of
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.mariadb.server.process import Account

pytestmark = pytest.mark.mariadb

CONFIG = """
[node]
id = "a"
data_dir = "/nowhere"
[cluster]
peers = [{peers}]
secret = "a secret of sixteen characters"
[proxy]
max_connections = 1000
"""


@pytest.mark.parametrize(("others", "expected"), [(0, 4100), (2, 4100), (4, 6100)])
def test_managed_server_takes_the_clients_of_all_nodes(others: int, expected: int, tmp_path: Path) -> None:
    peers = ", ".join(f'"10.0.0.{number}:7400"' for number in range(2, 2 + others))
    path = tmp_path / "wolfscale.toml"
    path.write_text(CONFIG.format(peers=peers))
    config = load(path)
    server = build_server(config, sizes_of(config), Account(password="x"), b"a secret of sixteen")
    assert isinstance(server, ManagedServer)
    assert server.options.max_connections == expected


async def test_server_is_given_as_many_connections_as_it_was_asked_to_take() -> None:
    async with fresh_node() as node:
        await node.boot()
        shown = await node.database.value("SELECT @@max_connections")
        assert shown == str(node.server.options.max_connections)


def test_process_may_open_what_it_needs_where_the_system_lets_it() -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    wanted = 2000 if hard == resource.RLIM_INFINITY else min(2000, hard)
    program = (
        "import resource; from wolfscale.host.process import allow_open_files; "
        "limit = resource.RLIMIT_NOFILE; resource.setrlimit(limit, (256, resource.getrlimit(limit)[1])); "
        "print(allow_open_files(2000), resource.getrlimit(limit)[0], allow_open_files(100))"
    )
    done = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True, text=True)
    assert done.stdout.split() == [str(wanted)] * 3
