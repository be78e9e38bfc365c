"""A lost COMMIT is decided in any version, while other clients commit the same changes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.proxy.dying_leader import Dying, by_the_node, dying, fill, told
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import MODERN_CLIENT, RawClient, execution, raw_client
from wolfscale.mysql.binlog.commit_marker import SET_MARKER
from wolfscale.mysql.constants import Capability, Status
from wolfscale.mysql.mariadb_versions import LOGS_CONNECTION_ID, parse_version
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.mariadb

INSERT = "INSERT INTO demo.ledger VALUES (1)"
COMMIT = b"\x03COMMIT"
either_outcome = pytest.mark.parametrize("committed", [True, False], ids=["committed", "not committed"])
either_path = pytest.mark.parametrize("relayed", [False, True], ids=["task", "relay"])


def needs_markers(servers: Pair) -> bool:
    [(version,)] = servers.primary.execute("SELECT VERSION()")
    return not LOGS_CONNECTION_ID.is_in(parse_version(version) or ())


def entries(servers: Pair) -> int:
    return servers.primary.execute("SELECT COUNT(*) FROM demo.ledger")[0][0]


async def run(client: RawClient, *statements: str) -> None:
    for sql in statements:
        [first, *_] = await client.query(sql)
        assert first[0] != 0xFF, parse_error(first)


@asynccontextmanager
async def ledger(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, *definitions: str, relayed: bool = True
) -> AsyncIterator[tuple[Dying, RawClient]]:
    """Yield a leader on which another client writes the same row with autocommit as it dies, and a client."""
    servers.primary.execute("USE demo", "CREATE OR REPLACE TABLE ledger (i INT)", *definitions)
    monkeypatch.setattr(Cluster, "groups_written", by_the_node)
    async with dying(servers, monkeypatch) as (proxy, leader), raw_client(proxy) as client:
        await fill(proxy)
        if relayed:
            await run(client, "BEGIN", "DELETE FROM n WHERE id = 1", "COMMIT")
        leader.meanwhile = lambda: servers.primary.execute(INSERT)
        yield leader, client


def assert_decided(servers: Pair, response: list[bytes], *, committed: bool) -> None:
    """Check for success with one entry beside the other client's, or for 1213 with none."""
    if response[0][0] == 0:
        assert entries(servers) == 2
    else:
        assert (parse_error(response[0]).errno, committed, entries(servers)) == (1213, False, 1)


@either_outcome
@either_path
@pytest.mark.parametrize("setting", ["sql_mode = ''", "sql_mode = ANSI", "sql_quote_show_create = 0"])
async def test_commit_beside_an_identical_change_is_decided(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, setting: str, committed: bool, relayed: bool
) -> None:
    async with ledger(servers, monkeypatch, relayed=relayed) as (leader, client):
        await run(client, f"SET {setting}", "SET autocommit = 0", INSERT)
        assert_decided(servers, await leader.die(client, COMMIT, committed=committed), committed=committed)


@either_outcome
@pytest.mark.parametrize(
    "sql",
    ["INSERT INTO viewed VALUES (1) RETURNING i", "DELETE FROM parent", "UPDATE child SET v = enters()"],
)
async def test_prepared_commit_of_changes_in_unnamed_tables_is_decided(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, sql: str, committed: bool
) -> None:
    definitions = (
        "DROP TABLE IF EXISTS child, parent",
        "CREATE TABLE parent (id INT PRIMARY KEY) SELECT 1 AS id",
        "CREATE TABLE child (id INT REFERENCES parent (id) ON DELETE CASCADE, v INT) SELECT 1 AS id",
        f"CREATE TRIGGER entering BEFORE DELETE ON parent FOR EACH ROW {INSERT}",
        f"CREATE OR REPLACE FUNCTION enters() RETURNS INT BEGIN {INSERT}; RETURN 1; END",
        "CREATE OR REPLACE VIEW viewed AS SELECT * FROM ledger",
    )
    async with ledger(servers, monkeypatch, *definitions) as (leader, client):
        commit = execution(await client.prepare("COMMIT"), [])
        await run(client, "BEGIN", sql)
        assert_decided(servers, await leader.die(client, commit, committed=committed), committed=committed)


