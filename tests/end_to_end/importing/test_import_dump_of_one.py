"""A dump of one database gives what `mariadb NAME < dump` gives on a plain server with the same settings."""

import shutil
import subprocess

import pytest
import trio

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.moving import run_import
from tests.support.followed import contents
from tests.support.mariadb import ScratchMariaDB, scratch_directory

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
NAME = "blög 1"
DROPS = [f"DROP DATABASE IF EXISTS `{NAME}`", "DROP USER IF EXISTS owner, root@localhost"]
OWNER = ("CREATE USER owner IDENTIFIED BY 'o'", f"GRANT ALL ON `{NAME}`.* TO owner")
AS_OWNER = [f"--execute={each}" for each in OWNER]
GLOBALS = {
    "collation_server": "utf8mb4_czech_ci",
    "time_zone": "Asia/Kathmandu",
    "sql_mode": "ANSI_QUOTES,PIPES_AS_CONCAT,REAL_AS_FLOAT",
    "lc_time_names": "de_DE",
    "auto_increment_increment": 5,
    "sql_safe_updates": 1,
    "default_tmp_storage_engine": "Aria",
}
OF_PHPMYADMIN = """-- phpMyAdmin SQL Dump
START TRANSACTION;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;

DELIMITER $$
CREATE DEFINER=`owner`@`%` FUNCTION `twice` (`n` INT) RETURNS INT DETERMINISTIC RETURN 2 * n$$
DELIMITER ;

CREATE TABLE "t" (id INT AUTO_INCREMENT KEY, word VARCHAR(30), r REAL, at TIMESTAMP NULL, year INT, n INT);
INSERT INTO t (word, r, at, year) VALUES ('ž' || MONTHNAME('2020-03-01'), 0.1, '2020-03-01', YEAR(NOW())),
('😀', 2, CONVERT_TZ('2020-03-01', 'Europe/Paris', 'Asia/Tokyo'), 0);
DELIMITER $$
CREATE TRIGGER `g` BEFORE INSERT ON `t` FOR EACH ROW SET NEW.n = 3
$$
DELIMITER ;
CREATE EVENT past ON SCHEDULE AT '2001-01-01' DO DELETE FROM t;

CREATE TABLE `v` (`n` int(11));
DROP TABLE IF EXISTS `v`;

CREATE ALGORITHM=UNDEFINED DEFINER=`owner`@`%` SQL SECURITY DEFINER VIEW `v` AS SELECT `twice`(id) n FROM t ;
COMMIT;

/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
"""


@pytest.fixture
def room():
    directory = scratch_directory()
    directory.chmod(0o711)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture
def plain():
    with ScratchMariaDB(
        arguments=["--character-set-server=utf8mb4", "--collation-server=utf8mb4_general_ci"]
    ) as server:
        yield server


def run(server, program, *options, text=b""):
    login = "--no-defaults", "-uroot", f"-S{server.socket_path}", "--default-character-set=utf8mb4"
    return subprocess.check_output([program, *login, *options], input=text)


async def load(cluster, room, dump, *options):
    (file := room / "one.sql").write_bytes(dump)
    return await run_import(cluster, 2, "dump", str(file), f"--directory={room}", *options)


async def assert_like(cluster, plain):
    with await cluster.admin(await cluster.wait_writable()) as client, client.cursor() as cursor:

        def execute(statement):
            cursor.execute(statement)
            return tuple(cursor.fetchall())

        assert contents(execute, NAME) == contents(plain.execute, NAME)
        for query in (f"SELECT * FROM `{NAME}`.v", f"SELECT name FROM mysql.event WHERE db = '{NAME}'"):
            assert execute(query) == plain.execute(query)


