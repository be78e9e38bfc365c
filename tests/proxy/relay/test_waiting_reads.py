"""A read waits in the relay: for the replica, for a confirmation, and for its turn on a full machine."""

import socket
from contextlib import asynccontextmanager

import pytest
import trio

from tests.support.proxy.fast_path_session import READ, WRITE, following
from tests.support.proxy.scripted_relay import CAPABILITIES, QUERY, ROWS, lane_rig
from wolfscale.mysql.constants import Status
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import build_error
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.fallback import FULL_LEADER_SECONDS
from wolfscale.proxy.cluster.read_lease import Confirmation, ReadLease
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.execution import freshness
from wolfscale.proxy.relay import relay, turns
from wolfscale.proxy.relay.relay import Arrival
from wolfscale.proxy.relay.relayed_session import QUEUED
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.state.transaction.response import Response

SENT = packet(QUERY + READ, 0)
WAIT_SECONDS = 0.02


class Clock:
    now = 100.0


class Other:
    """This is the read of another session."""

    def on_turn(self):
        raise AssertionError


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = Clock()
    for module in (freshness, relay, turns):
        monkeypatch.setattr(module, "monotonic", lambda: clock.now)
    monkeypatch.setattr(trio.lowlevel, "notify_closing", lambda _: None)
    return clock


@asynccontextmanager
async def leased(level=Level.CLUSTER, **view):
    """Yield a session whose node has a lease, and has received transaction 5 of the table that it reads."""
    session, numbers = following(CAPABILITIES, **view), SharedNumbers()
    tables = TableChanges(None, numbers)
    numbers.lease_until[0], numbers.lease_term[0] = 1 << 62, 1
    tables._of_reads[session.classifier.classify(READ, session.context.settings.mode).reads, b""] = (0,)
    tables.note_change(0, 5)
    tables.note_received(9, is_scanned=True)
    session.context.limits.replica_seconds = WAIT_SECONDS
    session.context.consistency.choose(level)
    with socket.socket() as requests:
        session.views.lease = ReadLease(numbers, requests, tables)
        async with lane_rig(session) as rig:
            yield rig


def apply(rig, sequence):
    rig.session.views.progress.note(term=1, committed=sequence, applied=sequence)
    rig.relay._release()


def after(rig, clock, seconds):
    clock.now += seconds
    rig.relay._unpark_late()


@pytest.mark.parametrize("level", [Level.CLUSTER, Level.SESSION])
async def test_read_is_sent_at_its_position_and_the_next_one_has_its_route(level):
    async with leased(level) as r:
        r.session.context.consistency.on_written(5)
        r.client_sends(READ)
        apply(r, 4)
        assert not r.local.sent
        assert (r.relayed.wait_state, r.relayed.kept_command) == (freshness.CATCHING_UP, QUERY + READ)
        apply(r, 5)
        assert r.local.sent == SENT
        assert not r.relayed.wait_state
        r.server_sends(r.local, ROWS)
        r.client_sends(READ)
        assert r.session.statistics.planned_reads == 1
    assert r.arrivals == []


@pytest.mark.parametrize(("is_full", "seconds"), [(False, WAIT_SECONDS), (True, FULL_LEADER_SECONDS)])
async def test_read_leaves_the_relay_when_the_leader_would_be_sooner(clock, is_full, seconds):
    async with leased(leader_is_full=is_full) as r:
        r.client_sends(READ)
        after(r, clock, 0.9 * seconds)
        assert r.relayed.wait_state
        after(r, clock, 0.2 * seconds)
    assert r.arrivals == [Arrival.COMMAND]
    assert not r.local.sent


async def test_read_leaves_the_relay_at_a_new_view_even_if_its_position_is_applied():
    async with leased() as r:
        r.client_sends(READ)
        r.session.change(term=2)
        apply(r, 5)
    assert r.arrivals == [Arrival.COMMAND]
    assert not r.local.sent


@pytest.mark.parametrize("level", [Level.CLUSTER, Level.STRONG])
async def test_kill_gives_a_waiting_read_to_the_task(level):
    async with leased(level) as r:
        assert not r.relayed.stop_waiting()
        r.client_sends(READ)
        assert r.relayed.stop_waiting()
    assert r.arrivals == [Arrival.COMMAND]
    assert r.packets.read_nowait() == QUERY + READ
    assert not r.local.sent


