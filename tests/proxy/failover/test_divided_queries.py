"""A transaction with multi-statement queries is replayed like one whose statements were sent alone."""

import pytest

from tests.support.differential.client import Client
from tests.support.proxy.dying_leader import content, dying, fill
from tests.support.proxy.pair import LIMITS, NO_REPLAY, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, raw_client
from tests.support.proxy.replays import errno_of, fail_over, run
from tests.support.waiting import until
from wolfscale.mysql.constants import Capability, Command

pytestmark = pytest.mark.mariadb

CLIENT = OLD_CLIENT | Capability.MULTI_STATEMENTS
FILLED = ((1, "a"), (2, "b"), (3, "c"))
APPEND = "UPDATE n SET v = CONCAT(v, '+') WHERE id = 1"
APPENDED = ((1, "a+"), *FILLED[1:])
INSERTS = "INSERT INTO n (v) VALUES ('x;'); INSERT INTO n (v) VALUES (LAST_INSERT_ID()), ('y') RETURNING id"


@pytest.mark.parametrize("capabilities", [MODERN_CLIENT, CLIENT], ids=["modern", "old"])
@pytest.mark.parametrize(
    "queries",
    [
        [f"BEGIN; {INSERTS}; {APPEND};"],
        [f"SET autocommit = 0; {INSERTS}; SELECT seq FROM seq_1_to_12000; -- the end"],
        ["SET autocommit = 0", INSERTS, f"{APPEND}; SELECT ROW_COUNT()"],
        ["BEGIN", f"{INSERTS}; INSERT INTO n VALUES (2, 'fails'); {APPEND}"],
        ["BEGIN", f"{APPEND}; COMMIT AND CHAIN; {INSERTS}; SAVEPOINT s; DELETE FROM n; ROLLBACK TO s"],
        [f"{APPEND}; START TRANSACTION; SET @a = 7; UPDATE n SET v = @a WHERE id = 2"],
        ["BEGIN", "; ".join(["INSERT INTO n (v) VALUES (NULL)"] * 150)],
    ],
    ids=["begins", "autocommit", "within", "fails", "chains", "after a commit", "long"],
)
async def test_transaction_ends_as_without_a_failover(
    servers: Pair, capabilities: int, queries: list[str]
) -> None:
    outcomes = []
    async with cluster(servers) as proxy:
        proxy.let_log_tell()
        # The second time the relay knows the queries.
        for fails_over in (False, True):
            await fill(proxy)
            async with raw_client(proxy, capabilities) as raw:
                client = Client(raw.connection)
                responses = [await client.run(sql) for sql in ("DELETE FROM n WHERE 0", *queries, "COM_PING")]
                if fails_over:
                    await fail_over(proxy)
                responses.append(await client.run(f"{APPEND}; SELECT * FROM n ORDER BY id; COMMIT"))
            outcomes.append((responses, content(proxy)))
        assert outcomes[1] == outcomes[0]
        assert proxy.listener.statistics.transactions_replayed == 1


@pytest.mark.parametrize("arrived", [False, True])
@pytest.mark.parametrize("at", ["BEGIN", "DELETE", "UPDATE", "SELECT *", "COMMIT", "SELECT v"])
async def test_query_in_flight_gets_the_packets_of_a_whole_one(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, at: str, arrived: bool
) -> None:
    # DO ends the batch. An INSERT in it would use up an id on this server, which leads the next term too.
    query = f"\x03BEGIN; DELETE FROM n WHERE id = 2; DELETE FROM n WHERE id = 9; DO 1; {INSERTS}; {APPEND}; "
    query += "SELECT * FROM n; COMMIT; SELECT v FROM n"
    async with cluster(servers, limits=NO_REPLAY) as proxy, raw_client(proxy, CLIENT) as client:
        await fill(proxy)
        expected = await client.command(query.encode()), content(proxy)
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy, CLIENT) as client:
        await fill(proxy)
        response = await leader.die(client, query.encode(), committed=arrived, at=at.encode())
        assert (response, content(proxy)) == expected


