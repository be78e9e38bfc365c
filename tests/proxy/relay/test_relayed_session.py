"""One lane over scripted sockets: each way in which one can have no room, or end, at the wrong moment."""

import os
import random
from select import EPOLLIN, EPOLLOUT

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st

from tests.support.proxy.fast_path_session import READ, WRITE, following
from tests.support.proxy.scripted_relay import (
    CAPABILITIES,
    QUERY,
    ROWS,
    ScriptedEngine,
    ScriptedSocket,
    lane_rig,
)
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import Ok, build_ok
from wolfscale.mysql.session_track import SessionChanges, build_session_changes
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.relay.relay import Arrival
from wolfscale.proxy.relay.relayed_session import RelayedSession

EXAMPLES = 2000 if os.environ.get("WOLFSCALE_HYPOTHESIS") == "chaos" else 30


@pytest.fixture(autouse=True)
def no_descriptors_of_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    """The numbers are nobody's: nothing may be closed or waited for by them."""
    monkeypatch.setattr(trio.lowlevel, "notify_closing", lambda _: None)


async def test_read_goes_out_and_its_rows_come_back() -> None:
    async with lane_rig() as r:
        for count in range(1, 4):
            r.client_sends(READ)
            r.server_sends(r.local, ROWS)
            assert bytes(r.client.sent) == ROWS * count
        assert bytes(r.local.sent) == packet(QUERY + READ, 0) * 3
        assert r.mask(r.client) == r.mask(r.local) == EPOLLIN
    assert r.arrivals == []


async def test_client_without_room_stops_its_server_and_nothing_is_lost() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.client.room = 10
        r.server_sends(r.local, ROWS[:50])
        assert r.mask(r.local) == 0
        assert r.mask(r.client) == EPOLLOUT
        r.client.room = 5
        r.fire(r.client)
        assert r.mask(r.local) == 0
        r.client.room = 1000
        r.fire(r.client)
        assert r.mask(r.client) == r.mask(r.local) == EPOLLIN
        r.server_sends(r.local, ROWS[50:])
        assert bytes(r.client.sent) == ROWS


@pytest.mark.parametrize("room", [0, 1, len(ROWS) - 1])
async def test_client_without_room_for_the_end_gets_it_before_its_next_response(room: int) -> None:
    async with lane_rig() as r:
        r.client_sends(READ, READ)
        r.client.room = room
        r.server_sends(r.local, ROWS)
        assert bytes(r.local.sent) == packet(QUERY + READ, 0), "the next command waits"
        r.client.room = 1000
        r.fire(r.client)
        r.server_sends(r.local, ROWS)
        assert bytes(r.client.sent) == ROWS * 2


async def test_connection_that_is_closed_while_the_client_has_no_room_for_the_end_is_no_loss() -> None:
    async with lane_rig() as r:
        r.client_sends(WRITE)
        r.client.room = 3
        response = packet(build_ok(Ok(), CAPABILITIES), 1)
        r.server_sends(r.leader, response)
        r.relayed.on_closing(r.relayed._ends[r.session.writer])
        r.client.room = 100
        r.fire(r.client)
        assert bytes(r.client.sent) == response
        assert r.session.writer.closed
    assert r.arrivals == []


async def test_server_without_room_gets_the_rest_of_the_command() -> None:
    async with lane_rig() as r:
        r.local.room = 7
        r.client_sends(READ)
        assert r.mask(r.local) == EPOLLIN | EPOLLOUT
        r.local.room = 1000
        r.fire(r.local)
        assert bytes(r.local.sent) == packet(QUERY + READ, 0)
        assert r.mask(r.local) == EPOLLIN
        r.server_sends(r.local, ROWS)
        assert bytes(r.client.sent) == ROWS


async def test_response_that_begins_before_the_command_has_ended_is_passed_on() -> None:
    async with lane_rig() as r:
        r.local.room = 7
        r.client_sends(READ)
        r.server_sends(r.local, ROWS[:30])
        assert bytes(r.client.sent) == ROWS[:30]
        r.local.room = 1000
        r.server_sends(r.local, ROWS[30:])
        assert bytes(r.client.sent) == ROWS


async def test_what_a_client_sends_meanwhile_is_bounded() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.client_sends(READ)
        assert r.mask(r.client) == 0, "no more is read from it"
        r.server_sends(r.local, ROWS)
        r.server_sends(r.local, ROWS)
        assert bytes(r.client.sent) == ROWS * 2
        assert r.mask(r.client) == EPOLLIN


async def test_client_that_has_ended_gets_its_response_first() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.client.ended = True
        r.fire(r.client)
        r.server_sends(r.local, ROWS)
        assert bytes(r.client.sent) == ROWS
    assert r.arrivals == [Arrival.GONE]


async def test_client_that_is_gone_ends_the_ride() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.client.broken = True
        r.server_sends(r.local, ROWS)
    assert r.arrivals == [Arrival.GONE]


