"""The CALL of a stateless procedure costs no further queries, and may be redefined at any moment."""

from contextlib import AsyncExitStack

import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.prepared import execute
from tests.support.process_list import AS_SENT
from tests.support.waiting import TIMEOUT
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection

pytestmark = pytest.mark.cluster

SETUP = (
    "CREATE OR REPLACE TABLE demo.called (id INT PRIMARY KEY, n INT)",
    "INSERT INTO demo.called VALUES (1, 0), (2, 0), (3, 0), (4, 0)",
    "CREATE OR REPLACE PROCEDURE demo.nested() BEGIN END",
    "CREATE OR REPLACE PROCEDURE demo.shows(k INT) SELECT n FROM called WHERE id = k",
    # A running CALL keeps the routines that its session has loaded, so most CALLs must not load `nested`.
    "CREATE OR REPLACE PROCEDURE demo.add_one(k INT) "
    "BEGIN UPDATE called SET n = n + 1 WHERE id = k; IF k > 2 THEN CALL nested(); END IF; END",
    "CREATE OR REPLACE PROCEDURE demo.count_into(OUT total INT) SELECT COUNT(*) INTO total FROM called",
    "CREATE OR REPLACE FUNCTION demo.keep(k INT) RETURNS INT RETURN @kept := k",
)
QUERIES = "SELECT VARIABLE_VALUE FROM information_schema.SESSION_STATUS WHERE VARIABLE_NAME = 'Questions'"
WAITING = f"SELECT 1 FROM information_schema.PROCESSLIST WHERE {AS_SENT} LIKE 'UPDATE called%'"


async def connect(cluster, number, stack):
    port = cluster.node(number).mysql_port
    client = await Connection.connect(
        user=ACCOUNT, password=PASSWORD, host=LOOPBACK, port=port, database=DATABASE
    )
    return await stack.enter_async_context(client)


async def until_queries(client, call, expected=0):
    """Repeat a CALL until the proxy sends the leader only so many queries of its own with it."""
    with trio.fail_after(TIMEOUT):
        while True:
            before = int(await client.value(QUERIES + " FOR UPDATE"))
            await client.query(call)
            if int(await client.value(QUERIES + " FOR UPDATE")) == before + 2 + expected:
                return


async def pinned_because(client):
    sessions = (await client.query("SHOW WOLFSCALE SESSIONS")).mappings()
    return next(row["Pinned_because"] for row in sessions if row["Id"] == str(client.connection_id))


async def relayed(cluster, number):
    return (await cluster.status_of(number)).proxy.counters.get("relayed_statements", 0)


async def test_stateless_call_is_relayed_and_leaves_reads_on_the_follower(cluster):
    near = cluster.followers(await cluster.wait_writable())[0]
    await cluster.on_writable(SETUP)
    async with AsyncExitStack() as stack:
        first, client = [await connect(cluster, near, stack) for _ in range(2)]
        await until_queries(first, "CALL add_one(1)")
        await until_queries(first, "CALL shows(1)")
        before, calls = await relayed(cluster, near), 0
        with trio.fail_after(TIMEOUT):
            # COM_STMT_PREPARE is relayed too.
            while await relayed(cluster, near) < before + 2 * calls + 50:
                for _ in range(50):
                    await execute(client, "CALL add_one(?)", (2,))
                    calls += 1
                    assert await client.value("CALL shows(2)") == str(calls)
        assert await pinned_because(client) == ""
        assert await client.value("SELECT n FROM called WHERE id = 2") == str(calls)
        await client.query("CALL add_one(keep(2))")
        assert "temporary table" in await pinned_because(client)


async def test_state_of_procedure_that_is_redefined_at_any_moment_outlives_the_leader(cluster):
    leader = await cluster.wait_writable()
    near, far = cluster.followers(leader)
    await cluster.on_writable(SETUP)
    async with AsyncExitStack() as stack:
        definer = await connect(cluster, far, stack)
        during, at_once, on_leader, out, long = [
            await connect(cluster, number, stack) for number in (near, near, leader, near, near)
        ]
        await until_queries(out, "CALL count_into(@kept)", expected=1)
        for client in (on_leader, at_once, during):
            await until_queries(client, "CALL add_one(1)")
        await long.query(f"CALL add_one('{'0' * 5000}' + keep(4))")
        # A new session is not yet tied to the leader by its first CALLs.
        on_leader = await connect(cluster, leader, stack)
        await on_leader.query("CALL add_one(1)")
        assert await pinned_because(on_leader) == ""

        await definer.query("BEGIN")
        await definer.query("SELECT * FROM called WHERE id = 3 FOR UPDATE")
        await during.query("CALL add_one(1)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(during.query, "CALL add_one(3)")
            nursery.start_soon(on_leader.query, "CALL add_one(3)")
            await cluster.wait_row_count(leader, WAITING, 2)
            other = await connect(cluster, far, stack)
            await other.query("CREATE OR REPLACE PROCEDURE nested() SET @kept = 4")
            await at_once.query("CALL add_one(4)")
            await definer.query("ROLLBACK")
        assert "temporary table" in await pinned_because(on_leader)

        clients = (during, at_once, out, long)
        for client in clients:
            await client.query("DO 0")  # The proxy has read the variables before it takes this.
        cluster.kill(leader)
        await cluster.wait_successor(leader)
        assert [await client.value("SELECT @kept") for client in clients] == ["4"] * len(clients)
    cluster.launch(leader)
    await assert_identical(cluster)
