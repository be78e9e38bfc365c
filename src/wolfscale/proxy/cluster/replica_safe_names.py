"""A name is *replica-safe* if a read of it evaluates nothing that needs the leader; a proxy remembers which
are.
"""

from collections.abc import Sequence
from time import monotonic

import msgspec
import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.progress import Progress

MAX_NAMES = 65_536
OTHER_SECONDS = 5.0
"""A name that is not replica-safe is remembered this long, since a table may replace a dropped view
unnoticed.
"""
_NONE = frozenset[TableName]()


class ReplicaSafety(msgspec.Struct, frozen=True, kw_only=True):
    """This response says for each of some names whether it is replica-safe; None if the node cannot tell now.

    It holds while `Progress.rebound` is no more than `rebound`. For each replica-safe name, `slots` has those
    of the tables that it reaches, or None if they are not known.
    """

    rebound: int
    plain: list[bool | None]
    slots: list[tuple[int, ...] | None] = []


class ReplicaSafeNames:
    """This cache has one node's responses, by default schema and by name as in `Statement.opens`.

    Attributes:
        rebound: the value of `Progress.rebound` for which the cache holds.
        asking: the lock of the session that asks the node, whose response often serves those that wait.
    """

    __slots__ = ("_count", "_other_until", "_progress", "_safe", "_slots", "asking", "rebound")

    def __init__(self, progress: Progress) -> None:
        self.rebound = self._count = 0
        self.asking = trio.Lock()
        self._progress = progress
        self._safe: dict[bytes, set[TableName]] = {}
        self._other_until: dict[tuple[bytes, TableName], float] = {}
        self._slots: dict[tuple[bytes, TableName], tuple[int, ...] | None] = {}
        """These outlast `clear` for the reads that are running, which fail if their own names are rebound."""

    def are_replica_safe(self, names: frozenset[TableName], schema: bytes) -> bool | None:
        """Return whether all names are replica-safe, or None if the node must be asked."""
        if self._progress.rebound > self.rebound:
            return None
        if names <= self._safe.get(schema, _NONE):
            return True
        if not self._other_until:
            return None
        now = monotonic()
        return False if any(self._other_until.get((schema, name), 0) > now for name in names) else None

    def slots_of(self, names: frozenset[TableName], schema: bytes) -> list[int] | None:
        """Return the slots of the tables that names reached when they were last replica-safe; None if
        unknown.
        """
        found = [self._slots.get((schema, name)) or () for name in names]
        return [slot for slots in found for slot in slots] if all(found) else None

    def note(self, names: Sequence[TableName], schema: bytes, response: ReplicaSafety) -> None:
        """Remember a response of the node."""
        if len(self._slots) > MAX_NAMES:
            self._slots = {}
            self.clear()
        if response.rebound != self.rebound or self._count > MAX_NAMES:
            self.clear()
            self.rebound = response.rebound
        self._count += len(names)
        reached = response.slots or [None] * len(names)
        for name, is_safe, slots in zip(names, response.plain, reached, strict=True):
            if is_safe:
                self._slots[schema, name] = slots
                self._safe.setdefault(schema, set()).add(name)
            elif is_safe is not None:
                self._other_until[schema, name] = monotonic() + OTHER_SECONDS

    def clear(self) -> None:
        """Forget which names are replica-safe."""
        self._safe, self._other_until, self._count = {}, {}, 0
