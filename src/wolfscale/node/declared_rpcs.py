"""One method declares an RPC: a call of it sends its arguments, and its body runs on the node that gets them.

Arguments and results travel in MessagePack. The arguments are a map by their names, except that one which is
positional-only travels by itself. Bytes travel as they are, and a result of None as no bytes.
"""

import inspect
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Concatenate, Self, cast, get_type_hints, overload

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.host.net.declared_arguments import arguments_of
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd

type _Method[**Arguments, Result] = Callable[Concatenate[Any, Arguments], Coroutine[Any, Any, Result]]


class RpcService:
    """A service serves the RPCs that its class declares, so it must be created before its node runs."""

    def __init__(self, node: Node) -> None:
        self._node = node
        for declared in vars(type(self)).values():
            if isinstance(declared, Rpc):
                node.handle_rpc(declared.declaration.name, partial(declared.respond, self))


@dataclass(frozen=True, slots=True)
class rpc:  # noqa: N801 - It is used as a decorator.
    """Declare a method of an `RpcService` as an RPC.

    Attributes:
        name: the RPC's name on the wire.
        timeout_seconds: how long the caller waits for the response.
        at_term_end: what a call to the leader does if the term ends first.
    """

    name: str
    timeout_seconds: float
    at_term_end: AtTermEnd = AtTermEnd.FAIL
    # 0.7.0: for some RPCs it wants the arguments as an array, or a truth value as 0 or 1.
    as_array: bool = False
    as_number: bool = False

    def __call__[**Arguments, Result](self, method: _Method[Arguments, Result]) -> Rpc[Arguments, Result]:
        """Return the RPC that takes the method's place in its class."""
        return Rpc(self, method)


class Rpc[**Arguments, Result]:
    """An RPC encodes and decodes as its method's signature says; on a service it is a `BoundRpc`."""

    def __init__(self, declaration: rpc, method: _Method[Arguments, Result]) -> None:
        self.declaration, self.method = declaration, cast(Callable[..., Awaitable[Result]], method)
        self._arguments = arguments_of(method, as_array=declaration.as_array)
        types = get_type_hints(method)
        *_, last = inspect.signature(method).parameters.values()
        self._result = types["return"]
        self._whole = types[last.name] if last.kind is last.POSITIONAL_ONLY else None

    @overload
    def __get__(self, service: None, _owner: object) -> Self: ...
    @overload
    def __get__(self, service: RpcService, _owner: object) -> BoundRpc[Arguments, Result]: ...
    def __get__(self, service: RpcService | None, _owner: object) -> Self | BoundRpc[Arguments, Result]:
        """Bind the RPC to a service, as Python binds a method."""
        return self if service is None else BoundRpc(self, service._node, service)

    def sent_by(self, node: Node) -> BoundRpc[Arguments, Result]:
        """Bind the RPC to a node, for a caller that does not have the service and so cannot use `here`."""
        return BoundRpc(self, node, None)

    def payload(self, positional: tuple[Any, ...], named: dict[str, Any]) -> bytes:
        """Encode the arguments of a call."""
        if self._whole is not None:
            return _encode(*positional)
        by_name = dict(zip(self._arguments.__struct_fields__, positional, strict=False))
        return _encode(self._arguments(**by_name, **named))

    async def respond(self, service: RpcService, payload: bytes) -> bytes:
        """Run the method for a request, and return the response."""
        if self._whole is not None:
            result = await self.method(service, _decode(payload, self._whole))
        else:
            arguments = _decode(payload or _encode({}), self._arguments)
            result = await self.method(service, **msgspec.structs.asdict(arguments))
        return _encode(int(bool(result)) if self.declaration.as_number else result)

    async def send(self, node: Node, to: str | None, payload: bytes) -> Result:
        """Send a request as `Node.call` does, and return its result."""
        declared = self.declaration
        response = await node.call(
            to, declared.name, payload, timeout=declared.timeout_seconds, at_term_end=declared.at_term_end
        )
        if declared.as_number:
            return cast(Result, bool(_decode(response, int)))
        return cast(Result, _decode(response, self._result) if response else None)


@dataclass(frozen=True, slots=True)
class BoundRpc[**Arguments, Result]:
    """These are the ways to call an RPC. Each but `here` and `on_others` raises the errors of `Node.call`."""

    _rpc: Rpc[Arguments, Result]
    _node: Node
    _service: RpcService | None

    async def __call__(self, *positional: Arguments.args, **named: Arguments.kwargs) -> Result:
        """Run the method on the leader."""
        return await self._rpc.send(self._node, None, self._rpc.payload(positional, named))

    async def at(self, address: str, /, *positional: Arguments.args, **named: Arguments.kwargs) -> Result:
        """Run the method on the node with a peer address."""
        return await self._rpc.send(self._node, address, self._rpc.payload(positional, named))

    async def here(self, *positional: Arguments.args, **named: Arguments.kwargs) -> Result:
        """Run the method on this node, without a timeout."""
        return await self._rpc.method(self._service, *positional, **named)

    async def on_others(self, *positional: Arguments.args, **named: Arguments.kwargs) -> list[Result]:
        """Run the method on all other connected members at once; return the results that come in time."""
        node, results = self._node, []

        async def ask(address: str) -> None:
            with suppress(WolfScaleError):
                results.append(await self.at(address, *positional, **named))

        async with trio.open_nursery() as nursery:
            for member in node.membership.members:
                if member.id != node.id and node.connected(member.id):
                    nursery.start_soon(ask, member.address)
        return results


def _encode(value: object) -> bytes:
    return b"" if value is None else value if isinstance(value, bytes) else msgspec.msgpack.encode(value)


def _decode(data: bytes, declared: Any) -> Any:
    return data if declared is bytes else msgspec.msgpack.decode(data, type=declared)
