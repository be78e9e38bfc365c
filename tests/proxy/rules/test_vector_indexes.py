"""Vector indexes under session variables that MariaDB does not log."""

import pymysql
import pytest

from tests.support.proxy.pair import Pair, cluster, rows

pytestmark = pytest.mark.mariadb

TABLE = "CREATE OR REPLACE TABLE demo.vectors (id INT PRIMARY KEY, v VECTOR(2) NOT NULL, VECTOR INDEX (v){})"
SETTINGS = ["mhnsw_default_distance = cosine", "mhnsw_default_m = 12"]


@pytest.fixture(autouse=True)
def has_vectors(servers: Pair) -> None:
    servers.need((11, 8), "vector indexes")


@pytest.mark.parametrize("setting", SETTINGS)
def test_fact_31_servers_make_vector_indexes_by_settings_of_their_own(servers: Pair, setting: str) -> None:
    servers.primary.execute(f"SET {setting}", TABLE.format(""))
    servers.catch_up()
    made = {server.execute("SHOW CREATE TABLE demo.vectors") for server in (servers.primary, servers.replica)}
    assert len(made) == 2


async def test_vector_index_says_itself_what_a_session_may_not_set(servers: Pair) -> None:
    async with cluster(servers) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                for setting in SETTINGS:
                    with pytest.raises(pymysql.err.MySQLError, match="VECTOR INDEX") as refused:
                        rows(connection, f"SET {setting}")
                    assert refused.value.args[0] == 1227
                rows(connection, TABLE.format(" M=12 DISTANCE=cosine"))
                rows(connection, "INSERT INTO vectors VALUES (1, VEC_FromText('[1,2]'))")
                near = "SELECT id FROM vectors ORDER BY VEC_DISTANCE(v, VEC_FromText('[1,1]')) LIMIT 1"
                assert rows(connection, near) == [(1,)]
            servers.catch_up()
            one, other = (
                server.execute("SHOW CREATE TABLE demo.vectors")
                for server in (servers.primary, servers.replica)
            )
            assert one == other

        await proxy.run(client)
        assert proxy.listener.statistics.local_statements >= 1
