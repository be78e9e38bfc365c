"""HTTP is a client of the proxy: its requests share sessions and definitions, and never notice that."""

import itertools
import os
import signal
from contextlib import closing

import pytest
import trio

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows
from tests.support.waiting import until
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

OWN_CLUSTER = True

_STATE = (
    "CONCAT_WS(',', @left, LAST_INSERT_ID(), IS_USED_LOCK('left') IS NULL, LASTVAL(demo.counter), "
    "@@foreign_key_checks + 0)"
)
_LEAVE = "SET @left = 1 + GET_LOCK('left', 0) + NEXTVAL(demo.counter), foreign_key_checks = 0"
SCHEMA = [
    "USE demo",
    "CREATE OR REPLACE SEQUENCE counter",
    "CREATE OR REPLACE TABLE plain (id INT AUTO_INCREMENT PRIMARY KEY, seen TEXT)",
    "CREATE OR REPLACE TABLE numbered (id INT PRIMARY KEY DEFAULT NEXTVAL(counter), seen TEXT)",
    *(f"CREATE OR REPLACE TABLE {name} LIKE plain" for name in ("leaving", "looking")),
    f"CREATE TRIGGER leaves BEFORE INSERT ON leaving FOR EACH ROW {_LEAVE}",
    f"CREATE TRIGGER looks BEFORE INSERT ON looking FOR EACH ROW SET NEW.seen = {_STATE}",
    "CREATE OR REPLACE VIEW to_leaving AS SELECT * FROM leaving",
    "CREATE OR REPLACE FUNCTION leave_some() RETURNS INT BEGIN SET @left = 1; RETURN 1; END",
    "CREATE OR REPLACE FUNCTION look() RETURNS TEXT RETURN @left",
    "CREATE OR REPLACE FUNCTION wipe() RETURNS INT BEGIN DELETE FROM plain; RETURN 1; END",
    *(f"CREATE OR REPLACE VIEW by_{name} AS SELECT {name}() AS a" for name in ("leave_some", "look", "wipe")),
]
LEAVING_QUERIES = (
    "SELECT 1 UNION SELECT 2",
    "SELECT CAST('secret' AS INT)",
    "SELECT @left := 1, LAST_INSERT_ID(7)",
    "SELECT * FROM by_leave_some",
)
LOOKING_QUERIES = (
    "SHOW WARNINGS",
    "SELECT FOUND_ROWS()",
    "SELECT @left, LAST_INSERT_ID()",
    "SELECT * FROM by_look",
)


def insert(table, **values):
    return {"kind": "insert", "table": table, "values": values}


def workers(cluster, number):
    return set(cluster.process_ids(number, Part.NODE)) - {cluster.process_id(number)}


@pytest.fixture
def nodes(cluster):
    """Return the leader and a follower, which has the schema."""
    trio.run(cluster.on_writable, SCHEMA)
    trio.run(cluster.wait_level)
    leader = trio.run(cluster.wait_writable)
    return leader, cluster.followers(leader)[0]


async def test_query_finds_nothing_that_another_has_left(cluster, nodes):
    http = Http(cluster)
    for number, looking in itertools.product(nodes, LOOKING_QUERIES):
        # No other request has this timeout, so the first gets a new session.
        clean = await http.rows(number, looking, timeout_ms=54_321)
        for leaving in LEAVING_QUERIES:
            await http.rows(number, leaving)
            assert await http.rows(number, looking) == clean, (number, leaving, looking)


async def test_trigger_finds_nothing_that_another_write_has_left(cluster, nodes):
    http = Http(cluster)
    for number, table in itertools.product(nodes, ("plain", "numbered", "leaving", "to_leaving")):
        await http.done(number, "/write/batch", {"writes": [insert(table, seen=None)]})
        await until(lambda: cluster.query(nodes[0], "SELECT 1 FROM DUAL WHERE IS_FREE_LOCK('left')"))
        await http.done(number, "/write/insert", {"table": "looking", "values": {}})
    assert await http.rows(nodes[0], "SELECT seen, COUNT(*) FROM looking GROUP BY seen") == [["0,1,1", 8]]


