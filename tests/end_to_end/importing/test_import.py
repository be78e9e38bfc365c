"""`wolfscale import` as the manual has it: under writers, through lost leaders, and with the way back."""

import os
import re
import signal
from pathlib import Path

import pymysql
import pytest
import trio

from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.moving import (
    SHOP,
    Shoppers,
    replace_leader,
    run_import,
    shopper,
    take_way_back,
    wait_ready,
)
from tests.support.followed import contents
from tests.support.forked_nodes import ForkedCommand, wait_ended
from tests.support.importing import PASSWORD, USER, as_source, source_server
from tests.support.mariadb import give_to_server_user
from tests.support.waiting import until
from wolfscale.host.security.certificates import ServerCertificate

pytestmark = pytest.mark.cluster

SWAP = "RENAME TABLE shop.a TO shop.swap, shop.b TO shop.a, shop.swap TO shop.b"


@pytest.fixture
def source(tmp_path):
    """A server that insists on TLS for the import, and the arguments that lead to it."""
    certificate = ServerCertificate.from_secret(b"of the source", "source", ["127.0.0.1"])
    server = source_server()
    pem = server.directory / "tls.pem"
    pem.write_bytes(certificate.chain_pem)
    give_to_server_user(pem)
    server.arguments += [f"--ssl-cert={pem}", f"--ssl-key={pem}"]
    (tmp_path / "password").write_text(PASSWORD)
    files = (
        "--password-file",
        str(tmp_path / "password"),
        "--tls-ca",
        str(certificate.write_authority(tmp_path)),
    )
    with server:
        as_source(server)
        server.execute(f"ALTER USER {USER} REQUIRE SSL", *SHOP)
        yield server, (f"{USER}@127.0.0.1:{server.port}", "shop", *files)


