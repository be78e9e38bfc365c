"""SHOW WOLFSCALE STATEMENTS counts each statement once, whichever way it took through the proxy."""

import contextlib
from functools import partial

import msgspec
import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.proxy.pair import PASSWORD, cluster, rows
from tests.support.proxy.raw_client import raw_client
from tests.support.waiting import until, until_equal
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.cluster.statement_rows import author_of
from wolfscale.proxy.cluster.statement_totals import Entry
from wolfscale.proxy.execution.statement_meter import UNSENT

pytestmark = pytest.mark.mariadb


def listed(client):
    with client.cursor(pymysql.cursors.DictCursor) as cursor:
        cursor.execute("SHOW WOLFSCALE STATEMENTS")
        return {row["Statement"]: row for row in cursor.fetchall()}


def after(proxy, statements, **options):
    with proxy.connect(**options) as client:
        for sql in statements:
            with contextlib.suppress(pymysql.MySQLError):
                rows(client, sql)
        return listed(client)


def counts(row):
    return row["Calls"], row["Rows"], row["Errors"]


@pytest.mark.parametrize("leads", [False, True])
async def test_calls_rows_and_errors_are_exact(servers, leads):
    servers.change("CREATE OR REPLACE TABLE demo.counted (id INT PRIMARY KEY)")
    expected = {
        "INSERT INTO counted VALUES (1), (2)": ("INSERT INTO counted VALUES (...)", (5, 2, 4)),
        "SELECT v FROM t WHERE id = 1": ("SELECT v FROM t WHERE id = ?", (5, 5, 0)),
        "SELECT seq FROM seq_1_to_20000": ("SELECT seq FROM seq_1_to_20000", (5, 100_000, 0)),
        "SELECT * FROM nothing": ("SELECT * FROM nothing", (5, 0, 5)),
        "SET sql_log_bin = 0": ("SET sql_log_bin = ?", (5, 0, 5)),
        "SET @a = 1": ("SET @a = ?", (5, 0, 0)),
        "BEGIN": ("BEGIN", (5, 0, 0)),
        "COMMIT": ("COMMIT", (5, 0, 0)),
    }
    async with cluster(servers, leads=leads) as proxy:
        found = await proxy.run(after, proxy, [*expected] * 5)
        assert proxy.listener.statistics.relayed_statements
    assert {text: counts(found[text]) for text, _ in expected.values()} == dict(expected.values())
    assert found["SET sql_log_bin = ?"]["Ran_on"] == "proxy"


async def test_row_says_how_long_where_and_why(servers):
    read = "SELECT v FROM t"
    statements = [read] * 3 + ["CREATE TEMPORARY TABLE x (a INT)", read, "DO SLEEP(0.05)"]
    async with cluster(servers) as proxy:
        found = await proxy.run(after, proxy, statements)
    assert found[read]["Db"] == "demo"
    assert found[read]["Ran_on"].startswith("n 75%; ")
    assert found[read]["Ran_on"].endswith("(leader) 25%")
    assert found[read]["Because"] == (
        "a replica-safe read outside a transaction 75%; the session has, or may have, a temporary table 25%"
    )
    assert found["DO SLEEP(?)"]["P95_seconds"] == found["DO SLEEP(?)"]["Total_seconds"] >= 0.049