@either_outcome
async def test_commit_does_not_depend_on_a_response_that_is_lost_with_its_own(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, committed: bool
) -> None:
    async with ledger(servers, monkeypatch) as (leader, client):
        leader.confirms_marker = False
        await run(client, "BEGIN", INSERT)
        assert_decided(servers, await leader.die(client, COMMIT, committed=committed), committed=committed)


@either_path
@pytest.mark.parametrize("confirms", [False, True])
async def test_commit_whose_marker_failed_is_not_taken_for_lost(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, relayed: bool, confirms: bool
) -> None:
    async with ledger(servers, monkeypatch, relayed=relayed) as (leader, client):
        leader.confirms_marker = confirms
        await run(client, "BEGIN", INSERT, "SELECT COUNT(*) FROM mysql.user")
        [response] = await leader.die(client, COMMIT)
        assert response[0] == 0 or parse_error(response).errno == 1180
        assert entries(servers) == 2


@either_path
async def test_commit_whose_marker_gets_no_response_is_decided(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, relayed: bool
) -> None:
    async def cut_too(data: bytes, *_: object, **__: object) -> bytes:
        return data

    async with ledger(servers, monkeypatch, relayed=relayed) as (leader, client):
        monkeypatch.setattr(leader, "_pass_marker", cut_too)
        await run(client, "BEGIN", INSERT)
        assert_decided(servers, await leader.die(client, COMMIT, committed=False), committed=False)


