"""The server counts how often keys would have a value after some steps, which shows their conflicts.

After a step, a value occurs as often as it does now, plus the images that the steps so far have restored,
minus those that they have taken away.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted
from wolfscale.undo.plan import Conflict, Step
from wolfscale.undo.scratch import AFTER, BEFORE, Scratch, by_table
from wolfscale.undo.tables import ForeignKey, Key, Table


class Rule(NamedTuple):
    """A step conflicts if the value of `key` on one of its sides then has a wrong count in `counted`."""

    key: Key
    side: int
    counted: Key
    is_wrong: str
    reason: str


def all_rules(tables: Iterable[Table]) -> Iterator[Rule]:
    """Yield the rules of the tables' unique keys and foreign keys."""
    for table in tables:
        for name, key in table.unique_keys.items():
            yield Rule(key, BEFORE, key, "> 1", f"would duplicate another row in the key {name}")
        for parent, child, *_ in table.foreign_keys:
            if child.table == table.name:
                yield Rule(child, BEFORE, parent, "< 1", f"would lack its parent row in {parent.table}")
        yield from map(_childless, table.children)


def cascade_rules(tables: Sequence[Table], steps: Iterable[Step]) -> Iterator[Rule]:
    """Yield the rules that the server would not enforce for some steps, since it would cascade instead."""
    for table, _ in by_table(tables, (step for step in steps if step.before is None)):
        yield from (_childless(each) for each in table.children if each.cascades_deletes)


def _childless(key: ForeignKey) -> Rule:
    return Rule(key.parent, AFTER, key.child, "> 0", f"has child rows in {key.child.table}")


class Keys:
    """Each key of some rules has a scratch table with the values that steps add to it and take from it."""

    def __init__(self, session: Connection, tables: Sequence[Table], rules: Iterable[Rule]) -> None:
        self._session = session
        self._tables = tables
        self._rules = list(rules)
        used = {key for rule in self._rules for key in (rule.key, rule.counted)}
        keys = [(key, table) for table in tables for key in table.keys if key in used]
        self._values = {
            key: Scratch(session, f"key_{number}", table, table.keys[key])
            for number, (key, table) in enumerate(keys)
        }

    async def create(self) -> None:
        """Create the scratch tables, which must not happen in a transaction (MARIADB.md, 42.3)."""
        for key, scratch in self._values.items():
            prefixes = dict(zip(scratch.columns, key.prefixes, strict=False))
            parts = (f"c{n}({prefixes[n]})" if prefixes.get(n) else f"c{n}" for n in scratch.columns)
            await scratch.create("KEY (row_id)", f"KEY value ({', '.join(parts)})")

    async def add(self, steps: Sequence[Step]) -> None:
        """Count these steps as taken."""
        for table, own in by_table(self._tables, steps):
            for scratch in self._values_of(table):
                await scratch.add((step for step in own if _moves(step, scratch.columns)), BEFORE, AFTER)

    async def remove(self, conflicts: Sequence[Conflict]) -> None:
        """Count the rows of these steps as left."""
        for table, own in by_table(self._tables, (step for step, _ in conflicts)):
            rows = ",".join(str(step.row) for step in own)
            for scratch in self._values_of(table):
                await self._session.query(f"DELETE FROM {scratch} WHERE row_id IN ({rows})")

    async def violations(self, steps: Sequence[Step], *, locks: bool) -> list[Conflict]:
        """Return the conflicts of the steps that were added last; `locks` keeps the counts as they are."""
        found = []
        for table, own in by_table(self._tables, steps):
            numbered = {str(step.number): step for step in own}
            for rule in (each for each in self._rules if each.key.table == table.name):
                values = self._values[rule.key]
                result = await self._session.query(
                    f"SELECT step FROM {values} s FORCE INDEX (PRIMARY) WHERE step <= {own[0].number} "
                    f"AND side = {rule.side} {''.join(f'AND NOT c{n} <=> NULL ' for n in values.columns)}"
                    f"AND {self._count(rule.counted, values.columns, locks=locks)} {rule.is_wrong}"
                )
                found += [(numbered[number or ""], rule.reason) for (number,) in result.rows]
        return found

    def _values_of(self, table: Table) -> list[Scratch]:
        return [self._values[key] for key in table.keys if key in self._values]

    def _count(self, key: Key, columns: Sequence[int], *, locks: bool) -> str:
        """Return the expression for how often a key has the value of the row `s`, after its step."""

        def equal(names: Iterator[str]) -> str:
            return " AND ".join(f"t.{name} = s.c{n}" for name, n in zip(names, columns, strict=True))

        count = (
            f"(SELECT COUNT(*) FROM {quoted(key.table)} t "
            f"WHERE {equal(map(identifier, key.columns))}{' LOCK IN SHARE MODE' * locks})"
        )
        if (values := self._values.get(key)) is None:
            return count
        return (
            f"{count} + (SELECT IFNULL(SUM(t.side), 0) FROM {values} t FORCE INDEX (value) "
            f"WHERE {equal(f'c{n}' for n in values.columns)} AND t.step >= s.step)"
        )


def _moves(step: Step, columns: Sequence[int]) -> bool:
    before, after = step.before, step.after
    return before is None or after is None or any(before[n] != after[n] for n in columns)
