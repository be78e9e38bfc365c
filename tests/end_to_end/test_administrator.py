"""An administrator tunes the servers and creates monitoring accounts, and gains nothing beyond that."""

from collections.abc import Iterator
from functools import partial
from typing import Any

import pymysql
import pytest
import trio
from pymysql.constants import CLIENT

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until_equal
from wolfscale.demo.accounts import ACCOUNT, PASSWORD
from wolfscale.proxy.rules.delegated_variables import DELEGATED
from wolfscale.replication.lifecycle.first_database import (
    administrator_statements,
    owner_statement,
    password_hash,
)

pytestmark = pytest.mark.cluster

CHIEF, CLERK = "chief", "Chief"
"""The names differ only in case, which information_schema ignores in comparisons."""
DENIED = {1044, 1045, 1142, 1227}


class Follower:
    """This class runs statements through a follower's proxy, in a new session for each call."""

    def __init__(self, cluster: ClusterUnderTest, number: int) -> None:
        self._cluster = cluster
        self._number = number

    async def run(self, user: str, *statements: str) -> Any:
        def work() -> Any:
            client = self._cluster.clients.connect(
                self._number, user=user, password=PASSWORD, client_flag=CLIENT.MULTI_STATEMENTS
            )
            with client, client.cursor() as cursor:
                for statement in statements:
                    cursor.execute(statement)
                return cursor.fetchall()

        return await trio.to_thread.run_sync(work)

    async def error(self, user: str, *statements: str) -> int:
        try:
            await self.run(user, *statements)
        except pymysql.err.MySQLError as error:
            return int(error.args[0])
        return 0


@pytest.fixture
def follower(cluster: ClusterUnderTest) -> Iterator[Follower]:
    found = trio.run(_create_accounts, cluster)
    yield found
    trio.run(_clean_up, cluster, found)


async def _create_accounts(cluster: ClusterUnderTest) -> Follower:
    hashed = password_hash(PASSWORD)
    await cluster.on_writable(
        [*administrator_statements(CHIEF, hashed), owner_statement(CLERK, hashed, "demo")]
    )
    await cluster.wait_level()
    return Follower(cluster, cluster.followers(await cluster.wait_writable())[0])


async def _clean_up(cluster: ClusterUnderTest, found: Follower) -> None:
    for name, *_ in await found.run(ACCOUNT, "SHOW WOLFSCALE SETTINGS"):
        await found.run(ACCOUNT, f"SET GLOBAL {name} = DEFAULT")
    await cluster.on_writable([f"DROP USER {CHIEF}, {CLERK}"])
    await cluster.wait_level()


async def _wait_everywhere(cluster: ClusterUnderTest, query: str, row: tuple[Any, ...]) -> None:
    for number in cluster.numbers:
        await until_equal(partial(cluster.query, number, query), (row,))


async def test_settings_of_an_administrator_reach_all_servers_and_outlast_the_leader(
    cluster: ClusterUnderTest, follower: Follower
) -> None:
    query = (
        "SELECT @@slow_query_log, @@long_query_time, @@userstat, @@max_connections, @@innodb_buffer_pool_size"
    )
    wanted = (1, 0.25, 1, 700, 160 << 20)
    await follower.run(
        CHIEF,
        "SET GLOBAL slow_query_log = ON;",
        "SET GLOBAL long_query_time = .25, userstat = true, @@global.max_connections = 700",
        "SET GLOBAL innodb_buffer_pool_size = 160*1024*1024",
    )
    await _wait_everywhere(cluster, query, wanted)
    assert [row[2] for row in await follower.run(CHIEF, "SHOW WOLFSCALE SETTINGS")] == [CHIEF] * 5
    leader = await cluster.wait_writable()
    cluster.kill(leader)
    await cluster.wait_successor(leader)
    await follower.run(CHIEF, "SET GLOBAL slow_query_log = DEFAULT")
    cluster.launch(leader)
    await cluster.wait_serving()
    await _wait_everywhere(cluster, query, (0, *wanted[1:]))


async def test_each_listed_variable_can_be_set(follower: Follower) -> None:
    shown = dict(await follower.run(CHIEF, "SHOW GLOBAL VARIABLES"))
    values = {name: shown[name] if shown[name][:1].isdigit() else f"'{shown[name]}'" for name in DELEGATED}
    await follower.run(
        CHIEF, "SET GLOBAL " + ", ".join(f"{name} = {values[name]}" for name in sorted(values))
    )


async def test_slow_statement_is_found_in_the_log_table(follower: Follower) -> None:
    await follower.run(
        CHIEF, "SET GLOBAL log_output = 'FILE,TABLE', long_query_time = 0.05, slow_query_log = 1"
    )
    slow = "SET @planted = SLEEP(0.06)"
    assert (slow,) in await follower.run(CHIEF, slow, "SELECT sql_text FROM mysql.slow_log")


