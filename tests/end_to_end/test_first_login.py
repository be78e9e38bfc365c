"""The account that the configuration names can log in as soon as a health check passes."""

from contextlib import suppress
from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.health import get
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.demo.cluster import START_WAIT_SECONDS
from wolfscale.demo.plan import LOOPBACK

pytestmark = pytest.mark.cluster

APPLICATION = {"database": "shop", "application_user": "seller", "application_password": "correct-horse"}


async def wait_healthy(cluster: ClusterUnderTest, number: int, check: str) -> None:
    async def passes() -> bool:
        with suppress(ConnectionError):
            return (await get(cluster, number, check))[0] == 200
        return False

    # A promotion takes only a tenth of a second.
    await until(passes, f"node-{number} to pass {check}", seconds=START_WAIT_SECONDS, every=0.001)


def write(port: int, statement: str) -> None:
    login = {"user": "seller", "password": "correct-horse", "database": "shop"}
    with pymysql.connect(host=LOOPBACK, port=port, autocommit=True, **login) as connection:
        connection.cursor().execute(statement)


@pytest.mark.parametrize("check", ["/health?role=member", "/health"], ids=["image", "chart"])
async def test_configured_account_logs_in_as_soon_as_a_node_is_healthy(check: str) -> None:
    cluster = ClusterUnderTest(2, settings={"database": APPLICATION})

    async def start_and_write(number: int, statement: str, *, bootstrap: bool = False) -> None:
        cluster.launch(number, bootstrap=bootstrap)
        await wait_healthy(cluster, number, check)
        await trio.to_thread.run_sync(partial(write, cluster.node(number).mysql_port, statement))

    cluster.plan.write()
    try:
        await start_and_write(1, "CREATE TABLE t (id INT PRIMARY KEY)", bootstrap=True)
        assert await cluster.terminate(1) == 0
        # A login may be too slow to notice an account that comes just after the first writes.
        log = cluster.node(1).log_path.read_text()
        assert log.index("creating the first account") < log.index("MariaDB is primary")
        await start_and_write(1, "INSERT INTO t VALUES (1)")
        await start_and_write(2, "INSERT INTO t VALUES (2)")
    finally:
        await cluster.stop()
        cluster.remove_files()
