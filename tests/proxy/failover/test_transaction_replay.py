"""An open transaction continues on the next leader if all its responses are the same there."""

import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.process_list import AS_SENT
from tests.support.proxy.dying_leader import content, dying, fill, told
from tests.support.proxy.pair import LIMITS, NO_REPLAY, Cluster, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, execution, raw_client
from tests.support.proxy.replays import errno_of, fail_over, lose_leader, run
from tests.support.waiting import until
from wolfscale.mysql.constants import Capability, ColumnType, Command

pytestmark = pytest.mark.mariadb

FILLED = ((1, "a"), (2, "b"), (3, "c"))
APPEND = "UPDATE n SET v = CONCAT(v, '+') WHERE id = 1"
APPENDED = ((1, "a+"), *FILLED[1:])
PING = bytes((Command.PING,))


@asynccontextmanager
async def session(
    servers: Pair, capabilities: int = MODERN_CLIENT
) -> AsyncIterator[tuple[Cluster, RawClient]]:
    async with cluster(servers) as proxy, raw_client(proxy, capabilities) as client:
        proxy.let_log_tell()
        await fill(proxy)
        yield proxy, client


@pytest.mark.parametrize("capabilities", [MODERN_CLIENT, OLD_CLIENT], ids=["modern", "old"])
@pytest.mark.parametrize("begin", ["BEGIN", "SET autocommit = 0"])
@pytest.mark.parametrize("relayed", [False, True], ids=["task", "relay"])
async def test_transaction_outlives_its_leaders(
    servers: Pair, capabilities: int, begin: str, relayed: bool
) -> None:
    statements = (begin, "SELECT * FROM n", APPEND, "SAVEPOINT s", "DELETE FROM n", "ROLLBACK TO s")
    async with session(servers, capabilities) as (proxy, client):
        statistics = proxy.listener.statistics
        if relayed:
            await run(client, *statements, "ROLLBACK")
        await run(client, *statements, "SELECT seq FROM seq_1_to_12000")
        assert errno_of(await client.query("INSERT INTO n VALUES (2, 'z')")) == 1062
        await fail_over(proxy)
        await until(lambda: statistics.transactions_replayed)
        assert b"Duplicate" in (await client.query("SHOW WARNINGS"))[-2]
        await fail_over(proxy)
        assert told(await client.command(PING), client)[2] & 1
        assert content(proxy) == FILLED
        await run(client, "COMMIT")
        assert content(proxy) == APPENDED
        assert (statistics.transactions_replayed, statistics.transactions_lost) == (2, 0)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT v FROM n WHERE id = 2",
        "SELECT IF(seq = 9000, v, '') FROM n, seq_1_to_30000 WHERE id = 2",
        "DELETE FROM n WHERE v = 'b'",
        "INSERT INTO n VALUES (9, 'b')",
    ],
)
async def test_response_that_differs_loses_the_transaction(servers: Pair, sql: str) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", APPEND)
        await client.query(sql)
        await fail_over(proxy, "UPDATE n SET v = 'z' WHERE id = 2")
        await until(lambda: proxy.listener.statistics.replays_failed)
        assert errno_of(await client.query("COMMIT")) == 1213
        await run(client, "BEGIN", APPEND, "COMMIT")
        assert content(proxy) == ((1, "a+"), (2, "z"), (3, "c"))
        assert proxy.listener.statistics.transactions_lost == 1


@pytest.mark.parametrize("relayed", [False, True], ids=["task", "relay"])
@pytest.mark.parametrize("arrived", [False, True])
@pytest.mark.parametrize("at", range(3), ids=["first", "second", "commit"])
async def test_statement_in_flight_is_applied_once(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, relayed: bool, arrived: bool, at: int
) -> None:
    statements = (APPEND, "DELETE FROM n WHERE id = 3", "COMMIT")
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        if relayed:
            await run(client, "BEGIN", *statements)
            await fill(proxy)
        await run(client, "BEGIN", *statements[:at])
        assert not errno_of(await leader.die(client, b"\x03" + statements[at].encode(), committed=arrived))
        await run(client, *statements[at + 1 :], "BEGIN", "DELETE FROM n WHERE id = 2")
        await fail_over(proxy)
        await run(client, "COMMIT")
        assert content(proxy) == ((1, "a+"),)


