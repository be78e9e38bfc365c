"""DML that is pipelined, or in one query, crosses the network once and gets a plain MariaDB's responses."""

import functools
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.distant_leader import distant
from tests.support.proxy.dying_leader import by_the_node, content, fill, has_unread_bytes
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT, RawClient, execution, raw_client
from tests.support.proxy.replays import errno_of, fail_over, run
from tests.support.waiting import TIMEOUT, until
from wolfscale.mysql.constants import Capability, ColumnType
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import parse_ok
from wolfscale.proxy import audit_trail

pytestmark = pytest.mark.mariadb

CLIENT = OLD_CLIENT | Capability.MULTI_STATEMENTS
OPENINGS = ("BEGIN", "SET autocommit = 0")
FORMS = ("query", "pipelined", "prepared")
INSERT, APPEND = "INSERT INTO n (v) VALUES (?)", "UPDATE n SET v = CONCAT(v, '+') WHERE id = ?"
KEYED, DELETE = "INSERT INTO n (id) VALUES (?)", "DELETE FROM n WHERE id = ?"
CHANGES = (
    APPEND,
    APPEND,
    KEYED,
    DELETE,
    "REPLACE INTO n (id) VALUES (?)",
    "UPDATE IGNORE n SET v = 'same' WHERE id > ?",
)
FAILURES = ("UPDATE missing SET v = ?", "UPDATE n SET v = ? WHERE WHERE")
OTHERS = (
    *("SELECT * FROM n ORDER BY id", "SELECT ROW_COUNT()", "SHOW WARNINGS", "SET @a = 1", "SAVEPOINT s"),
    *(
        "ROLLBACK TO s",
        "COMMIT AND CHAIN",
        "DELETE FROM n WHERE id = 4 RETURNING v",
        "EXPLAIN DELETE FROM n WHERE 0",
    ),
)
ENDINGS = ("COMMIT", "ROLLBACK", "BEGIN", "SET autocommit = 1", "ALTER TABLE n COMMENT 'x'")
Statements = Sequence[tuple[str, object]]


@asynccontextmanager
async def plain_client(proxy: Cluster) -> AsyncIterator[RawClient]:
    address, proxy.address = proxy.address, ("127.0.0.1", proxy.pair.primary.port)
    async with raw_client(proxy, CLIENT) as client:
        proxy.address = address
        yield client


async def commands_of(client: RawClient, form: str, statements: Statements) -> list[bytes]:
    """Return the commands for statements, each with the value of its parameter."""
    texts = [sql.replace("?", str(value)) for sql, value in statements]
    if form == "query":
        return [b"\x03" + "; ".join(texts).encode()]
    commands, ids = [], {}
    for (sql, value), text in zip(statements, texts, strict=True):
        if form == "pipelined" or "?" not in sql or sql in FAILURES:
            commands.append(b"\x03" + text.encode())
        else:
            is_new = sql not in ids
            ids[sql] = ids.get(sql) or await client.prepare(sql)
            commands.append(execution(ids[sql], [str(value).encode()], types=is_new))
    return commands


async def send(client: RawClient, commands: Sequence[bytes]) -> None:
    await client.packets.send_raw(b"".join(packet(command, 0) for command in commands))


async def responses(client: RawClient, commands: Sequence[bytes]) -> list[list[bytes]]:
    with trio.fail_after(TIMEOUT):
        return [await client.read_response(command[0]) for command in commands]


async def exchange(client: RawClient, commands: Sequence[bytes]) -> list[list[bytes]]:
    await send(client, commands)
    return await responses(client, commands)


async def begin(client: RawClient, opening: str, *known: str) -> None:
    """Begin a transaction, once the proxy has seen some statements and so has their digests."""
    await run(client, "BEGIN")
    for sql in known:
        await client.query(sql.replace("?", "0"))
    await run(client, "ROLLBACK", "DELETE FROM n WHERE 0", opening)


def generated(chance: random.Random, others: Sequence[str]) -> Statements:
    """Draw mostly runs of DML, whose duplicate keys fail too."""
    statements = []
    for _ in range(chance.randint(2, 25)):
        sql = chance.choice(chance.choices((CHANGES, others, FAILURES), (30, 6, 1))[0])
        statements.append((sql, chance.randint(1, 6) + chance.randrange(40) * (sql is KEYED)))
    return statements


