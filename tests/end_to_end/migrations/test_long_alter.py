"""A client's long ALTER outlives its leader, and programs outside the cluster see one plain statement."""

import re
from functools import partial

import pytest
import trio

from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.http import Http
from tests.support.cluster.logs import logged
from tests.support.held_alters import (
    COPY,
    INDEX,
    NEEDS_TWO_PHASES,
    SCHEMA,
    altering,
    assert_like_plain,
)
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.client import switch_over
from wolfscale.api.switching import SwitchOverFailed
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.accounts import ACCOUNT
from wolfscale.demo.cluster import Part
from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.lifecycle.first_database import password_hash, replica_statement
from wolfscale.replication.lifecycle.promotion import OPEN_TRANSACTIONS_RETRY_SECONDS

pytestmark = [pytest.mark.cluster, NEEDS_TWO_PHASES]

SET_UP = (*SCHEMA, f"GRANT ALL ON shop.* TO {ACCOUNT}", replica_statement("outside", password_hash("secret")))
WRITE = "UPDATE shop.t SET n = n + 1 WHERE id < 50"


@pytest.fixture(scope="module")
def plain():
    with ScratchMariaDB(arguments=("--server-id=1000001", "--slave-parallel-threads=2")) as server:
        yield server


@pytest.mark.parametrize("is_planned", [False, True], ids=["failover", "switchover"])
async def test_alter_that_a_new_term_ends_is_run_again_for_the_client(cluster, plain, is_planned):
    await cluster.on_writable(SET_UP)
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    for number in cluster.followers(leader):
        cluster.plant(number)
    async with altering(cluster, COPY, through=follower) as held:
        if is_planned:
            successor = cluster.node(follower).name
            done = await switch_over(cluster.node(leader).endpoint, successor, timeout_seconds=TIMEOUT)
            assert done.running == [f"a schema change of shop.t by {ACCOUNT}"]
            assert logged(cluster, leader, "interrupted a schema change for a switchover")
        else:
            cluster.kill(leader, Part.BOTH)
        await held.ended.wait()
        assert held.error is None
    await run(cluster, follower, [WRITE])
    if not is_planned:
        cluster.launch(leader)
    await cluster.wait_serving()
    await assert_like_plain(cluster, plain, COPY, WRITE)
    assert all(map(cluster.keeps_its_data, cluster.followers(leader)))


async def test_switchover_that_waits_names_long_work_and_lets_it_finish(cluster, plain):
    await cluster.on_writable(SET_UP)
    leader = await cluster.wait_writable()
    successor = cluster.followers(leader)[0]
    node = cluster.node(successor)

    async def is_named(work):
        await trio.sleep(OPEN_TRANSACTIONS_RETRY_SECONDS)  # or InnoDB never renews its list
        with pytest.raises(SwitchOverFailed) as failure:
            await switch_over(node.endpoint, node.name, timeout_seconds=TIMEOUT, wait_seconds=0)
        assert (failure.value.status, failure.value.word) == (409, "busy")
        return work in str(failure.value)

    async with altering(cluster, INDEX, through=successor) as held, trio.open_nursery() as nursery:
        with cluster.clients.connect(leader) as client:
            client.query("BEGIN")
            client.query("INSERT INTO shop.other VALUES (1)")
            await until(partial(is_named, f"a long transaction by {ACCOUNT}"))
        assert await is_named(f"a schema change of shop.t by {ACCOUNT}")
        nursery.start_soon(
            Http(cluster).done, successor, "/cluster/leader", {"to": node.name, "wait_seconds": 600}
        )
        assert await held.finish() == 0
    assert await cluster.wait_writable() == successor
    await cluster.wait_serving()
    await assert_like_plain(cluster, plain, INDEX)


async def test_switchover_interrupts_the_alter_of_a_procedure(cluster, plain):
    await cluster.on_writable([*SET_UP, f"CREATE DEFINER = {ACCOUNT} PROCEDURE migrate() {COPY}"])
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    async with altering(cluster, "CALL migrate()", through=follower) as held:
        successor = cluster.node(follower).name
        await switch_over(cluster.node(leader).endpoint, successor, timeout_seconds=TIMEOUT)
        await held.ended.wait()
        assert held.error.errno == Errno.QUERY_INTERRUPTED
    await cluster.wait_serving()
    await assert_like_plain(cluster, plain)