@pytest.mark.parametrize("sql", ["COMMIT", "DELETE FROM n WHERE id = 0"])
async def test_statement_that_a_demoted_leader_refuses_runs_on_the_next(servers: Pair, sql: str) -> None:
    servers.create_account("plain")
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        proxy.let_log_tell()
        await fill(proxy)
        await run(client, sql, "BEGIN", APPEND)
        proxy.change(writable=False)
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            await client.send(b"\x03" + sql.encode())
            await until(lambda: proxy.listener._all_sessions()[0].awaits_replay)
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        proxy.change(term=2, writable=True)
        assert not errno_of(await client.read_response(Command.QUERY))
        await run(client, "COMMIT")
        assert content(proxy) == APPENDED


@pytest.mark.parametrize("binary", [False, True], ids=["text", "binary"])
@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO n (v) VALUES ('replace')",
        "INSERT INTO n (v) VALUES ('x'), ('y') RETURNING v, id",
        "INSERT INTO n (v) SELECT 'x' UNION SELECT 'y'",
        "INSERT INTO n (v) VALUES ('x') ON DUPLICATE KEY UPDATE v = 'y'",
        "INSERT INTO n VALUES (40, 'x')",
    ],
)
async def test_generated_ids_stay_the_same(servers: Pair, sql: str, binary: bool) -> None:
    async with session(servers) as (proxy, client):
        servers.change(
            "CREATE OR REPLACE TABLE demo.audit (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
            "CREATE TRIGGER demo.a AFTER INSERT ON demo.n FOR EACH ROW INSERT INTO audit SET n = NEW.id",
        )
        await run(client, "BEGIN", "INSERT INTO n (v) VALUES ('before')")
        assert not errno_of(
            await (client.execute(await client.prepare(sql)) if binary else client.query(sql))
        )
        await run(client, "INSERT INTO n (v) VALUES (LAST_INSERT_ID())")
        seen = await client.query("SELECT *, LAST_INSERT_ID() FROM n")
        await fail_over(proxy)
        await run(client, "COMMIT")
        assert (await client.query("SELECT *, LAST_INSERT_ID() FROM n"))[:-1] == seen[:-1]
        audited = servers.primary.execute("SELECT n FROM demo.audit WHERE id <> 40 ORDER BY n")
        assert audited == tuple((id,) for id, _ in content(proxy)[3:])


@pytest.mark.parametrize("verb", ["INSERT", "INSERT IGNORE", "REPLACE"])
async def test_id_that_another_row_has_taken_loses_the_transaction(servers: Pair, verb: str) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", f"{verb} INTO n (v) VALUES ('x')")
        await fail_over(proxy, "INSERT INTO n VALUES (4, 'other')")
        assert errno_of(await client.query("COMMIT")) == 1213
        assert content(proxy) == (*FILLED, (4, "other"))


