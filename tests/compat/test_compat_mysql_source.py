"""MySQL as the source of an import: the login, the snapshot, the check, and the translation of its DDL."""

import re

import pytest
import trio

from tests.support.catalog import assert_catalog
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.moving import SHOP, Shoppers, replace_leader, run_import, shopper, wait_ready
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.importing import PASSWORD, USER, PlainTarget
from tests.support.mariadb import ScratchMariaDB
from tests.support.mysql_server import ScratchMySQL, as_source, needs_mysql
from wolfscale.importing.accounts import account_findings, copy_accounts, new_accounts
from wolfscale.importing.check.check import check
from wolfscale.importing.copy.loaders import open_loaders
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.from_mysql import COLLATIONS, collation_of, translated
from wolfscale.importing.source import end_of_binlog, open_snapshots
from wolfscale.mysql.changed_tables import TableName

pytestmark = [pytest.mark.compat, needs_mysql]

MIGRATIONS = (
    "CREATE TABLE p (id INT PRIMARY KEY, s VARCHAR(9), CONSTRAINT c CHECK (id > 0)) DEFAULT CHARSET=utf8mb4",
    "CREATE TABLE k (id INT PRIMARY KEY, p INT REFERENCES p (id) ON DELETE CASCADE, "
    "a TEXT CHARACTER SET utf8mb4, b TEXT CHARSET utf8mb4 BINARY, c TEXT CHARSET utf8, "
    "d TEXT COLLATE utf8mb4_0900_as_cs, e TEXT COLLATE utf8mb4_0900_as_ci, f TEXT COLLATE utf8mb4_0900_bin, "
    "g POINT SRID 4326, h GEOMCOLLECTION, i INT INVISIBLE, j TEXT DEFAULT ('it''s'), KEY hidden (p) INVISIBLE"
    ") default character set latin1 /*!80016 ENCRYPTION='N' */ COMPRESSION='zlib' AUTOEXTEND_SIZE=4M",
    "CREATE TABLE laravel (id INT PRIMARY KEY, s TEXT) default character set utf8mb4 collate 'utf8mb4_bin'",
    "ALTER TABLE laravel CONVERT TO CHARACTER SET utf8mb4",
    "ALTER TABLE p DROP CHECK c",
    "ALTER TABLE p ADD COLUMN r INT REFERENCES k (id) AFTER id, ALGORITHM=INSTANT",
    "ALTER TABLE p RENAME COLUMN s TO name, ALGORITHM=INPLACE, LOCK=NONE",
    "CREATE INDEX named ON p (name) ALGORITHM=INPLACE LOCK=NONE",
    "ALTER TABLE p ALTER INDEX named INVISIBLE",
    "ALTER TABLE p ALTER INDEX named VISIBLE",
    "CREATE TABLE selected AS SELECT id, name FROM p",
    "SET sql_generate_invisible_primary_key = ON",
    "CREATE TABLE generated_key (n INT)",
    "CREATE VIEW v AS SELECT id, name COLLATE utf8mb4_0900_bin AS name FROM p WHERE name = 'x'",
    "CREATE FUNCTION f(a TEXT CHARSET utf8mb4) RETURNS TEXT CHARSET utf8mb4 READS SQL DATA "
    "RETURN (SELECT MAX(name) FROM p WHERE name = a OR name = CONVERT(x'41' USING utf8mb4))",
    "CREATE TRIGGER g BEFORE INSERT ON p FOR EACH ROW SET NEW.name = NEW.name COLLATE utf8mb4_0900_bin",
    "CREATE EVENT e ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM k",
)


@pytest.fixture(scope="module")
def mysql():
    with ScratchMySQL() as server:
        yield server


@pytest.fixture(scope="module")
def mariadb():
    with ScratchMariaDB(arguments=["--character-set-server=utf8mb4"]) as server:
        yield server


def shape(server, database):
    """The columns, foreign keys and ignored indexes of a database, with MariaDB's names for collations."""
    is_ignored = "is_visible = 'NO'" if isinstance(server, ScratchMySQL) else "ignored = 'YES'"
    queries = (
        "SELECT table_name, column_name, ordinal_position, collation_name, extra LIKE '%INVISIBLE%' "
        "FROM information_schema.columns WHERE",
        "SELECT table_name FROM information_schema.key_column_usage WHERE referenced_table_name > '' AND",
        f"SELECT table_name, index_name FROM information_schema.statistics WHERE {is_ignored} AND",
    )
    results = (server.execute(f"{query} table_schema = '{database}'") for query in queries)
    return [sorted([COLLATIONS.get(value, value) for value in row] for row in rows) for rows in results]


