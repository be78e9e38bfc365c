"""This module parses and builds the session state changes that a server reports in an OK packet.

With CLIENT_SESSION_TRACK an OK packet ends in a list of changes, each with a type (1 byte), a length and
data. MariaDB tracks the variables named in `session_track_system_variables`. If they include `last_gtid`, the
OK packet of every statement that wrote carries its GTID.
"""

import functools
import re
from enum import IntEnum

import msgspec

from wolfscale.mysql.buffer import PacketBuffer, lenenc_bytes

GTID_VARIABLE = b"last_gtid"

_only_gtid = re.compile(rb"\x00.\x09" + GTID_VARIABLE + rb"(.)([0-9]+-[0-9]+-[0-9]+)", re.DOTALL).fullmatch
"""The response to a write usually reports a single change, `last_gtid`, which this pattern matches."""


class TrackerType(IntEnum):
    """Each session state change has one of these types (enum_session_state_type in include/mysql_com.h)."""

    SYSTEM_VARIABLES = 0
    SCHEMA = 1
    STATE_CHANGE = 2
    GTIDS = 3
    TRANSACTION_CHARACTERISTICS = 4
    TRANSACTION_STATE = 5


_WITH_VALUE = frozenset(
    {TrackerType.SCHEMA, TrackerType.TRANSACTION_STATE, TrackerType.TRANSACTION_CHARACTERISTICS}
)


class SessionChanges(msgspec.Struct, kw_only=True, gc=False):
    """This record collects the session state changes that one or more OK packets reported.

    Attributes:
        gtid: the last statement's GTID, e.g. "0-7-42"; None when nothing was written.
        schema: the new default schema; None when it did not change.
        variables: the other tracked variables by name, as the server sent them.
        state_changed: whether the server's general state-change tracker reported a change.
        transaction_state: the new transaction state, e.g. b"T_______"; None when it did not change.
        transaction_characteristics: SQL that restarts an equivalent transaction; None when the
            characteristics did not change.
    """

    gtid: str | None = None
    schema: bytes | None = None
    variables: dict[bytes, bytes] = msgspec.field(default_factory=dict)
    state_changed: bool = False
    transaction_state: bytes | None = None
    transaction_characteristics: bytes | None = None


def parse_session_changes(data: bytes, into: SessionChanges | None = None) -> SessionChanges:
    """Parse a list of session state changes, skipping unknown types.

    Args:
        data: the list, without its length prefix.
        into: the changes seen before, which newer ones override.

    Raises:
        RemoteProtocolError: the list is truncated.
    """
    changes = into if into is not None else SessionChanges()
    usual = _only_gtid(data)
    if usual is not None and usual[1][0] == len(usual[2]) and data[1] == len(data) - 2:
        changes.gtid = usual[2].decode()
        return changes
    for kind, name, value in _items(data):
        if kind == TrackerType.SYSTEM_VARIABLES:
            if name == GTID_VARIABLE:
                changes.gtid = value.decode("ascii", errors="replace") or None
            else:
                changes.variables[name] = value
        elif kind == TrackerType.SCHEMA:
            changes.schema = value
        elif kind == TrackerType.STATE_CHANGE:
            changes.state_changed = True
        elif kind == TrackerType.TRANSACTION_STATE:
            changes.transaction_state = value
        elif kind == TrackerType.TRANSACTION_CHARACTERISTICS:
            changes.transaction_characteristics = value
    return changes


@functools.lru_cache(maxsize=256)
def _items(data: bytes) -> tuple[tuple[int, bytes, bytes], ...]:
    """Return each change's type, variable name and value; all new connections report the same list."""
    items = []
    buffer = PacketBuffer(data)
    while buffer.remaining:
        kind = buffer.uint8()
        item = PacketBuffer(buffer.lenenc_bytes())
        if kind == TrackerType.SYSTEM_VARIABLES:
            # MariaDB puts one or several name/value pairs into one item.
            while item.remaining:
                items.append((kind, item.lenenc_bytes(), item.lenenc_bytes()))
        elif kind in _WITH_VALUE:
            without_schema = kind == TrackerType.SCHEMA and not item.remaining
            items.append((kind, b"", b"" if without_schema else item.lenenc_bytes()))
        else:
            items.append((kind, b"", b""))
    return tuple(items)


def build_session_changes(changes: SessionChanges) -> bytes:
    """Encode a list of session state changes, without its length prefix."""
    parts = []

    def add(kind: TrackerType, data: bytes) -> None:
        parts.append(bytes((kind,)) + lenenc_bytes(data))

    variables = dict(changes.variables)
    if changes.gtid is not None:
        variables[GTID_VARIABLE] = changes.gtid.encode()
    for name, value in variables.items():
        add(TrackerType.SYSTEM_VARIABLES, lenenc_bytes(name) + lenenc_bytes(value))
    if changes.schema is not None:
        add(TrackerType.SCHEMA, lenenc_bytes(changes.schema))
    if changes.state_changed:
        add(TrackerType.STATE_CHANGE, lenenc_bytes(b"1"))
    if changes.transaction_state is not None:
        add(TrackerType.TRANSACTION_STATE, lenenc_bytes(changes.transaction_state))
    if changes.transaction_characteristics is not None:
        add(TrackerType.TRANSACTION_CHARACTERISTICS, lenenc_bytes(changes.transaction_characteristics))
    return b"".join(parts)
