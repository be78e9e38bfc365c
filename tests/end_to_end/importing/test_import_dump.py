"""`wolfscale import dump` gives the cluster what the dumped server had, or says what it does not."""

import gzip
import os
import re
import shutil
import subprocess
import sys
from contextlib import asynccontextmanager

import pymysql
import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.moving import replace_leader, run_import
from tests.support.followed import contents
from tests.support.forked_nodes import ForkedCommand, wait_ended
from tests.support.importing import source_server
from tests.support.mariadb import scratch_directory
from tests.support.waiting import until
from wolfscale.cli.common.configuration import read
from wolfscale.config import find_secret
from wolfscale.host.children import servers_on
from wolfscale.host.security.keys import derived_key

pytestmark = pytest.mark.cluster

# One database comes before the schema mysql in the dump, and one after it.
NAMES = ("blog", "shöp 1")
ACCOUNTS = ("maker", "reader", "readers")
DROPS = [
    *(f"DROP DATABASE IF EXISTS `{name}`" for name in NAMES),
    "DROP USER IF EXISTS maker, reader",
    "DROP ROLE IF EXISTS readers",
]
OBJECTS = (
    "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, b BLOB, g INT AS (b IS NULL)) AUTO_INCREMENT=50",
    "INSERT INTO t (id, b) VALUES (7, x'000d0aff275c')",
    *(f"CREATE TABLE {each} ENGINE={each} SELECT seq FROM seq_1_to_9" for each in ("aria", "heap", "myisam")),
    "CREATE TABLE merged (seq BIGINT UNSIGNED NOT NULL) ENGINE=MERGE UNION=(myisam)",
    "CREATE SEQUENCE s NOCACHE",
    "DO SETVAL(s, 20)",
    "CREATE DEFINER=maker TRIGGER g BEFORE INSERT ON aria FOR EACH ROW SET NEW.seq = /* kept */ 0",
    "CREATE DEFINER=maker FUNCTION f() RETURNS TEXT DETERMINISTIC RETURN 'é'",
    "CREATE DEFINER=maker VIEW v AS SELECT id, f() AS f FROM t",
    "CREATE DEFINER=maker VIEW w AS SELECT * FROM v",
    "GRANT SELECT ON w TO readers",
    # MariaDB garbles a name beyond ASCII in mysql.procs_priv.
    "GRANT EXECUTE ON FUNCTION blog.f TO readers",
    "CREATE DEFINER=maker EVENT yearly ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DELETE FROM t",
    "SET timestamp = 1000",
    "CREATE DEFINER=maker EVENT overdue ON SCHEDULE AT '2001-01-01' DO DELETE FROM t",
    "SET timestamp = DEFAULT",
)


@pytest.fixture(scope="module")
def old():
    with source_server() as server:
        server.execute(
            "CREATE USER maker IDENTIFIED BY 'm', reader IDENTIFIED BY 'r', watcher",
            "CREATE ROLE readers",
            "GRANT readers TO reader",
            "SET DEFAULT ROLE readers FOR reader",
            "CREATE TABLE mysql.mine (n INT)",
        )
        for name in NAMES:
            server.execute(f"CREATE DATABASE `{name}`", f"USE `{name}`", "GRANT ALL ON * TO maker", *OBJECTS)
        yield server


@pytest.fixture
def room():
    directory = scratch_directory()
    directory.chmod(0o711)
    yield directory
    shutil.rmtree(directory)


def dump_of(server, *options):
    login = "--no-defaults", "-uroot", f"-S{server.socket_path}"
    return subprocess.check_output(["mariadb-dump", *login, "--all-databases", *options])


async def assert_like(cluster, old, names=NAMES):
    with await cluster.admin(await cluster.wait_writable()) as client, client.cursor() as cursor:

        def execute(statement):
            cursor.execute(statement)
            return tuple(cursor.fetchall())

        for name in names:
            assert contents(execute, name) == contents(old.execute, name)
            assert "AUTO_INCREMENT=50" in execute(f"SHOW CREATE TABLE `{name}`.t")[0][1]
            assert execute(f"SELECT next_not_cached_value > 20 FROM `{name}`.s") == ((1,),)
        for account in ACCOUNTS if names == NAMES else ():
            assert set(execute(f"SHOW GRANTS FOR {account}")) == set(
                old.execute(f"SHOW GRANTS FOR {account}")
            )


