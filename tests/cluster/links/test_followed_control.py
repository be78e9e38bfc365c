"""What a proxy without a node has asked of a node that no longer responds."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
import trio.testing

from wolfscale.cluster.links.followed_cluster import FollowedControl
from wolfscale.proxy.cluster.control_stream import serve_control
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost, ControlMoved


@asynccontextmanager
async def replaced_when_asked() -> AsyncIterator[tuple[FollowedControl, list[str]]]:
    """Yield the client of a node whose term ends instead of its response, and what the next one is asked."""
    views, asked = Views(View(term=1)), []

    async def hang(_name: str, _arguments: dict[str, Any]) -> None:
        views.update(View(term=2))
        await trio.sleep_forever()

    async def respond(name: str, _arguments: dict[str, Any]) -> int:
        asked.append(name)
        return 7

    async with trio.open_nursery() as nursery:
        controls: list[FollowedControl] = []
        for handler in (hang, respond):
            ours, theirs = trio.testing.memory_stream_pair()
            nursery.start_soon(serve_control, theirs, Views(), handler)
            controls.append(FollowedControl(ours, views, lambda: controls[-1]))
            await nursery.start(controls[-1].run)
        yield controls[0], asked
        nursery.cancel_scope.cancel()


async def test_read_position_is_asked_again_in_the_next_term() -> None:
    async with replaced_when_asked() as (control, asked):
        assert await control.read_position() == 7
        assert asked == ["read_position"]


async def test_read_position_is_asked_of_another_node_if_the_stream_has_ended() -> None:
    async with replaced_when_asked() as (control, _):
        control._caller.close()
        assert await control.read_position() == 7


async def test_ddl_marker_fails_with_its_term_and_is_asked_of_nobody_else() -> None:
    async with replaced_when_asked() as (control, asked):
        with pytest.raises(ControlLost, match="the leader changed"):
            await control.intent_begin(1, term=1)
        assert asked == []


async def test_ddl_marker_is_left_to_its_session_if_the_stream_ends_within_the_term() -> None:
    async with replaced_when_asked() as (control, asked):
        control._caller.close()
        with pytest.raises(ControlMoved):
            await control.intent_begin(1, term=1)
        assert asked == []
