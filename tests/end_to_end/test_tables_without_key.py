"""A large change of a table without a key: followers are done soon, and one of them can lead."""

import pytest

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.logs import logged
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

INDEXING = "adding a temporary index to apply a large change to a table without a key"
ROWS = 50_000
"""Without an index followers search for longer than anything here waits."""


async def test_successor_is_there_soon_after_a_change_of_many_rows_without_a_key(
    cluster: ClusterUnderTest,
) -> None:
    leader = await cluster.wait_writable()
    with cluster.clients.connect(leader) as connection, connection.cursor() as cursor:
        cursor.execute(
            "CREATE OR REPLACE TABLE demo.first_keyless (a INT, t TEXT, d DOUBLE, v INT AS (a + 1), p POINT)"
        )
        cursor.execute(
            f"INSERT INTO demo.first_keyless (a, t, d) SELECT seq, CONCAT('row ', seq), seq / 7 "
            f"FROM seq_1_to_{ROWS}"
        )
        cursor.execute("CREATE OR REPLACE TABLE demo.second_keyless AS SELECT a, t FROM demo.first_keyless")
        # No index may take the place of a foreign key's.
        cursor.execute("CREATE TABLE demo.referred (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_2")
        cursor.execute("CREATE TABLE demo.narrow (id INT REFERENCES referred (id)) SELECT 1 AS id")
        cursor.execute("CREATE TABLE demo.wide (id INT REFERENCES referred (id), n INT) SELECT 1 AS id")
        cursor.execute("BEGIN")
        cursor.execute("UPDATE demo.narrow, demo.wide SET narrow.id = 2, wide.id = 2")
        cursor.execute("UPDATE demo.first_keyless SET a = a + 1")
        cursor.execute("DELETE FROM demo.second_keyless WHERE a % 2")
        cursor.execute("COMMIT")
        # Has the definition that the server shows while it applies this.
        cursor.execute("CREATE OR REPLACE TABLE demo.like_keyless LIKE demo.first_keyless")
    # The successor changes its role between the first table's index and the second's.
    await cluster.wait_for(
        lambda _: all(logged(cluster, number, INDEXING) for number in cluster.followers(leader)),
        "the followers to index the first table",
    )
    cluster.kill(leader, Part.BOTH)
    await cluster.wait_successor(leader)
    cluster.launch(leader)
    await assert_identical(cluster)
    await cluster.on_writable(
        ["USE demo", "DROP TABLE first_keyless, second_keyless, like_keyless, narrow, wide, referred"]
    )
