"""A procedure counts as stateless only if MariaDB leaves nothing in the session that calls it."""

import itertools

import pytest
import trio

from tests.facts.facts_on_one_server import Attempt, capturing_primary, session, state_of
from tests.support.seeds import chance_from
from tests.support.waiting import until
from wolfscale.cluster.proxy_calls.procedure_calls import is_stateless
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError

pytestmark = pytest.mark.mariadb

SCHEMA = (
    "CREATE DATABASE other",
    "CREATE SEQUENCE app.numbers",
    "CREATE TABLE app.clean (id INT, version INT)",
    "CREATE TRIGGER app.clean BEFORE INSERT ON app.clean FOR EACH ROW SET NEW.version = 1",
    "CREATE TABLE other.audited (id INT)",
    r"CREATE TRIGGER other.audit AFTER INSERT ON other.audited FOR EACH ROW DO '\'', @left := 1, '\''",
    "CREATE TABLE app.chained (id INT)",
    "CREATE TRIGGER app.chains AFTER INSERT ON app.chained FOR EACH ROW INSERT INTO other.audited VALUES (1)",
    "CREATE VIEW app.inserts AS SELECT id FROM app.chained",
    "CREATE FUNCTION app.twice(x INT) RETURNS INT RETURN 2 * x",
    "CREATE FUNCTION other.takes_lock() RETURNS INT RETURN `get_lock`('left', 0)",
    "CREATE FUNCTION app.`sèts`() RETURNS INT RETURN @left := 1",
    "CREATE VIEW app.harmless AS SELECT app.twice(id) AS id FROM app.t",
    "CREATE VIEW app.locking AS SELECT other.takes_lock() AS id",
    "CREATE PROCEDURE app.gives(OUT x INT) SELECT 1 INTO x",
    "CREATE PROCEDURE other.inner_one() CREATE TEMPORARY TABLE app.own (id INT)",
    "CREATE PROCEDURE other.outer_one() CALL inner_one",
)
STATELESS = (
    "SELECT id, '@a; DROP' AS `begin` FROM harmless /* @b */",
    "INSERT INTO clean (id) VALUES (twice(n))",
    "UPDATE t SET note = CASE WHEN id THEN 'a' ELSE @@time_zone END",
    "SET n = n + 1, `do` := (SELECT COUNT(*) FROM t)",
    "CALL gives(n)",
    "SELECT COUNT(*), NEXTVAL(numbers) FROM information_schema.ENGINES, seq_1_to_3",
    "BEGIN START TRANSACTION; DELETE FROM t; COMMIT; END",
    "BEGIN DECLARE c CURSOR FOR SELECT 1; OPEN c; FETCH c INTO n; CLOSE c; END",
)
STATEFUL = (
    *("SET @left = 1", "SELECT 1 INTO @left", "CALL gives(@left)", "SELECT GET_LOCK('left', 0)"),
    *(
        "SET div_precision_increment = 9",
        "SET n = 1, `DIV_PRECISION_INCREMENT` = 9",
        "SET SESSION TRANSACTION READ ONLY",
    ),
    *("SET @@div_precision_increment = 9", "SET n = 1, SESSION div_precision_increment = 9"),
    "BEGIN BEGIN DECLARE div_precision_increment INT; END; SET div_precision_increment = 9; END",
    *("CREATE TEMPORARY TABLE own (id INT)", "CALL other.outer_one()", "PREPARE kept FROM 'SELECT 1'"),
    *("EXECUTE IMMEDIATE 'SET @left = 1'", "SET tx_read_only = 1"),
    *("INSERT INTO other.audited VALUES (1)", "INSERT INTO inserts VALUES (1)", "SELECT * FROM locking"),
    *("SET n = other . takes_lock ()", "SELECT SETS()", "SELECT `sèts`()"),
)
FLOW = (
    "BEGIN NOT ATOMIC {}; END",
    "l$: BEGIN {}; LEAVE l$; END l$",
    "IF (CASE WHEN n THEN 1 ELSE 1 END) THEN {}; END IF",
    "IF 0 THEN SELECT 1; ELSEIF 1 THEN {}; END IF",
    "CASE 1 WHEN 0 THEN SELECT 1; ELSE {}; END CASE",
    "CASE WHEN 1 THEN {}; END CASE",
    "l$: WHILE 1 DO {}; LEAVE l$; END WHILE",
    "l$: LOOP {}; LEAVE l$; END LOOP",
    "REPEAT {}; UNTIL 1 END REPEAT",
    "FOR i IN 1 .. 1 DO {}; END FOR",
    "BEGIN DECLARE EXIT HANDLER FOR NOT FOUND, 1062, SQLSTATE VALUE '45000' {}; SIGNAL SQLSTATE '45000'; END",
)
MISLEADING = (
    "IF CASE WHEN `end` THEN REPLACE(1, 2, 3) END THEN {}; END IF",
    "l$: WHILE do DO {}; LEAVE l$; END WHILE",
    "l$: WHILE CASE WHEN 1 THEN do ELSE INSERT(1, 1, 1, 1) END DO {}; LEAVE l$; END WHILE",
)
STATE = (
    "SELECT @left, IS_USED_LOCK('left') = CONNECTION_ID(), @@div_precision_increment, @@tx_read_only",
    "SELECT * FROM app.own",
    "EXECUTE kept",
)


