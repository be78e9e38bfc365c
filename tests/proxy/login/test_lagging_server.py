"""Logins while the MariaDB beside the node is behind: newer databases and accounts are there."""

import threading
from collections.abc import Sequence
from dataclasses import replace

import pymysql
import pytest

from tests.support.proxy.pair import LIMITS, Pair, cluster, rows
from wolfscale.proxy.cluster.accounts import Account
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.login import authentication as dialogue
from wolfscale.proxy.login import login_server
from wolfscale.proxy.login.authentication import find_accounts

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
    async with cluster(servers, limits=replace(LIMITS, replica_seconds=0.5)) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "CREATE TABLE waited (i INT)")
                servers.catch_up()
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                try:
                    rows(connection, "INSERT INTO waited VALUES (1)")
                    monkeypatch.setattr(login_server, "BEHIND_SECONDS", 0.1)
                    proxy.connect().close()
                    # It would wait longer than its client does.
                    monkeypatch.setattr(login_server, "BEHIND_SECONDS", 3600)
                    rows(connection, "INSERT INTO waited VALUES (2)")
                    with proxy.connect() as another:
                        assert rows(another, "SELECT COUNT(*) FROM waited") == [(2,)]
                finally:
                    servers.replica.execute("START SLAVE SQL_THREAD")
                rows(connection, "DROP TABLE waited")

        await proxy.run(client)


async def test_account_that_is_not_applied_yet_is_waited_for(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    looked_up = threading.Event()

    async def find(backends: Backends, user: str) -> Sequence[Account]:
        accounts = await find_accounts(backends, user)
        looked_up.set()
        return accounts

    monkeypatch.setattr(dialogue, "find_accounts", find)
    async with cluster(servers) as proxy:

        def catch_up() -> None:
            # The leader's server has let the client in, and the account was not found beside the node.
            assert looked_up.wait(60)
            servers.replica.execute("START SLAVE SQL_THREAD")

        def client() -> None:
            with proxy.connect() as connection:
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                applying = threading.Thread(target=catch_up)
                try:
                    rows(connection, "CREATE USER late IDENTIFIED BY 'secret'")
                    looked_up.clear()
                    applying.start()
                    with proxy.connect(user="late", password="secret", database=None) as another:
                        assert rows(another, "SELECT CURRENT_USER()") == [("late@%",)]
                finally:
                    looked_up.set()
                    applying.join()
                rows(connection, "DROP USER late")

        await proxy.run(client)


async def test_account_that_is_not_applied_in_time_gets_an_error_that_names_the_lag(servers, monkeypatch):
    monkeypatch.setattr(dialogue, "APPLY_SECONDS", 0.1)
    async with cluster(servers) as proxy:

        def client():
            with proxy.connect() as connection:
                servers.replica.execute("STOP SLAVE SQL_THREAD")
                try:
                    rows(connection, "CREATE USER later IDENTIFIED BY 'secret'")
                    with pytest.raises(pymysql.MySQLError, match=r"1053.*behind the leader"):
                        proxy.connect(user="later", password="secret", database=None)
                finally:
                    servers.replica.execute("START SLAVE SQL_THREAD")
                servers.catch_up()
                proxy.connect(user="later", password="secret", database=None).close()
                rows(connection, "DROP USER later")

        await proxy.run(client)