@pytest.mark.parametrize("earlier_calls", [0, 3])
async def test_call_that_still_runs_is_listed_without_values(servers, earlier_calls):
    servers.create_account("ann")
    sql, text = (
        "UPDATE t SET v = 'hidden' WHERE id = 1 AND v = 'x'",
        "UPDATE t SET v = ? WHERE id = ? AND v = ?",
    )
    # The server finds the stray quotes only when the first statement has ended.
    several = f"{sql}; SELECT 'a'hidden(1)'b' FROM"
    found = {}

    async def are_running():
        found.update(await proxy.run(after, proxy, []))
        return sum(row["Running"] for row in found.values()) == 3

    async with cluster(servers) as proxy:
        await proxy.run(after, proxy, [sql] * earlier_calls)
        async with trio.open_nursery() as nursery:
            with servers.primary.pymysql(database="demo", autocommit=False) as holder:
                rows(holder, "SELECT * FROM t FOR UPDATE")
                for waiting in (sql, sql, several):
                    nursery.start_soon(proxy.run, lambda waiting=waiting: send(proxy, waiting))
                await until(are_running)
                assert text not in await proxy.run(lambda: after(proxy, [], user="ann"))
        ended = await proxy.run(after, proxy, [])
    assert "hidden" not in repr(found)
    row = found[text]
    assert (row["Calls"], row["Running"], found[f"{text}; ..."]["Running"]) == (earlier_calls, 2, 1)
    assert row["Max_seconds"] >= row["Running_seconds"] >= 1
    assert (row["P95_seconds"] is None, row["Last_seen"] is None) == (not earlier_calls,) * 2
    assert (ended[text]["Calls"], ended[text]["Running"]) == (earlier_calls + 2, 0)
    assert ended[text]["Max_seconds"] >= row["Running_seconds"]


async def test_call_that_no_server_has_is_shown_only_if_its_digest_has_succeeded(servers):
    known, invalid = "DELETE FROM t WHERE id = 0", "DELETE FROM t WHERE v = 'a' hidden 'b'"

    async def running():
        report = await proxy.statements(None, None, None)
        return {row.text for row in report.statements if row.running}

    async with cluster(servers) as proxy, raw_client(proxy) as first, raw_client(proxy) as second:
        await first.query(known)
        proxy.change(writable=False)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(first.query, known)
            nursery.start_soon(second.query, invalid)
            await until_equal(running, {"DELETE FROM t WHERE id = ?", UNSENT.text})
            nursery.cancel_scope.cancel()


def send(proxy, sql):
    with (
        proxy.connect(client_flag=CLIENT.MULTI_STATEMENTS) as client,
        contextlib.suppress(pymysql.ProgrammingError),
    ):
        rows(client, sql)


async def test_names_are_listed_alike_from_every_character_set(servers):
    servers.change(
        *(f"CREATE OR REPLACE TABLE demo.{name} (größe INT)" for name in ("2fa_codes", "3d_models"))
    )
    statements = ["SELECT größe FROM 2fa_codes", "SELECT größe FROM 3d_models"]
    async with cluster(servers) as proxy:
        for character_set in ("latin1", "cp1250", "utf8mb4"):
            found = await proxy.run(partial(after, proxy, statements * 3, charset=character_set))
        assert proxy.listener.statistics.relayed_statements
    assert [counts(found[sql]) for sql in statements] == [(9, 0, 0)] * 2


async def test_executions_of_a_prepared_statement_count_like_its_text(servers):
    sql = "SELECT v FROM t WHERE id < ?"
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        for _ in range(2):
            statement = await client.prepare(sql)
            for _ in range(3):
                await client.execute(statement, [b"3"])
        found = await proxy.run(after, proxy, [sql.replace("?", "3")])
    assert counts(found[sql]) == (7, 14, 0)


async def test_no_literal_appears_through_rewrites_or_syntax_errors(servers):
    statements = [
        "SELECT CONCAT('hidden', CONNECTION_ID(), wolfscale_id())",
        "SELECT 'a'hidden(1)'b' 'c' FROM",
        "EXECUTE IMMEDIATE 'SELECT ''hidden'''",
        f"UPDATE t SET v = LEFT('{'hidden' * 200_000}', 1) WHERE id = 0",
    ]
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.execute(await client.prepare(statements[0]))
        found = await proxy.run(after, proxy, statements * 2)
    assert "hidden" not in repr(found).lower()
    assert counts(found["SELECT CONCAT(?, CONNECTION_ID(), wolfscale_id())"]) == (3, 3, 0)
    assert counts(found["(statements with a syntax error)"]) == (2, 0, 2)
    assert counts(found["UPDATE t SET v = LEFT( ..."]) == (2, 0, 0)


