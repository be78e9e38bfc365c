"""An id consists of a zero bit, 41 bits of milliseconds since the epoch, 10 of node and 12 of sequence."""

from dataclasses import dataclass

from wolfscale.common.ids.errors import IdTimeOverflow

EPOCH_MS = 1_767_225_600_000
"""Ids count time from 2026-01-01 00:00:00 UTC, given here in milliseconds since 1970. Never change it."""

TIME_BITS, NODE_BITS, SEQUENCE_BITS = 41, 10, 12
NODE_NUMBERS = 1 << NODE_BITS
SEQUENCE_NUMBERS = 1 << SEQUENCE_BITS
POSITIONS = 1 << (TIME_BITS + SEQUENCE_BITS)
MAX_ID = (1 << (TIME_BITS + NODE_BITS + SEQUENCE_BITS)) - 1

END_MS = EPOCH_MS + (1 << TIME_BITS) - 1
"""This is the last millisecond that fits into 41 bits; no id is issued in it."""

MAX_COUNT = SEQUENCE_NUMBERS
"""One request gets at most this many ids, which is one millisecond's worth."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IdParts:
    """An id is made up of a time, a node and a sequence number.

    Attributes:
        time_ms: milliseconds since 1970, at or after the time on the node's clock.
        node: the member's number modulo 1024.
        sequence: a counter from 0 to 4095 within the node's millisecond.
    """

    time_ms: int
    node: int
    sequence: int


def build_id(parts: IdParts) -> int:
    """Build an id from its time, node and sequence number.

    Raises:
        IdTimeOverflow: the time is before 2026 or beyond 41 bits.
        ValueError: the node or the sequence number is out of range.
    """
    if not 0 <= parts.node < NODE_NUMBERS or not 0 <= parts.sequence < SEQUENCE_NUMBERS:
        raise ValueError(f"no id holds the node {parts.node} and the sequence number {parts.sequence}")
    return id_at(position_of(parts.time_ms) + parts.sequence, parts.node)


def parse_id(id: int) -> IdParts:
    """Split an id into its time, node and sequence number.

    Raises:
        ValueError: the number is negative or longer than 63 bits.
    """
    if not 0 <= id <= MAX_ID:
        raise ValueError(f"{id} is not a valid id: ids are positive and have at most 63 bits")
    return IdParts(
        time_ms=EPOCH_MS + (id >> (NODE_BITS + SEQUENCE_BITS)),
        node=id >> SEQUENCE_BITS & NODE_NUMBERS - 1,
        sequence=id & SEQUENCE_NUMBERS - 1,
    )


def position_of(time_ms: int) -> int:
    """Return the first position (time and sequence number combined) of a millisecond.

    Raises:
        IdTimeOverflow: the time is before 2026 or beyond 41 bits.
    """
    position = time_ms - EPOCH_MS << SEQUENCE_BITS
    if not 0 <= position < POSITIONS:
        raise IdTimeOverflow(time_ms)
    return position


def time_of(position: int) -> int:
    """Return the time of a position in milliseconds since 1970."""
    return EPOCH_MS + (position >> SEQUENCE_BITS)


def id_at(position: int, node: int) -> int:
    """Return the id that combines a position (time and sequence number) with a node number."""
    time, sequence = position >> SEQUENCE_BITS, position & SEQUENCE_NUMBERS - 1
    return time << (NODE_BITS + SEQUENCE_BITS) | node << SEQUENCE_BITS | sequence
