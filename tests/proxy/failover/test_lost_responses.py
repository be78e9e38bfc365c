"""A leader that dies between its commit and its response: the client is told what the log says."""

import pytest

from tests.support.proxy.dying_leader import content, dying, fill, told
from tests.support.proxy.pair import NO_REPLAY, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, execution, raw_client
from tests.support.waiting import until
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.mariadb

FOUND_ROWS = Capability.FOUND_ROWS


TOLD = [
    "INSERT INTO n (v) VALUES ('x')",
    "INSERT INTO n (v) VALUES ('x'), ('y')",
    "INSERT IGNORE INTO demo.n (v) VALUES ('a'), ('x'), ('y')",
    "INSERT INTO n (v) SELECT 'x' UNION SELECT 'y'",
    "INSERT INTO n SET v = 'x'",
    "INSERT INTO n VALUES (40, 'x')",
    "INSERT INTO n VALUES (NULL, 'x')",
    "UPDATE n SET v = CONCAT(v, '2')",
    "UPDATE n SET v = 'x' WHERE id = 2",
    "DELETE FROM n WHERE id > 1",
]
ONLY_FOUND = [
    "INSERT INTO n VALUES (NULL, 'x'), (41, 'y')",
    "INSERT INTO n (v) VALUES ('a') ON DUPLICATE KEY UPDATE v = 'x'",
    "INSERT INTO n (v) VALUES ('x') RETURNING id",
    "REPLACE INTO n (v) VALUES ('a')",
]


@pytest.mark.parametrize("relayed", [False, True], ids=["task", "engine"])
@pytest.mark.parametrize("sql", TOLD)
async def test_response_is_that_of_a_leader_which_lives(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, relayed: bool
) -> None:
    """The relay engine carries statements whose kind the proxy has seen before."""
    query = bytes((Command.QUERY,)) + sql.encode()
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await fill(proxy)
        right = told(await client.command(query), client)
        after = content(proxy)
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.command(query if relayed else b"\x03DELETE FROM n")
        await fill(proxy)
        assert told(await leader.die(client, query), client) == right
        assert content(proxy) == after
        assert proxy.listener.statistics.outcomes_found == 1
        # The session goes on.
        assert told(await client.query("DELETE FROM n"), client)[0] == len(after)


@pytest.mark.parametrize("sql", ONLY_FOUND)
async def test_response_that_nobody_knows_is_not_made_up(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("DELETE FROM n WHERE id = 0")
        error = parse_error((await leader.die(client, bytes((Command.QUERY,)) + sql.encode()))[0])
        assert (error.errno, error.sqlstate) == (1180, "HY000")
        assert "executed and committed" in error.message


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT LAST_INSERT_ID(), adds()",
        "SELECT SQL_CALC_FOUND_ROWS adds() FROM t LIMIT 1",
        "SELECT @x, (SELECT adds())",
        "SELECT @@hostname, adds() FOR UPDATE",
        "SELECT * FROM adding",
        "SELECT adding.*, @x FROM adding",
        "/* wolfscale_consistency = leader */ SELECT * FROM adding",
    ],
)
@pytest.mark.parametrize("known", [False, True], ids=["task", "engine"])
async def test_query_that_writes_does_not_run_twice(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, known: bool
) -> None:
    servers.primary.execute(
        "USE demo",
        "CREATE OR REPLACE FUNCTION adds() RETURNS INT BEGIN INSERT INTO n (v) VALUES (NULL); RETURN 1; END",
        "CREATE OR REPLACE VIEW adding AS SELECT adds()",
    )
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query(sql if known else "UPDATE n SET v = 'd' WHERE id = 3")
        await fill(proxy)
        error = parse_error((await leader.die(client, bytes((Command.QUERY,)) + sql.encode()))[0])
        assert error.errno == 1180
        assert len(content(proxy)) == 4
        assert told(await client.query("DELETE FROM n"), client)[0] == 4