async def test_copy_of_doubles_keeps_their_last_digit(mysql, mariadb):
    for server in (mysql, mariadb):
        server.execute("CREATE DATABASE digits", "CREATE TABLE digits.t (a DOUBLE, b DOUBLE NOT NULL)")
    mysql.execute("INSERT INTO digits.t VALUES (-1.2332916211076914e254, a), (NULL, 0)")
    async with await as_source(mysql).connect() as session, open_loaders(PlainTarget(mariadb), 1) as loaders:
        await copy_rows(session, TableName("digits", "t"), loaders, lambda *_: None)
    assert mariadb.execute("SELECT * FROM digits.t") == mysql.execute("SELECT * FROM digits.t")


async def test_login_with_a_cold_and_a_warm_cache_gives_a_snapshot_at_its_position(mysql):
    source = as_source(mysql)
    mysql.execute("CREATE DATABASE seen", "CREATE TABLE seen.t (id INT PRIMARY KEY)", "FLUSH PRIVILEGES")
    for count in range(2):
        async with await source.connect() as connection:
            position, _ = await open_snapshots(connection)
            assert position == await end_of_binlog(connection)
            mysql.execute(f"INSERT INTO seen.t VALUES ({count})")
            assert await connection.value("SELECT COUNT(*) FROM seen.t") == str(count)


async def test_logged_and_shown_definitions_make_the_same_tables_on_mariadb(mysql, mariadb):
    file, offset, *_ = mysql.execute("SHOW BINARY LOG STATUS")[0]
    mysql.execute("CREATE DATABASE app CHARACTER SET utf8mb4", "USE app", *MIGRATIONS)
    events = mysql.execute(f"SHOW BINLOG EVENTS IN '{file}' FROM {offset}")
    create, *logged = (
        translated(info.removeprefix("use `app`; "))
        for _, _, kind, _, _, info in events
        if kind == "Query" and info not in ("BEGIN", "COMMIT")
    )
    objects = (
        "DATABASE app",
        *(f"TABLE {name}" for name in ("p", "k", "laravel", "selected", "generated_key")),
    )
    shown = [mysql.execute("USE app", f"SHOW CREATE {each}")[0][1] for each in (*objects, "VIEW v")]
    shown += [mysql.execute("SHOW CREATE FUNCTION app.f")[0][2]]
    for first, *others in ([create, *logged], map(translated, shown)):
        mariadb.execute(first, "USE app", *others)
        assert shape(mariadb, "app") == shape(mysql, "app")
        inserts = "INSERT INTO app.p (id, name) VALUES (-1, 'ß')", "INSERT INTO app.k (id) VALUES (1)"
        assert mariadb.execute(*inserts, "SELECT app.f('ss'), j FROM app.k") == (("ß", "it's"),)
        mariadb.execute("DROP DATABASE app")
    findings = await check(as_source(mysql), ["app"], PlainTarget(mariadb))
    assert [each.problem.split()[0] for each in findings if each.blocks] == ["sql_mode"]
    assert all(any(words in each.problem for each in findings) for words in ("SRID", "no way back", "0900"))


async def test_catalog_with_similar_names_describes_the_right_tables(mysql):
    await assert_catalog(mysql, as_source(mysql))


def test_collations_have_their_ids_and_compare_alike(mysql, mariadb):
    pairs = [("a", "A"), ("a", "á"), ("a", "a "), ("ß", "ss"), ("😀", "😁"), ("Z", "a"), ("ä", "b")]
    for theirs, ours in COLLATIONS.items():
        [(number,)] = mysql.execute(
            f"SELECT id FROM information_schema.collations WHERE collation_name = '{theirs}'"
        )
        assert collation_of(number) == ours
        query = "SELECT " + ", ".join(
            f"STRCMP('{left}' COLLATE {theirs}, '{right}')" for left, right in pairs
        )
        assert mariadb.execute(translated(query)) == mysql.execute(query)


async def test_accounts_get_the_grants_of_their_roles_and_the_rest_is_named(mysql, mariadb):
    for server in (mysql, mariadb):
        server.execute("CREATE DATABASE my_app", "CREATE PROCEDURE my_app.Run() DO 1")
    mysql.execute(
        "CREATE ROLE reading, calling",
        "GRANT SELECT ON my_app.* TO reading",
        "GRANT EXECUTE ON PROCEDURE my_app.Run TO calling",
        "CREATE USER web IDENTIFIED BY 'p' DEFAULT ROLE reading, calling",
        "GRANT INSERT, BACKUP_ADMIN ON *.* TO web",
    )
    target = PlainTarget(mariadb)
    async with await as_source(mysql).connect() as source, await target.connect() as cluster:
        said = str(await account_findings(source, cluster, ["my_app"], reserved=()))
        owned = await new_accounts(source, cluster, ["my_app"], reserved=())
        await copy_accounts(source, target, ["my_app"], owned=owned, reserved=())
    assert "GRANT BACKUP_ADMIN, INSERT ON *.* TO `web`@`%`" in said
    assert "`web`@`%`: its login by caching_sha2_password" in said
    assert {line for (line,) in mariadb.execute("SHOW GRANTS FOR web")} >= {
        "GRANT SELECT, INSERT ON `my_app`.* TO `web`@`%`",
        "GRANT EXECUTE ON PROCEDURE `my_app`.`run` TO `web`@`%`",
    }