async def test_statements_of_other_users_need_process(servers):
    for user in ("ann", "bob", "watcher"):
        servers.create_account(user)
    servers.change("GRANT PROCESS ON *.* TO watcher")
    async with cluster(servers) as proxy:
        await proxy.run(lambda: after(proxy, ["SELECT 1 AS anns", "SELECT 1"], user="ann"))
        bobs = await proxy.run(lambda: after(proxy, ["SELECT 1"], user="bob"))
        everybodys = await proxy.run(lambda: after(proxy, [], user="watcher"))
        servers.change("DROP USER ann", f"CREATE USER ''@'%' IDENTIFIED BY '{PASSWORD}'")
        try:
            anonymous = await proxy.run(lambda: after(proxy, [], user="ann", database=None))
        finally:
            servers.change("DROP USER ''@'%'")
    assert (bobs["SELECT ?"]["Calls"], everybodys["SELECT ?"]["Calls"]) == (1, 2)
    assert "SELECT ? AS anns" in everybodys.keys() - bobs.keys()
    assert anonymous == {}


async def test_anonymous_account_does_not_see_the_sessions_of_its_namesake(servers):
    def seen(proxy):
        with proxy.connect(user="ann"):
            servers.change("DROP USER ann", f"CREATE USER ''@'%' IDENTIFIED BY '{PASSWORD}'")
            with proxy.connect(user="ann", database=None) as client:
                return rows(client, "SHOW PROCESSLIST") + rows(client, "SHOW WOLFSCALE SESSIONS")

    servers.create_account("ann")
    try:
        async with cluster(servers) as proxy:
            assert await proxy.run(seen, proxy) == []
    finally:
        servers.change("DROP USER IF EXISTS ''@'%'")


async def test_heavy_commit_has_its_true_author_or_none(servers):
    servers.change(
        "CREATE OR REPLACE TABLE demo.job (PRIMARY KEY (id)) SELECT seq id, 0 n FROM demo.seq_1_to_3000"
    )
    large, small = "UPDATE job SET n = n + 7", "UPDATE job SET n = n + 1 WHERE id <= 600"
    of_large, of_small = "UPDATE job SET n = n + ?", "UPDATE job SET n = n + ? WHERE id <= ?"
    expected = {
        (large,): of_large,
        ("BEGIN", small, "SAVEPOINT a", large, "RELEASE SAVEPOINT a", small, "COMMIT"): of_large,
        ("BEGIN", large, *[small] * 6, "COMMIT"): of_small,
        ("SET autocommit = 0", large, "ROLLBACK", small, small, "COMMIT"): of_small,
        ("BEGIN", small, "SAVEPOINT a", large, "ROLLBACK TO a", "COMMIT"): None,
        ("BEGIN", large, "ROLLBACK AND CHAIN", small, "COMMIT"): None,
        ("CREATE TEMPORARY TABLE x (a INT)", "BEGIN", small, "INSERT x SELECT id FROM job", "COMMIT"): None,
        (
            "BEGIN",
            large,
            "ALTER TABLE job FORCE, ALGORITHM = COPY",
        ): "ALTER TABLE job FORCE, ALGORITHM = COPY",
    }

    def commit(statements):
        with proxy.connect() as client:
            for sql in statements:
                rows(client, sql)
            return client.user.decode(), sequence_of(rows(client, "SELECT @@last_gtid")[0][0])

    async with cluster(servers) as proxy:
        for statements, text in [*expected.items()] * 2:
            user, sequence = await proxy.run(commit, statements)
            entries = msgspec.msgpack.decode(await proxy.listener.respond("statements", {}), type=list[Entry])
            author = author_of(entries, sequence)
            assert (author and (author.user, author.text)) == (text and (user, text)), statements