@pytest.mark.parametrize("known", [False, True], ids=["task", "engine"])
@pytest.mark.parametrize("more", ["", " FOR UPDATE", " LOCK IN SHARE MODE"])
async def test_query_that_only_reads_runs_again(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, more: str, known: bool
) -> None:
    query = f"/* wolfscale_consistency = leader */ SELECT v FROM n WHERE id = 2{more}".encode()
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query(
            "SELECT v FROM n WHERE id = 2 FOR UPDATE" if known else "DELETE FROM n WHERE id = 0"
        )
        assert b"\x01b" in await leader.die(client, bytes((Command.QUERY,)) + query)
        assert told(await client.query("DELETE FROM n"), client)[0] == 3


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        ("UPDATE n SET v = 'x' WHERE id = 2", 1),
        ("UPDATE n SET id = id + 9 WHERE demo.n.v = 'b' AND id < 50 ORDER BY id LIMIT 5", 1),
        ("UPDATE n SET v = 'x' WHERE v LIKE 'b%'", None),
        ("UPDATE n SET v = 'x' WHERE id = 2 OR id = 90", None),
        ("UPDATE n SET v = NULL WHERE v = 0 AND id = 1 + 1", None),
    ],
)
async def test_found_rows_are_told_where_there_can_be_one_only(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, rows: int | None
) -> None:
    """Rows that were found and not changed are not logged."""
    capabilities = MODERN_CLIENT | Capability.FOUND_ROWS
    async with (
        dying(servers, monkeypatch) as (proxy, leader),
        raw_client(proxy, capabilities) as client,
    ):
        await fill(proxy)
        await client.query("SET sql_mode = ''")
        await client.query("DELETE FROM n WHERE id = 0")
        (response,) = await leader.die(client, bytes((Command.QUERY,)) + sql.encode())
        if rows is None:
            assert "executed and committed" in parse_error(response).message
        else:
            assert told([response], client) == (rows, 0, 2)


