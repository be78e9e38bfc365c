"""Lost DML with autocommit runs once in any version, whoever else has written as the leader died.

The oracle is the primary itself, which runs the same statements without a proxy and without dying.
"""

import itertools
import random
from contextlib import asynccontextmanager

import pytest

from tests.support.proxy.dying_leader import by_the_node, dying, fill, overtaken_by_the_log, told
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient, execution, raw_client
from tests.support.proxy.replays import errno_of, run
from tests.support.waiting import until
from wolfscale.mysql.binlog.statement_tag import can_be_tagged, new_tag, without_tag
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.mariadb_versions import LOGS_CONNECTION_ID
from wolfscale.proxy.sql.splitting import split_statements

pytestmark = pytest.mark.mariadb

TABLES = ("plain", "audited", "noted", "other", "audit", "old")
DEFINITIONS = (
    "USE demo",
    *(f"CREATE OR REPLACE TABLE {table} (n INT)" for table in TABLES),
    "ALTER TABLE old ENGINE = MyISAM",
    *(f"INSERT INTO {table} VALUES (0), (0), (0), (0)" for table in TABLES),
    "CREATE TRIGGER auditing BEFORE INSERT ON audited FOR EACH ROW INSERT INTO audit VALUES (1)",
    "CREATE TRIGGER othering BEFORE INSERT ON other FOR EACH ROW INSERT INTO audit VALUES (2)",
    "CREATE TRIGGER noting AFTER INSERT ON noted FOR EACH ROW INSERT INTO audit VALUES (3)",
    "CREATE OR REPLACE FUNCTION enters() RETURNS INT BEGIN INSERT INTO audit VALUES (4); RETURN 1; END",
    "CREATE OR REPLACE VIEW viewed AS SELECT * FROM plain",
    "CREATE OR REPLACE VIEW viewed_audited AS SELECT * FROM audited",
)
TAGGED = (
    "INSERT INTO plain VALUES (1)",
    "INSERT INTO noted VALUES (1)",
    "UPDATE demo.plain SET n = n + 1",
    "/* why */ DELETE FROM plain LIMIT 1",
    "UPDATE viewed SET n = n + 1",
    "INSERT INTO plain VALUES (1) ;\n",
    "INSERT INTO plain VALUES (1) -- why",
)
UNTAGGED = (
    "INSERT INTO audited VALUES (1)",
    "INSERT INTO plain VALUES (enters())",
    "INSERT INTO viewed_audited VALUES (1)",
)
"""The log has the text of a trigger's or function's statement for these."""
OTHERS = {
    "nobody": "DO 0",
    "the same through a proxy": "{}" + new_tag().decode(),
    "the same without a proxy": "{}",
    "a trigger of another table": "INSERT INTO other VALUES (1)",
    "MyISAM": "INSERT INTO old VALUES (1)",
}


def sample(size):
    booleans = [(False, True)] * 4
    cases = list(itertools.product(TAGGED + UNTAGGED, OTHERS, *booleans))
    random.Random(7).shuffle(cases)
    return cases[:size]


def contents(servers: Pair):
    return [servers.primary.execute(f"SELECT n FROM demo.{table} ORDER BY n") for table in TABLES]


def may_be_unknown(sql, other, *, committed, annotates):
    """Return whether the log of a MariaDB before 11.5 has a group that may or may not be the statement's."""
    has_tag = annotates and sql in TAGGED
    if committed and not has_tag:
        return True
    names_nobody = other == "a trigger of another table" or other.startswith("the same")
    if not names_nobody or (other == "the same through a proxy" and has_tag):
        return False
    return "viewed" in sql or (other.startswith("the same") and not has_tag)


@pytest.mark.parametrize(("sql", "other", "committed", "prepared", "relayed", "annotates"), sample(96))
async def test_lost_statement_runs_once_and_is_unknown_only_if_the_log_cannot_tell(
    servers, monkeypatch, sql, other, committed, prepared, relayed, annotates
):
    others = ("USE demo", OTHERS[other].format(sql))
    servers.primary.execute(*DEFINITIONS, *others)
    without = contents(servers)
    [(rows,)] = servers.primary.execute(*DEFINITIONS, *others, sql, "SELECT ROW_COUNT()")
    expected = contents(servers)

    monkeypatch.setattr(Cluster, "groups_written", by_the_node)
    servers.primary.execute(f"SET GLOBAL binlog_annotate_row_events = {annotates}")
    try:
        async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
            await run(client, sql if relayed else "DELETE FROM audit")
            if prepared and relayed:
                await client.prepare(sql)
            command = execution(await client.prepare(sql), []) if prepared else b"\x03" + sql.encode()
            servers.primary.execute(*DEFINITIONS)
            await fill(proxy)
            leader.meanwhile = lambda: servers.primary.execute(*others)
            response = await leader.die(client, command, committed=committed)
    finally:
        servers.primary.execute("SET GLOBAL binlog_annotate_row_events = ON")

    if b"executed and committed" in response[-1]:
        # Of the rows of two tables, the statement's name for a view does not show which it has counted.
        assert ("viewed_audited" in sql, committed, contents(servers)) == (True, True, expected)
    elif errno_of(response) == 1180:
        assert not LOGS_CONNECTION_ID.is_in(servers.version)
        assert may_be_unknown(sql, other, committed=committed, annotates=annotates)
        assert contents(servers) == (expected if committed else without)
    else:
        assert (told(response, client)[0], contents(servers)) == (rows, expected)


