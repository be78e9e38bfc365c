"""A switchover finds each session's hidden state, whatever the session is doing when it begins."""

from collections.abc import Iterator

import pytest
import trio

from tests.support.proxy.pair import Pair, cluster, rows
from wolfscale.proxy.execution import state_checks

pytestmark = pytest.mark.mariadb

SETS_TENANT = "UPDATE t SET v = next_tenant() WHERE id = 1"
READS_TENANT = "SELECT @tenant FOR UPDATE"


@pytest.fixture(autouse=True)
def _programs(servers: Pair) -> Iterator[None]:
    servers.change(
        "CREATE OR REPLACE FUNCTION demo.next_tenant() RETURNS INT BEGIN SET @tenant = 2; RETURN 2; END",
        "CREATE OR REPLACE FUNCTION demo.changed() RETURNS INT RETURN ROW_COUNT()",
        "CREATE OR REPLACE FUNCTION demo.found() RETURNS INT RETURN FOUND_ROWS()",
        "CREATE OR REPLACE VIEW demo.counts AS SELECT demo.changed() AS changed",
        "CREATE OR REPLACE VIEW demo.finds AS SELECT demo.found() AS found",
    )
    yield
    servers.fill()


@pytest.mark.parametrize("waiting", ["BEGIN", "ALTER TABLE t COMMENT 'waited'"])
async def test_session_that_waits_for_the_successor_has_asked_the_old_leader(servers: Pair, waiting: str):
    async with cluster(servers) as proxy:
        with await proxy.run(proxy.connect) as connection:
            await proxy.run(rows, connection, SETS_TENANT)
            proxy.change(ending=True)

            def go_on():
                rows(connection, waiting)
                assert rows(connection, READS_TENANT) == [(2,)]

            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, go_on)
                await proxy.until_sessions(lambda found: found[0]["State"] == "Waiting for a leader")
                await proxy.switch_over()
                proxy.change(ending=False)


async def test_switchover_waits_for_a_statement_that_has_just_begun(servers: Pair, monkeypatch):
    monkeypatch.setattr(state_checks, "COMMAND_SECONDS", 600.0)
    async with cluster(servers) as proxy, await servers.primary.connect() as holder:
        with await proxy.run(proxy.connect) as connection:
            await holder.query("BEGIN")
            await holder.query("SELECT * FROM demo.t FOR UPDATE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(proxy.run, rows, connection, SETS_TENANT)
                await proxy.until_sessions(lambda found: found[0]["Runs_on"] and found[0]["Leader_id"])
                proxy.change(writable=False)
                assert await proxy.listener.respond("uploads", {}) == 1
                await holder.query("ROLLBACK")
                await proxy.switch_over()
            assert await proxy.run(rows, connection, READS_TENANT) == [(2,)]


@pytest.mark.parametrize(("view", "expected"), [("counts", -1), ("finds", 3)])
async def test_unknown_view_on_the_leader_gets_the_counts_of_a_local_read(servers, view, expected):
    async with cluster(servers) as proxy:
        with await proxy.run(proxy.connect) as connection:
            await proxy.run(rows, connection, "DELETE FROM t WHERE id = 0")
            assert len(await proxy.run(rows, connection, "SELECT * FROM t")) == 3
            proxy.change(database_ready=False)
            assert await proxy.run(rows, connection, f"SELECT * FROM {view}") == [(expected,)]