async def test_check_names_what_mariadb_cannot_take(mysql, mariadb):
    source = as_source(mysql)
    mysql.execute(
        "CREATE DATABASE bad",
        "USE bad",
        "CREATE TABLE documents (id INT PRIMARY KEY, v JSON)",
        "CREATE TABLE functional (id INT PRIMARY KEY, KEY ((id + 1)))",
        "CREATE TABLE chinese (id INT PRIMARY KEY, v TEXT CHARSET gb18030)",
        "CREATE TABLE ngrams (id INT PRIMARY KEY, v TEXT, FULLTEXT (v) WITH PARSER ngram)",
        "CREATE VIEW arrow AS SELECT CAST(1 AS JSON) AS j",
        "CREATE PROCEDURE uuids() SELECT UUID_TO_BIN(UUID())",
        "CREATE TABLE gone (id INT)",
        "CREATE VIEW broken AS SELECT id FROM gone",
        "DROP TABLE gone",
        "SET GLOBAL binlog_transaction_compression = ON, GLOBAL binlog_row_value_options = PARTIAL_JSON",
        "SET GLOBAL partial_revokes = ON",
        f"REVOKE RELOAD ON *.* FROM {USER}",
        f"REVOKE TRIGGER ON bad.* FROM {USER}",
    )
    findings = await check(source, ["bad"], PlainTarget(mariadb))
    blocking = [f"{each.problem} {each.remedy}" for each in findings if each.blocks]
    expected = (
        *("`documents`", "`functional`", "`chinese`", "`ngrams`", "`arrow`", "`uuids`", "`broken`"),
        *("transaction_compression", "row_value_options", "GRANT RELOAD, TRIGGER ON", "sql_mode is"),
    )
    assert [sum(words in text for text in blocking) for words in expected] == [1] * len(blocking), blocking
    mysql.execute("SET GLOBAL binlog_transaction_compression = OFF, GLOBAL binlog_row_value_options = ''")
    remedies = [each.remedy for each in findings if "on the source and" in each.problem]
    assert 0 < len(remedies) < 10
    assert not any("lacks these variables" in each.problem for each in findings)
    mariadb.execute(*(remedy.partition(": ")[2] for remedy in remedies))
    findings = await check(source, [], PlainTarget(mariadb))
    assert not any("on the source and" in each.problem for each in findings)


async def test_import_follows_mysql_through_migrations_a_restart_and_a_lost_leader(tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    cluster = ClusterUnderTest()
    with ScratchMySQL("--gtid-mode=ON", "--enforce-gtid-consistency") as mysql:
        as_source(mysql)
        mysql.execute(*SHOP, "CREATE TABLE shop.j (id INT PRIMARY KEY, v JSON)")
        arguments = f"{USER}@127.0.0.1:{mysql.port}", "shop", "--tls-unverified", "--password-file"
        try:
            await cluster.start()
            code, said = await run_import(cluster, 1, "start", *arguments, str(tmp_path / "password"))
            assert (code, "JSON" in said, "utf8mb4_0900_ai_ci becomes" in said) == (1, True, True), said
            mysql.execute("ALTER TABLE shop.j MODIFY v LONGTEXT")
            password = "--password-file", str(tmp_path / "password")
            await wolfscale("account", "create", "boss", "--superuser", *password, *config_of(cluster, 1))
            # PyMySQL would send the password in Latin-1.
            with cluster.clients.connect(1, user="boss", password=PASSWORD.encode()) as boss:
                boss.query(re.findall(r"SET GLOBAL sql_mode = .*", said)[0])
            with Shoppers(mysql.port) as shoppers:
                code, said = await run_import(cluster, 1, "start", *arguments, str(tmp_path / "password"))
                assert code == 0, said
                await cluster.on_writable(["ALTER USER shopper IDENTIFIED BY 'shop'"])
                rows = "INSERT INTO p (id) VALUES (1), (2)"
                mysql.execute("USE shop", MIGRATIONS[0], rows, *MIGRATIONS[1:], "UPDATE p SET name = 'ü😀'")
                await replace_leader(cluster)
                await trio.to_thread.run_sync(mysql.restart)
                assert (await run_import(cluster, 1, "compare"))[0] == 0
                await wait_ready(cluster, 2)
            code, said = await run_import(cluster, 3, "finish")
            assert (code, "no way back" in said, shoppers.orders > 0) == (0, True, True), said
            await assert_identical(cluster)
            with shopper(cluster.node(1).mysql_port) as client, client.cursor() as cursor:
                for table in ("orders", "items", "notes", "p", "selected"):
                    cursor.execute(f"SELECT * FROM {table} ORDER BY 1")
                    assert cursor.fetchall() == mysql.execute(f"SELECT * FROM shop.{table} ORDER BY 1")
                cursor.execute("CALL buy(0)")
        finally:
            await cluster.stop()
    cluster.remove_files()
