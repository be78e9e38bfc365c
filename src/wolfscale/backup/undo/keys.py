"""The server finds the steps that conflict with a unique key or a foreign key, by its own collations.

Two things are asked of a value that a step restores or takes away. *How often does it occur?* After a step,
that is as often as now, plus the images that the steps so far have restored, minus those that they have taken
away. *Has something that stays used it since?* Later changes stay, and so do the rows that are left.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.scratch import AFTER, BEFORE, Scratch
from wolfscale.backup.undo.steps import Step, by_table, moves
from wolfscale.backup.undo.tables import ForeignKey, Key, Table
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted


class _Rule(NamedTuple):
    """A step conflicts if `key` has a value on one of its sides that has a wrong count in each other key."""

    key: Key
    side: int
    wrong_counts: Mapping[Key, str]
    reason: str
    is_foreign: bool = False
    cascades: bool = False


def watched_keys(tables: Iterable[Table]) -> dict[Key, Mapping[int, TableColumn]]:
    """Return the keys whose later values matter, with their columns: the unique ones, and the parents'."""
    found: dict[Key, Mapping[int, TableColumn]] = {}
    for table in tables:
        found |= {key: table.some_columns(table.keys[key]) for key in table.unique_keys.values()}
        found |= table.parents
    return found


def _rules(table: Table, *, is_unchecked: bool) -> Iterator[_Rule]:
    for name, key in table.unique_keys.items():
        yield _Rule(key, BEFORE, {key: "> 1"}, f"would duplicate another row in the key {name}")
    for parent, child, cascades, _ in table.foreign_keys:
        if child.table == table.name:
            yield _Rule(child, BEFORE, {parent: "< 1"}, f"would lack its parent row in {parent.table}", True)
        if parent.table == table.name:
            # Without the checks, a parent can be replaced under its children.
            counts = {parent: "< 1", child: "> 0"} if is_unchecked else {child: "> 0"}
            yield _Rule(parent, AFTER, counts, f"has child rows in {child.table}", True, cascades)


