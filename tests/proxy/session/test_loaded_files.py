"""LOAD DATA LOCAL while the leader changes: only the client can send its file again."""

import functools
from pathlib import Path
from typing import Any

import pymysql
import pytest
import trio

from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from tests.support.waiting import until

pytestmark = pytest.mark.mariadb

POLL_SECONDS = 0.15
"""InnoDB responds from a cache to who asks more often."""
LOADING = (
    "SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX "
    "WHERE trx_state = 'LOCK WAIT' AND trx_query LIKE 'LOAD DATA%'"
)


async def _load_behind_a_lock(
    servers: Pair, proxy: Cluster, connection: Any, file: Path, end: Any
) -> pymysql.err.MySQLError:
    """Load a file into rows that are locked, and have `end` called with the connection's id; the error."""
    load = f"LOAD DATA LOCAL INFILE '{file}' REPLACE INTO TABLE `lines`"
    errors: list[pymysql.err.MySQLError] = []

    def run() -> None:
        try:
            rows(connection, load)
        except pymysql.err.MySQLError as error:
            errors.append(error)

    async with await servers.primary.connect() as gate:
        await gate.query("BEGIN")
        await gate.query("SELECT * FROM demo.`lines` FOR UPDATE")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy.run, run)
            with trio.fail_after(60):
                found = await until(lambda: servers.primary.execute(LOADING), every=POLL_SECONDS)
                end(found[0][0])
                await until(lambda: not servers.primary.execute(LOADING), every=POLL_SECONDS)
            proxy.change(term=proxy.views.current.term + 1, writable=True)
        await gate.query("ROLLBACK")
    [error] = errors
    return error


@pytest.fixture
def file(servers: Pair, tmp_path: Path) -> Path:
    servers.primary.execute(
        "CREATE OR REPLACE TABLE demo.`lines` (id INT PRIMARY KEY)", "INSERT INTO demo.`lines` VALUES (1)"
    )
    servers.catch_up()
    path = tmp_path / "lines"
    path.write_text("2\n1\n")
    return path


async def test_file_whose_loading_a_leaving_leader_interrupts_can_be_sent_again(
    servers: Pair, file: Path
) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, local_infile=True))

        def interrupt(id: int) -> None:
            proxy.change(writable=False)
            servers.primary.execute(f"KILL QUERY {id}")

        # The second time the relay engine carries it.
        for _ in range(2):
            error = await _load_behind_a_lock(servers, proxy, connection, file, interrupt)
            assert error.args[0] == 1213, error
            assert "not executed" in error.args[1]
            assert await proxy.run(rows, connection, "SELECT * FROM `lines` FOR UPDATE") == [(1,)]
        connection.close()


async def test_client_whose_leader_dies_with_its_file_is_told_so_and_its_session_goes_on(
    servers: Pair, file: Path
) -> None:
    async with cluster(servers) as proxy:
        connection = await proxy.run(functools.partial(proxy.connect, local_infile=True))
        for _ in range(2):
            error = await _load_behind_a_lock(
                servers, proxy, connection, file, lambda id: servers.primary.execute(f"KILL {id}")
            )
            assert error.args[0] == 1180, error
            assert await proxy.run(rows, connection, "SELECT * FROM `lines` FOR UPDATE") == [(1,)]
        connection.close()
