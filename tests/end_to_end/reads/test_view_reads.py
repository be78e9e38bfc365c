"""A read leaves the leader only if the views and virtual columns that it reaches need nothing of it."""

from contextlib import nullcontext

import pytest
import trio

from tests.support.cluster.proxy import rows, standalone_proxy, status
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until, until_blocking
from wolfscale.mysql.client import Connection
from wolfscale.replication.mariadb.server.process import PROXY_HEADER

pytestmark = pytest.mark.cluster

SETUP = (
    "CREATE OR REPLACE DATABASE beyond",
    "CREATE OR REPLACE TABLE demo.bills (id INT PRIMARY KEY) SELECT seq id FROM demo.seq_1_to_3",
    "CREATE OR REPLACE TABLE demo.computed (n INT PRIMARY KEY, id INT AS (@@last_insert_id))",
    "INSERT INTO demo.computed (n) VALUES (1)",
    "CREATE OR REPLACE FUNCTION demo.tenant() RETURNS INT DETERMINISTIC NO SQL RETURN @tenant",
    "CREATE OR REPLACE VIEW demo.mine AS SELECT id FROM demo.bills WHERE id = IFNULL(demo.tenant(), id)",
    "CREATE OR REPLACE VIEW demo.usual AS SELECT MAX(id) - 1 id FROM demo.bills",
    "CREATE VIEW beyond.`größe` AS SELECT id FROM demo.mine",
    "CREATE VIEW beyond.`üblich` AS WITH w AS (SELECT id FROM demo.usual) SELECT id FROM w",
    "CREATE VIEW beyond.inserted AS SELECT LAST_INSERT_ID() id",
    "CREATE VIEW beyond.locked AS SELECT 1 + IS_FREE_LOCK('viewed') id",
    "CREATE VIEW beyond.swapped AS SELECT 2 id",
)
PLAIN = ("usual", "beyond.üblich", "beyond.swapped")
OTHERS = ("mine", "computed", "beyond.größe", "beyond.inserted", "beyond.locked")
IN_TASK = "/* the relay leaves a comment on WolfScale to the task */ "
QUERIES = (
    "SELECT id FROM {}",
    "WITH w AS (SELECT id FROM {}) SELECT id FROM w",
    "SELECT id FROM JSON_TABLE('[1]', '$[*]' COLUMNS (k INT PATH '$')) j, {}",
    "SELECT (SELECT id FROM {}) FROM information_schema.engines LIMIT 1",
)


def _is_local(client, sql: str) -> bool:
    before = status(client, "local_statements")
    assert rows(client, sql) == [(2,)], sql
    return status(client, "local_statements") != before


def _check_reads(client) -> None:
    rows(client, "DO @tenant := 2, LAST_INSERT_ID(2)")
    for query in QUERIES:
        for name in PLAIN:
            until_blocking(lambda sql=query, name=name: _is_local(client, sql.format(name)))
        for name in OTHERS * 2:
            assert not _is_local(client, query.format(name))
    for level in ("eventual", "strong", "session"):
        rows(client, f"SET wolfscale_consistency = '{level}'")
        for begin in ("START TRANSACTION READ ONLY", "BEGIN", "DO 1"):
            rows(client, begin)
            assert not any(_is_local(client, f"SELECT id FROM {name}") for name in ("computed", "mine"))
            rows(client, "COMMIT")
    rows(client, "RENAME TABLE beyond.swapped TO beyond.gone, beyond.inserted TO beyond.swapped")
    assert not _is_local(client, "SELECT id FROM beyond.swapped")
    client.set_character_set("latin1")
    assert not _is_local(client, "SELECT id FROM beyond.größe")


async def _check_race(cluster: ClusterUnderTest, client, replaced: str, hint: str) -> None:
    """Replace a view while a read that was admitted waits for the table before `usual`."""
    sql, run = f"{hint}SELECT usual.id FROM bills JOIN usual USING (id)", trio.to_thread.run_sync
    await run(rows, client, "CREATE OR REPLACE VIEW usual AS SELECT 2 id")
    await until(lambda: run(_is_local, client, sql))
    name = await run(status, client, "node")
    [number] = [number for number in cluster.numbers if cluster.node(number).name == name]

    async def read() -> None:
        assert await run(_is_local, client, sql) is (replaced != "usual")

    waiting = "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%metadata lock'"
    path, user, password = cluster.access(cluster.node(number).data_dir)
    server = await Connection.connect(
        user=user, password=password, stream=await trio.open_unix_socket(path), proxy_header=PROXY_HEADER
    )
    async with server, trio.open_nursery() as nursery:
        await server.query("LOCK TABLES demo.bills WRITE")
        nursery.start_soon(read)
        await until(lambda: cluster.query(number, waiting))
        await cluster.on_writable([f"CREATE OR REPLACE VIEW demo.{replaced} AS SELECT demo.tenant() id"])
        await cluster.wait_level()
        await server.query("UNLOCK TABLES")


@pytest.mark.parametrize("is_standalone", [False, True])
async def test_views_show_the_state_of_the_session(cluster: ClusterUnderTest, is_standalone: bool) -> None:
    await cluster.on_writable(SETUP)
    await cluster.wait_level()
    followers, run = cluster.followers(await cluster.wait_writable()), trio.to_thread.run_sync
    async with standalone_proxy(cluster) if is_standalone else nullcontext() as proxy:
        with await run(proxy.connect if proxy else lambda: cluster.clients.connect(followers[0])) as client:
            await run(_check_reads, client)
            for replaced, hint in (("unrelated", ""), ("usual", ""), ("usual", IN_TASK)):
                await _check_race(cluster, client, replaced, hint)