async def test_prepared_statement_gets_a_response_too(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        statement = await client.prepare("INSERT INTO n (v) VALUES (?)")
        assert told(await client.execute(statement, [b"x"]), client) == (1, 4, 2)
        assert told(await leader.die(client, execution(statement, [b"y"])), client) == (1, 5, 2)
        assert told(await client.execute(statement, [b"z"]), client) == (1, 6, 2)


@pytest.mark.parametrize("known", [False, True], ids=["task", "engine"])
async def test_statement_that_did_not_arrive_runs_on_the_next_leader(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, known: bool
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("INSERT INTO n (v) VALUES ('x')" if known else "DELETE FROM n WHERE id = 0")
        response = await leader.die(client, b"\x03INSERT INTO n (v) VALUES ('y')", committed=False)
        assert told(response, client) == (1, 5 if known else 4, 2)
        assert proxy.pair.primary.execute("SELECT COUNT(*) FROM demo.n WHERE v = 'y'") == ((1,),)
        assert proxy.listener.statistics.outcomes_unknown == 0


@pytest.mark.parametrize("committed", [True, False])
async def test_commit_gets_its_response_from_what_the_log_has(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, committed: bool
) -> None:
    async with dying(servers, monkeypatch, NO_REPLAY) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("BEGIN")
        await client.query("INSERT INTO n (v) VALUES ('x')")
        response = await leader.die(client, b"\x03COMMIT", committed=committed)
        if committed:
            assert told(response, client) == (0, 0, 2)
        else:
            assert parse_error(response[0]).errno == 1213
        assert len(content(proxy)) == (4 if committed else 3)
        assert told(await client.query("DELETE FROM n"), client)[0] == (4 if committed else 3)


@pytest.mark.parametrize("setting", ["pseudo_thread_id = 3", "completion_type = CHAIN"])
async def test_commit_that_is_no_plain_one_is_not_looked_up(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    """The log has another name for its connection, or it would have begun a transaction as well."""
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        for sql in (f"SET {setting}", "BEGIN", "INSERT INTO n (v) VALUES ('x')"):
            await client.query(sql)
        response = await leader.die(client, b"\x03COMMIT")
        assert "is unknown" in parse_error(response[0]).message


async def test_last_insert_id_outlives_the_leader(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        await client.query("DELETE FROM n WHERE id = 0")
        await leader.die(client, b"\x03INSERT INTO n (v) VALUES ('x'), ('y')")
        assert (await client.query("SELECT LAST_INSERT_ID()"))[-2] == b"\x014"


@pytest.mark.parametrize("kept", [True, False])
async def test_ok_of_a_leader_that_is_replaced_is_checked_in_the_log(servers: Pair, kept: bool) -> None:
    """The second lock: MariaDB has said OK, and no majority is known to hold it."""
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await fill(proxy)
        await client.query("DELETE FROM n WHERE id = 0")
        proxy.let_log_tell()
        proxy.hold_commits = True
        before = content(proxy)
        await client.send(b"\x03INSERT INTO n (v) VALUES ('x')")
        await until(lambda: content(proxy) != before, every=0.002)
        proxy.forgets = not kept
        proxy.change(term=2)
        response = await client.read_response(Command.QUERY)
        if kept:
            assert told(response, client) == (1, 4, 2)
        else:
            assert parse_error(response[0]).errno == 1213


@pytest.mark.parametrize("relayed", [False, True], ids=["task", "engine"])
@pytest.mark.parametrize(
    ("sql", "errno"),
    [
        ("SELECT v FROM n WHERE id = 1 FOR UPDATE", 1213),
        ("SELECT LAST_INSERT_ID()", 1213),
        ("SELECT GET_LOCK('lost', 0)", 1213),
        ("SAVEPOINT s", 1213),
        ("ROLLBACK TO SAVEPOINT s", 1213),
        ("SELECT NEXTVAL(numbers)", 1213),
        ("SET sql_mode = CONCAT('', '')", 1213),
        ("DO NEXTVAL(numbers)", 1213),
        ("SET sql_mode = ''", 1213),
        ("USE demo", 1213),
        ("COMMIT AND CHAIN", 1180),
        ("START TRANSACTION", 1180),
        ("SET autocommit = 1", 1180),
        ("SET autocommit = (SELECT 1)", 1180),
        ("LOCK TABLES n READ", 1180),
        ("SELECT 1; COMMIT", 1180),
    ],
)
async def test_transaction_is_lost_where_its_statement_cannot_have_committed_it(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, errno: int, relayed: bool
) -> None:
    async with dying(servers, monkeypatch, NO_REPLAY) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        for statement in (
            "CREATE OR REPLACE SEQUENCE numbers",
            "BEGIN",
            "DELETE FROM n",
            "SAVEPOINT s",
            *([sql] if relayed and errno == 1213 else []),
        ):
            await client.query(statement)
        response = await leader.die(client, bytes((Command.QUERY,)) + sql.encode(), committed=False)
        assert parse_error(response[0]).errno == errno, parse_error(response[0])


async def test_variable_that_a_dying_leader_was_to_set_is_set_by_the_next_one(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await client.query("SET @a = 5")
        await leader.die(client, bytes((Command.QUERY,)) + b"SET @a = 6", committed=False)
        assert (await client.query("SELECT @a"))[-2] == b"\x016"


async def test_named_lock_that_a_dying_leader_was_asked_for_is_the_next_ones(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await client.query("SELECT 1 FOR UPDATE")
        lock = bytes((Command.QUERY,)) + b"SELECT GET_LOCK('again', 60)"
        assert b"\x011" in await leader.die(client, lock, committed=False)
        # Those that it has had before are gone.
        proxy.change(term=3)
        (error,) = await client.command(lock)
        assert parse_error(error).errno == 1927
