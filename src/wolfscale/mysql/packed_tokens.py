"""The tokens of long SQL are kept as six bytes each, and made again when they are read (pure).

As objects they would take over a hundred bytes each, which is some fifty times the memory of the SQL.
"""

from array import array
from collections.abc import Callable, Iterator, Sequence
from typing import overload

_MAX_LENGTH = 255


class Packer[Token]:
    """A packer stores where the tokens of one text are."""

    __slots__ = ("_kinds", "_lengths", "_long", "_make", "_starts")

    def __init__(self, make: Callable[[int, int, int], Token]) -> None:
        """Start without tokens; `make` returns a token for its kind's number, its start and its end."""
        self._make = make
        self._starts = array("I")
        self._lengths = bytearray()
        self._kinds = bytearray()
        self._long: dict[int, Token] = {}
        """These tokens have the length 0 above. They are made once, since each may be megabytes long."""

    def add(self, kind: int, start: int, end: int, token: Token) -> None:
        """Store the next token."""
        if end - start > _MAX_LENGTH:
            self._long[len(self._starts)], end = token, start
        self._starts.append(start)
        self._lengths.append(end - start)
        self._kinds.append(kind)

    def token(self, place: int) -> Token:
        """Return the token at an index."""
        start, length = self._starts[place], self._lengths[place]
        return self._make(self._kinds[place], start, start + length) if length else self._long[place]

    def tokens(self) -> PackedTokens[Token]:
        """Return all tokens so far."""
        return PackedTokens(self.token, range(len(self._starts)))


class PackedTokens[Token](Sequence[Token]):
    """This sequence reads like a tuple of tokens, but a slice of it copies nothing."""

    __slots__ = ("_places", "_token")

    def __init__(self, token: Callable[[int], Token], places: range) -> None:
        self._token = token
        self._places = places

    def __len__(self) -> int:
        return len(self._places)

    def __iter__(self) -> Iterator[Token]:
        return map(self._token, self._places)

    @overload
    def __getitem__(self, index: int) -> Token: ...
    @overload
    def __getitem__(self, index: slice) -> PackedTokens[Token]: ...
    def __getitem__(self, index: int | slice) -> Token | PackedTokens[Token]:
        if isinstance(index, slice):
            return PackedTokens(self._token, self._places[index])
        return self._token(self._places[index])

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, tuple | PackedTokens):
            return NotImplemented
        return len(self) == len(other) and all(
            ours == theirs for ours, theirs in zip(self, other, strict=True)
        )

    def __hash__(self) -> int:
        return hash(tuple(self))