async def test_id_is_never_given_to_a_trigger(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        servers.change(
            "CREATE OR REPLACE TABLE demo.audit (id INT AUTO_INCREMENT PRIMARY KEY, n INT) SELECT 4 id, 1 n",
            "CREATE TRIGGER demo.b BEFORE INSERT ON demo.n FOR EACH ROW "
            "INSERT INTO audit SET n = 2 ON DUPLICATE KEY UPDATE n = 2",
        )
        await run(client, "BEGIN", "INSERT INTO n (v) VALUES ('x')")
        await fail_over(proxy, "ALTER TABLE n AUTO_INCREMENT = 4")
        assert errno_of(await client.query("COMMIT")) == 1213
        assert servers.primary.execute("SELECT * FROM demo.audit") == ((4, 1),)


async def test_other_inserts_wait_for_the_replay(servers: Pair) -> None:
    async with session(servers) as (proxy, client), raw_client(proxy) as other:
        await run(client, "BEGIN", *["DO 1"] * 50, "INSERT INTO n (v) VALUES ('x')")
        await lose_leader(proxy)
        await other.send(b"\x03INSERT INTO n (v) VALUES ('other')")
        await fail_over(proxy, "ALTER TABLE n AUTO_INCREMENT = 4")
        assert told(await other.read_response(Command.QUERY), other)[1] == 5
        await run(client, "COMMIT")
        assert content(proxy) == (*FILLED, (4, "x"), (5, "other"))


async def test_settings_and_variables_are_those_of_each_statement(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "SET @a = 1", "SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "BEGIN")
        await run(client, "UPDATE n SET v = CONCAT(@a / 3) WHERE id = 1", "SET @a = @a + 1, @u = UUID()")
        await run(client, "SET div_precision_increment = 1", "USE mysql")
        await run(
            client, "UPDATE demo.n SET v = CONCAT(@a / 3) WHERE id = 2", "SELECT v FROM demo.n WHERE id = 3"
        )
        await fail_over(proxy)
        drawn = (await client.query("SELECT @a, @u, DATABASE()"))[-2]
        servers.primary.execute("UPDATE demo.n SET v = 'z' WHERE id = 3")
        assert (await client.query("SELECT v FROM demo.n WHERE id = 3"))[-2] == b"\x01z"
        await run(client, "COMMIT")
        assert content(proxy) == ((1, "0.3333"), (2, "0.7"), (3, "z"))
        await fail_over(proxy)
        assert (await client.query("SELECT @a, @u, DATABASE()"))[-2] == drawn


async def test_prepared_statements_keep_their_types_though_closed(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        closed, kept = [await client.prepare("UPDATE n SET v = CONCAT(v, ?) WHERE id = 1") for _ in range(2)]
        await client.execute(closed, [b"1"])
        await run(client, "BEGIN")
        await client.execute(closed, [b"2"], types=False)
        await client.command(struct.pack("<BIBIBBHq", Command.STMT_EXECUTE, closed, 0, 1, 0, 1, 8, 3))
        await client.send(struct.pack("<BI", Command.STMT_CLOSE, closed))
        await client.execute(kept, [b"4"])
        assert not errno_of(await leader.die(client, execution(kept, [b"5"], types=False)))
        await run(client, "COMMIT")
        assert content(proxy)[0] == (1, "a12345")


async def test_bulk_execution_keeps_its_ids(servers: Pair) -> None:
    capabilities = MODERN_CLIENT & ~Capability.MYSQL | Capability.MARIADB_STMT_BULK_OPERATIONS
    async with session(servers, capabilities) as (proxy, client):
        await run(client, "BEGIN")
        statement = await client.prepare("INSERT INTO n (v) VALUES (?)")
        head = struct.pack("<BIHH", Command.STMT_BULK_EXECUTE, statement, 128, ColumnType.VAR_STRING)
        assert told(await client.command(head + b"\0\1x\0\1y"), client)[:2] == (2, 4)
        await fail_over(proxy)
        await run(client, "COMMIT")
        assert content(proxy) == (*FILLED, (4, "x"), (5, "y"))


@pytest.mark.parametrize("cursor", [False, True], ids=["long data", "cursor"])
async def test_long_data_and_cursors_are_not_replayed(servers: Pair, cursor: bool) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", APPEND)
        statement = await client.prepare("SELECT v FROM n WHERE v = ?")
        if not cursor:
            await client.send(struct.pack("<BIH", Command.STMT_SEND_LONG_DATA, statement, 0) + b"x")
        assert not errno_of(await client.execute(statement, [b""], flags=cursor))
        await fail_over(proxy)
        assert errno_of(await client.query("COMMIT")) == 1213


@pytest.mark.parametrize(
    ("statements", "errno"),
    [
        (["BEGIN", "CALL nothing()"], 1213),
        (["BEGIN", "SELECT NEXTVAL(numbers)"], 1213),
        (["BEGIN; DO 1; CALL nothing()"], 1213),
        (["BEGIN; DO 1; SET autocommit = 0"], 1213),
        (["BEGIN", "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", "COMMIT AND CHAIN"], 1213),
        (["DO LAST_INSERT_ID(7)", "BEGIN", "UPDATE n SET v = LAST_INSERT_ID() WHERE id = 2"], 1213),
        (["CALL nothing()", "DO 1; DO 2", "BEGIN", "UPDATE n SET v = LAST_INSERT_ID() WHERE id = 2"], 1213),
        (["DO NEXTVAL(numbers)", "BEGIN", "UPDATE n SET v = LASTVAL(numbers) WHERE id = 2"], 1213),
        (["XA START 'x'"], 1213),
        (["BEGIN", *[f"DO '{'x' * 400_000}'"] * 3], 1213),
        (["BEGIN", "DO GET_LOCK('l', 0)"], 1927),
        (["CREATE TEMPORARY TABLE tmp (v INT)", "BEGIN"], 1927),
    ],
)
async def test_unsafe_transaction_is_not_replayed(servers: Pair, statements: list[str], errno: int) -> None:
    servers.change(
        "CREATE OR REPLACE PROCEDURE demo.nothing() DO 1", "CREATE OR REPLACE SEQUENCE demo.numbers"
    )
    async with session(servers) as (proxy, client):
        await run(client, *statements, APPEND)
        await fail_over(proxy)
        assert errno_of(await client.query("COMMIT")) == errno
        assert content(proxy) == FILLED


@pytest.mark.parametrize("engine", ["MyISAM", "Aria", "MEMORY"])
@pytest.mark.parametrize("rest", ["(9, 'x')", "(9, 'x') RETURNING v", "(1, 'fails')", "(9, 'in flight')"])
async def test_non_transactional_table_is_not_changed_twice(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, engine: str, rest: str
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy, OLD_CLIENT) as client:
        await fill(proxy)
        await run(
            client,
            f"CREATE OR REPLACE TABLE audit (n INT) ENGINE = {engine}",
            "CREATE TRIGGER b BEFORE INSERT ON n FOR EACH ROW INSERT INTO audit SET n = 1",
            "BEGIN",
        )
        if "in flight" in rest:
            response = await leader.die(client, f"\x03INSERT INTO n VALUES {rest}".encode())
        else:
            await client.query(f"INSERT INTO n VALUES {rest}")
            await fail_over(proxy)
            response = await client.query("COMMIT")
        assert errno_of(response) == 1213
        assert servers.primary.execute("SELECT * FROM demo.audit") == ((1,),)


async def test_commit_of_reads_succeeds_though_their_rows_have_changed(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", "SELECT * FROM n")
        await fail_over(proxy, APPEND)
        await run(client, "COMMIT")


@pytest.mark.parametrize(("table", "errno"), [("n", 0), ("appending", 1180)])
async def test_unknown_commit_succeeds_only_after_true_reads(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, table: str, errno: int
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        proxy.log_tells = False
        await run(
            client,
            f"CREATE OR REPLACE FUNCTION appends() RETURNS INT BEGIN {APPEND}; RETURN 1; END",
            "CREATE OR REPLACE VIEW appending AS SELECT appends()",
            "BEGIN",
            f"SELECT * FROM {table}",
        )
        assert errno_of(await leader.die(client, b"\x03COMMIT")) == errno
        assert content(proxy) == (APPENDED if errno else FILLED)


@pytest.mark.parametrize("fault", ["failover", "KILL QUERY", "KILL"])
async def test_replay_that_waits_for_a_lock_meets_a_fault(servers: Pair, fault: str) -> None:
    running = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {AS_SENT} LIKE 'UPDATE n%'"
    async with session(servers) as (proxy, client), await servers.primary.connect() as holder:
        await run(client, "BEGIN", APPEND)
        [victim] = proxy.listener._all_sessions()
        await lose_leader(proxy)
        await holder.query("BEGIN")
        await holder.query("SELECT * FROM demo.n FOR UPDATE")
        await client.send(b"\x03COMMIT")
        proxy.change(writable=True)
        await until(lambda: servers.primary.execute(running))
        if fault == "failover":
            await fail_over(proxy)
        else:
            async with raw_client(proxy) as killer:
                await run(killer, f"{fault} {victim.id}")
        await holder.query("ROLLBACK")
        if fault == "KILL":
            await until(victim.interruption.ended.is_set)
        else:
            assert errno_of(await client.read_response(Command.QUERY)) == 1213
        assert content(proxy) == FILLED


async def test_connection_that_mariadb_has_ended_is_not_replayed(servers: Pair) -> None:
    async with session(servers) as (proxy, client):
        await run(client, "BEGIN", APPEND)
        servers.primary.execute(f"KILL {(await proxy.sessions())[0]['Leader_id']}")
        assert errno_of(await client.query(APPEND)) in (1213, 1927)
        assert not proxy.listener.statistics.transactions_replayed


@pytest.mark.parametrize("enabled", [False, True], ids=["switched off", "no leader"])
async def test_transaction_is_lost_without_the_key_or_a_leader(servers: Pair, enabled: bool) -> None:
    limits = LIMITS if enabled else NO_REPLAY
    async with cluster(servers, limits=limits) as proxy, raw_client(proxy) as client:
        await fill(proxy)
        await run(client, "BEGIN", APPEND)
        proxy.change(term=2, writable=not enabled, cut_off=enabled)
        assert errno_of(await client.query("COMMIT")) == 1213
