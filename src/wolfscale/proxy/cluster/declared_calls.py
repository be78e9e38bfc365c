"""A method's signature declares a call on the control stream, for both the sender and the handler.

Arguments travel by name; `arguments_of` says how they may change between releases.
"""

import enum
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from functools import wraps
from typing import Any, Concatenate, cast, get_type_hints

import msgspec

from wolfscale.errors import WolfScaleError
from wolfscale.host.net.declared_arguments import arguments_of
from wolfscale.proxy.errors import ControlLost

UNKNOWN_REQUEST = "knows no request"
"""The error of every release has these words for a call that it lacks."""
REQUEST_TIMEOUT_S = 10.0


class OnNewTerm(enum.Enum):
    """A standalone proxy does this with a pending call when the term ends, since its node may hang."""

    WAIT = enum.auto()
    REPEAT = enum.auto()
    """Any node can handle the call, and repeating it on a second node is harmless."""
    FAIL = enum.auto()
    """Only the leader of the term that the call names can execute it."""


@dataclass(frozen=True, kw_only=True)
class Declaration:
    """A declaration has what both ends know of a call; see `call`."""

    arguments: type[msgspec.Struct]
    needs_leader: bool
    on_new_term: OnNewTerm
    timeout_seconds: float


DECLARATIONS: dict[str, Declaration] = {}
"""This table has all calls by their names on the wire."""


def call[Method: Callable[..., Coroutine[Any, Any, Any]]](
    name: str,
    *,
    needs_leader: bool = False,
    on_new_term: OnNewTerm = OnNewTerm.WAIT,
    timeout_seconds: float = REQUEST_TIMEOUT_S,
) -> Callable[[Method], Method]:
    """Turn a method without a body into one that sends its arguments with its object's `request`.

    Args:
        name: the call's name on the wire.
        needs_leader: a node that is cut off from the leader fails the call instead of letting it wait.
        on_new_term: what a standalone proxy does if the term ends first.
        timeout_seconds: how long the proxy waits for the response.
    """

    def declare(method: Method) -> Method:
        types, arguments = get_type_hints(method), arguments_of(method)
        DECLARATIONS[name] = Declaration(
            arguments=arguments,
            needs_leader=needs_leader,
            on_new_term=on_new_term,
            timeout_seconds=timeout_seconds,
        )
        # A later release may give a result to a call that has none.
        result = Any if types["return"] is type(None) else types["return"]

        @wraps(method)
        async def send(self: Any, *positional: Any, **named: Any) -> Any:
            named.update(zip(arguments.__struct_fields__, positional, strict=False))
            try:
                return msgspec.convert(await self.request(name, **named), result)
            except msgspec.ValidationError as error:
                raise ControlLost(f"the node's response to {name} is invalid: {error}") from error

        send.__name__ = name
        return cast(Method, send)

    return declare


class Handlers:
    """This table has the node's function for each call; it begins as a copy of `shared`."""

    def __init__(self, shared: Handlers | None = None) -> None:
        self._functions: dict[str, Callable[..., Any]] = dict(shared._functions) if shared else {}

    def add[**Arguments, Result](
        self,
        declared: Callable[Concatenate[Any, Arguments], Awaitable[Result]],
        function: Callable[Arguments, Awaitable[Result] | Result],
    ) -> None:
        """Have a function with the same arguments and result execute a declared call."""
        name = declared.__name__
        # A misnamed argument must fail at the node's start, not at a rare call.
        inspect.signature(function).bind(**dict.fromkeys(DECLARATIONS[name].arguments.__struct_fields__))
        self._functions[name] = function

    async def handle(self, name: str, arguments: dict[str, Any]) -> Any:
        """Execute a request, and return its result.

        Raises:
            WolfScaleError: the call is unknown, its arguments are not as declared, or it has failed.
        """
        if name not in self._functions:
            raise WolfScaleError(f"this node {UNKNOWN_REQUEST} {name!r}: worker and node differ in version")
        try:
            typed = msgspec.convert(arguments, DECLARATIONS[name].arguments)
        except msgspec.ValidationError as error:
            raise WolfScaleError(f"the request {name!r} is invalid: {error}") from error
        result = self._functions[name](**msgspec.structs.asdict(typed))
        return await result if inspect.isawaitable(result) else result
