"""A write is refused, however it comes, if followers would compute its columns in another time zone."""

import pytest

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.differential.client import Client
from tests.support.proxy.raw_client import OLD_CLIENT
from tests.support.waiting import until
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True
ZONE = "time_zone = '+09:07'"
PLAIN, INDEX = "id INT KEY, n INT, at TIMESTAMP NULL", "h INT AS (HOUR(at)), KEY (h)"
MOVE = "UPDATE zoned SET at = at + INTERVAL 1 HOUR WHERE id = 1"
OTHER = MOVE.replace("zoned", "plain")
ROWS = ",".join(f"({number})" for number in range(2000))


async def session(port: int, *statements: str) -> Client:
    client = Client(
        await Connection.connect(
            user=ACCOUNT,
            password=PASSWORD,
            host=LOOPBACK,
            port=port,
            database=DATABASE,
            capabilities=OLD_CLIENT | Capability.MULTI_STATEMENTS,
        )
    )
    await runs(client, *statements)
    return client


async def with_tables(port: int) -> Client:
    return await session(
        port,
        f"CREATE OR REPLACE TABLE zoned ({PLAIN}, {INDEX}) SELECT 1 id, NOW() at",
        f"CREATE OR REPLACE TABLE plain ({PLAIN}) SELECT 1 id, NOW() at",
        f"CREATE OR REPLACE PROCEDURE move() {MOVE}",
    )


async def runs(client: Client, *statements: str, binary: bool = False) -> None:
    for sql in statements:
        result = (await client.run(sql, binary=binary))[-1]
        assert not result.errno, (sql[:99], result.message)


async def is_refused(client: Client, sql: str, *, binary: bool = False) -> bool:
    result = (await client.run(sql, binary=binary))[-1]
    assert not (sql.startswith("CALL") and ".zoned " in result.message), "the caller may not know that table"
    return result.errno == 1235 and "SET GLOBAL time_zone" in result.message


async def relayed(client: Client) -> int:
    return int(
        dict((await client.connection.query("SHOW WOLFSCALE STATUS")).rows)["Wolfscale_relayed_statements"]
    )


async def check_entrance(port: int) -> None:
    client = await with_tables(port)
    async with client.connection:
        await runs(client, MOVE, MOVE, "CALL move()", f"SET @s = '{MOVE}'", "PREPARE s FROM @s", "EXECUTE s")
        await runs(client, MOVE, MOVE, binary=True)
        for _ in range(2):
            await runs(client, f"SET STATEMENT time_zone = 'SYSTEM' FOR {MOVE}")
            assert await is_refused(client, f"SET STATEMENT {ZONE} FOR {MOVE}")
        await runs(client, MOVE, f"SET @z = @@time_zone; SET time_zone = @z; {MOVE}")
        for sql in (
            f"BEGIN NOT ATOMIC SET {ZONE}; {MOVE}; END",
            f"SET {ZONE}; {MOVE}",
            MOVE,
            "CALL move()",
            "EXECUTE s",
            f"/* {'long ' * 2000} */ {MOVE}",
            f"INSERT zoned (id) VALUES {ROWS} ON DUPLICATE KEY UPDATE at = NOW()",
            "LOAD DATA LOCAL INFILE 'rows' REPLACE INTO TABLE zoned",
            f"CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO {MOVE}",
            f"CREATE OR REPLACE TABLE née ({PLAIN}, {INDEX}); DELETE FROM née",
            "ALTER TABLE née DROP PRIMARY KEY; ALTER TABLE née ADD u UUID DEFAULT UUID()",
        ):
            assert await is_refused(client, sql), sql[:99]
        assert await is_refused(client, MOVE, binary=True)
        assert (await client.run("DELETE FROM nowhere.zoned"))[0].errno in (1142, 1146)
        await runs(
            client, "LOCK TABLES plain WRITE", f"INSERT IGNORE plain (id) VALUES {ROWS}", "UNLOCK TABLES"
        )
        await runs(client, "CREATE TEMPORARY TABLE zoned LIKE plain", MOVE, "DROP TEMPORARY TABLE zoned")
        for binary in (False, True):
            before = await relayed(client)
            await runs(client, *[OTHER] * 10, binary=binary)
            assert await relayed(client) > before + 4
        await runs(client, "CREATE TRIGGER moves AFTER UPDATE ON plain FOR EACH ROW CALL move()")
        assert await is_refused(client, OTHER)
        await runs(client, "COM_RESET_CONNECTION", OTHER)
    client = await session(port, f"SET {ZONE}")
    async with client.connection:
        assert await is_refused(client, MOVE)