@pytest.mark.parametrize("dies", [False, True], ids=["leader stays", "leader dies"])
@pytest.mark.parametrize("form", FORMS)
async def test_generated_batches_get_the_packets_and_rows_of_a_plain_mariadb(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, form: str, dies: bool
) -> None:
    # The lost statements have run on the same server, and have used up ids there.
    others = ("DO 1", "SAVEPOINT s") if dies else (*OTHERS, *ENDINGS, *[INSERT] * 9)
    deaths = 0
    async with distant(servers, monkeypatch) as (proxy, leader):
        for seed in range(15):
            chance, outcomes = random.Random(f"{form} {seed}"), []
            opening, statements = chance.choice(OPENINGS), generated(chance, others)
            for is_plain in (True, False):
                await fill(proxy)
                async with plain_client(proxy) if is_plain else raw_client(proxy, CLIENT) as client:
                    await begin(client, opening, *CHANGES, *FAILURES)
                    commands = await commands_of(client, form, statements)
                    if dies and not is_plain:
                        leader.die_after(chance.randrange(20 * len(statements)))
                    got = await exchange(client, commands)
                    if dies and not is_plain:
                        deaths += leader.has_died.is_set()
                        leader.die_after(1 << 60)
                        await fail_over(proxy)
                    last = b"\x03SELECT * FROM n ORDER BY id" if dies else b"\x03SELECT LAST_INSERT_ID()"
                    got += await exchange(client, [last, b"\x03COMMIT"])
                if form == "query" and errno_of(got[0]) == 1064:
                    got[0][-1] = got[0][-1][:9]  # It quotes only as much as was sent with its statement.
                outcomes.append((got, content(proxy)))
            assert outcomes[1] == outcomes[0], (seed, opening, statements)
    assert deaths > 7 or not dies


@pytest.mark.parametrize("opening", OPENINGS)
@pytest.mark.parametrize("form", FORMS)
async def test_batch_takes_one_round_trip_and_is_replayed_with_its_ids(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, form: str, opening: str
) -> None:
    async with distant(servers, monkeypatch) as (proxy, leader), raw_client(proxy, MODERN_CLIENT) as client:
        await fill(proxy)
        await begin(client, opening, INSERT)
        commands = await commands_of(client, form, [(INSERT, number) for number in range(500)])
        leader.seconds, leader.round_trips = 0.02, 0
        packets = [each for response in await exchange(client, commands) for each in response]
        assert leader.round_trips == 1
        leader.seconds = 0
        await fail_over(proxy)
        await run(client, "COMMIT")
        ids = [parse_ok(each, client.connection.capabilities).last_insert_id for each in packets]
        assert content(proxy)[3:] == tuple(zip(ids, map(str, range(500)), strict=True))
        rows = (await proxy.statements(None, 0, None)).statements
        # `begin` has run the statement once.
        assert sum(row.calls for row in rows if row.text.upper().startswith("INSERT")) == 1 + len(commands)
        assert proxy.listener.statistics.transactions_replayed == 1


@asynccontextmanager
async def deadlock_at_row_2(proxy: Cluster) -> AsyncIterator[None]:
    """Have a heavier transaction lock row 2, and then ask for row 1 once the enclosed one waits."""
    async with plain_client(proxy) as other:
        await run(
            other, "BEGIN", "INSERT INTO t (v) SELECT seq FROM seq_1_to_50", "DELETE FROM n WHERE id = 2"
        )
        yield
        await until_blocked(proxy)
        await run(other, "DELETE FROM n WHERE id = 1", "ROLLBACK")


async def until_blocked(proxy: Cluster) -> None:
    waits = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"
    await until(lambda: proxy.pair.primary.execute(waits)[0][1] != "0")


AROUND_ROW_2 = [(APPEND, 1), (APPEND, 2), (APPEND, 3), (KEYED, 3), (KEYED, 9)]


