"""This module reads and edits MariaDB's DDL log, from which a boot finishes or undoes interrupted DDL (pure).

The file consists of blocks. After the header, each holds one entry. A statement has an execute entry, which
points to a chain of actions. Source: MariaDB sql/ddl_log.cc, whose format is the same from 10.6 on.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum, IntFlag
from itertools import islice
from typing import NamedTuple

DDL_LOG = "ddl_recovery.log"
FRM_HANDLER = ".frm"
"""An action with this handler concerns a table's .frm and .par files, and no storage engine."""
PARTITION_HANDLER = "partition"

_MAGIC = b"\xfe\xfe\x0b\x02"
_HEADER = struct.Struct("<4sHH")
"""The header has the magic number, the size of a block, and the offset of the names in a block."""
_ENTRY = struct.Struct("<BBBxIHQ")
"""An entry begins with its type, action, phase, next entry, flags and XID."""
_PHASE_AT, _NEXT_AT = 2, 4
_EXECUTE, _ACTION, _IGNORED = 1, 2, 3
_FINAL_PHASE = 0xFF


class ActionCode(IntEnum):
    """WolfScale interprets the actions with these codes."""

    DELETE = 1
    RENAME = 2
    RENAME_TABLE = 5
    BEGIN_DROP = 7
    DROP_TABLE = 8
    CREATE_VIEW = 13
    CREATE_TRIGGER = 15
    ALTER_TABLE = 16


class AlterPhase(IntEnum):
    """WolfScale interprets these phases of an ALTER TABLE."""

    IN_PLACE_COMMITTED = 2
    IN_PLACE = 3
    CREATED = 5
    COPIED = 6
    OLD_RENAMED = 7


class AlterFlag(IntFlag):
    """An ALTER TABLE has these flags; it is `PARTITIONED` if the table is so both before and after it."""

    RENAME = 0x01
    PARTITIONED = 0x10


class Names(NamedTuple):
    """Each action has these names, whose meaning depends on its code."""

    handler: str = ""
    schema: str = ""
    name: str = ""
    from_handler: str = ""
    from_schema: str = ""
    from_name: str = ""
    temporary: str = ""
    extra: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """An action is one step of a statement's recovery; `block` is 0 until the log holds it."""

    code: int
    names: Names
    phase: int = 0
    flags: int = 0
    block: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Chain:
    """A chain has the remaining actions for one interrupted statement.

    Attributes:
        block: the block of the execute entry.
        xid: the number that the statement has in the binlog; 0 unless it got as far as being logged.
        actions: the actions, in their order of execution.
    """

    block: int
    xid: int
    actions: tuple[Action, ...]


class DdlLog:
    """This object holds a DDL log; one without a valid header has no chains, as in MariaDB."""

    def __init__(self, data: bytes) -> None:
        magic, self._size, self._names_at = _HEADER.unpack_from(data.ljust(_HEADER.size))
        is_valid = magic == _MAGIC and _ENTRY.size <= self._names_at < self._size
        starts = range(0, len(data) - self._size + 1, self._size) if is_valid else ()
        self._blocks = [bytearray(data[start : start + self._size]) for start in starts]

    def __bytes__(self) -> bytes:
        return b"".join(self._blocks)

    def chains(self) -> list[Chain]:
        """Return the chains that the next boot would execute."""
        found = []
        for number, block in enumerate(self._blocks):
            kind, _, _, first, _, xid = _ENTRY.unpack_from(block)
            if kind == _EXECUTE:
                found.append(Chain(block=number, xid=xid, actions=tuple(self._actions(first))))
        return found

    def all_actions(self) -> Iterator[Action]:
        """Yield the actions of all chains, and those that no chain leads to."""
        for number in range(len(self._blocks)):
            yield from islice(self._actions(number), 1)

    def cancel(self, chain: Chain) -> None:
        """Make the boot execute nothing of a chain."""
        self._blocks[chain.block][0] = _IGNORED

    def set_phase(self, action: Action, phase: int) -> None:
        """Make the boot execute an action from another phase."""
        self._blocks[action.block][_PHASE_AT] = phase

    def prepend(self, chain: Chain, actions: Sequence[Action]) -> None:
        """Make the boot execute further actions before those of a chain."""
        execute = self._blocks[chain.block]
        for action in reversed(actions):
            following = _ENTRY.unpack_from(execute)[3]
            head = _ENTRY.pack(_ACTION, action.code, action.phase, following, action.flags, 0)
            block = bytearray(head.ljust(self._names_at, b"\0"))
            for name in map(str.encode, action.names):
                block += len(name).to_bytes(2, "little") + name + b"\0"
            struct.pack_into("<I", execute, _NEXT_AT, len(self._blocks))
            self._blocks.append(block.ljust(self._size, b"\0"))

    def _actions(self, number: int) -> Iterator[Action]:
        seen = set()
        while 0 < number < len(self._blocks) and number not in seen:
            seen.add(number)
            block = self._blocks[number]
            kind, code, phase, following, flags, _ = _ENTRY.unpack_from(block)
            if kind == _ACTION and phase != _FINAL_PHASE:
                yield Action(code=code, names=self._names(block), phase=phase, flags=flags, block=number)
            number = following

    def _names(self, block: bytearray) -> Names:
        names, start = [], self._names_at
        for _ in Names._fields:
            end = start + 2 + int.from_bytes(block[start : start + 2], "little")
            names.append(block[start + 2 : end].decode(errors="replace"))
            start = end + 1
        return Names(*names)