async def test_dump_without_database_and_accounts_comes_once_both_are_given(
    cluster, plain, room, monkeypatch
):
    # A MariaDB that the command starts has this as its zone SYSTEM.
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    plain.execute(
        *("CREATE DATABASE old", "USE old", *OWNER, "GRANT ALL ON old.* TO owner"),
        "CREATE TABLE t (id INT KEY, at TIMESTAMP NULL) SELECT 7 AS id, NULL AS at",
        "CREATE DEFINER=owner FUNCTION twice(n INT) RETURNS INT DETERMINISTIC RETURN 2 * n",
        "CREATE DEFINER=owner VIEW w AS SELECT twice(id) AS n FROM t",
        "CREATE DEFINER=owner VIEW v AS SELECT * FROM w",
        "CREATE DEFINER=owner EVENT e ON SCHEDULE AT '2037-01-01' DO DELETE FROM t",
    )
    dump = run(plain, "mariadb-dump", "--routines", "--events", "old")
    dump += b"INSERT INTO t VALUES (YEAR(NOW()), '2020-01-01');\n-- Dump completed\n"
    plain.execute(f"CREATE DATABASE `{NAME}`")
    run(plain, "mariadb", NAME, text=dump)

    await cluster.on_writable(DROPS)
    for options, cause in (
        ([], "--database NAME"),
        (["--database=wolfscale"], "is a system schema"),
        (["--database=blog "], "give --database another name"),
        ([f"--database={NAME}"], "the dump lacks these accounts: `owner`@`%`"),
    ):
        code, said = await load(cluster, room, dump, *options)
        assert (code != 0, cause in said) == (True, True), said

    code, said = await load(cluster, room, b"-- Nothing was selected.\n", f"--database={NAME}")
    assert (code, "has brought no table" in said, "has no end mark" in said) == (1, True, True), said

    await cluster.on_writable(OWNER)
    code, said = await load(cluster, room, dump, f"--database={NAME}")
    assert (code, "create that account there" in said) == (1, True), said

    accounts = "".join(f"{each};\n" for each in OWNER).encode() + b"-- Dump completed\n"
    roles = [*AS_OWNER, "--execute=CREATE ROLE editors", "--execute=GRANT editors TO owner"]
    for on_cluster, more, options in (((), b"", roles), ((), accounts, []), (OWNER, b"", AS_OWNER)):
        await cluster.on_writable([*DROPS, *on_cluster])
        code, said = await load(cluster, room, dump + more, f"--database={NAME}", *options)
        assert (code, "definers" in said, "warnings" in said) == (0, False, False), said
        await assert_like(cluster, plain)


async def test_dump_of_phpmyadmin_is_loaded_with_the_clusters_settings(cluster, plain, room):
    (password := room / "password").write_text("secret")
    for words in (
        ["time-zones"],
        ["account", "create", "boss", "--superuser", f"--password-file={password}"],
    ):
        code, _, errors = await wolfscale(*words, *config_of(cluster, 1))
        assert code == 0, errors
    zones = await trio.run_process(["mariadb-tzinfo-to-sql", "/usr/share/zoneinfo"], capture_stdout=True)
    run(plain, "mariadb", "mysql", text=zones.stdout)
    before = [f"CREATE DATABASE `{NAME}` COLLATE utf8mb4_polish_ci COMMENT 'kept'", *OWNER]
    await cluster.on_writable([*DROPS, *before])
    settings = "SET " + ", ".join(f"GLOBAL {name} = {value!r}" for name, value in GLOBALS.items())
    plain.execute(*before, settings)
    run(plain, "mariadb", NAME, text=OF_PHPMYADMIN.encode())
    root = f"--execute=GRANT ALL ON `{NAME}`.* TO root@localhost IDENTIFIED BY 'unused'"
    with cluster.clients.connect(1, user="boss", password="secret") as client:
        client.query(settings)
        try:
            options = f"--database={NAME}", root, *AS_OWNER
            code, said = await load(cluster, room, OF_PHPMYADMIN.encode(), *options)
            assert (code, "Code 1588" in said, "without the cluster's" in said) == (0, True, False), said
            await assert_like(cluster, plain)
            client.query(f"INSERT INTO `{NAME}`.t () VALUES ()")
        finally:
            client.query("SET " + ", ".join(f"GLOBAL {name} = DEFAULT" for name in GLOBALS))
