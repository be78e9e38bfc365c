"""A declared call reaches its handler with typed arguments, also from another release."""

import pytest

from wolfscale.errors import WolfScaleError
from wolfscale.proxy.cluster.declared_calls import Handlers
from wolfscale.proxy.cluster.node_calls import NodeCalls


@pytest.fixture
def handlers() -> Handlers:
    handlers = Handlers()
    handlers.add(
        NodeCalls.set_mark,
        lambda connection_id, term, tables, is_program: (connection_id, term, tables[0].name),
    )
    return handlers


async def test_call_of_another_release_gets_defaults_and_loses_unknown_arguments(handlers: Handlers) -> None:
    arguments = {"connection_id": 7, "tables": [["shop", "t"]], "newer": True}
    assert await handlers.handle("intent_begin", arguments) == (7, 0, "t")


@pytest.mark.parametrize(("name", "reason"), [("intent_begin", "is invalid"), ("newer", "knows no request")])
async def test_call_that_is_not_as_declared_fails_alone(handlers: Handlers, name: str, reason: str) -> None:
    with pytest.raises(WolfScaleError, match=reason):
        await handlers.handle(name, {})


def test_handler_with_other_arguments_is_refused_at_once(handlers: Handlers) -> None:
    with pytest.raises(TypeError):
        handlers.add(NodeCalls.ids, lambda number: [number])