@asynccontextmanager
async def dying_before_ddl(servers, monkeypatch, *statements):
    """Yield a client, and a leader whose log gets these statements after that client's."""
    monkeypatch.setattr(Cluster, "groups_written", by_the_node)
    monkeypatch.setattr(Cluster, "is_overtaken", overtaken_by_the_log, raising=False)
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await run(client, "DELETE FROM t WHERE id = 0")
        servers.primary.execute(*DEFINITIONS)
        await fill(proxy)

        def redefine():
            servers.primary.execute("USE demo", *statements)
            proxy.views.progress.note_redefined(proxy.views.progress.committed_sequence + 3)

        leader.meanwhile = redefine
        yield client, leader


async def test_name_that_ddl_may_have_redefined_rules_nothing_out(servers, monkeypatch):
    ddl = ("DROP VIEW viewed_audited", "CREATE TABLE viewed_audited (n INT)")
    async with dying_before_ddl(servers, monkeypatch, *ddl) as (client, leader):
        assert errno_of(await leader.die(client, b"\x03INSERT INTO viewed_audited VALUES (1)")) in (0, 1180)
    assert servers.primary.execute("DROP TABLE demo.viewed_audited", "SELECT SUM(n) FROM demo.audited") == (
        (1,),
    )


@pytest.mark.parametrize("committed", [False, True])
@pytest.mark.parametrize(
    "ddl", ["ALTER TABLE noted ADD m INT", "CREATE OR REPLACE PROCEDURE idle() DO 1", "DROP VIEW viewed"]
)
async def test_ddl_of_other_objects_leaves_no_outcome_unknown(servers, monkeypatch, ddl, committed):
    untagged = OTHERS["a trigger of another table"]
    async with dying_before_ddl(servers, monkeypatch, untagged, ddl) as (client, leader):
        response = await leader.die(client, b"\x03INSERT INTO plain VALUES (1)", committed=committed)
        assert told(response, client)[0] == 1
    assert servers.primary.execute("SELECT SUM(n) FROM demo.plain") == ((1,),)


@pytest.mark.parametrize("prepared", [False, True])
async def test_statement_with_any_ending_has_its_plain_outcome_and_its_tag_is_logged(servers, prepared):
    pieces = (
        ";",
        " ",
        "\n",
        "\0",
        "-- a",
        "--",
        "# a",
        "/* a */",
        "/* a",
        "/*!",
        "*/",
        "'",
        " RETURNING n + 1",
    )
    endings = ["".join(each) for count in (1, 2, 3) for each in itertools.product(pieces, repeat=count)]
    endings = endings[: len(pieces)] + random.Random(7).sample(endings, 200)
    servers.primary.execute(*DEFINITIONS)

    async def outcome(client, sql):
        command = b"\x03" + sql
        if prepared:
            await client.send(b"\x16" + sql)
            if errno_of(response := await client.read_response(0x16)):
                return errno_of(response)
            command = b"\x17" + response[0][1:5] + b"\0\1\0\0\0"
        await client.send(command)
        response = await client.read_response(command[0])
        return errno_of(response) or [packet for packet in response if packet[:1] not in b"\0\xfe"]

    async with (
        cluster(servers) as proxy,
        raw_client(proxy) as client,
        await servers.primary.connect(database="demo", capabilities=MODERN_CLIENT) as direct,
    ):
        # The statement that goes with the login is sent before the server's version is known.
        await run(client, "DELETE FROM plain")
        for ending in endings:
            sql = f"INSERT INTO plain VALUES (1){ending}".encode()
            expected = await outcome(RawClient(direct), sql)
            [(file, offset, *_)] = servers.primary.execute("SHOW MASTER STATUS")
            assert await outcome(client, sql) == expected, sql
            events = servers.primary.execute(f"SHOW BINLOG EVENTS IN '{file}' FROM {offset}")
            for text in (event[5] for event in events if event[2] == "Annotate_rows"):
                read = tokenize(sql.decode(), LexerMode())
                is_whole = read.complete and len(list(split_statements(read.tokens))) == 1
                has_tag = is_whole and can_be_tagged(sql) and not LOGS_CONNECTION_ID.is_in(servers.version)
                assert (text.startswith("INSERT"), without_tag(text) != text) == (True, has_tag), sql


async def test_process_list_shows_a_statement_as_its_client_has_sent_it(servers):
    sql = "UPDATE t SET v = SLEEP(600) WHERE id = 1"
    async with cluster(servers) as proxy, raw_client(proxy) as client, raw_client(proxy) as admin:
        await client.send(b"\x03" + sql.encode())
        sleeping = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'"
        await until(lambda: servers.primary.execute(sleeping))
        listed = b"".join(await admin.query("SHOW FULL PROCESSLIST"))
        servers.primary.execute(f"KILL QUERY {servers.primary.execute(sleeping)[0][0]}")
        await client.read_response(3)
    assert bytes([len(sql)]) + sql.encode() in listed