async def test_query_writes_on_no_node_at_any_level(cluster, nodes):
    http = Http(cluster)
    await http.done(nodes[0], "/write/insert", {"table": "plain", "values": {}})
    levels = ("eventual", "node", "cluster", "strong", "leader")
    for number, level, sql in itertools.product(nodes, levels, ("SELECT wipe()", "SELECT * FROM by_wipe")):
        reply = await http.post(number, "/query", {"sql": sql, "consistency": level})
        assert reply.problem == (403, "read_only", "sql"), (number, level, sql)
    assert await http.rows(nodes[1], "SELECT COUNT(*) FROM plain", consistency="cluster") == [[1]]


async def test_write_goes_by_the_definition_that_another_node_has_just_made(cluster, nodes):
    http = Http(cluster)
    for turn, (writer, altering) in enumerate(list(itertools.permutations(nodes)) * 3):
        for kind, stored in (("TEXT", b"QQ=="), ("BLOB", b"A")):
            await http.done(altering, "/write/ddl", {"ddl": f"ALTER TABLE plain MODIFY seen {kind}"})
            for _ in range(2):
                made = await http.done(
                    writer, "/write/insert", {"table": "plain", "values": {"seen": "QQ=="}}
                )
                sql = f"SELECT CAST(seen AS BINARY) FROM demo.plain WHERE id = {made['id']}"
                assert await cluster.query(nodes[0], sql) == ((stored,),), (turn, kind)


@pytest.mark.parametrize(("engine", "left"), [("InnoDB", [[0]]), ("MyISAM", [[0], [1]])])
async def test_batch_stops_at_its_first_error(cluster, nodes, engine, left):
    http, number = Http(cluster), nodes[1]
    ddl = f"CREATE OR REPLACE TABLE stopped (id INT PRIMARY KEY) ENGINE={engine} SELECT 0 AS id"
    await http.done(number, "/write/ddl", {"ddl": ddl})
    writes = [insert("stopped", id=each) for each in (1, 0, *range(2, 1000))]
    reply = await http.post(number, "/write/batch", {"writes": writes})
    assert reply.problem == (409, "duplicate_key", "writes.1.values.id")
    assert await http.rows(number, "SELECT id FROM stopped ORDER BY id") == left


async def test_failed_batch_keeps_no_lock_while_its_later_writes_would_wait(cluster, nodes):
    http, (leader, number) = Http(cluster), nodes
    await http.done(number, "/write/insert", {"table": "plain", "values": {"id": 1}})
    with closing(await cluster.admin(leader)) as holder:
        rows(holder, "BEGIN")
        rows(holder, "INSERT INTO demo.plain (id) VALUES (3)")
        writes = [insert("plain", id=each) for each in (2, 1, *[3] * 500)]
        reply = await http.post(number, "/write/batch", {"writes": writes})
        assert reply.problem == (409, "duplicate_key", "writes.1.values.id")
        await http.done(number, "/write/insert", {"table": "plain", "values": {"id": 2}})


async def test_batch_of_many_shapes_has_a_result_for_each(cluster, nodes):
    http, number = Http(cluster), nodes[1]
    names = [f"c{place}" for place in range(6)]
    columns = ", ".join(f"{name} INT" for name in names)
    ddl = f"CREATE OR REPLACE TABLE shaped (id INT AUTO_INCREMENT PRIMARY KEY, {columns})"
    await http.done(number, "/write/ddl", {"ddl": ddl})
    given = [[each if each >> bit & 1 else None for bit in range(6)] for each in range(1000)]
    writes = [
        insert("shaped", **{name: value for name, value in zip(names, row, strict=True) if value})
        for row in given
    ]
    for first in (1, 1001):
        made = await http.done(number, "/write/batch", {"writes": writes})
        assert [each["id"] for each in made["results"]] == list(range(first, first + 1000))
        sql = f"SELECT {', '.join(names)} FROM shaped WHERE id >= {first} ORDER BY id"
        assert await http.rows(number, sql) == given