async def test_setting_leaves_the_transaction_open_whatever_the_session_has_set(follower: Follower) -> None:
    assert await follower.run(
        CHIEF,
        "SET sql_mode = 'ORACLE', sql_select_limit = 1, max_join_size = 1, autocommit = 0",
        "INSERT INTO users (id, name, email) VALUES (-1, 'a', 'b')",
        "SET GLOBAL userstat = 1",
        "SELECT @@in_transaction, @@GLOBAL.userstat",
    ) == ((1, 1),)


async def test_refused_setting_changes_nothing(follower: Follower) -> None:
    for statement, errno in (
        ("SET GLOBAL userstat = 1, long_query_time = 'x'", 1232),
        ("SET GLOBAL userstat = 1, log_slow_rate_limit = 0", 1231),
        ("SET GLOBAL userstat = 1, innodb_buffer_pool_size = 1024*1024*1024*1024*1024", 1231),
        ("SET GLOBAL userstat = 1, max_connections = 10", 1227),
        ("SET GLOBAL userstat = 1, slow_query_log_file = 'other'", 1227),
        ("SET GLOBAL userstat = (SELECT 1)", 1227),
        ("SET GLOBAL userstat = 1; DO 1", 1227),
        ("SET GLOBAL userstat = 1 /* not closed", 1064),
        ("EXECUTE IMMEDIATE 'SET GLOBAL userstat = 1'", 1235),
        ("PREPARE s FROM CONCAT('SET GLOBAL ', 'userstat = 1')", 1235),
    ):
        assert await follower.error(CHIEF, statement) == errno, statement
    assert await follower.run(CHIEF, "SELECT @@GLOBAL.userstat") == ((0,),)
    assert await follower.run(CHIEF, "SHOW WOLFSCALE SETTINGS") == ()


@pytest.mark.parametrize("user", [CHIEF, ACCOUNT])
async def test_monitoring_account_is_made_and_cannot_administer(follower: Follower, user: str) -> None:
    assert await follower.error(CLERK, "SET GLOBAL userstat = 1") == 1227
    await follower.run(user, f"GRANT PROCESS, REPLICATION CLIENT, SLAVE MONITOR, SELECT ON *.* TO {CLERK}")
    await follower.run(CLERK, "SHOW ENGINE INNODB STATUS", "SHOW ALL SLAVES STATUS", "SHOW BINARY LOGS")
    assert await follower.error(CLERK, "SET GLOBAL userstat = 1") == 1227
    assert await follower.error(CLERK, f"GRANT PROCESS ON *.* TO {CHIEF}") in DENIED


async def test_administrator_without_the_grant_option_gets_it_from_another(follower: Follower) -> None:
    revoke = f"REVOKE SELECT, GRANT OPTION ON *.* FROM {CHIEF}"
    await follower.run(ACCOUNT, revoke)
    assert await follower.error(CHIEF, "SET GLOBAL userstat = 1") == 1227
    await follower.run(ACCOUNT, f"GRANT SELECT ON *.* TO {CHIEF} WITH GRANT OPTION")
    await follower.run(CHIEF, "SET GLOBAL userstat = 1", f"GRANT PROCESS ON *.* TO {CLERK}")


async def test_administrator_gets_no_further_privilege(follower: Follower) -> None:
    by_mariadb = (
        *(
            f"GRANT {privilege} ON *.* TO {CHIEF}"
            for privilege in ("ALL", "SUPER", "BINLOG ADMIN", "READ_ONLY ADMIN", "FILE", "SET USER", "UPDATE")
        ),
        f"GRANT UPDATE ON mysql.* TO {CLERK}",
        f"GRANT UPDATE ON mysql.global_priv TO {CHIEF}",
        f"GRANT INSERT ON wolfscale.global_settings TO {CHIEF}",
        f"REVOKE ALL ON mysql.* FROM {CHIEF}",
        "CREATE DEFINER = wolfscale@localhost VIEW borrowed AS SELECT 1",
        "SET GLOBAL slow_query_log_file = 'other'",
        "SET GLOBAL general_log_file = 'other'",
        "SET GLOBAL read_only = 0",
        "SET SESSION sql_log_bin = 0",
        "DELETE FROM mysql.db WHERE 0",
    )
    by_the_proxy = (
        f"REVOKE SELECT, SHOW VIEW, EVENT, LOCK TABLES ON mysql.* FROM {CHIEF}",
        "REVOKE SHOW VIEW ON mysql.* FROM wolfscale_api@localhost",
        rf"GRANT ALL ON `mysq\l`.* TO {CLERK}",
        "REVOKE PROCESS ON *.* FROM wolfscale@localhost",
        "SET GLOBAL init_connect = 'DO 1'",
    )
    for statement in (*by_the_proxy, *by_mariadb):
        assert await follower.error(CHIEF, statement) in DENIED, statement
    await follower.run(CHIEF, "CREATE PROCEDURE unseen(text TEXT) EXECUTE IMMEDIATE text")
    for statement in (*by_mariadb, "SET GLOBAL userstat = 1"):
        assert await follower.error(CHIEF, f'CALL unseen("{statement}")') in DENIED, statement
    await follower.run(CHIEF, "DROP PROCEDURE unseen")
