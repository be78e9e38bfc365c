"""When a drain is over, each statement is interrupted, and its client learns what has become of it."""

import itertools

import pytest
import trio

from tests.support.proxy.compressed_client import compressed_client
from tests.support.proxy.pair import Cluster, Pair, cluster
from tests.support.proxy.raw_client import RawClient, execution, raw_client
from tests.support.waiting import until
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.results import build_error
from wolfscale.proxy.errors import InterruptedByStop, ProxyError, ProxyStopping, UnfinishedAtStop
from wolfscale.proxy.session import session

pytestmark = pytest.mark.mariadb

UPDATE = "UPDATE {t} SET v = v + 1 WHERE id = 1"
_numbers = itertools.count()


def _packet(error: ProxyError) -> bytes:
    return build_error(error.errno, error.sqlstate, str(error))


def _new_table(servers: Pair) -> str:
    table = f"stopped_{next(_numbers)}"
    servers.change(
        "USE demo",
        f"CREATE TABLE {table} (id INT PRIMARY KEY, v INT) SELECT seq id, 0 v FROM seq_1_to_2",
        f"CREATE PROCEDURE {table}() {UPDATE.format(t=table)}",
    )
    return table


def _value(servers: Pair, table: str) -> int:
    return servers.primary.execute(f"SELECT v FROM demo.{table} WHERE id = 1 FOR UPDATE")[0][0]


async def _until_busy(proxy: Cluster, state: str, count: int = 1) -> None:
    await proxy.until_sessions(lambda rows: sum(row["State"].startswith(state) for row in rows) == count)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_running_statement_is_rolled_back_and_its_client_is_told(servers: Pair, leads: bool) -> None:
    table, sent = _new_table(servers), []
    ways = {
        **dict.fromkeys(("task", "relayed", "prepared", "compressed", "transaction"), UPDATE),
        "call": "CALL {t}()",
        "several": f"DO 0; {UPDATE}",
        "divided": f"BEGIN; {UPDATE}; COMMIT",
        "ddl": "ALTER TABLE {t} DROP v",
        "read": "SELECT SUM(seq) FROM seq_1_to_100000000000 WHERE seq % 2",
    }

    async def run(way: str, sql: str) -> None:
        async with (
            compressed_client(proxy.address[1]) if way == "compressed" else raw_client(proxy) as client
        ):
            if way == "relayed":
                await client.query(sql.replace("id = 1", "id = 2"))
            if way == "transaction":
                await client.query("BEGIN")
            command = execution(await client.prepare(sql), []) if way == "prepared" else b"\3" + sql.encode()
            if way == "ddl":
                await until(lambda: len(sent) == len(ways) - 1)
            await client.send(command)
            sent.append(way)
            assert (await client.read_response(command[0]))[-1] == _packet(InterruptedByStop()), way
            with pytest.raises(ConnectionLost):
                await client.packets.read()

    async with (
        cluster(servers, leads=leads) as proxy,
        await servers.primary.connect(database="demo") as holder,
    ):
        await holder.query("BEGIN")
        await holder.query(f"SELECT * FROM {table} WHERE id = 1 FOR UPDATE")
        async with trio.open_nursery() as nursery:
            for way, sql in ways.items():
                nursery.start_soon(run, way, sql.format(t=table))
            await until(lambda: len(sent) == len(ways))
            await _until_busy(proxy, "Running", len(ways))
            proxy.listener.end_drain()
    assert _value(servers, table) == 0


async def _update(client: RawClient, table: str) -> None:
    await client.send(b"\3" + UPDATE.format(t=table).encode())


async def test_statement_that_waits_in_the_proxy_is_interrupted(servers: Pair) -> None:
    table = _new_table(servers)
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        proxy.change(writable=False)
        await _update(client, table)
        await _until_busy(proxy, "Waiting for a leader")
        proxy.listener.end_drain()
        assert await client.packets.read() == _packet(InterruptedByStop())
    assert _value(servers, table) == 0


@pytest.mark.parametrize("relayed", [False, True])
@pytest.mark.parametrize("confirmed", [False, True])
async def test_commit_gets_its_ok_or_is_said_to_be_unknown(
    servers: Pair, monkeypatch: pytest.MonkeyPatch, relayed: bool, confirmed: bool
) -> None:
    monkeypatch.setattr(session, "INTERRUPT_SECONDS", 600 if confirmed else 0.3)
    monkeypatch.setattr(session, "MIN_REQUEST_SECONDS", 600)
    table = _new_table(servers)
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        if relayed:
            await client.query(UPDATE.format(t=table))
        proxy.hold_commits = True
        await _update(client, table)
        await _until_busy(proxy, "Waiting for a majority")
        proxy.listener.end_drain()
        await until(
            lambda: all(one.connections.phase.name == "STOPPED" for one in proxy.listener._all_sessions())
        )
        proxy.hold_commits = not confirmed
        response = await client.packets.read()
        assert client.packets.next_sequence == 2
        if confirmed:
            assert response[:2] == b"\0\1"
            assert await client.query(UPDATE.format(t=table)) == [_packet(ProxyStopping())]
        else:
            assert response == _packet(UnfinishedAtStop())
    assert _value(servers, table) == 1 + relayed


async def test_procedure_whose_handler_would_go_on_is_ended_and_its_client_is_told(servers: Pair) -> None:
    table = _new_table(servers)
    handler = "DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END"
    body = f"BEGIN {handler}; SELECT SLEEP(600) INTO @slept; {UPDATE.format(t=table)}; END"
    servers.change(f"CREATE OR REPLACE PROCEDURE demo.{table}() {body}")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        await client.send(f"\3CALL {table}()".encode())
        await _until_busy(proxy, "Running")
        proxy.listener.end_drain()
        assert await client.packets.read() == _packet(InterruptedByStop())
    assert _value(servers, table) == 0


async def test_insert_that_waits_for_a_named_lock_is_not_cut_short(
    servers: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "INTERRUPT_SECONDS", 600)
    table = _new_table(servers)
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        async with await servers.primary.connect() as holder:
            await holder.query("DO GET_LOCK('stopped', 0)")
            await client.send(f"\3REPLACE {table} VALUES (1, GET_LOCK('stopped', 600))".encode())
            await _until_busy(proxy, "Running")
            proxy.listener.end_drain()
            await until(lambda: len(proxy.interrupted) > 1)
        assert (await client.packets.read())[0] == 0
    assert _value(servers, table) == 1
