"""Logins while the MariaDB beside the node is behind: newer databases and accounts are there."""

from dataclasses import replace

import pytest

from tests.support.proxy.pair import LIMITS, Pair, cluster, rows
from wolfscale.proxy.execution import access

pytestmark = pytest.mark.mariadb


async def test_new_database_can_be_logged_in_to_at_once(servers: Pair) -> None:
    async with cluster(servers, limits=replace(LIMITS, replica_seconds=0.5)) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                try:
                    rows(connection, "CREATE DATABASE late")
                    with proxy.connect(database="late") as another:
                        assert rows(another, "SELECT DATABASE()") == [("late",)]
                        rows(another, "CREATE TABLE t (i INT)")
                finally:
                    servers.replica.execute("START SLAVE SQL_THREAD")
                servers.catch_up()
                with proxy.connect(database="late") as another:
                    assert rows(another, "SELECT COUNT(*) FROM t") == [(0,)]
                rows(connection, "DROP DATABASE late")

        await proxy.run(client)


async def test_server_that_was_waited_for_in_vain_delays_no_further_login(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(servers, limits=replace(LIMITS, replica_seconds=3600)) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "CREATE TABLE waited (i INT)")
                servers.catch_up()
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                try:
                    rows(connection, "INSERT INTO waited VALUES (1)")
                    monkeypatch.setattr(access, "LOGIN_WAIT_SECONDS", 0.1)
                    proxy.connect().close()
                    # It would wait longer than its client does.
                    monkeypatch.setattr(access, "LOGIN_WAIT_SECONDS", 3600)
                    rows(connection, "INSERT INTO waited VALUES (2)")
                    with proxy.connect() as another:
                        assert rows(another, "SELECT COUNT(*) FROM waited") == [(2,)]
                finally:
                    servers.replica.execute("START SLAVE SQL_THREAD")
                rows(connection, "DROP TABLE waited")

        await proxy.run(client)


async def test_account_that_is_not_applied_yet_logs_in_on_the_leader(servers):
    async with cluster(servers) as proxy:

        def client():
            with proxy.connect() as connection:
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                try:
                    rows(connection, "CREATE USER later IDENTIFIED BY 'secret'")
                    proxy.connect(user="later", password="secret", database=None).close()
                finally:
                    servers.replica.execute("START SLAVE SQL_THREAD")
                servers.catch_up()
                proxy.connect(user="later", password="secret", database=None).close()
                rows(connection, "DROP USER later")

        await proxy.run(client)