@pytest.mark.parametrize("opening", OPENINGS)
@pytest.mark.parametrize("form", FORMS)
async def test_batch_goes_on_after_a_deadlock_as_on_a_plain_mariadb(
    servers: Pair, form: str, opening: str
) -> None:
    outcomes = []
    async with cluster(servers) as proxy:
        for is_plain in (True, False):
            await fill(proxy)
            async with plain_client(proxy) if is_plain else raw_client(proxy, CLIENT) as client:
                await begin(client, opening, APPEND, KEYED)
                commands = await commands_of(client, form, AROUND_ROW_2)
                async with deadlock_at_row_2(proxy):
                    await send(client, commands)
                got = await responses(client, commands)
                got += await exchange(client, [b"\x03SELECT ROW_COUNT()", b"\x03ROLLBACK"])
            outcomes.append((got, content(proxy)))
    assert 1213 in map(errno_of, outcomes[0][0])
    assert outcomes[1] == outcomes[0]


async def test_commit_after_a_deadlock_is_acknowledged_only_with_a_majority(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy, CLIENT) as client:
        await fill(proxy)
        await begin(client, "BEGIN", APPEND, KEYED)
        proxy.hold_commits = True
        commands = await commands_of(client, "pipelined", AROUND_ROW_2)
        async with deadlock_at_row_2(proxy):
            await send(client, commands)
        assert list(map(errno_of, await responses(client, commands[:2]))) == [0, 1213]
        await proxy.until_sessions(lambda rows: "majority" in rows[0]["State"] and "= 3" in rows[0]["Info"])
        assert not client.packets.buffered_bytes
        assert not has_unread_bytes(client.packets.stream.socket)
        proxy.hold_commits = False
        assert list(map(errno_of, await responses(client, commands[2:]))) == [0, 1062, 0]


@pytest.mark.parametrize("form", FORMS[1:])
async def test_commits_after_an_unseen_deadlock_never_run_twice(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, form: str
) -> None:
    async with distant(servers, monkeypatch) as (proxy, leader), raw_client(proxy, CLIENT) as client:
        monkeypatch.setattr(proxy, "groups_written", functools.partial(by_the_node, proxy))
        await fill(proxy)
        await begin(client, "BEGIN", APPEND, KEYED)
        commands = await commands_of(client, form, AROUND_ROW_2)
        async with deadlock_at_row_2(proxy):
            await send(client, commands)
            assert not errno_of(await client.read_response(commands[0][0]))
            leader.die_after(0)
        assert list(map(errno_of, await responses(client, commands[1:]))) == [1180] * 4
        await run(client, "COMMIT")
        assert content(proxy) == ((1, "a"), (2, "b"), (3, "c+"), (9, None))


@pytest.mark.parametrize("form", FORMS[1:])
async def test_commit_of_another_session_does_not_keep_a_batch_from_its_replay(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, form: str
) -> None:
    async with distant(servers, monkeypatch) as (proxy, leader), raw_client(proxy, CLIENT) as client:
        monkeypatch.setattr(proxy, "groups_written", functools.partial(by_the_node, proxy))
        await fill(proxy)
        await begin(client, "BEGIN", APPEND)
        commands = await commands_of(client, form, [(APPEND, 1)] * 3)
        proxy.hold_commits = True
        async with raw_client(proxy) as other:
            await other.send(b"\x03DELETE FROM n WHERE id = 3")
            await until(lambda: len(content(proxy)) == 2)
            leader.die_after(70)
            assert not any(map(errno_of, await exchange(client, commands)))
        proxy.hold_commits = False
        await run(client, "COMMIT")
        assert content(proxy) == ((1, "a+++"), (2, "b"))