async def test_query_that_a_demoted_leader_refuses_midway_ends_on_the_next(servers: Pair) -> None:
    servers.create_account("plain")
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        proxy.let_log_tell()
        await fill(proxy)
        await run(client, f"BEGIN; {APPEND}")
        proxy.change(writable=False)
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            await client.send(f"\x03SELECT * FROM n; {APPEND}; COMMIT".encode())
            await until(lambda: proxy.listener._all_sessions()[0].awaits_replay)
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        proxy.change(term=2, writable=True)
        assert not errno_of(await client.read_response(Command.QUERY))
        assert content(proxy)[0] == (1, "a++")


@pytest.mark.parametrize(
    ("beginning", "errno", "rows"),
    [
        (f"BEGIN; {APPEND}; SELECT UUID()", 1213, FILLED),
        (f"BEGIN; {APPEND}; COMMIT; BEGIN; {APPEND}; SELECT UUID()", 1317, APPENDED),
        (f"{APPEND}; BEGIN; {APPEND}; SELECT UUID()", 1317, APPENDED),
    ],
)
async def test_failed_replay_asks_for_a_retry_only_if_nothing_is_committed(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, beginning: str, errno: int, rows: tuple
) -> None:
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        query = f"\x03{beginning}; DELETE FROM n; COMMIT".encode()
        assert errno_of(await leader.die(client, query, at=b"DELETE")) == errno
        await run(client, "COMMIT")
        assert content(proxy) == rows


async def test_non_transactional_table_in_a_query_is_not_changed_twice(servers: Pair) -> None:
    servers.change("CREATE OR REPLACE TABLE demo.audit (n INT) ENGINE = Aria")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        proxy.let_log_tell()
        await fill(proxy)
        await run(client, f"BEGIN; INSERT INTO audit VALUES (1); {APPEND}")
        await fail_over(proxy)
        assert errno_of(await client.query("DO 1; COMMIT")) == 1213
        assert (content(proxy), servers.primary.execute("SELECT * FROM demo.audit")) == (FILLED, ((1,),))


@pytest.mark.parametrize(
    ("sql", "replays", "commands"),
    [
        ("BEGIN; COMMIT; SELECT 1", True, 3),
        ("BEGIN; COMMIT; SELECT 1", False, 1),
        ("SELECT 'begin'; DO 1", True, 1),
        ("BEGIN; SET insert_id = 5; DO 1", True, 1),
        pytest.param("BEGIN" + "; DO 1" * 4100, True, 1, id="too long"),
    ],
)
async def test_query_stays_whole_unless_a_replay_may_follow(
    servers: Pair, sql: str, replays: bool, commands: int
) -> None:
    async with (
        cluster(servers, limits=LIMITS if replays else NO_REPLAY) as proxy,
        raw_client(proxy) as client,
    ):
        await run(client, sql)
        assert proxy.listener.statistics.leader_statements == commands


async def test_killed_query_runs_no_further_statement(servers: Pair) -> None:
    running = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'"
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await fill(proxy)
        await client.send(f"\x03BEGIN; DO SLEEP(60); {APPEND}; COMMIT".encode())
        await until(lambda: servers.primary.execute(running))
        [victim] = proxy.listener._all_sessions()
        async with raw_client(proxy) as killer:
            await run(killer, f"KILL QUERY {victim.id}")
        assert errno_of(await client.read_response(Command.QUERY)) == 1317
        assert content(proxy) == FILLED


@pytest.mark.parametrize("direct", [True, False], ids=["mariadb", "proxy"])
async def test_query_ends_though_its_client_reads_no_result(servers: Pair, direct: bool) -> None:
    async with cluster(servers) as proxy:
        await fill(proxy)
        if direct:
            proxy.address = ("127.0.0.1", servers.primary.port)
        async with raw_client(proxy) as client:
            await run(client, "BEGIN")
            await client.send(f"\x03{'DO 1; SELECT 1; ' * 100}{APPEND}; COMMIT".encode())
            await client.connection.aclose_forcefully()
        await until(lambda: content(proxy) == APPENDED)
