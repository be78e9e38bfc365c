"""A method's signature declares the arguments of a call between processes, for both of its ends."""

import inspect
from collections.abc import Callable
from typing import Any, get_type_hints

import msgspec


def arguments_of(method: Callable[..., Any], *, as_array: bool = False) -> type[msgspec.Struct]:
    """Return a struct with a field for each parameter of a method, apart from `self`.

    A decoder ignores the fields that it does not know, and fills in the defaults. So a call may gain an
    argument with a default, and still pass between neighbouring releases.
    """
    types = get_type_hints(method)
    _, *parameters = inspect.signature(method).parameters.values()
    fields = [
        (each.name, types[each.name], msgspec.NODEFAULT if each.default is each.empty else each.default)
        for each in parameters
    ]
    return msgspec.defstruct(method.__name__, fields, kw_only=True, array_like=as_array)