class Keys:
    """Each key has a scratch table with the values that a plan's steps add to it and take from it.

    A second one holds a batch of values that stay, with the number of steps before each as its `row_id`.
    """

    def __init__(self, session: Connection, plan: Plan) -> None:
        self._session = session
        self._plan = plan
        self._rules = [rule for each in plan.tables for rule in _rules(each, is_unchecked=plan.is_unchecked)]
        own = {key: table.some_columns(table.keys[key]) for table in plan.tables for key in table.keys}
        self._watched = list(watched := watched_keys(plan.tables))
        self._values = {key: Scratch(session, f"key_{n}", own[key]) for n, key in enumerate(own)}
        self._staying = {
            key: Scratch(session, f"staying_{n}", columns)
            for n, (key, columns) in enumerate((own | watched).items())
        }
        self._left = self._later = 0
        """The rows in conflict and the later values up to these serial numbers are accounted for."""

    async def create(self) -> None:
        """Create the scratch tables."""
        for key, scratch in self._values.items():
            prefixes = dict(zip(scratch.columns, key.prefixes, strict=False))
            parts = (f"c{n}({prefixes[n]})" if prefixes.get(n) else f"c{n}" for n in scratch.columns)
            await scratch.create("KEY (row_id)", f"KEY value ({', '.join(parts)})")
        for scratch in self._staying.values():
            await scratch.create()

    async def add(self, steps: Sequence[Step]) -> None:
        """Add the values of some steps; all must be added before anything is checked."""
        for table, own in by_table(self._plan.tables, steps):
            for key, columns in table.keys.items():
                moving = (step for step in own if moves(step.before, step.after, columns))
                await self._values[key].add(table, moving, BEFORE, AFTER)

    async def check(self, steps: Sequence[Step]) -> None:
        """Leave those of some consecutive steps after which a value would have a wrong count."""
        await self._check(self._rules, steps, locks=False)

    async def check_locking(self, steps: Sequence[Step]) -> None:
        """Check the rules that the server will not enforce, and keep their counts as they are."""
        deletes = {self._plan.tables[step.table].name for step in steps if step.before is None}
        rules = (
            rule
            for rule in self._rules
            if (rule.is_foreign and self._plan.is_unchecked) or (rule.cascades and rule.key.table in deletes)
        )
        await self._check(rules, steps, locks=True)

    async def check_later_values(self) -> None:
        """Leave the steps that restore a value which a later change has deleted, or given to a new parent."""
        while batch := self._plan.later_values(self._later):
            for number in {key for _, key, _ in batch}:
                staying = self._staying[key := self._watched[number]]
                await staying.clear()
                await staying.insert([f"({serial},{value})" for serial, own, value in batch if own == number])
                for table in self._plan.tables:
                    for name in (name for name, each in table.unique_keys.items() if each == key):
                        reason = f"has a value in the key {name} with which a later row was deleted"
                        await self._leave_restoring(key, key, reason, f"side = {BEFORE}")
                for each in self._references_to(key):
                    reason = f"refers to a row of {key.table} that was deleted or replaced later"
                    await self._leave_restoring(each.child, key, reason)
            self._later = batch[-1][0]

    async def settle(self) -> None:
        """Leave all that depends on a row that is left. A rollback must not take this back."""
        plan = self._plan
        while rows := plan.left_rows(self._left):
            among = f"row_id IN ({','.join(map(str, rows))}) AND step < {plan.below}"
            changed = []
            for key, values in self._values.items():
                staying = self._staying[key]
                await staying.clear()
                # What a left row has lost is lost to all steps, since the checks may have been off.
                result = await self._session.query(
                    f"INSERT INTO {staying} SELECT step, IF(side = {BEFORE}, {plan.size}, step), side, "
                    f"{_listed(values)} FROM {values} WHERE {among}"
                )
                if result.affected_rows:
                    await self._session.query(f"DELETE FROM {values} WHERE {among}")
                    changed.append(key)
            self._left += len(rows)
            for key in changed:
                for each in self._references_to(key):
                    await self._leave_restoring(
                        each.child, key, f"refers to a row of {key.table} that is left"
                    )
                for rule in (each for each in self._rules if key in each.wrong_counts):
                    wrong = self._is_wrong(rule, locks=False)
                    await self._leave(self._joined(rule.key, key), wrong, rule.reason)

    def _references_to(self, key: Key) -> set[ForeignKey]:
        found = (each for table in self._plan.tables for each in table.foreign_keys)
        return {each for each in found if each.parent == key and each.child in self._values}

    async def _check(self, rules: Iterable[_Rule], steps: Sequence[Step], *, locks: bool) -> None:
        among = f"s.step BETWEEN {steps[-1].number} AND {steps[0].number}"
        for rule in rules:
            source = f"{self._values[rule.key]} s FORCE INDEX (PRIMARY)"
            await self._leave(source, f"{among} AND {self._is_wrong(rule, locks=locks)}", rule.reason)

    async def _leave_restoring(self, key: Key, staying: Key, reason: str, condition: str = "TRUE") -> None:
        """Leave the steps that restore a value of a key which is among those that stay after them."""
        await self._leave(
            self._joined(key, staying, condition), f"s.side = {BEFORE} AND s.step < v.steps", reason
        )

    async def _leave(self, source: str, condition: str, reason: str) -> None:
        sql = f"SELECT s.step FROM {source} WHERE s.step < {self._plan.below} AND {condition}"
        self._plan.leave((int(number or 0), reason) for (number,) in (await self._session.query(sql)).rows)

    def _joined(self, key: Key, staying: Key, condition: str = "TRUE") -> str:
        """Return a key's values `s` that are equal to one of another key's staying values `v`."""
        values, others = self._values[key], self._staying[staying]
        same = " AND ".join(f"s.c{n} = v.c{m}" for n, m in zip(values.columns, others.columns, strict=True))
        return (
            f"(SELECT MAX(row_id) steps, {_listed(others)} FROM {others} WHERE {condition} "
            f"GROUP BY {_listed(others)}) v STRAIGHT_JOIN {values} s FORCE INDEX (value) ON {same}"
        )

    def _is_wrong(self, rule: _Rule, *, locks: bool) -> str:
        """Return the condition under which the value `s` breaks a rule."""
        values, since = self._values[rule.key], "s.step"
        parts = [f"s.side = {rule.side}", *(f"NOT s.c{n} <=> NULL" for n in values.columns)]
        if rule.is_foreign and self._plan.is_unchecked:
            # Only the end counts, in which a row has the value that its oldest step restores.
            since = "0"
            older = (
                f"SELECT 1 FROM {values} t FORCE INDEX (row_id) WHERE t.row_id = s.row_id AND t.step < s.step"
            )
            parts += [f"NOT EXISTS ({older})"] * (rule.side == BEFORE)
        parts += [
            f"{self._count(key, list(values.columns), since, locks=locks)} {is_wrong}"
            for key, is_wrong in rule.wrong_counts.items()
        ]
        return " AND ".join(parts)

    def _count(self, key: Key, columns: Sequence[int], since: str, *, locks: bool) -> str:
        """Return the expression for how often a key has the value `s`, after the steps from a number on."""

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
            f"WHERE {equal(f'c{n}' for n in values.columns)} "
            f"AND t.step >= {since} AND t.step < {self._plan.below})"
        )


def _listed(scratch: Scratch) -> str:
    return ", ".join(f"c{n}" for n in scratch.columns)