async def test_non_transactional_table_in_a_lost_batch_is_not_changed_twice(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    servers.change("CREATE OR REPLACE TABLE demo.audit (n INT) ENGINE = Aria")
    async with distant(servers, monkeypatch) as (proxy, leader), raw_client(proxy, CLIENT) as client:
        await fill(proxy)
        await begin(client, "SET autocommit = 0", APPEND)
        await run(client, "INSERT INTO n (id) VALUES (7)")
        commands = await commands_of(
            client, "prepared", [(APPEND, 1), *[("INSERT INTO audit VALUES (?)", 1)] * 2]
        )
        recorded = []
        monkeypatch.setattr(audit_trail, "command_failed", lambda *facts, **_: recorded.append(facts[2]))
        leader.die_after(0)
        assert list(map(errno_of, await exchange(client, commands))) == [1213] * 3 == recorded
        await run(client, "COMMIT")
        assert (len(content(proxy)), servers.primary.execute("SELECT * FROM demo.audit")) == (3, ((1,), (1,)))


@pytest.mark.parametrize("form", FORMS)
async def test_kill_query_interrupts_the_running_statement_of_a_batch(servers: Pair, form: str) -> None:
    async with cluster(servers) as proxy, raw_client(proxy, CLIENT) as client, plain_client(proxy) as other:
        await fill(proxy)
        await begin(client, "BEGIN", APPEND)
        [victim] = proxy.listener._all_sessions()
        await run(other, "BEGIN", "DELETE FROM n WHERE id = 2")
        commands = await commands_of(client, form, AROUND_ROW_2[:3])
        await send(client, commands)
        assert (await client.packets.read())[0] == 0
        await until_blocked(proxy)
        async with raw_client(proxy) as killer:
            await run(killer, f"KILL QUERY {victim.id}")
        errors = list(map(errno_of, await responses(client, commands[1:] or commands)))
        await run(client, "COMMIT")
        last, expected = ("c", [1317]) if form == "query" else ("c+", [1317, 0])
        assert (errors, content(proxy)) == (expected, ((1, "a+"), (2, "b"), (3, last)))


@pytest.mark.parametrize("form", FORMS)
async def test_batch_that_a_demoted_leader_refuses_ends_on_the_next(servers: Pair, form: str) -> None:
    servers.create_account("plain")
    async with cluster(servers) as proxy, raw_client(proxy, user="plain") as client:
        proxy.let_log_tell()
        await fill(proxy)
        await begin(client, "BEGIN", APPEND)
        await run(client, APPEND.replace("?", "1"))
        commands = await commands_of(client, form, [(APPEND, 1)] * 3)
        proxy.change(writable=False)
        servers.primary.execute("SET GLOBAL read_only = 1")
        try:
            await send(client, commands)
            await proxy.until_sessions(lambda rows: rows[0]["State"] == "Waiting for a leader")
        finally:
            servers.primary.execute("SET GLOBAL read_only = 0")
        proxy.change(term=2, writable=True)
        assert not any(map(errno_of, await responses(client, commands)))
        await run(client, "COMMIT")
        assert content(proxy)[0] == (1, "a++++")


async def test_pipeline_larger_than_all_buffers_ends(servers: Pair) -> None:
    async with cluster(servers) as proxy, raw_client(proxy, CLIENT) as client, trio.open_nursery() as nursery:
        await fill(proxy)
        await begin(client, "BEGIN", KEYED)
        commands = [b"\x03INSERT INTO n (id) VALUES (%d)%b" % (4 + n, b" " * 500) for n in range(4000)]
        nursery.start_soon(send, client, commands)
        assert not any(map(errno_of, await responses(client, commands)))
        await run(client, "COMMIT")
        assert len(content(proxy)) == 4003


@pytest.mark.parametrize("size", [0, 30, 1 << 60], ids=["dies at once", "dies midway", "dies afterwards"])
async def test_executions_keep_their_parameter_types_over_a_failover(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    async with distant(servers, monkeypatch) as (proxy, leader), raw_client(proxy, CLIENT) as client:
        await fill(proxy)
        await begin(client, "SET autocommit = 0")
        statement = await client.prepare(KEYED)
        await client.execute(statement, [b"10"])
        as_number = execution(statement, [])  # A bitmap, the flag for types, the type and the value follow.
        commands = [
            *(execution(statement, [value], types=False) for value in (b"11", b"12", b"13")),
            as_number + bytes((0, 1, ColumnType.TINY, 0, 14)),
            as_number + bytes((0, 0, 15)),
        ]
        leader.die_after(size)
        assert not any(map(errno_of, await exchange(client, commands)))
        leader.die_after(1 << 60)
        await fail_over(proxy)
        await run(client, "COMMIT")
        assert [key for key, _ in content(proxy)[3:]] == [10, 11, 12, 13, 14, 15]
