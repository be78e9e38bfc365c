"""How long a read waits for the server beside the node, and that the next ones do not wait for the same."""

from functools import partial
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import trio

from tests.support.proxy.fast_path_session import READ_ONLY_QUERY
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.consistency import Level, SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import NoReplica
from wolfscale.proxy.execution.executor import ReadAwaitingLeader, ReplicaAvailable
from wolfscale.proxy.execution.freshness import Freshness
from wolfscale.proxy.execution.replica_wait import ReplicaWait
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.routing import LOCAL, Route, route, wait_for_replica
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal

SECONDS = 5.0


def at(applied: int, *, committed: int = 100) -> View:
    return View(
        term=1, writable=True, database_ready=True, committed_sequence=committed, applied_sequence=applied
    )


def freshness(views: Views, written: int) -> Freshness:
    """Of a session that has written up to this sequence."""
    consistency = SessionConsistency(Level.NODE)
    consistency.on_written(written)
    return freshness_of(views, consistency)


def freshness_of(views: Views, consistency: SessionConsistency, seconds=SECONDS) -> Freshness:
    connections: Any = SimpleNamespace(waits=Waits(), writer=None, backends=SimpleNamespace(views=views))
    return Freshness(
        connections, RoutingFacts(), SettingsJournal(), consistency, SessionLimits(replica_seconds=seconds)
    )


async def may_read(reads: Freshness) -> bool:
    """Wait as the router says."""
    return await reads.wait(
        wait_for_replica(reads._consistency, reads._backends.views.progress.applied_sequence)
    )


async def waited(reads: Freshness) -> tuple[bool, float]:
    """What came of it, and how long it took."""
    began = trio.current_time()
    return await may_read(reads), trio.current_time() - began


@pytest.mark.autojump
async def test_only_the_first_read_waits_for_a_server_that_is_far_behind() -> None:
    views = Views(at(10))
    assert await waited(freshness(views, 20)) == (False, SECONDS)
    assert await waited(freshness(views, 20)) == (False, 0)
    assert await waited(freshness(views, 30)) == (False, 0)
    assert await waited(freshness(views, 10)) == (True, 0)
    views.update(at(19))
    assert await waited(freshness(views, 30)) == (False, 0)
    views.update(at(20))
    assert await waited(freshness(views, 30)) == (False, SECONDS)
    assert await waited(freshness(views, 31)) == (False, 0)


@pytest.mark.autojump
async def test_read_waits_for_a_server_that_catches_up() -> None:
    views = Views(at(10))

    async def catch_up() -> None:
        await trio.sleep(SECONDS / 2)
        views.update(at(20))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(catch_up)
        assert await waited(freshness(views, 20)) == (True, SECONDS / 2)
    assert views.missed_sequence == 0


@pytest.mark.autojump
async def test_what_no_log_has_is_not_waited_for_by_the_others() -> None:
    views = Views(at(10, committed=12))
    assert await waited(freshness(views, 1000)) == (False, SECONDS)
    views.update(at(12, committed=12))
    assert await waited(freshness(views, 12)) == (True, 0)
    assert await waited(freshness(views, 13)) == (False, SECONDS)


def beside_a_writer(written: int) -> SessionConsistency:
    """A session of a proxy that has told another one of a commit with this sequence."""
    acknowledged = Acknowledged()
    acknowledged.note(written)
    return SessionConsistency(Level.NODE, acknowledged)


@pytest.mark.autojump
@pytest.mark.parametrize(
    ("changes", "read_here"), [({}, False), ({"writable": False}, True), ({"elsewhere": True}, True)]
)
async def test_write_that_the_local_log_lacks_is_not_given_up_while_the_leader_can_respond(
    changes: dict[str, bool], read_here: bool
) -> None:
    views = Views(msgspec.structs.replace(at(12, committed=12), **changes))
    reads = freshness_of(views, beside_a_writer(13))
    assert not await may_read(reads)
    assert await may_read(reads) is read_here


@pytest.mark.autojump
async def test_read_that_loses_the_leader_goes_back_to_a_server_that_lacks_another_sessions_write() -> None:
    views = Views(msgspec.structs.replace(at(12, committed=12), writable=False))

    async def reselect_reader() -> bool:
        return False

    connections: Any = SimpleNamespace(
        backends=SimpleNamespace(views=views),
        may_read=True,
        reselect_reader=reselect_reader,
    )
    consistency = beside_a_writer(13)
    routed = partial(route, READ_ONLY_QUERY, RoutingFacts(), consistency, views, SessionLimits())
    read = ReadAwaitingLeader(connections, consistency, routed, SessionLimits().leader_seconds)
    with trio.fail_at(read.until), pytest.raises(ReplicaAvailable):
        await read.until_writable()


@pytest.mark.autojump
async def test_read_that_has_run_for_long_gets_the_whole_wait_for_the_next_leader() -> None:
    views = Views(at(12, committed=12))
    connections: Any = SimpleNamespace(backends=SimpleNamespace(views=views), may_read=True)
    consistency = SessionConsistency(Level.NODE)
    routed = partial(route, READ_ONLY_QUERY, RoutingFacts(), consistency, views, SessionLimits())
    read = ReadAwaitingLeader(connections, consistency, routed, SECONDS)
    await read.until_writable()
    await trio.sleep(10 * SECONDS)
    assert read.until == trio.current_time() + SECONDS


@pytest.mark.autojump
async def test_read_without_fallback_waits_anew_once_a_replica_has_run_it() -> None:
    context: Any = SimpleNamespace(
        connections=SimpleNamespace(may_read=True, waits=Waits()),
        consistency=SimpleNamespace(may_fall_back=False),
        route=lambda _: Route(LOCAL, ""),
        limits=SessionLimits(leader_seconds=SECONDS),
        last=SimpleNamespace(used=1.0),
    )
    wait = ReplicaWait(context, READ_ONLY_QUERY)
    assert await wait.tries_again()
    context.last.used = 2.0
    await trio.sleep(10 * SECONDS)
    assert await wait.tries_again()
    await trio.sleep(SECONDS)
    with pytest.raises(NoReplica):
        await wait.tries_again()


@pytest.mark.autojump
@pytest.mark.parametrize(
    ("changes", "seconds"), [({}, 0.02), ({"writable": False}, 1), ({"elsewhere": True}, 1)]
)
async def test_short_wait_ends_at_the_leader_and_gives_no_write_up(changes, seconds):
    views = Views(msgspec.structs.replace(at(12, committed=12), **changes))
    assert await waited(freshness_of(views, beside_a_writer(13), 0.02)) == (False, seconds)