async def test_repeated_insert_prepares_nothing_and_reads_no_definition(cluster, nodes):
    http, (leader, number) = Http(cluster), nodes
    counts = (
        "SELECT CONCAT_WS(',', variable_value) FROM information_schema.global_status WHERE variable_name = "
    )

    async def is_quiet():
        before = await cluster.query(leader, f"{counts}'Com_stmt_prepare'")
        await http.done(number, "/write/insert", {"table": "plain", "values": {}})
        return await cluster.query(leader, f"{counts}'Com_stmt_prepare'") == before

    await until(is_quiet)


async def test_ddl_gets_the_checks_and_rewrites_of_the_mysql_port(cluster, nodes):
    http, number = Http(cluster), nodes[1]
    for ddl in (
        "CREATE TABLE tree (id INT PRIMARY KEY, up INT REFERENCES tree (id) ON DELETE CASCADE)",
        "CREATE TABLE heap (ä INT PRIMARY KEY) ENGINE=MyISAM SELECT 7 ä UNION SELECT 5",
        "ALTER TABLE heap ADD id SERIAL",
        "CREATE TABLE keyless SELECT 1 v UNION SELECT 2",
    ):
        assert (await http.done(number, "/write/ddl", {"ddl": ddl}))["gtid"]
    assert await http.rows(number, "SELECT * FROM heap") == [[5, 1], [7, 2]]
    for ddl, status, code in (
        ("ALTER TABLE tree ADD SYSTEM VERSIONING", 403, "refused"),
        ("ALTER TABLE heap ENGINE=SPIDER", 403, "refused"),
        ("ALTER TABLE keyless ADD id SERIAL", 422, "unordered_rows"),
    ):
        assert (await http.post(number, "/write/ddl", {"ddl": ddl})).problem == (status, code, "ddl")


async def test_status_responds_while_the_worker_hangs_and_its_end_is_told_honestly(cluster, nodes):
    http, (leader, number) = Http(cluster), nodes
    problems = {}

    async def send(path, body):
        problems[path] = (await http.post(number, path, body)).problem[:2]

    with closing(await cluster.admin(leader)) as holder:
        rows(holder, "LOCK TABLES demo.plain WRITE")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send, "/write/insert", {"table": "plain", "values": {}})
            nursery.start_soon(send, "/query", {"sql": "SELECT * FROM plain", "consistency": "leader"})
            waiting = "SELECT id FROM information_schema.processlist WHERE state LIKE '%table metadata lock'"
            await cluster.wait_row_count(leader, f"{waiting} AND user = 'wolfscale_api'", 2)
            for worker in workers(cluster, number):
                os.kill(worker, signal.SIGSTOP)
            assert (await cluster.status_of(number)).proxy.sessions == 0
            for worker in workers(cluster, number):
                os.kill(worker, signal.SIGKILL)
    assert problems == {"/write/insert": (504, "outcome_unknown"), "/query": (503, "connection_lost")}
    assert await http.rows(number, "SELECT COUNT(*) FROM plain") == [[0]]


@pytest.mark.parametrize("proxy", [{"require_tls": True, "max_connections": 1}, {"enabled": False}])
async def test_http_needs_nothing_of_the_mysql_port(cluster, nodes, proxy):
    http, number = Http(cluster), nodes[1]
    await cluster.terminate(number)
    cluster.configure(number, {"proxy": proxy})
    cluster.launch(number)
    await until(lambda: cluster.status(number))
    await cluster.wait_level()
    made = await http.done(number, "/write/insert", {"table": "plain", "values": {}})
    await http.done(number, "/write/ddl", {"ddl": "TRUNCATE looking"})
    for level in ("strong", "leader", "cluster"):
        assert await http.rows(number, "SELECT id FROM plain", consistency=level) == [[made["id"]]]
    assert ((await cluster.status_of(number)).proxy is None) == ("enabled" in proxy)