async def test_dump_after_its_plain_load_has_failed_comes_whole_by_the_printed_steps(
    cluster, old, room, tmp_path
):
    await cluster.on_writable(DROPS)
    dump, file, password = dump_of(old), tmp_path / "all.sql.gz", tmp_path / "password"
    file.write_bytes(gzip.compress(dump))
    password.write_text("secret")
    await wolfscale(
        "account", "create", "loader", "--superuser", f"--password-file={password}", *config_of(cluster, 1)
    )
    client = [
        "mariadb",
        "--no-defaults",
        "-h127.0.0.1",
        f"-P{cluster.node(1).mysql_port}",
        "-uloader",
        "-psecret",
    ]
    plain = await trio.run_process([*client, "--comments"], stdin=dump, capture_stderr=True, check=False)
    assert b"wolfscale import dump" in plain.stderr

    code, said = await run_import(cluster, 2, "dump", str(file), f"--directory={room}")
    assert (code, "are not empty: `blog`" in said) == (1, True), said
    await trio.run_process([*client, "-e", re.search("run on the cluster: (.*)", said)[1]])
    code, said = await run_import(cluster, 2, "dump", str(file), f"--directory={room}")
    assert code == 0, said
    for left_out in ("`watcher`@`%`", "the table mysql.mine", "has no scheduled events"):
        assert left_out in said
    assert "warnings" not in said
    await assert_like(cluster, old)
    with cluster.clients.connect(3, user="reader", password="r", database="blog") as reader:
        with reader.cursor() as cursor:
            cursor.execute("SELECT * FROM w")
            assert cursor.fetchall() == ((7, "é"),)
        with pytest.raises(pymysql.Error, match="denied"):
            reader.query("SELECT * FROM t")
    assert not list(room.iterdir())


async def test_killed_import_stays_closed_and_the_next_outlasts_its_leader(cluster, old, room, tmp_path):
    file, log = tmp_path / "all.sql", tmp_path / "log"
    file.write_bytes(dump_of(old, "--events", "--routines", "--flush-privileges", "--master-data", "--gtid"))
    await cluster.on_writable(DROPS)

    arguments = ["import", "dump", str(file), f"--directory={room}", *config_of(cluster, 1)]
    lock = derived_key(find_secret(read(cluster.node(1).config_path)), "import finish lock")[:16].hex()

    @asynccontextmanager
    async def held_after_innodb():
        with await cluster.admin(leader := await cluster.wait_writable()) as holder:
            holder.query(f"DO GET_LOCK('{lock}', 60)")
            command = ForkedCommand(arguments, log, None)
            waiting = "SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'"
            await cluster.wait_row_count(leader, waiting, 1)
            yield command

    async with held_after_innodb() as command:
        command.kill()
        await wait_ended(command.pid)
    [left] = room.iterdir()
    await until(lambda: not servers_on(left / "mysql"))
    with (
        cluster.clients.connect(1, user="maker", password="m", database="blog") as maker,
        pytest.raises(pymysql.Error, match="import"),
    ):
        maker.query("DELETE FROM t")
    for words in (["status"], ["resume"], ["finish", "--without-source", "--yes"]):
        code, said = await run_import(cluster, 2, *words)
        assert (code, "`wolfscale import cancel`, and then" in said) == (1, True), said
    assert (await run_import(cluster, 2, "cancel", "--yes"))[0] == 0

    async with held_after_innodb() as command:
        await replace_leader(cluster)
    await wait_ended(command.pid)
    assert (command.wait(), "`blog`.`overdue` is off" in log.read_text()) == (0, True), log.read_text()
    await assert_like(cluster, old)
    [events] = await cluster.on_writable(
        ["SELECT name, status FROM mysql.event WHERE db = 'blog' ORDER BY 1"]
    )
    assert events == (("overdue", "DISABLED"), ("yearly", "DISABLED"))
    assert not list(room.iterdir())
    await assert_identical(cluster)


async def test_faults_of_a_dump_are_named_and_can_be_mended_at_the_terminal(cluster, old, room):
    await cluster.on_writable(DROPS)
    more = b"CREATE TABLE blog.past (n TINYINT) WITH SYSTEM VERSIONING; CREATE TABLE blog.other (n INT);\n"
    more += b"INSERT IGNORE INTO blog.past VALUES (1000);\n-- Dump completed\n"
    (file := room / "all.sql").write_bytes(dump_of(old, "--add-drop-database") + more)
    command = [
        sys.executable,
        "-m",
        "wolfscale",
        "import",
        "dump",
        f"--directory={room}",
        *config_of(cluster, 1),
    ]
    output = {"capture_stdout": True, "stderr": subprocess.STDOUT, "check": False}

    done = await trio.run_process([*command, "-"], stdin=b"NONSENSE;\n" + file.read_bytes(), **output)
    assert (done.returncode, b"ERROR 1064 (42000) at line 1" in done.stdout) == (1, True), done.stdout

    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, b"DROP TABLE blog.typo\nDROP TABLE blog.past;\n\n\x04")
        done = await trio.run_process(
            [*command, file, "blog", "--execute=DROP TABLE blog.other"], stdin=terminal, **output
        )
    finally:
        os.close(keyboard)
        os.close(terminal)
    said = done.stdout.decode()
    assert done.returncode == 0, said
    for part in ("Out of range", "system-versioned", "Unknown table", "will not be imported: shöp 1"):
        assert part in said
    await assert_like(cluster, old, ["blog"])