async def test_write_in_another_zone_is_refused_at_each_entrance(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    cluster.plant(follower)
    async with standalone_proxy(cluster) as proxy:
        for port in (cluster.node(leader).mysql_port, cluster.node(follower).mysql_port, proxy.port):
            await check_entrance(port)
    await assert_identical(cluster)
    assert cluster.keeps_its_data(follower)


async def test_program_in_its_own_zone_or_its_column_is_refused(cluster: ClusterUnderTest) -> None:
    follower = cluster.followers(await cluster.wait_writable())[0]
    client = await with_tables(cluster.node(follower).mysql_port)
    body = f"BEGIN SET {ZONE}; {{}}; SET time_zone = DEFAULT; END".format
    late = MOVE.replace("zoned", "late")
    async with client.connection:
        await runs(
            client,
            f"CREATE PROCEDURE own() {body(late)}",
            f"CREATE TRIGGER fires AFTER DELETE ON plain FOR EACH ROW {body(late)}",
            f"SET {ZONE}",
            f"CREATE EVENT dormant ON SCHEDULE EVERY 1 DAY DISABLE DO {MOVE}",
            "SET time_zone = DEFAULT",
        )
        for sql in (
            f"CREATE PROCEDURE second() {body(MOVE)}",
            f"CREATE FUNCTION second(z TEXT) RETURNS INT BEGIN SET time_zone = z; {MOVE}; RETURN 1; END",
            f"CREATE TRIGGER second BEFORE UPDATE ON zoned FOR EACH ROW SET {ZONE}",
            f"CREATE EVENT second ON SCHEDULE EVERY 1 DAY DO {body(MOVE)}",
            "ALTER EVENT dormant ENABLE",
            f"CREATE TABLE late ({PLAIN}, {INDEX})",
        ):
            assert await is_refused(client, sql), sql
        ddl = {"ddl": f"CREATE TABLE late ({PLAIN}, {INDEX})"}
        assert (await Http(cluster).post(follower, "/write/ddl", ddl)).status == 403
        # No check of DDL sees this pair come about, as none sees that of an import.
        await runs(client, "CREATE TABLE late LIKE zoned")
        await until(lambda: is_refused(client, "CALL own()"), "the scan for programs that set a zone")
        assert await is_refused(client, "DELETE FROM plain WHERE id = 0")
        await runs(client, late, late, OTHER, f"CREATE OR REPLACE PROCEDURE own() {late}", "CALL own()")
        await runs(client, "DROP TRIGGER fires", "DROP EVENT dormant", "DROP TABLE late")


async def test_procedure_that_may_build_a_kill_is_refused(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    client = await session(
        cluster.node(cluster.followers(leader)[0]).mysql_port,
        "CREATE PROCEDURE run(text TEXT) EXECUTE IMMEDIATE text",
        "CREATE PROCEDURE passes(id INT) CALL run(CONCAT('KILL QUERY ', id))",
        "CALL run('CREATE TABLE states (state TEXT)')",
        "CALL run('CREATE PROCEDURE older(id INT) KILL id')",
    )
    async with client.connection:
        for sql in (
            "CREATE PROCEDURE builds(id INT) EXECUTE IMMEDIATE CONCAT('KILL ', id)",
            "CALL passes(0)",
            "CALL run('kill 0')",
            "CALL older(0)",
        ):
            result = (await client.run(sql))[-1]
            assert (result.errno, "KILL or SHUTDOWN" in result.message) == (1235, True), sql
        await runs(client, "CALL run('INSERT states VALUES (''shutdown'')')", "DROP PROCEDURE older")


async def test_new_global_zone_admits_its_writers_and_refuses_http(cluster: ClusterUnderTest) -> None:
    follower = cluster.followers(await cluster.wait_writable())[0]
    port, http = cluster.node(follower).mysql_port, Http(cluster)
    await cluster.on_writable([f"GRANT SUPER ON *.* TO {ACCOUNT}"])
    await cluster.wait_level()
    client = await with_tables(port)
    async with client.connection:
        await runs(client, f"SET GLOBAL {ZONE}")
        # A session keeps the global zone of its login.
        await until(lambda: is_refused(client, "DELETE FROM zoned WHERE id = 0"), "the new zone")
        await runs(client, f"SET {ZONE}", "ALTER TABLE zoned FORCE, ALGORITHM=COPY", MOVE)
        reply = await http.post(follower, "/write/delete", {"table": "zoned", "where_key": {"id": 1}})
        assert (reply.status, reply.body["error"]) == (403, "refused")
        await http.done(follower, "/write/delete", {"table": "plain", "where_key": {"id": 1}})
        await runs(client, "DROP TABLE zoned", "SET GLOBAL time_zone = DEFAULT")


async def test_write_behind_too_much_dynamic_sql_is_refused(cluster: ClusterUnderTest) -> None:
    inner = "EXECUTE IMMEDIATE 'BEGIN NOT ATOMIC EXECUTE IMMEDIATE \"{}\"; END'; ".format
    body = inner("DO 1") * 70 + inner(MOVE)
    client = await with_tables(cluster.node(await cluster.wait_writable()).mysql_port)
    async with client.connection:
        await runs(client, f"CREATE OR REPLACE PROCEDURE deep() BEGIN {body} END", "CALL deep()")
        await runs(client, f"SET {ZONE}")
        for sql in ("CALL deep()", f"BEGIN NOT ATOMIC {body} END"):
            [result] = await client.run(sql)
            assert result.errno == 1235
            assert "dynamic SQL runs other dynamic SQL" in result.message
        await runs(client, "DROP PROCEDURE deep")
