"""The leader's node finds the state that the programs behind a statement use, through any depth."""

import pytest
import trio

from tests.facts.facts_on_one_server import capturing_primary
from tests.support.waiting import until
from wolfscale.cluster.proxy_calls.state_lookup import state_uses
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.sql.state_use import INSERT_ID, NAMED_LOCK, SEQUENCES, Name, Piece, State, state_use

pytestmark = pytest.mark.mariadb

TENANT = Piece(State.VARIABLE, "TENANT")
SCHEMA = (
    "CREATE DATABASE other",
    "CREATE SEQUENCE app.numbers",
    "CREATE TABLE app.numbered (id INT DEFAULT NEXTVAL(app.numbers))",
    "CREATE TABLE other.audited (id INT)",
    "CREATE TRIGGER other.audit AFTER INSERT ON other.audited FOR EACH ROW SET @tenant = NEW.id",
    "CREATE TABLE app.chained (id INT)",
    "CREATE TRIGGER app.chains AFTER DELETE ON app.chained FOR EACH ROW INSERT INTO other.audited VALUES (1)",
    "CREATE VIEW app.shown AS SELECT id FROM app.chained",
    "CREATE FUNCTION app.tenant() RETURNS INT RETURN @tenant",
    "CREATE VIEW app.own AS SELECT app.tenant() AS id",
    "CREATE FUNCTION other.`sèts`() RETURNS INT RETURN GET_LOCK('left', 0)",
    "CREATE PROCEDURE other.deep(n INT) IF n THEN CALL deep(n - 1); ELSE SET n = `sèts`(); END IF",
    "CREATE TABLE app.orders (id INT AUTO_INCREMENT PRIMARY KEY, v INT)",
    "CREATE TABLE app.renumbered LIKE app.orders",
    "CREATE TRIGGER app.renumbers BEFORE INSERT ON app.renumbered FOR EACH ROW SET NEW.id = NEW.v",
)
USES = {
    "INSERT INTO shown VALUES (1)": ([], []),
    "DELETE FROM shown": ([TENANT], []),
    "SELECT * FROM own": ([], [TENANT]),
    "SELECT TENANT()": ([], [TENANT]),
    "CALL other.deep(1)": ([NAMED_LOCK], []),
    "INSERT INTO numbered VALUES ()": ([SEQUENCES], []),
    "SELECT * FROM numbered, missing.t": ([], []),
    "INSERT INTO orders (v) VALUES (1); DO LAST_INSERT_ID()": ([], []),
    "INSERT INTO orders (ID) VALUES (1); DO LAST_INSERT_ID()": ([], [INSERT_ID]),
    "INSERT INTO renumbered (v) VALUES (1); DO LAST_INSERT_ID()": ([], [INSERT_ID]),
}


async def test_statement_uses_what_its_triggers_views_routines_and_defaults_use():
    async with capturing_primary(*SCHEMA) as (node, _), await node.database.connect() as connection:
        programs = StoredPrograms(lambda term, names: state_uses(connection, names))
        for sql, (sets, needs) in USES.items():
            own = state_use(tokenize(sql, LexerMode()).tokens, "app", LexerMode())
            use = (await programs.learn(own.names, 1, 0)).total(own)
            assert (use.sets, use.needs) == (set(sets), set(needs)), sql


async def test_definition_that_ddl_has_locked_is_an_error_and_delays_no_other():
    chained, audited = Name("app", "chained", "DELETE"), Name("other", "audited", "INSERT")
    async with (
        capturing_primary(*SCHEMA) as (node, _),
        await node.database.connect() as connection,
        await node.database.connect() as locker,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(locker.query, "CREATE OR REPLACE TABLE app.slow SELECT SLEEP(600) AS id")
        sleeping = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'"
        thread = await until(lambda: connection.value(sleeping))
        with pytest.raises(WolfScaleError, match="could not be read"):
            await state_uses(connection, [chained, Name("app", "slow", "INSERT")])
        assert dict(await state_uses(connection, [audited]))[audited].sets == {TENANT}
        nursery.cancel_scope.cancel()
        with trio.CancelScope(shield=True):
            await connection.query(f"KILL {thread}")