async def test_commit_whose_marker_fails_succeeds(servers: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    async with ledger(servers, monkeypatch, relayed=False) as (_, client):
        for count in (1, 2):  # The relay takes the second COMMIT.
            await run(client, "BEGIN", INSERT, "SELECT COUNT(*) FROM mysql.user")
            assert told(await client.command(COMMIT), client) == (0, 0, 2)
            assert entries(servers) == count


@either_outcome
async def test_autocommit_beside_marked_commits_runs_once(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, committed: bool
) -> None:
    async with ledger(servers, monkeypatch) as (leader, client):
        leader.meanwhile = lambda: servers.primary.execute("BEGIN", INSERT, SET_MARKER.decode(), "COMMIT")
        response = await leader.die(client, b"\x03" + INSERT.encode(), committed=committed)
        assert told(response, client) == (1, 0, 2)
        assert entries(servers) == 2


@pytest.mark.parametrize("more", [0, Capability.FOUND_ROWS])
async def test_only_a_transaction_that_changed_rows_is_marked(servers: Pair, more: int) -> None:
    begin = "START TRANSACTION WITH CONSISTENT SNAPSHOT"
    async with cluster(servers) as proxy, raw_client(proxy, MODERN_CLIENT | more) as client:
        await fill(proxy)
        for value in "xy":  # The relay takes the second round.
            await run(client, begin, f"UPDATE n SET v = '{value}' WHERE id = 3", "COMMIT")
            *_, (group, _) = proxy._logged()
            assert group.plain
            assert (b"wolfscale_commit" in group.events) is needs_markers(servers)
            position = servers.primary.execute("SELECT @@gtid_binlog_pos")
            for statements in (
                ["SELECT * FROM n FOR UPDATE"],
                ["UPDATE n SET v = v"],
                ["DELETE FROM n WHERE id = 0 RETURNING id"],
                ["INSERT IGNORE INTO n VALUES (1, 'a')"],
                ["INSERT INTO n VALUES (1, 'a') ON DUPLICATE KEY UPDATE v = v"],
                ["INSERT INTO n VALUES (1, 'a'), (2, 'b') ON DUPLICATE KEY UPDATE v = v"],
                ["DELETE FROM n", "ROLLBACK", begin],
            ):
                await run(client, begin, *statements, "COMMIT")
                assert servers.primary.execute("SELECT @@gtid_binlog_pos") == position, statements


@either_path
@pytest.mark.parametrize("arrived", [True, False], ids=["arrived", "not arrived"])
async def test_first_write_without_autocommit_runs_again_whatever_others_have_committed(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, arrived: bool, relayed: bool
) -> None:
    async with ledger(servers, monkeypatch, relayed=False) as (leader, client):
        await run(client, "SET autocommit = 0", *((INSERT, "ROLLBACK") if relayed else ()))
        response = await leader.die(client, b"\x03" + INSERT.encode(), committed=arrived, at=INSERT.encode())
        assert told(response, client) == (1, 0, Status.IN_TRANS)
        assert entries(servers) == 1
        await run(client, "COMMIT")
        assert entries(servers) == 2


@pytest.mark.parametrize(
    ("definition", "change"),
    [
        ("TABLE notes (i INT) ENGINE = Aria", "INSERT INTO demo.notes VALUES (1)"),
        ("TABLE notes (i INT) ENGINE = MyISAM", "INSERT INTO demo.notes VALUES (1)"),
        ("SEQUENCE counting NOCACHE", "DO NEXTVAL(demo.counting)"),
    ],
)
async def test_first_write_without_autocommit_runs_again_beside_a_non_transactional_change(
    servers, monkeypatch, definition, change
):
    async with ledger(servers, monkeypatch, f"CREATE OR REPLACE {definition}") as (leader, client):
        leader.meanwhile = lambda: servers.primary.execute(change)
        await run(client, "SET autocommit = 0")
        response = await leader.die(client, b"\x03" + INSERT.encode(), at=INSERT.encode())
        assert told(response, client) == (1, 0, Status.IN_TRANS)


@pytest.mark.parametrize("engine", ["Aria", "MyISAM"])
@pytest.mark.parametrize("table", ["notes", "noted"], ids=["directly", "by a trigger"])
async def test_first_write_without_autocommit_changes_a_non_transactional_table_once(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, table: str, engine: str
) -> None:
    definitions = (
        f"CREATE OR REPLACE TABLE notes (i INT) ENGINE = {engine}",
        "CREATE OR REPLACE TABLE noted (i INT)",
        "CREATE TRIGGER noting AFTER INSERT ON noted FOR EACH ROW INSERT INTO notes VALUES (1)",
    )
    sql = f"INSERT INTO demo.{table} VALUES (1)".encode()
    async with ledger(servers, monkeypatch, *definitions) as (leader, client):
        await run(client, "SET autocommit = 0")
        [response] = await leader.die(client, b"\x03" + sql, at=sql)
        assert parse_error(response).errno == 1180
        assert servers.primary.execute("SELECT COUNT(*) FROM demo.notes") == ((1,),)


@pytest.mark.parametrize("before", ["SET autocommit = 1", "CALL demo.automatic()"])
async def test_write_that_commits_after_autocommit_was_off_runs_once(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, before: str
) -> None:
    procedure = (
        "CREATE OR REPLACE PROCEDURE automatic() BEGIN SET autocommit = 1; SIGNAL SQLSTATE '45000'; END"
    )
    async with ledger(servers, monkeypatch, procedure) as (leader, client):
        await run(client, "SET autocommit = 0", INSERT, "ROLLBACK")
        await client.query(before)
        [response] = await leader.die(client, b"\x03" + INSERT.encode(), at=INSERT.encode())
        assert response[0] == 0 or parse_error(response).errno == 1180
        await run(client, "COMMIT")
        assert entries(servers) == 2


@pytest.mark.parametrize(("engine", "kept"), [("InnoDB", 0), ("Aria", 1)])
async def test_transaction_that_is_logged_under_another_id_is_not_replayed(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, engine: str, kept: int
) -> None:
    definition = f"CREATE OR REPLACE TABLE notes (i INT) ENGINE = {engine}"
    sql = b"INSERT INTO demo.notes VALUES (1)"
    async with ledger(servers, monkeypatch, definition) as (leader, client):
        await run(client, "SET pseudo_thread_id = 123456789", "BEGIN")
        [response] = await leader.die(client, b"\x03" + sql, at=sql)
        assert response[0] == 0xFF
        assert parse_error(response).errno == 1213
        assert servers.primary.execute("SELECT COUNT(*) FROM demo.notes") == ((kept,),)