async def test_confirmation_for_a_killed_read_does_not_count_for_the_next():
    async with leased(Level.STRONG) as r, trio.open_nursery() as nursery:
        apply(r, 9)
        r.client_sends(READ)
        [(_, confirm_killed)] = r.session.views.lease._sent
        r.relayed.stop_waiting()
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(r.relayed.relay_until_needed)  # It finds the same command once more.
        await trio.testing.wait_all_tasks_blocked()
        confirm_killed(Confirmation.RECEIVED)
        assert not r.local.sent
        [(_, confirm)] = r.session.views.lease._next
        confirm(Confirmation.RECEIVED)
        assert r.local.sent == SENT
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def full(**view):
    """Yield a session and the read of another, which has the only turn."""
    async with lane_rig(following(CAPABILITIES, **view)) as rig:
        rig.relay.turns.limit[0] = 1
        other = Other()
        assert rig.relay.turns.take(other)
        yield rig, other


async def test_slow_read_waits_for_its_turn_and_keeps_it_until_its_last_row(clock):
    async with full() as (r, other):
        r.client_sends(READ)
        assert not r.local.sent
        assert r.relayed.wait_state == QUEUED
        r.relay.turns.end(other)
        assert r.local.sent == SENT
        r.server_sends(r.local, ROWS[:60])
        assert not r.relay.turns.take(other)
        r.relay.turns.end(other)
        clock.now += 2 * turns.QUICK_SECONDS
        r.server_sends(r.local, ROWS[60:])
        assert r.relay.turns.take(other)
        r.client_sends(READ)
        assert r.local.sent == SENT
        assert r.client.sent == ROWS


@pytest.mark.parametrize("fails", [False, True])
async def test_read_that_was_quick_takes_no_further_turn(fails):
    async with full() as (r, other):
        r.client_sends(READ)
        r.relay.turns.end(other)
        r.server_sends(r.local, packet(build_error(1242, "21000", "no"), 1) if fails else ROWS)
        statement = r.session.fast_path.exchange.statement
        assert statement.timing.is_quick is not fails
        if not fails:
            assert r.relay.turns.take(other)
            r.client_sends(READ)
            assert r.local.sent == 2 * SENT


async def test_client_that_does_not_read_loses_its_turn():
    async with full() as (r, other):
        r.client_sends(READ)
        r.relay.turns.end(other)
        r.client.room = 1
        r.server_sends(r.local, ROWS[:60])
        assert r.relay.turns.take(other)


async def test_kill_sends_a_queued_read_at_once():
    async with full() as (r, _):
        r.client_sends(READ)
        r.relayed.skip_queue()
        r.relayed.skip_queue()
        r.server_sends(r.local, ROWS)
        assert (r.local.sent, r.client.sent) == (SENT, ROWS)


@pytest.mark.parametrize("is_closed_here", [False, True])
async def test_queued_read_whose_server_is_lost_runs_again(is_closed_here):
    async with full() as (r, other):
        r.client_sends(READ)
        r.local.broken = r.local.ended = True
        if is_closed_here:
            r.relayed.on_closing(r.relayed._ends[r.session.reader])
        else:
            r.relay.turns.end(other)
            r.fire(r.local)
    assert r.arrivals == [Arrival.COMMAND]
    assert r.packets.read_nowait() == QUERY + READ


@pytest.mark.parametrize(
    ("view", "facts", "sql", "is_queued"),
    [
        ({"is_leader": True}, {}, READ, True),
        ({"is_leader": True}, {}, WRITE, False),
        ({"is_leader": True}, {"autocommit": False}, READ, True),
        ({"is_leader": True}, {"autocommit": False, "isolation": b"SERIALIZABLE"}, READ, False),
        ({"is_leader": True}, {"effects": Effect.TABLE_LOCKS}, READ, False),
        ({"is_leader": True}, {"effects": Effect.USER_LOCKS}, READ, False),
        ({}, {"effects": Effect.TEMPORARY_TABLES}, READ, False),
    ],
)
async def test_on_the_leader_only_a_read_of_its_own_node_without_locks_takes_a_turn(
    view, facts, sql, is_queued
):
    async with full(**view) as (r, _):
        for name, value in facts.items():
            setattr(r.session.context.facts, name, value)
        r.client_sends(sql)
        assert r.relay.turns.has_queue is is_queued
        assert bool(r.leader.sent) is not is_queued


@pytest.mark.parametrize(
    ("earlier", "is_queued"),
    [
        ((b"BEGIN", READ), True),
        ((b"BEGIN", WRITE, READ), False),
        ((b"BEGIN", READ + b" FOR UPDATE"), False),
        ((b"BEGIN", WRITE, b"BEGIN"), True),
    ],
)
async def test_read_in_a_transaction_takes_a_turn_until_that_may_have_locked_rows(earlier, is_queued):
    async with full(is_leader=True) as (r, _):
        session = r.session
        for sql in earlier:
            statement = session.classifier.classify(sql, session.context.settings.mode)
            response = Response(session.writer, statement, sql, Status.IN_TRANS, in_trans=True)
            session.context.facts.transaction.on_response(response)
        r.client_sends(READ)
        assert r.relay.turns.has_queue is is_queued
        assert bool(r.leader.sent) is not is_queued