async def test_backup_of_a_follower_during_an_alter_is_whole(cluster, plain, tmp_path):
    await cluster.on_writable(SET_UP)
    follower = cluster.followers(await cluster.wait_writable())[0]
    async with altering(cluster, INDEX, through=follower) as held:
        await held.writer.query(WRITE)
        code, _, words = await wolfscale("backup", str(tmp_path / "backup"), *config_of(cluster, follower))
        assert code == Exit.OK, words
        assert await held.finish() == 0
    code, _, words = await wolfscale("backup", "verify", str(tmp_path / "backup"))
    assert code == Exit.OK, words
    await assert_like_plain(cluster, plain, WRITE, INDEX)


async def test_outside_readers_and_archives_get_one_plain_alter(cluster, plain, tmp_path):
    [*_, [[file, offset, *_]]] = await cluster.on_writable([*SET_UP, "SHOW MASTER STATUS"])
    follower = cluster.followers(await cluster.wait_writable())[0]
    port = cluster.node(follower).mysql_port
    for alter, errno in (("ALTER TABLE t ADD UNIQUE (n)", Errno.DUP_ENTRY), (INDEX, 0)):
        async with altering(cluster, alter, through=follower) as held:
            await held.writer.query("UPDATE t SET n = 0 WHERE id < 3")
            assert await held.finish() == errno
    [[[last, end, *_]]] = await cluster.on_writable(["SHOW MASTER STATUS"])

    remote = ["-R", "--skip-ssl", "-h127.0.0.1", f"-P{port}", "-uoutside", "-psecret", f"-j{offset}", file]
    archive = ["archive", str(tmp_path), *config_of(cluster, follower)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(wolfscale, *archive)

        async def is_archived():
            return (await wolfscale("archive", "find", str(tmp_path), "by_a"))[0] == Exit.OK

        await until(is_archived)
        nursery.cancel_scope.cancel()
    for source in (remote, sorted(map(str, tmp_path.glob("archive.*")))):
        done = await trio.run_process(["mariadb-binlog", "--no-defaults", *source], capture_stdout=True)
        text = done.stdout.decode(errors="replace").rpartition("'outside'")[2]
        assert re.findall(r"(?:START|COMMIT|ROLLBACK) ALTER|ADD UNIQUE|CREATE INDEX", text) == [
            "CREATE INDEX"
        ]

    plain.execute(
        *SCHEMA,
        f"CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT={port}, MASTER_USER='outside', MASTER_SSL=0, "
        f"MASTER_PASSWORD='secret', MASTER_LOG_FILE='{file}', MASTER_LOG_POS={offset}, MASTER_USE_GTID=no",
        "SET GLOBAL replicate_wild_ignore_table = 'wolfscale.%'",  # this server lacks the heartbeat table
        "START SLAVE",
    )
    wait = f"SELECT MASTER_POS_WAIT('{last}', {end}, {TIMEOUT}) >= 0"
    assert await trio.to_thread.run_sync(plain.execute, wait) == ((1,),)
    for query in ("SHOW CREATE TABLE shop.t", "SELECT * FROM shop.t"):
        assert plain.execute("STOP SLAVE", query) == await cluster.query(follower, query)


async def test_set_global_of_the_variable_is_accepted_and_changes_nothing(cluster):
    leader, value = await cluster.wait_writable(), "SELECT @@GLOBAL.binlog_alter_two_phase"
    await cluster.on_writable(
        ["CREATE OR REPLACE USER mighty IDENTIFIED BY 'x'", "GRANT ALL ON *.* TO mighty"]
    )

    async def is_on():
        return await cluster.query(leader, value) == ((1,),)

    await until(is_on)
    with cluster.clients.connect(leader, user="mighty", password="x") as client, client.cursor() as cursor:
        cursor.execute("SET GLOBAL binlog_alter_two_phase = OFF")
    assert await is_on()
    assert (
        await cluster.query(leader, "SELECT name FROM wolfscale.global_settings WHERE name LIKE '%phase'")
        == ()
    )
