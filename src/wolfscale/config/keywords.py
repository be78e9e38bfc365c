"""A keyword is a value of an enum or a literal in a key's type, and may be written in any letter case."""

from collections.abc import Iterator
from enum import Enum
from typing import Literal, get_args, get_origin


def as_keyword(value: object, annotation: object) -> object:
    """Return the keyword of a type that a value spells, or else the value as it is."""
    if isinstance(value, dict) and get_origin(annotation) is dict:
        return {name: as_keyword(item, annotation) for name, item in value.items()}
    if not isinstance(value, str):
        return value
    return next((each for each in _keywords(annotation) if str(each).lower() == value.lower()), value)


def _keywords(annotation: object) -> Iterator[object]:
    if get_origin(annotation) is Literal:
        yield from get_args(annotation)
    elif isinstance(annotation, type) and issubclass(annotation, Enum):
        yield from (member.value for member in annotation)
    else:
        for part in get_args(annotation):
            yield from _keywords(part)