async def test_move_under_writers_and_lost_leaders_leaves_equal_rows_and_a_way_back(
    cluster, source, tmp_path
):
    server, arguments = source
    server.execute(
        "INSERT INTO shop.orders (id, price) SELECT seq, RAND() FROM shop.seq_1_to_20000",
        "CREATE TABLE shop.a SELECT 'a' AS was",
        "CREATE TABLE shop.b SELECT 'b' AS was",
        "CREATE TABLE shop.ticks (n INT)",
        "SET GLOBAL event_scheduler = ON",
        "CREATE DEFINER=shopper EVENT shop.tick ON SCHEDULE EVERY 1 SECOND "
        "DO INSERT INTO shop.ticks SELECT 1 FROM DUAL WHERE @@port <> " + str(server.port),
        "SET GLOBAL binlog_format = MIXED",
    )
    code, said = await run_import(cluster, 1, "start", *arguments)
    assert (code, "binlog_format" in said) == (1, True), said
    server.execute("SET GLOBAL binlog_format = ROW")

    with Shoppers(server.port):
        code, said = await run_import(cluster, 1, "start", *arguments)
        assert code == 0, said
        with shopper(cluster.node(2).mysql_port) as client, pytest.raises(pymysql.Error, match="import"):
            client.cursor().execute("CALL buy(0)")
        await run(cluster, 2, ["CREATE TABLE still_writable (n INT)"])

        # The leader dies while a reader keeps its DDL waiting, and the next one right after the DDL.
        leader = await cluster.wait_writable()
        with await cluster.admin(leader) as reader:
            reader.cursor().execute("START TRANSACTION")
            reader.cursor().execute("SELECT * FROM shop.a")
            server.execute(SWAP)
            waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'RENAME%'"
            await cluster.wait_row_count(leader, waiting, 1)
            await replace_leader(cluster)
        leader = await cluster.wait_writable()
        with await cluster.admin(leader) as reader, await cluster.admin(leader) as blocker:
            await until(lambda: _has(cluster, leader, "SELECT 1 FROM shop.a WHERE was = 'b'"))
            reader.cursor().execute("START TRANSACTION")
            reader.cursor().execute("SELECT * FROM shop.a")
            server.execute(SWAP)
            await cluster.wait_row_count(leader, waiting, 1)
            blocker.cursor().execute("START TRANSACTION")
            blocker.cursor().execute("SELECT * FROM wolfscale.import_state WHERE name = 'applied' FOR UPDATE")
            reader.rollback()
            follower = cluster.followers(leader)[0]
            await until(lambda: _has(cluster, follower, "SELECT 1 FROM shop.a WHERE was = 'a'"))
            await replace_leader(cluster)

        await trio.to_thread.run_sync(server.restart)
        server.execute("CREATE USER late IDENTIFIED BY 'late'", "GRANT SELECT ON shop.* TO late")
        assert (await wolfscale("switch-over", *config_of(cluster, 1)))[0] == 0
        await wait_ready(cluster, 2)
        code, said = await run_import(cluster, 3, "finish")
        assert (code, "still gets writes" in said) == (1, True), said
        assert_password_is_hidden(cluster, await cluster.query(1, "SELECT * FROM wolfscale.import_state"))

    assert not await _has(cluster, await cluster.wait_writable(), "SELECT 1 FROM shop.ticks")
    code, said = await run_import(cluster, 3, "finish")
    assert code == 0, said
    cluster.clients.connect(1, user="late", password="late", database="shop").close()
    await take_way_back(cluster, 3, said, tmp_path / "password", server.execute)
    with shopper(cluster.node(1).mysql_port) as client, client.cursor() as cursor:
        cursor.execute("CALL buy(0)")
        await run(cluster, 2, ["DROP TABLE still_writable"])
        await until(lambda: _has(cluster, 1, "SELECT 1 FROM shop.ticks"))
        cursor.execute("DROP EVENT tick")
        cursor.execute("CREATE PROCEDURE newer() SELECT 1")
        cursor.execute("CREATE TABLE last (n INT)")

    async def is_back():
        [status] = server.execute("SHOW SLAVE STATUS")
        assert status[11] == "Yes", status
        return bool(server.execute("SHOW TABLES FROM shop LIKE 'last'"))

    await until(is_back)
    await assert_identical(cluster)
    with await cluster.admin(1) as admin, admin.cursor() as cursor:
        found = contents(lambda sql: (cursor.execute(sql), cursor.fetchall())[1], "shop")
    assert found == contents(server.execute, "shop")
    assert found["rows of a"] == ["('a',)"]


async def test_cancel_drops_what_the_import_has_made_and_opens_the_names_again(cluster, source):
    _, arguments = source
    await cluster.on_writable(["DROP DATABASE IF EXISTS shop", "DROP USER IF EXISTS shopper"])
    code, said = await run_import(cluster, 1, "start", *arguments)
    assert code == 0, said
    assert (await run_import(cluster, 1, "cancel"))[0] == 2
    assert (await run_import(cluster, 2, "cancel", "--yes"))[0] == 0
    accounts = "SELECT 1 FROM mysql.user WHERE User IN ('shopper', 'wolfscale_import')"
    assert await cluster.on_writable(["SHOW DATABASES LIKE 'shop'", accounts]) == [(), ()]
    assert (await run_import(cluster, 1, "check", *arguments))[0] == 0


async def test_resume_takes_over_from_a_suspended_copy_which_then_changes_nothing(cluster, source, tmp_path):
    server, arguments = source
    await cluster.on_writable(["DROP DATABASE IF EXISTS shop", "DROP USER IF EXISTS shopper"])
    server.execute("INSERT INTO shop.notes SELECT seq FROM shop.seq_1_to_1000")
    with server.pymysql() as blocker:
        blocker.query("LOCK TABLES shop.notes WRITE")
        log = tmp_path / "first"
        first = ForkedCommand(["import", "start", *arguments, *config_of(cluster, 1)], log, None)
        await until(lambda: log.exists() and "trying again" in log.read_text())
        assert "has not stopped" in (await run_import(cluster, 2, "resume"))[1]
        os.kill(first.pid, signal.SIGSTOP)
    try:
        code, said = await run_import(cluster, 2, "resume")
    finally:
        os.kill(first.pid, signal.SIGCONT)
    assert code == 0, said
    await wait_ended(first.pid)
    assert (first.wait(), "taken over" in log.read_text()) == (1, True)
    await wait_ready(cluster, 2)
    assert await cluster.on_writable(["SELECT COUNT(*) FROM shop.notes"]) == [((1000,),)]
    assert (await run_import(cluster, 2, "cancel", "--yes"))[0] == 0