async def state(client):
    found = []
    for query in STATE:
        try:
            found.append((await client.query(query)).rows)
        except ServerError as error:
            found.append(error.errno)
    return found


async def is_found_stateless_and_is(database, node_connection, body):
    async with await session(database, "mighty") as client:
        await client.query("USE app")
        await client.query(
            f"CREATE OR REPLACE PROCEDURE p() BEGIN DECLARE n, do, end INT DEFAULT 1; {body}; END"
        )
        before = await state(client)
        await client.query("CALL p()")
        left_nothing = await state(client) == before
        await client.query("DO RELEASE_ALL_LOCKS()")
    return await is_stateless(node_connection, TableName("app", "p")), left_nothing


async def check_generated_procedures(database, connection):
    chance, numbers = chance_from(50), itertools.count()
    cases = [(statement, chance.choices(FLOW, k=2)) for statement in STATELESS + STATEFUL]
    cases += [(chance.choice(some), [flow]) for flow in FLOW for some in (STATELESS, STATEFUL[10:13])]
    cases += [(STATEFUL[10], [flow]) for flow in MISLEADING]
    for statement, flows in cases:
        body = statement
        for flow in flows:
            body = flow.replace("$", str(next(numbers))).format(body)
        expected = statement in STATELESS
        assert await is_found_stateless_and_is(database, connection, body) == (expected, expected), body


async def check_what_is_not_read(connection):
    assert not await is_stateless(connection, TableName("app", "missing"))
    assert await is_stateless(connection, TableName("app", "gives"))
    await connection.query("SET sql_mode = 'ORACLE'")
    await connection.query("CREATE PROCEDURE app.oracle AS BEGIN SELECT 1; END")
    # From now on `CALL app.gives` may mean this package.
    await connection.query("CREATE PACKAGE other.app AS PROCEDURE gives; END")
    await connection.query("SET sql_mode = ''")
    assert not await is_stateless(connection, TableName("app", "gives"))
    await connection.query("DROP DATABASE other")
    assert await is_stateless(connection, TableName("app", "gives"))
    assert not await is_stateless(connection, TableName("app", "oracle"))
    await connection.query("CREATE TABLE app.defaults (id INT DEFAULT (@left := 1))")
    await connection.query("CREATE PROCEDURE app.by_default() INSERT INTO defaults VALUES ()")
    assert not await is_stateless(connection, TableName("app", "by_default"))
    with pytest.raises(ServerError, match="1901"):
        await connection.query("CREATE TABLE app.calls (id INT DEFAULT (app.twice(1)))")


async def test_procedure_is_found_stateless_exactly_if_it_leaves_nothing():
    async with capturing_primary(*SCHEMA) as (node, _), await node.database.connect() as connection:
        await check_generated_procedures(node.database, connection)
        await check_what_is_not_read(connection)


REDEFINED = (
    "CREATE FUNCTION app.f() RETURNS INT RETURN 0",
    "CREATE FUNCTION app.sets() RETURNS INT RETURN @left := 1",
    "CREATE VIEW app.v AS SELECT 0 AS id",
    *(f"CREATE TABLE app.{name} (id INT)" for name in ("a", "b", "c")),
    "CREATE TRIGGER app.of_c AFTER INSERT ON app.c FOR EACH ROW SET @left = 1",
    "CREATE PROCEDURE app.nested() SELECT 0",
    "CREATE PROCEDURE app.direct() SELECT 0",
)
REDEFINITIONS = {
    "CREATE OR REPLACE PROCEDURE app.direct() SET @left = 1": None,
    "CREATE OR REPLACE PROCEDURE app.nested() SET @left = 1": "CALL nested()",
    "CREATE OR REPLACE FUNCTION app.f() RETURNS INT RETURN @left := 1": "SELECT f()",
    "ALTER VIEW app.v AS SELECT app.sets() AS id": "SELECT * FROM v",
    "CREATE TRIGGER app.of_a AFTER INSERT ON app.a FOR EACH ROW SET @left = 1": "INSERT INTO a VALUES (1)",
    "RENAME TABLE app.b TO app.old, app.c TO app.b": "INSERT INTO b VALUES (1)",
}


async def test_fact_28_no_call_uses_a_definition_before_it_is_acknowledged():
    async with capturing_primary(*REDEFINED) as (node, primary):
        for redefinition, body in REDEFINITIONS.items():
            call = "CALL app.direct()" if body is None else "CALL app.p()"
            await primary.execute(f"CREATE OR REPLACE PROCEDURE app.p() {body or 'SELECT 0'}")
            async with (
                await session(node.database, "mighty") as definer,
                await session(node.database) as client,
                trio.open_nursery() as nursery,
            ):
                await client.query(call)

                async def waits(connection, for_what):
                    return for_what in await state_of(node.database, connection)

                node.log.held = True
                Attempt(nursery, definer, redefinition)
                await until(lambda: waits(definer, "semi-sync"))
                called = Attempt(nursery, client, call)
                await until(lambda: waits(client, " lock"))
                node.log.held = False
                node.log.commit()
                assert await called.wait() == ""
                assert await client.value("SELECT @left") == "1"