@pytest.mark.parametrize("text", [READ, WRITE])
async def test_command_whose_server_cannot_be_written_to_is_treated_by_what_it_is(text: bytes) -> None:
    async with lane_rig() as r:
        r.local.broken = r.leader.broken = True
        r.client_sends(text)
    assert r.arrivals == [Arrival.COMMAND if text is READ else Arrival.UNKNOWN]
    if text is READ:
        assert r.packets.read_nowait() == QUERY + READ


async def test_server_that_ends_within_rows_breaks_the_session() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.server_sends(r.local, ROWS[:60])
        r.local.ended = True
        r.fire(r.local)
    assert r.arrivals == [Arrival.BROKEN]


async def test_server_that_ends_before_rows_leaves_the_command_to_the_task_with_what_came_behind() -> None:
    async with lane_rig() as r:
        r.client_sends(READ, b"something else")
        r.local.ended = True
        r.fire(r.local)
    assert r.arrivals == [Arrival.COMMAND]
    assert r.packets.read_nowait() == QUERY + READ
    assert r.packets.read_nowait() == QUERY + b"something else"


async def test_server_that_ends_while_idle_is_found_out_by_the_next_command() -> None:
    async with lane_rig() as r:
        r.client_sends(READ)
        r.server_sends(r.local, ROWS)
        r.local.ended = True
        r.fire(r.local)
        assert r.mask(r.local) == 0
        assert r.session.reader.closed
        r.client_sends(READ)
    assert r.arrivals == [Arrival.COMMAND]


async def test_unknown_command_wakes_the_task_with_all_that_came() -> None:
    async with lane_rig() as r:
        r.client_sends(b"CREATE TABLE x (a INT)", READ)
    assert r.arrivals == [Arrival.COMMAND]
    assert r.packets.read_nowait() == QUERY + b"CREATE TABLE x (a INT)"
    assert r.packets.read_nowait() == QUERY + READ


async def test_held_response_goes_with_the_view_and_a_server_that_dies_meanwhile_does_not_matter() -> None:
    async with lane_rig() as r:
        changes = build_session_changes(SessionChanges(gtid="0-1-7"))
        response = packet(build_ok(Ok(status=2 | 1 << 14, session_data=changes), CAPABILITIES), 1)
        r.client_sends(WRITE)
        r.server_sends(r.leader, response)
        assert r.relay.held == [r.relayed]
        r.leader.ended = True
        r.fire(r.leader)
        r.relayed.on_view()
        assert not r.client.sent
        r.session.change(committed_sequence=7)
        r.relayed.on_view()
        assert bytes(r.client.sent) == response
        assert r.relay.held == []
    assert r.arrivals == []


async def test_bug_in_a_lane_ends_its_session_only() -> None:
    failures: list[Exception] = []
    session = following(CAPABILITIES)
    packets = PacketStream(NonblockingStream(client := ScriptedSocket(10)))
    relay = ScriptedEngine(session.views)
    relayed = RelayedSession(relay, packets, session.fast_path)  # type: ignore[arg-type]

    async def task() -> None:
        try:
            await relayed.relay_until_needed()
        except KeyError as error:
            failures.append(error)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(task)
        await trio.testing.wait_all_tasks_blocked()
        client.incoming.append(packet(QUERY + READ, 0))

        def fail(_: bytes) -> None:
            raise KeyError("a bug")

        relayed._fast_path = type("Broken", (), {"request": staticmethod(fail), "sent": False})()
        relay.watched[10][1]()
    assert len(failures) == 1
    assert relay.watched == {}


@hypothesis.settings(max_examples=EXAMPLES)
@hypothesis.given(st.randoms(use_true_random=False), st.integers(1, 6))
def test_any_order_of_readiness_gives_every_response_once(random: random.Random, commands: int) -> None:
    """Cut anywhere on all sides, with room for anything from nothing to everything."""
    trio.run(_any_order, random, commands)


async def _any_order(random: random.Random, commands: int) -> None:
    async with lane_rig() as r:
        to_send = packet(QUERY + READ, 0) * commands
        responded = 0
        unsent = b""
        for _ in range(10_000):
            if bytes(r.client.sent) == ROWS * commands:
                break
            for sock in (r.client, r.local):
                sock.room = random.choice((0, 1, 7, 60, 1000))
            if to_send and random.random() < 0.5 and not r.client.incoming:
                size = random.randint(1, len(to_send))
                r.client.incoming.append(to_send[:size])
                to_send = to_send[size:]
            while len(r.local.sent) // len(packet(QUERY + READ, 0)) > responded:
                responded += 1
                unsent += ROWS
            if unsent and not r.local.incoming:
                size = random.randint(1, len(unsent))
                r.local.incoming.append(unsent[:size])
                unsent = unsent[size:]
            for sock in random.sample((r.client, r.local), 2):
                if r.mask(sock) & EPOLLOUT or (r.mask(sock) and sock.incoming):
                    r.fire(sock)
        assert bytes(r.client.sent) == ROWS * commands
        assert bytes(r.local.sent) == packet(QUERY + READ, 0) * commands
        r.client.room = r.local.room = 1000
        r.client_sends(READ)
        r.server_sends(r.local, ROWS)
        assert bytes(r.client.sent) == ROWS * (commands + 1), "the session goes on"
    assert r.arrivals == []
