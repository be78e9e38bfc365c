"""A KILL QUERY ends a listed statement at whichever step or wait it comes, and never the next statement."""

import itertools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import pytest
import trio

from tests.support.proxy.pair import Cluster, cluster
from tests.support.proxy.raw_client import RawClient, execution, raw_client
from tests.support.proxy.replays import errno_of, fail_over, run
from tests.support.waiting import until
from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.proxy.session.session import Session

pytestmark = pytest.mark.mariadb

TIMEOUT = 20
READ = "SELECT SLEEP({}) FROM t WHERE id = 1"
LOCKING = f"{READ} FOR UPDATE"
UPDATE = "UPDATE t SET v = SLEEP({}) WHERE id = 2"
ASLEEP = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep' AND command <> 'Killed'"


async def asleep(proxy: Cluster):
    servers = (proxy.pair.primary, proxy.pair.replica)
    return await until(
        lambda: [(each, id) for each in servers for (id,) in each.execute(ASLEEP)],
        seconds=TIMEOUT,
        every=0.005,
    )


async def lose_connection(proxy: Cluster) -> None:
    [(server, id)] = await asleep(proxy)
    proxy.endings = {id: Ending.NODE}
    server.execute(f"KILL {id}")


async def lose_leader(proxy: Cluster) -> None:
    await lose_connection(proxy)
    with trio.CancelScope(shield=True):
        await fail_over(proxy)


def lacks_leader(proxy: Cluster) -> None:
    proxy.change(writable=False)


async def find_leader(proxy: Cluster) -> None:
    await proxy.until_sessions(lambda rows: any(row["State"] == "Waiting for a leader" for row in rows))
    proxy.change(writable=True)


def lags(proxy: Cluster) -> None:
    proxy.hold_applied = True
    proxy.change(applied_sequence=0)


async def catch_up(proxy: Cluster) -> None:
    # The read may have turned to the leader already.
    await proxy.until_sessions(lambda rows: any(row["State"] not in ("", "Idle") for row in rows))
    proxy.hold_applied = False


@dataclass(frozen=True)
class Way:
    """A statement takes this way to the server on which it sleeps.

    Attributes:
        sql: the statement, with a place for its seconds.
        before: the session's earlier statements; a short run of the statement lets the relay send it.
        hinder: changes the cluster before the statement is sent.
        meanwhile: changes the cluster under the statement.
        errors: what the client may get.
    """

    sql: str
    before: Sequence[str] = ()
    prepared: bool = False
    hinder: Callable[[Cluster], None] | None = None
    meanwhile: Callable[[Cluster], Awaitable[None]] | None = None
    errors: tuple[int, ...] = (1317,)


WAYS = {
    "read": Way(READ),
    "first write": Way(UPDATE),
    "write after a setting": Way(UPDATE, ["DO 0", "SET sql_mode = ''"]),
    "prepared": Way(LOCKING, prepared=True),
    "DDL": Way("CREATE TABLE never SELECT SLEEP({}) AS v"),
    "divided": Way(f"BEGIN; {UPDATE}; COMMIT"),
    "read-only transaction": Way(READ, ["START TRANSACTION READ ONLY"]),
    "no leader": Way(UPDATE, [UPDATE], hinder=lacks_leader, meanwhile=find_leader),
    "lag": Way(READ, [READ, "UPDATE t SET v = UUID() WHERE id = 3"], hinder=lags, meanwhile=catch_up),
    "lost replica": Way(READ, meanwhile=lose_connection),
    "lost replica, relayed": Way(READ, [READ], meanwhile=lose_connection),
    "lost leader": Way(LOCKING, meanwhile=lose_leader),
    "lost leader, relayed": Way(LOCKING, [LOCKING], meanwhile=lose_leader),
    "replay": Way(UPDATE, ["BEGIN", UPDATE], meanwhile=lose_leader, errors=(1317, 1213)),
}


class Moments(trio.abc.Instrument):
    """This instrument counts the steps of a session's task and of its relay while a statement is listed."""

    def __init__(self, session: Session, wanted: int) -> None:
        self.reached = trio.Event()
        self._session, self._left, self._seen = session, wanted, ()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        row = self._session.described()
        state = row["State"], row["Leader_id"], self._session._relayed._state
        frames = itertools.islice(task.iter_await_frames(), 8)
        is_own = any(frame.f_locals.get("self") is self._session for frame, _ in frames)
        if row["Command"] != "Sleep" and (is_own or state != self._seen):
            self._left -= 1
            if self._left < 0:
                self.reached.set()
        self._seen = state