async def test_finish_without_the_source_asks_opens_and_shows_how_to_enable_events(cluster, source):
    server, arguments = source
    server.execute("CREATE DEFINER=shopper EVENT shop.daily ON SCHEDULE EVERY 1 DAY DO DO 1")
    await cluster.on_writable(["DROP DATABASE IF EXISTS shop", "DROP USER IF EXISTS shopper"])
    code, said = await run_import(cluster, 1, "start", *arguments)
    assert code == 0, said
    server.kill9()
    code, said = await run_import(cluster, 1, "finish", "--without-source")
    assert (code, "is missing" in said) == (2, True), said
    with shopper(cluster.node(1).mysql_port) as client, client.cursor() as cursor:
        with pytest.raises(pymysql.Error, match="import"):
            cursor.execute("CALL buy(0)")
        code, said = await run_import(cluster, 1, "finish", "--without-source", "--yes")
        assert (code, "was enabled on the source" in said, "no way back" in said) == (0, True, True), said
        for statement in ("CALL buy(0)", *re.findall(r"(?m)^    (.*);$", said)):
            cursor.execute(statement)
    status = "SELECT 1 FROM mysql.event WHERE name = 'daily' AND status = 'ENABLED'"
    assert await _has(cluster, await cluster.wait_writable(), status)


async def test_copy_at_the_finish_through_a_lost_leader_has_each_row_once(cluster, source):
    server, (address, _, *files) = source
    server.execute(
        "CREATE DATABASE mixed",
        *(
            f"CREATE TABLE mixed.{engine} ENGINE={engine} SELECT seq FROM mixed.seq_1_to_100"
            for engine in ("aria", "heap", "myisam")
        ),
    )
    options = "--at-finish=mixed.aria", "--at-finish=mixed.heap", "--at-finish=mixed.myisam"
    code, said = await run_import(cluster, 1, "start", address, "mixed", *files, *options)
    assert code == 0, said
    await wait_ready(cluster, 1)

    async def finish():
        code, said = await run_import(cluster, 1, "finish")
        assert code == 0, said

    leader = await cluster.wait_writable()
    with await cluster.admin(leader) as reader:
        reader.cursor().execute("LOCK TABLES mixed.myisam READ")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(finish)
            waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'TRUNCATE%myisam%'"
            await cluster.wait_row_count(leader, waiting, 1)
            await replace_leader(cluster)
    await assert_identical(cluster)
    with await cluster.admin(1) as admin, admin.cursor() as cursor:
        found = contents(lambda sql: (cursor.execute(sql), cursor.fetchall())[1], "mixed")
    assert found == contents(server.execute, "mixed")
    await cluster.on_writable(["DROP DATABASE mixed"])


async def _has(cluster, number, sql):
    return bool(await cluster.query(number, sql))


def assert_password_is_hidden(cluster, records):
    secret = PASSWORD.split()[-1].encode()
    places = [cluster.node(number).log_path for number in cluster.numbers]
    places += [each for name in ("cmdline", "environ") for each in Path("/proc").glob(f"[0-9]*/{name}")]
    assert records
    assert all(secret not in value for _, value in records)
    for place in places:
        try:
            assert secret not in place.read_bytes(), place
        except OSError:  # The process has ended.
            continue
