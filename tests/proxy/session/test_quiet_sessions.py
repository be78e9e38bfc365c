"""What the proxy tells its servers leaves no warning that a client would take for its own."""

import pytest

from tests.support.proxy.pair import Pair, cluster, rows

pytestmark = pytest.mark.mariadb


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_session_begins_without_warnings(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:

        def client() -> None:
            with proxy.connect() as connection:
                assert rows(connection, "SHOW WARNINGS") == []
                assert rows(connection, "SELECT 1, @@warning_count") == [(1, 0)]
                rows(connection, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
                rows(connection, "SET SESSION session_track_system_variables = 'sql_mode'")
                rows(connection, "SET @a = 1 + 1, SESSION wait_timeout = 600 + 1")
                assert rows(connection, "SHOW WARNINGS") == []
                # The settings are told the other connection.
                assert rows(connection, "SELECT v FROM t WHERE id = 1") == [("one",)]
                assert rows(connection, "SHOW WARNINGS") == []

        await proxy.run(client)
