"""Which statements the leader's node makes DDL markers for."""

from collections.abc import Awaitable, Callable
from typing import cast

import pytest
import trio

from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.node.node import Node
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle

TERM, SESSION = 5, 40


class _Node:
    """One that leads: its calls are its own."""

    def __init__(self) -> None:
        self.term = TERM
        self._handlers: dict[str, Callable[[bytes], Awaitable[bytes]]] = {}

    def handle_rpc(self, name: str, handler: Callable[[bytes], Awaitable[bytes]]) -> None:
        self._handlers[name] = handler

    async def call(self, _to: None, name: str, payload: bytes, *, timeout: float, **_) -> bytes:
        with trio.fail_after(timeout):
            return await self._handlers[name](payload)


class _Lifecycle:
    """A primary's, with the parts that are asked here."""

    def __init__(self) -> None:
        self.changes = self.marked_sessions = self
        self.writable = True
        self.while_waiting: Callable[[], None] = lambda: None
        self.open: list[int] = []

    async def takes_statements_of(self, _connection_id: int) -> bool:
        return self.writable

    async def wait_until(self, _condition: object) -> None:
        self.while_waiting()

    async def demand(self) -> None:
        pass

    async def begin(self, connection_id: int, _tables: object, *, is_program: bool) -> None:
        self.open.append(connection_id)

    def end(self, connection_id: int, *, finished: bool) -> None:
        assert finished
        self.open.remove(connection_id)


@pytest.fixture
def lifecycle() -> _Lifecycle:
    return _Lifecycle()


@pytest.fixture
def calls(lifecycle: _Lifecycle) -> DdlMarkerCalls:
    return DdlMarkerCalls(cast("Node", _Node()), cast("Lifecycle", lifecycle), lifecycle)


async def test_mark_stands_until_the_statement_ends(calls: DdlMarkerCalls, lifecycle: _Lifecycle) -> None:
    await calls.begin(SESSION, term=TERM)
    await calls.end(SESSION, term=TERM - 1, finished=True)
    assert lifecycle.open == [SESSION]
    await calls.end(SESSION, term=TERM, finished=True)
    assert lifecycle.open == []


async def test_old_leaders_connection_gets_no_mark_from_the_next(
    calls: DdlMarkerCalls, lifecycle: _Lifecycle
) -> None:
    with pytest.raises(DatabaseUnavailable):
        await calls.begin(SESSION, term=TERM - 1)
    assert lifecycle.open == []


async def test_statement_whose_turn_comes_after_a_switch_over_gets_no_mark(
    calls: DdlMarkerCalls, lifecycle: _Lifecycle
) -> None:
    def switch_over() -> None:
        lifecycle.writable = False

    lifecycle.while_waiting = switch_over
    with pytest.raises(DatabaseUnavailable):
        await calls.begin(SESSION, term=TERM)
    assert lifecycle.open == []
