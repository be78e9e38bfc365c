"""A client runs diagnostics on the node that it chooses, and sees who is connected where."""

import pytest
import trio

from tests.support.cluster.proxy import standalone_proxy
from tests.support.prepared import execute
from tests.support.proxy.raw_client import RawClient
from tests.support.waiting import TIMEOUT
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.results import EOF_HEADER

pytestmark = pytest.mark.cluster

WHO = "SELECT @@GLOBAL.socket"
TABLE = "CREATE OR REPLACE TABLE demo.chosen (id INT PRIMARY KEY)"


async def connect(port, *, node="", user=ACCOUNT):
    user += f"+wolfscale_node={node}" if node else ""
    return await Connection.connect(user=user, password=PASSWORD, host=LOOPBACK, port=port, database=DATABASE)


def on(number, sql):
    return f"/* wolfscale_node = node-{number} */ {sql}"


async def errno(client, sql):
    with pytest.raises(ServerError) as raised:
        await client.query(sql)
    return raised.value.errno


async def sockets_of(cluster):
    return {number: (await cluster.query(number, WHO))[0][0] for number in cluster.numbers}


async def roles(cluster, *statements):
    """Run statements, and return the leader and both followers once all have applied them."""
    await cluster.on_writable(statements)
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    return leader, *cluster.followers(leader)


async def listed(client, session):
    rows = (await client.query("SHOW WOLFSCALE SESSIONS")).mappings()
    return next((row for row in rows if row["Id"] == str(session.connection_id)), None)


async def test_each_node_is_reached_from_each_address(cluster):
    leader, home, _ = await roles(cluster)
    sockets = await sockets_of(cluster)
    async with standalone_proxy(cluster) as proxy:
        for port in (proxy.port, cluster.node(leader).mysql_port, cluster.node(home).mysql_port):
            async with await connect(port) as client:
                for number, socket in sockets.items():
                    assert await client.value(on(number, WHO)) == socket
                    assert (await execute(client, on(number, WHO), ())).rows == [(socket.encode(),)]
                    await client.query(on(number, "SELECT 1 / 0"))
                    assert (await client.query("SHOW WARNINGS")).rows
                    assert await client.value(WHO) == sockets[leader]
                    await client.query(f"SET wolfscale_node = 'node-{number}'")
                    assert await client.value(WHO) == socket
                    assert (await client.query(f"WOLFSCALE EXPLAIN {WHO}")).rows[0][0] == f"node-{number}"
                    assert (await client.query("SHOW ENGINE INNODB STATUS")).rows
                    await client.query("SET wolfscale_node = DEFAULT")
                assert await errno(client, on(9, WHO)) == 1105
        async with await connect(proxy.port, node="local") as client:
            assert await errno(client, WHO) == 1105
            assert (await listed(client, client))["Node"] == "standalone proxy"


async def test_choice_in_the_user_name_ends_with_its_session(cluster):
    leader, *_ = await roles(cluster)
    sockets = await sockets_of(cluster)
    for number in cluster.numbers * 2:
        async with await connect(cluster.node(number).mysql_port, node="local") as agent:
            await agent.query("SET lock_wait_timeout = 2")
            assert await agent.value(WHO) == sockets[number]
            await agent.query("SET wolfscale_node = ''")
            assert (await agent.query(f"{WHO}, @@lock_wait_timeout")).rows[0] == (sockets[leader], "2")
            await agent.query("SET wolfscale_node = DEFAULT")
            assert await agent.value("SELECT @@wolfscale_node") == "local"
        async with await connect(cluster.node(number).mysql_port) as client:
            assert await client.value(WHO) == sockets[leader]


async def test_reset_and_change_of_user_restore_the_choice_of_the_login(cluster):
    leader, home, away = await roles(cluster, "CREATE USER visitor")
    sockets = await sockets_of(cluster)
    async with await connect(cluster.node(home).mysql_port, node="local") as client:
        await client.query(f"SET wolfscale_node = 'node-{away}'")
        await RawClient(client).command(bytes((Command.RESET_CONNECTION,)))
        assert await client.value(WHO) == sockets[home]
        for user, number in ((b"visitor+wolfscale_node=local", home), (b"visitor", leader)):
            await client.packets.command(ChangeUser(user=user, plugin=NATIVE_PASSWORD.encode()).build())
            while (await client.packets.read())[0] == EOF_HEADER:
                await client.packets.write(b"")
            assert (await client.query(f"{WHO}, CURRENT_USER()")).rows[0] == (sockets[number], "visitor@%")
    await cluster.on_writable(["DROP USER visitor"])