async def kill_at(proxy: Cluster, client: RawClient, way: Way, moment: int) -> bool:
    """Kill a statement at a moment of its way, and return False if it has reached its last server before."""
    session = proxy.listener._sessions[client.connection.connection_id]
    await run(client, *(sql.format(0) for sql in way.before))
    sql = way.sql.format(600)
    command = execution(await client.prepare(sql), []) if way.prepared else b"\3" + sql.encode()
    await until(lambda: session.idle_since, every=0.002)
    moments = Moments(session, moment)
    if way.hinder:
        way.hinder(proxy)

    async def lead_on() -> None:
        if way.meanwhile:
            await way.meanwhile(proxy)
        await asleep(proxy)
        waiting.cancel()

    trio.lowlevel.add_instrument(moments)
    try:
        async with trio.open_nursery() as nursery:
            with trio.fail_after(TIMEOUT), trio.CancelScope() as waiting:
                nursery.start_soon(lead_on)
                await client.send(command)
                await moments.reached.wait()
            nursery.cancel_scope.cancel()
            with trio.fail_after(TIMEOUT, shield=True):
                assert await session.interruption.interrupt()
    finally:
        trio.lowlevel.remove_instrument(moments)
    proxy.change(writable=True)
    proxy.hold_applied = False
    with trio.fail_after(TIMEOUT):
        response = await client.read_response(command[0])
    assert errno_of(response) in way.errors, f"at moment {moment}"
    await run(client, "ROLLBACK", way.sql.format(0).replace("TABLE never", "TEMPORARY TABLE next"))
    return moments.reached.is_set()


@pytest.mark.parametrize("name", WAYS)
async def test_kill_query_at_every_step_ends_the_statement_and_spares_the_next(servers, monkeypatch, name):
    async def no_groups(_proxy, **_arguments):
        return []

    monkeypatch.setattr(Cluster, "groups_written", no_groups)
    async with cluster(servers) as proxy:
        for moment in itertools.count():
            async with raw_client(proxy) as client:
                if not await kill_at(proxy, client, WAYS[name], moment):
                    break
        assert moment > 0
        assert all(what != "unknown" for what, _ in proxy.ddl_markers)


@pytest.mark.parametrize("relayed", [False, True])
async def test_kill_query_that_comes_late_to_its_server_spares_the_next_statement(
    servers, monkeypatch, relayed
):
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        session, interrupt = proxy.listener._sessions[client.connection.connection_id], proxy.interrupt

        async def late(connection_id, **options):
            servers.replica.execute(f"KILL QUERY {connection_id}")
            await client.read_response(3)
            await client.send(b"\3" + READ.format(0.3).encode())
            with trio.move_on_after(0.1):  # No event shows that a statement is not sent.
                await asleep(proxy)
            return await interrupt(connection_id, **options)

        monkeypatch.setattr(proxy, "interrupt", late)
        await run(client, *[READ.format(0), READ.format(0.001)] * relayed)
        await client.send(b"\3" + READ.format(600).encode())
        await asleep(proxy)
        assert await session.interruption.interrupt()
        assert errno_of(await client.read_response(3)) == 0


async def test_execution_that_is_killed_before_it_is_sent_leaves_no_types_or_long_data(servers):
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        session = proxy.listener._sessions[client.connection.connection_id]
        statement = await client.prepare("CREATE OR REPLACE TABLE kept SELECT ? AS v")
        await client.send(b"\x18" + statement.to_bytes(4, "little") + b"\0\0stale")
        begin = proxy.intent_begin

        async def kill_first(*arguments, **options):
            proxy.intent_begin = begin
            assert await session.interruption.interrupt()

        proxy.intent_begin = kill_first
        assert errno_of(await client.command(execution(statement, [b""]))) == 1317
        assert errno_of(await client.command(execution(statement, [b"new"], types=False))) == 0
        assert servers.primary.execute("SELECT CAST(v AS CHAR) FROM demo.kept") == (("new",),)
