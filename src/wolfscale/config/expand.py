"""`${NAME}` in a value stands for an environment variable; `$${` is a literal `${`."""

import re
from collections.abc import Mapping
from typing import get_args

_REFERENCE = re.compile(r"\$\$\{|\$\{(?P<name>[^}]*)\}?")
_WHOLE = re.compile(r"\$\{[^}]*\}")
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


def expand(text: str, environment: Mapping[str, str]) -> str:
    """Replace each `${NAME}` with the environment variable's value, which is not expanded again.

    Raises:
        ValueError: a variable is not set, or a reference is malformed; the message names the reference.
    """

    def value(match: re.Match[str]) -> str:
        if match[0] == "$${":
            return "${"
        name = match["name"]
        if not match[0].endswith("}") or not _NAME.fullmatch(name):
            raise ValueError(f"{match[0]!r} is not a valid variable: write ${{NAME}}, or $$ for a literal $")
        if name not in environment:
            raise ValueError(
                f"the environment variable {name} is not set: set it for the process that starts WolfScale"
            )
        return variable(environment[name])

    return _REFERENCE.sub(value, text)


def variable(value: str) -> str:
    """Return an environment variable's value without the carriage return that a Windows env file leaves."""
    return value.removesuffix("\r")


def is_reference(text: str) -> bool:
    """Return whether a string is exactly one `${NAME}`, so that its value may stand for a number."""
    return _WHOLE.fullmatch(text) is not None


def wants_scalar(annotation: object) -> bool:
    """Return whether a key's type is an integer or a boolean, including optional and constrained ones."""
    return annotation in (int, bool) or any(wants_scalar(part) for part in get_args(annotation))


def as_scalar(text: str) -> str | int | bool:
    """Convert an environment variable's value to an integer or a boolean if it has that form."""
    if re.fullmatch(r"[+-]?[0-9]{1,18}", text):
        return int(text)
    return {"true": True, "false": False}.get(text.lower(), text)
