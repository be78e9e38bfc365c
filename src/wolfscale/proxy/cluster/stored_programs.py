"""A worker remembers what the leader's node has said of stored programs and the state that they use.

What it knows holds for one term and one value of `Progress.redefined`.
"""

from collections.abc import Hashable, Iterable, Sequence
from typing import Protocol

import msgspec
import trio

from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.sql.state_use import INSERT_ID, NOTHING, Insert, Name, StateUse

MAX_ENTRIES = 1 << 16


class AskLeader(Protocol):
    """This function asks the leader of a term."""

    async def __call__(self, *, term: int, names: Sequence[Name]) -> Sequence[tuple[Name, StateUse]]:
        """Return what is defined under these names, and under all names that this leads to."""
        ...


class Definitions:
    """These are the definitions that a worker has learned since the last DDL.

    Attributes:
        as_of: the term and the `Progress.redefined` that the worker had heard of before it asked for any.
        statements: the results of `total` that sessions have left here, by keys of their own.
    """

    def __init__(self, as_of: tuple[int, int]) -> None:
        self.as_of = as_of
        self.statements: dict[Hashable, StateUse] = {}
        self.by_name: dict[Name, StateUse] = {}

    def total(self, use: StateUse) -> StateUse:
        """Return what SQL sets and needs together with all that it may run, which must have been learned."""
        pending, seen = set(use.names), set[Name]()
        while pending:
            seen.add(name := pending.pop())
            if (found := self.by_name.get(name, NOTHING)) is not NOTHING:
                use |= msgspec.structs.replace(found, names=frozenset())
                pending |= found.names - seen
        reads_older_id = not all(map(self.generates, use.inserts))
        needs = use.needs | {INSERT_ID} if reads_older_id else use.needs
        return StateUse(sets=use.sets, needs=needs, builds_sql=use.builds_sql, spells_kill=use.spells_kill)

    def has_any(self, names: Iterable[Name]) -> bool:
        """Return whether anything is known to be defined under one of these names."""
        return any(self.by_name.get(name, NOTHING) is not NOTHING for name in names)

    def generates(self, insert: Insert) -> bool:
        """Return whether each row of an INSERT certainly gets a generated id."""
        column = self.by_name.get(insert.table, NOTHING).numbered
        return bool(column) and column not in insert.columns


class StoredPrograms:
    """This cache of definitions is shared by the sessions of a worker."""

    def __init__(self, ask: AskLeader) -> None:
        self._ask = ask
        self._definitions = self._filled = Definitions((0, 0))
        # After a failover all sessions ask at once, and their replays have only the barrier's time.
        self._one_at_a_time = trio.Lock()
        self._waiting: list[set[Name]] = []

    def known(self, term: int, redefined: int) -> Definitions:
        """Return what is known, given the newest term and `Progress.redefined` that the caller has."""
        known = self._definitions
        if (term, redefined) > known.as_of or len(known.by_name) + len(known.statements) > MAX_ENTRIES:
            # An outdated object is replaced and not cleared, so that a late response goes into the old one.
            self._definitions = Definitions(max(known.as_of, (term, redefined)))
        return self._definitions

    async def learn(self, names: Iterable[Name], term: int, redefined: int) -> Definitions:
        """Return definitions that include these names. It raises what the call raises."""
        known, wanted = self.known(term, redefined), set(names)
        if not wanted.difference(known.by_name):
            return known
        self._waiting.append(wanted)
        try:
            async with self._one_at_a_time:
                # A response serves all who waited for it, whatever DDL has come since they began to wait.
                # Otherwise each would ask in turn while DDL comes faster than the leader responds.
                if self._filled.as_of < (term, redefined) or wanted.difference(self._filled.by_name):
                    known = self.known(term, redefined)
                    await self._fill(known, wanted.difference(known.by_name), term)
                    self._filled = known
                return self._filled
        finally:
            self._waiting.remove(wanted)

    async def _fill(self, known: Definitions, missing: set[Name], term: int) -> None:
        """Ask for some names, and in the same request for those of all sessions that wait."""
        names = missing.union(*self._waiting).difference(known.by_name)
        try:
            found = await self._ask(term=term, names=list(names))
        except ControlLost:
            if names == missing:
                raise
            # DDL may have locked a definition that only another session needs.
            names, found = missing, await self._ask(term=term, names=list(missing))
        known.by_name |= dict.fromkeys(names, NOTHING) | dict(found)
