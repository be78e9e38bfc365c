"""This module defines the base class of every error that WolfScale raises deliberately.

Each package adds its own errors under `WolfScaleError` in its `errors` module. A message says what
happened, to what, and what to do next.
"""

from collections.abc import Iterator


class WolfScaleError(Exception):
    """All WolfScale errors derive from this class, which is never raised itself."""


class InvariantError(WolfScaleError):
    """An invariant was violated, which indicates a bug in WolfScale; the node stops rather than continue."""


def leaves(group: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    """Yield the exceptions of a group, and of the groups within it."""
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from leaves(error)
        else:
            yield error


def first_leaf(error: BaseException) -> BaseException:
    """Return the first exception in the nested groups that nurseries raise, or a single one as it is."""
    return next(leaves(error)) if isinstance(error, BaseExceptionGroup) else error
