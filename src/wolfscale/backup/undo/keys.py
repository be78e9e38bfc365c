"""The server finds the steps that conflict with a unique key or a foreign key, by its own collations.

A step undoes one row change. If it conflicts, the undo skips its row, which stays as it is; the code says
that the row is *left*.

Two things are checked for each key value that a step restores or removes. *How often would it occur?* After a
step, that is as often as now, plus the row images that the steps so far have restored, minus those that they
have removed. *Has a change that is not undone used it since?* Such changes *stay*: they are those of later
transactions, and those of the skipped rows.

The log lacks the rows of a cascade, but has the update from which it began. The new values of that update are
the only ones that the cascade can have given to other rows, so these stay too.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from wolfscale.backup.undo.foreign_keys import ForeignKey, Key
from wolfscale.backup.undo.plan import PIECE_STEPS, Plan
from wolfscale.backup.undo.scratch import AFTER, BEFORE, Scratch
from wolfscale.backup.undo.steps import Step, by_table, is_exposed, moves
from wolfscale.backup.undo.tables import Table
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted

CASCADED: Final = 0
"""A later value has this side in place of `AFTER` if its update may have cascaded."""


class _Rule(NamedTuple):
    """A step conflicts if `key` has a value on one of its sides that has a wrong count in each other key."""

    key: Key
    side: int
    wrong_counts: Mapping[Key, str]
    reason: str
    is_foreign: bool = False
    cascades: bool = False


def watched_keys(tables: Iterable[Table]) -> dict[Key, Mapping[int, TableColumn]]:
    """Return the keys whose later values matter, with their columns: unique keys, parents and cascades."""
    found: dict[Key, Mapping[int, TableColumn]] = {}
    for table in tables:
        found |= {key: table.some_columns(table.keys[key]) for key in table.unique_keys.values()}
        found |= table.parents
        found |= {each.source: each.source_columns for each in table.cascades if each.source_columns}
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

    A second one holds the new values that stay, with the number of steps before each as its `row_id`.
    Each cascade has one with the values that it may reach.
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
        self._exposed = [
            (table, each, Scratch(session, f"exposed_{place}_{n}", table.some_columns(each.columns)))
            for place, table in enumerate(plan.tables)
            for n, each in enumerate(table.cascades)
        ]
        self._sums = [Scratch(session, f"sums_{n}", {}) for n in range(2)]
        """The `row_id` of these is the result of `_add_up`, for the one or two keys that a rule counts."""
        self._left = self._later = 0
        """The rows in conflict and the later values up to these serial numbers are accounted for."""

    async def create(self) -> None:
        """Create the scratch tables."""
        for key, scratch in self._values.items():
            prefixes = dict(zip(scratch.columns, key.prefixes, strict=False))
            parts = (f"c{n}({prefixes[n]})" if prefixes.get(n) else f"c{n}" for n in scratch.columns)
            await scratch.create("KEY (row_id)", f"KEY value ({', '.join(parts)})")
        for *_, scratch in self._exposed:
            await scratch.create(f"KEY value ({_listed(scratch)})")
        for scratch in (*self._staying.values(), *self._sums):
            await scratch.create()

    async def add(self, steps: Sequence[Step]) -> None:
        """Add the values of some steps; all must be added before anything is checked."""
        for table, own in by_table(self._plan.tables, steps):
            for key, columns in table.keys.items():
                moving = (step for step in own if moves(step.before, step.after, columns))
                await self._values[key].add(table, moving, BEFORE, AFTER)
        for table, cascade, scratch in self._exposed:
            own = [step for step in steps if self._plan.tables[step.table] is table]
            exposed = (step for step in own if is_exposed(step, table, cascade))
            await scratch.add(table, exposed, BEFORE if cascade.reference else AFTER)

    async def check(self, progress: Callable[[int], None]) -> None:
        """Skip as conflicts the steps that would violate a key, and report the progress of each check."""
        for rule in self._rules:
            await self._check(rule, 0, progress, locks=False)

    async def check_locking(self, lowest: int) -> None:
        """Check from a step on the rules that the server will not enforce, and lock what they count."""
        for rule in self._rules:
            if rule.cascades or self._is_judged_at_end(rule):
                await self._check(rule, lowest, lambda _step: None, locks=True)

    async def check_later_values(self) -> None:
        """Skip as conflicts the steps that need a value which was later deleted, or given to another row."""
        later, changed = self._later, list[Key]()
        while batch := self._plan.later_values(later):
            for number in {key for _, key, _ in batch}:
                staying = self._staying[key := self._watched[number]]
                if key not in changed:
                    changed.append(key)
                    await staying.clear()
                await staying.insert([f"({serial},{value})" for serial, own, value in batch if own == number])
            later = batch[-1][0]
        for key in changed:
            for table in self._plan.tables:
                for name in (name for name, each in table.unique_keys.items() if each == key):
                    reason = f"has a value in the key {name} with which a later row was deleted"
                    await self._leave_restoring(key, key, reason, f"side = {BEFORE}")
            for each in self._references_to(key):
                reason = f"refers to a row of {key.table} that was deleted or replaced later"
                await self._leave_restoring(each.child, key, reason)
            for _, cascade, exposed in (each for each in self._exposed if each[1].source == key):
                subject = "refers to a key" if cascade.reference else "has a key"
                reason = f"{subject} that a later cascade from {key.table} may have given to another row"
                await self._leave(
                    self._joined(exposed, key, f"side = {CASCADED}"), "s.step < v.steps", reason
                )
        self._later = later

    async def settle(self) -> None:
        """Skip as conflicts the steps that depend on a skipped row, until no further row is skipped.

        This changes the scratch tables, so it must not run in a transaction that may be rolled back.
        """
        while self._left < self._plan.count_conflicts():
            for key in await self._take_out_left():
                for each in self._references_to(key):
                    await self._leave_restoring(
                        each.child, key, f"refers to a row of {key.table} that is left"
                    )
                for rule in (each for each in self._rules if key in each.wrong_counts):
                    await self._add_up(rule, partial(self._joined, staying=key), 0)
                    wrong = self._is_wrong(rule, locks=False)
                    await self._leave(self._joined(self._values[rule.key], key), wrong, rule.reason)

    async def _take_out_left(self) -> list[Key]:
        """Move the values of newly skipped rows to the staying values, and return the keys that have any."""
        plan, changed = self._plan, dict[Key, None]()
        for key in self._values:
            await self._staying[key].clear()
        while rows := plan.left_rows(self._left):
            among = f"row_id IN ({','.join(map(str, rows))}) AND step < {plan.below}"
            for key, values in self._values.items():
                # What a left row has lost is lost to all steps, since the checks may have been off.
                result = await self._session.query(
                    f"INSERT INTO {self._staying[key]} SELECT step, IF(side = {BEFORE}, {plan.size}, step), "
                    f"side, {_listed(values)} FROM {values} WHERE {among}"
                )
                if result.affected_rows:
                    await self._session.query(f"DELETE FROM {values} WHERE {among}")
                    changed[key] = None
            self._left += len(rows)
        return list(changed)

    def _references_to(self, key: Key) -> set[ForeignKey]:
        found = (each for table in self._plan.tables for each in table.foreign_keys)
        return {each for each in found if each.parent == key and each.child in self._values}

    async def _check(self, rule: _Rule, lowest: int, progress: Callable[[int], None], *, locks: bool) -> None:
        await self._add_up(rule, _by_step, lowest)
        source, wrong = _by_step(self._values[rule.key]), self._is_wrong(rule, locks=locks)
        for end in range(self._plan.below, lowest, -PIECE_STEPS):
            start = max(lowest, end - PIECE_STEPS)
            await self._leave(source, f"s.step >= {start} AND s.step < {end} AND {wrong}", rule.reason)
            progress(start)

    async def _add_up(self, rule: _Rule, source: Callable[[Scratch], str], lowest: int) -> None:
        """Store for each value `s` of a rule how often the steps up to its own add it to each counted key.

        A sum for each step would take the square of one value's changes, so these are running sums. They
        are grouped by the first step that has a value, since the server sorts only the start of a long one.

        Args:
            rule: the rule.
            source: selects the values `s` of a scratch table that matter, each with all equal ones.
            lowest: the first step that matters.
        """
        asking, among = self._values[rule.key], f"s.step >= {lowest} AND s.step < {self._plan.below}"
        order = "asks" if self._is_judged_at_end(rule) else "step DESC, asks"
        for sums, key in zip(self._sums, rule.wrong_counts, strict=False):
            if (values := self._values.get(key)) is None:
                continue
            own, other = (
                f"(SELECT 3 * t.step + t.side FROM {values} t FORCE INDEX (value) "
                f"WHERE {_equal(_names(values), each)} LIMIT 1)"
                for each in (values, asking)
            )
            await self._session.query(
                f"REPLACE INTO {sums} SELECT step, IF(value IS NULL, 0, total), 0 FROM ("
                "SELECT step, asks, value, "
                f"SUM(side) OVER (PARTITION BY value ORDER BY {order} ROWS UNBOUNDED PRECEDING) total FROM ("
                f"SELECT s.step, s.side, FALSE asks, {own} value FROM {source(values)} WHERE {among} "
                f"UNION ALL SELECT s.step, 0, TRUE, {other} FROM {source(asking)} "
                f"WHERE {among} AND s.side = {rule.side}) u) w WHERE asks"
            )

    def _is_judged_at_end(self, rule: _Rule) -> bool:
        return rule.is_foreign and self._plan.is_unchecked

    async def _leave_restoring(self, key: Key, staying: Key, reason: str, condition: str = "TRUE") -> None:
        """Skip as conflicts the steps that restore a key value which a later, staying change has used."""
        await self._leave(
            self._joined(self._values[key], staying, condition),
            f"s.side = {BEFORE} AND s.step < v.steps",
            reason,
        )

    async def _leave(self, source: str, condition: str, reason: str) -> None:
        sql = f"SELECT s.step FROM {source} WHERE s.step < {self._plan.below} AND {condition}"
        self._plan.leave((int(number or 0), reason) for (number,) in (await self._session.query(sql)).rows)

    def _joined(self, values: Scratch, staying: Key, condition: str = "TRUE") -> str:
        """Return the values `s` of a scratch table that are equal to one of a key's staying values `v`."""
        others = self._staying[staying]
        same = _equal(_names(others, "v"), values)
        return (
            f"(SELECT MAX(row_id) steps, {_listed(others)} FROM {others} WHERE {condition} "
            f"GROUP BY {_listed(others)}) v STRAIGHT_JOIN {values} s FORCE INDEX (value) ON {same}"
        )

    def _is_wrong(self, rule: _Rule, *, locks: bool) -> str:
        """Return the condition under which the value `s` breaks a rule."""
        values = self._values[rule.key]
        parts = [f"s.side = {rule.side}", *(f"NOT s.c{n} <=> NULL" for n in values.columns)]
        if self._is_judged_at_end(rule):
            # Only the end counts, in which a row has the value that its oldest step restores.
            older = (
                f"SELECT 1 FROM {values} t FORCE INDEX (row_id) WHERE t.row_id = s.row_id AND t.step < s.step"
            )
            parts += [f"NOT EXISTS ({older})"] * (rule.side == BEFORE)
        for sums, (key, is_wrong) in zip(self._sums, rule.wrong_counts.items(), strict=False):
            same = _equal((f"t.{identifier(name)}" for name in key.columns), values)
            count = (
                f"(SELECT COUNT(*) FROM {quoted(key.table)} t WHERE {same}{' LOCK IN SHARE MODE' * locks})"
            )
            added = f" + (SELECT row_id FROM {sums} t WHERE t.step = s.step)" * (key in self._values)
            parts.append(f"{count}{added} {is_wrong}")
        return " AND ".join(parts)


def _by_step(values: Scratch) -> str:
    return f"{values} s FORCE INDEX (PRIMARY)"


def _equal(names: Iterable[str], values: Scratch) -> str:
    """Return the condition that some columns are equal to the value `s` of a scratch table."""
    return " AND ".join(f"{one} = {other}" for one, other in zip(names, _names(values, "s"), strict=True))


def _names(scratch: Scratch, alias: str = "t") -> list[str]:
    return [f"{alias}.c{n}" for n in scratch.columns]


def _listed(scratch: Scratch) -> str:
    return ", ".join(f"c{n}" for n in scratch.columns)
