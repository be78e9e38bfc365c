"""No event loop waits for a disk, a name server or its output."""

import os
import re
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import pymysql
import pytest
import trio

from tests.end_to_end import outside_world
from tests.support.cluster import proxy
from tests.support.cluster.backups import backing_up, planned, wait_uploaded
from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.scraping import metrics_text
from tests.support.forked_nodes import CHECK_SECONDS, ForkedCommand
from tests.support.waiting import until
from wolfscale.api.client import Access, ask
from wolfscale.api.verification import VerifyRequest
from wolfscale.api.verify_client import VerifyClient
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.replication.mariadb import directory_sync, watchdog

pytestmark = pytest.mark.cluster

ALLOWED = (
    # These are parts of the start of a process.
    r".* wolfscale\.api\.app:build_app ",
    r".* wolfscale\.proxy\.login\.tls_options:client_tls ",
    # The program's own code is loaded on first use, and it starts itself again as a child.
    r"(open|stat) .*\.pyc?$",
    r"\S+ importlib\.",
    r".* wolfscale\.host\.watchdog\.children:watched_child ",
    # The kernel keeps the path of a listening socket in memory.
    r"access \S+:watch_process ",
    # Entries that are older than the cache are read from their segment.
    r"(open|pread) wolfscale\.wal\.files:\w+ .*wolfscale\.wal\.lookup:",
)
"""Only these calls may be made by a loop; node/DESIGN.md says why. Any other belongs in a thread."""
TOKEN = "a-token-of-the-operator"


@contextmanager
def hanging(flag):
    flag.touch()
    try:
        yield
    finally:
        flag.unlink()


def settings_with_files(directory):
    chain, tokens, store = directory / "chain", directory / "tokens", directory / "store"
    renew(directory)
    store.mkdir()
    return {
        "proxy": {"tls_cert": str(chain), "tls_key": str(chain), "write_wait_ms": 30_000},
        "api": {"tokens_file": str(tokens)},
        **backing_up(str(store)),
    }


def renew(directory):
    (directory / "chain").write_bytes(ServerCertificate.from_secret(b"s" * 32, "a", ["a"]).chain_pem)
    (directory / "tokens").write_text(f"admin {TOKEN}\n")


async def execute(connect, *statements):
    def run():
        with connect() as client:
            for statement in (*statements, "INSERT INTO t VALUES ()", "SELECT * FROM t"):
                proxy.rows(client, statement)

    await trio.to_thread.run_sync(run)


async def ask_all(cluster, number):
    for path in ("/health", "/status", "/cluster/nodes"):
        response = await ask(cluster.node(number).endpoint, path, access=Access(token=TOKEN))
        assert response.status in (200, 503), path
    await metrics_text(cluster, number)


async def assert_notices_go_on(cluster, sender, receiver):
    """Wait until a node has had notices of another for longer than all polls of the disk take to be due."""

    async def hears():
        await ask_all(cluster, sender)
        [member] = [each for each in (await cluster.status_of(receiver)).members if each.id == own_id]
        return member.alive and trio.current_time() - member.silent_seconds > began + 2 * CHECK_SECONDS

    own_id, began = (await cluster.status_of(sender)).id, trio.current_time()
    await until(hears, every=0.5)


async def test_loops_through_clone_backup_failover_and_hung_disk_never_block(tmp_path, monkeypatch):
    patch = partial(outside_world.watch, tmp_path)
    monkeypatch.setattr(proxy, "ForkedCommand", partial(ForkedCommand, patch=patch))
    async with planned(3, settings_with_files(tmp_path)) as cluster:
        cluster.patch = patch
        named = [
            replace(node, settings={"node": {"advertise_address": f"localhost:{node.peer_port}"}})
            for node in cluster.plan.nodes
        ]
        cluster._plan = replace(cluster.plan, nodes=tuple(named))
        await cluster.start()
        connect = {
            n: partial(cluster.clients.connect, n, ssl={"verify_mode": False}) for n in cluster.numbers
        }
        leader = await cluster.wait_writable()
        async with proxy.standalone_proxy(cluster, write_wait_ms=30_000) as standalone:
            await execute(standalone.connect, "CREATE TABLE t (id SERIAL)", "SHOW WOLFSCALE STATUS")
            await wait_uploaded(cluster, leader)
            renew(tmp_path)
            await execute(connect[leader], "ALTER TABLE t ADD a INT", "SHOW PROCESSLIST")
            await VerifyClient(cluster.node(leader).endpoint).compare(VerifyRequest(percent=100))
            await ask_all(cluster, leader)

            # No worker has dialed the next leader before.
            with hanging(tmp_path / outside_world.NAMES_HANG):
                cluster.kill(leader)
                successor = await cluster.wait_successor(leader)
                for each in (standalone.connect, *(connect[n] for n in cluster.followers(leader))):
                    await execute(each)
        cluster.launch(leader)
        await cluster.wait_serving()

        with hanging(tmp_path / outside_world.DISK_HANGS.format(cluster.process_id(leader))):
            await execute(connect[successor])
            await assert_notices_go_on(cluster, leader, successor)
        await cluster.wait_level()

    calls = set((tmp_path / outside_world.CALLS).read_text().splitlines())
    assert any(call.startswith("subprocess.Popen") for call in calls), "the patch has noted nothing"
    blocking = sorted(call for call in calls if not re.match("|".join(ALLOWED), call))
    assert not blocking, "\n".join(blocking)


def hang_at_sync_after_ddl(directory):
    """Patch this process so that its disk begins to hang in that sync, when no write of the log is due."""
    outside_world.watch(directory)
    watchdog.DISK_SECONDS = 3.0
    sync = directory_sync.SchemaSync._sync

    def hang_and_sync(self, since):
        if (directory / "armed").exists():
            (directory / "armed").rename(directory / outside_world.DISK_HANGS.format(os.getpid()))
        sync(self, since)

    directory_sync.SchemaSync._sync = hang_and_sync


async def test_leader_whose_disk_hangs_after_an_account_statement_is_replaced(tmp_path):
    async with planned(3, {}) as cluster:
        cluster.patch = partial(hang_at_sync_after_ddl, tmp_path)
        await cluster.start()
        leader = await cluster.wait_writable()
        await run(cluster, leader, ["CREATE TABLE t (id SERIAL)"])
        (tmp_path / "armed").touch()
        try:
            with pytest.raises(pymysql.MySQLError, match="1180"):
                await run(cluster, cluster.followers(leader)[0], ["CREATE USER late"])
            await execute(partial(cluster.clients.connect, await cluster.wait_successor(leader)))
        finally:
            (tmp_path / outside_world.DISK_HANGS.format(cluster.process_id(leader))).unlink(missing_ok=True)
        await assert_identical(cluster)
