"""The manual's queries name the session that blocks the writers, and `KILL` takes the id that they give."""

from contextlib import ExitStack

import pytest
import trio

from tests.docs.pages import code_blocks
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until

pytestmark = pytest.mark.cluster

run = trio.to_thread.run_sync
WRITE = "UPDATE blocked SET a = a + 1 WHERE id = 1"
ALTER = "ALTER TABLE blocked ADD b INT"


@pytest.mark.parametrize(
    ("holding", "waiting", "query"),
    [
        (["BEGIN", WRITE], WRITE, 0),
        (["LOCK TABLES blocked READ"], WRITE, 1),
        (["FLUSH TABLES WITH READ LOCK"], WRITE, 1),
        (["BEGIN", "SELECT * FROM blocked"], ALTER, 1),
    ],
    ids=["row", "table", "backup", "read before DDL"],
)
async def test_holder_on_another_node_is_found_and_killed(cluster: ClusterUnderTest, holding, waiting, query):
    [block] = code_blocks("troubleshooting.md", "Who blocks the writers")
    await cluster.on_writable(
        [
            "CREATE OR REPLACE TABLE demo.blocked (id INT PRIMARY KEY, a INT) SELECT 1 AS id, 0 AS a",
            *(f"CREATE OR REPLACE USER {name} IDENTIFIED BY 'secret'" for name in ("culprit", "on_call")),
            "GRANT ALL ON *.* TO culprit, on_call",
        ]
    )
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    first, second = cluster.followers(leader)
    with ExitStack() as sessions:
        culprit = sessions.enter_context(cluster.clients.connect(first, user="culprit", password="secret"))
        on_call = sessions.enter_context(cluster.clients.connect(second, user="on_call", password="secret"))
        writer = sessions.enter_context(cluster.clients.connect(leader))
        for statement in holding:
            rows(culprit, statement)

        async def holder() -> int | None:
            found = await run(rows, on_call, block.split(";")[query])
            return next((id for id, user, *_ in found if user == "culprit"), None)

        async def writer_waits() -> bool:
            return waiting in {row[7] for row in await run(rows, on_call, "SHOW PROCESSLIST")}

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, rows, writer, waiting)
            await until(writer_waits, "the writer to wait")
            # InnoDB refreshes its tables only after they were not read for 0.1 s.
            await run(rows, on_call, f"KILL {await until(holder, 'the holder to be named', every=0.3)}")
        assert rows(writer, "SELECT a FROM blocked") == [(int(waiting == WRITE),)]