async def test_chosen_node_runs_no_write(cluster):
    _, home, _ = await roles(
        cluster,
        TABLE,
        "CREATE FUNCTION demo.chosen_f() RETURNS INT BEGIN INSERT INTO chosen VALUES (1); RETURN 1; END",
        "CREATE VIEW demo.chosen_v AS SELECT demo.chosen_f()",
    )
    async with await connect(cluster.node(home).mysql_port) as client:
        for number in cluster.numbers:
            await client.query(f"SET wolfscale_node = 'node-{number}'")
            await client.query("SET SESSION TRANSACTION READ WRITE")
            assert await errno(client, "INSERT INTO chosen VALUES (2)") == 1235
            assert await errno(client, "SELECT * FROM chosen_v") in (1290, 1792)
            assert not await cluster.query(number, "SELECT * FROM demo.chosen")
    await cluster.on_writable(["DROP VIEW demo.chosen_v", "DROP FUNCTION demo.chosen_f"])


async def test_chosen_node_keeps_no_lock_and_stays_out_of_transactions(cluster):
    _, home, away = await roles(cluster, TABLE)
    async with await connect(cluster.node(home).mysql_port, node=f"node-{away}") as client:
        await client.query("SET autocommit = 0")
        await client.query("SELECT * FROM chosen")
        await roles(cluster, TABLE)
        await client.query("SET wolfscale_node = ''")
        await client.query("INSERT INTO chosen VALUES (1)")
        await client.query(f"SET wolfscale_node = 'node-{away}'")
        assert await errno(client, WHO) == 1235
        await client.query("COMMIT")
        await cluster.wait_row_count(away, "SELECT * FROM demo.chosen", 1)
        assert await client.value("SELECT id FROM chosen") == "1"


async def test_sessions_show_their_node_and_what_pins_them_to_those_with_process(cluster):
    _, home, away = await roles(cluster, f"GRANT SELECT ON demo.* TO clerk IDENTIFIED BY '{PASSWORD}'")
    port = cluster.node(away).mysql_port
    async with (
        await connect(cluster.node(home).mysql_port) as client,
        await connect(port) as watcher,
        await connect(port, user="clerk") as clerk,
    ):
        row = await listed(watcher, client)
        assert (row["Node"], row["Pinned_because"]) == (f"node-{home}", "")
        await client.query("CREATE TEMPORARY TABLE scratch (id INT)")
        row = await listed(watcher, client)
        assert "temporary table" in row["Pinned_because"]
        assert row["Held_on_leader"] == "temporary tables"
        assert await listed(watcher, clerk)
        assert not await listed(clerk, client)
        assert await errno(clerk, on(home, "SHOW ENGINE INNODB STATUS")) == 1227
    await cluster.on_writable(["DROP USER clerk"])


async def test_statement_on_a_chosen_node_is_listed_and_killed(cluster):
    leader, home, away = await roles(cluster)
    running = "SELECT id FROM information_schema.PROCESSLIST WHERE state = 'User sleep'"

    async def sleep(client):
        assert await errno(client, "SELECT SLEEP(600) FROM seq_1_to_2") == 1317

    for number in (home, away):
        async with (
            await connect(cluster.node(home).mysql_port, node=f"node-{number}") as client,
            await connect(cluster.node(leader).mysql_port) as killer,
        ):
            with trio.fail_after(TIMEOUT):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(sleep, client)
                    await cluster.wait_row_count(number, running, 1)
                    assert (await listed(killer, client))["Runs_on_node"] == f"node-{number}"
                    assert await killer.value(running) == str(client.connection_id)
                    own_id = await killer.value(on(number, running))
                    with pytest.raises(ServerError, match="SHOW WOLFSCALE SESSIONS"):
                        await killer.query(on(number, f"KILL {own_id}"))
                    await killer.query(f"KILL QUERY {client.connection_id}")


async def test_lagging_follower_responds_itself(cluster):
    leader, home, _ = await roles(cluster, TABLE)
    with await cluster.admin(home) as holder:
        holder.cursor().execute("LOCK TABLES demo.chosen READ")
        await cluster.query(leader, "INSERT INTO demo.chosen VALUES (1)")
        async with await connect(cluster.node(home).mysql_port, node="local") as agent:
            assert await agent.value("SELECT COUNT(*) FROM chosen") == "0"
            assert (await agent.query("SHOW ALL SLAVES STATUS")).rows
    await cluster.wait_level()


async def test_last_node_responds_without_a_leader_and_not_for_the_others(cluster):
    leader, home, away = await roles(cluster)
    sockets, port = await sockets_of(cluster), cluster.node(home).mysql_port
    async with await connect(port, node=f"node-{away}") as client:
        assert await client.value(WHO) == sockets[away]
        await cluster.terminate(away)
        cluster.pause(leader)  # an orderly stop would hand the leadership over
        await cluster.wait_for(lambda seen: seen[home] is not None and seen[home].leader is None, "no leader")
        assert await errno(client, WHO) == 1105
        async with await connect(port, node="local") as agent:
            await agent.query("SET lock_wait_timeout = 2")
            assert await agent.value(WHO) == sockets[home]
            assert await listed(agent, client)
            assert f"node-{away}" in (await agent.query("SHOW WARNINGS")).rows[0][2]
        cluster.resume(leader)
        cluster.launch(away)
        await cluster.wait_level()
        assert await client.value(WHO) == sockets[away]
