"""Accounts made under old_passwords, which MariaDB does not log."""

import pytest

from tests.support.proxy.pair import Pair, cluster, rows

pytestmark = pytest.mark.mariadb

STORED = "SELECT JSON_VALUE(Priv, '$.authentication_string') FROM mysql.global_priv WHERE User='hashed'"


def _stored(servers: Pair) -> set[object]:
    servers.catch_up()
    return {server.execute(STORED) for server in (servers.primary, servers.replica)}


def test_fact_31_servers_hash_a_password_by_a_setting_of_their_own(servers: Pair) -> None:
    servers.primary.execute("SET old_passwords = 1", "CREATE USER hashed IDENTIFIED BY 'secret'")
    assert len(_stored(servers)) == 2
    servers.primary.execute("DROP USER hashed")


async def test_account_is_the_same_on_replicas_where_the_setting_is_off(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                rows(connection, "SET old_passwords = 0")
                rows(connection, "CREATE USER hashed IDENTIFIED BY 'secret'")
                assert len(_stored(servers)) == 1
                rows(connection, "DROP USER hashed")

        await proxy.run(client)
