"""The node reads the phase and progress of schema changes from a real server."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import until
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.alters import schema_changes
from wolfscale.replication.alters.schema_changes import SchemaChanges
from wolfscale.replication.members.notice import SchemaChange, SchemaPhase
from wolfscale.replication.members.steps import DatabaseState


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch):
    monkeypatch.setattr(schema_changes, "MIN_SECONDS", 0)
    monkeypatch.setattr(schema_changes, "FIRST_FIGURE_SECONDS", 0)


@pytest.fixture(scope="module")
def server():
    """A primary on which indexing `v` takes minutes; its replicas get only one row of each table."""
    with ScratchMariaDB(arguments=["--log-bin=bin", "--server-id=1"], tcp=True) as server:
        server.execute("CREATE DATABASE d")
        for table in "ab":
            server.execute(
                f"CREATE TABLE d.{table} (id INT PRIMARY KEY) SELECT 0 id",
                "SET sql_log_bin = 0",
                f"INSERT INTO d.{table} (id) SELECT seq FROM d.seq_1_to_30000",
                "SET sql_log_bin = 1",
                f"ALTER TABLE d.{table} ADD v CHAR(32) AS (MD5(REPEAT(id, IF(id < 3000, 1, 500000))))",
                f"ANALYZE TABLE d.{table}",  # the percentages are of the estimated number of rows
            )
        yield server


@asynccontextmanager
async def running(server: ScratchMariaDB, statement: str) -> AsyncIterator[None]:
    """Run a statement during the block, and interrupt it at the end."""

    async def run() -> None:
        with suppress(ServerError):
            await client.query(statement)

    async with await server.connect(database="d") as client, trio.open_nursery() as nursery:
        nursery.start_soon(run)
        try:
            yield
        finally:
            server.execute(f"KILL QUERY {client.connection_id}")


async def poll_until(server: ScratchMariaDB, wanted, *, with_clients: bool = True) -> SchemaChange:
    async with await server.connect() as connection:
        changes = SchemaChanges(connection.query, lambda: True)

        async def polled() -> list[SchemaChange]:
            await changes.poll(with_clients=with_clients)
            return list(filter(wanted, changes.notice()))

        return (await until(polled, changes.notice))[0]


@pytest.mark.mariadb
async def test_copy_and_change_in_place_have_a_percentage_unless_innodb_mixes_two(server):
    async with running(server, "ALTER TABLE a ADD INDEX (v), ALGORITHM=COPY"):
        change = await poll_until(server, lambda change: change.percent)
        assert (change.tables, change.phase) == ((("d", "a"),), SchemaPhase.COPYING)
    async with running(server, "CREATE INDEX i ON a (v)"):
        assert (await poll_until(server, lambda change: change.percent)).phase is SchemaPhase.IN_PLACE
        async with running(server, "CREATE INDEX i ON b (v)"):
            other = await poll_until(
                server, lambda change: (change.tables[0].name, change.phase) == ("b", SchemaPhase.IN_PLACE)
            )
            assert other.percent is None


@pytest.mark.mariadb
async def test_worker_thread_that_has_done_its_part_waits_for_the_leader(server):
    async with ScratchMariaDB(arguments=["--server-id=2", "--slave-parallel-threads=2"]) as replica:
        replica.execute(
            f"CHANGE MASTER TO master_host='127.0.0.1', master_port={server.port}, master_user='root', "
            "master_use_gtid=slave_pos, master_ssl=0",
            "START SLAVE",
        )
        for algorithm in ("COPY", "INPLACE"):
            alter = f"ALTER TABLE a ADD INDEX (v), ALGORITHM={algorithm}"
            async with running(server, f"SET STATEMENT binlog_alter_two_phase=1 FOR {alter}"):
                await poll_until(
                    replica, lambda change: change.phase is SchemaPhase.AHEAD, with_clients=False
                )
            position = server.execute("SELECT @@gtid_binlog_pos")[0][0]
            assert replica.execute(f"SELECT MASTER_GTID_WAIT('{position}', 60)") == ((0,),)


@pytest.mark.autojump
async def test_server_is_not_queried_without_a_reason():
    changes = SchemaChanges(pytest.fail, lambda: False)
    with trio.move_on_after(60):
        await changes.run(lambda: DatabaseState.PRIMARY)
    assert changes.notice() == ()
