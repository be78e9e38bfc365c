"""A planner turns the selected changes into steps, and holds the later changes in the log against them."""

from collections.abc import Callable, Sequence
from typing import Final

import msgspec
import trio

from wolfscale.backup.undo.errors import Inexact
from wolfscale.backup.undo.foreign_keys import Key
from wolfscale.backup.undo.history import History
from wolfscale.backup.undo.keys import CASCADED, watched_keys
from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.records import Undone
from wolfscale.backup.undo.scratch import AFTER, BEFORE, literals
from wolfscale.backup.undo.spool import check_room
from wolfscale.backup.undo.steps import Step, is_exposed, moves
from wolfscale.backup.undo.tables import Table
from wolfscale.common.reports.wording import counted
from wolfscale.mysql.binlog import rows
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.rows import FLAGS_AT, NO_FOREIGN_KEY_CHECKS, Image, mapped_table
from wolfscale.mysql.binlog.values import literal_format
from wolfscale.mysql.changed_tables import TableName

_Change = tuple[Image | None, Image | None]
_encode: Final = msgspec.msgpack.Encoder().encode


class Planner:
    """A planner fills a plan from a history, and goes on as that grows.

    Args:
        plan: an empty plan.
        history: the history.
        is_corrected: whether only the rows' present values decide about conflicts.
    """

    def __init__(self, plan: Plan, history: History, *, is_corrected: bool) -> None:
        self._plan = plan
        self._history = history
        self._is_corrected = is_corrected
        self._places = {table.name: place for place, table in enumerate(plan.tables)}
        self._undone = Undone(history.undone)
        self._event = self._changes = 0
        self._gtid = ""
        watched = watched_keys(plan.tables)
        self._parents = {key for table in plan.tables for key in table.parents}
        self._sources = {each.source for table in plan.tables for each in table.cascades}
        self._moved = {
            key
            for key in (*watched, *self._sources)
            if max(watched.get(key, [0])) >= history.unmoved.get(key.table, 0)
        }
        """Later DDL may have moved the columns of these keys, or replaced their rows."""
        self._keys = [
            (number, key, columns)
            for number, (key, columns) in enumerate(watched.items())
            if key not in self._moved and not is_corrected
        ]

    async def catch_up(self, progress: Callable[[str], None] = lambda _line: None) -> None:
        """Take the history's new events.

        Raises:
            Inexact: a change may have cascaded, or its rows cannot be read.
        """
        history = self._history
        for serial, gtid, table_map, event in history.events(self._event):
            await trio.lowlevel.checkpoint()
            check_room()
            name, is_selected = mapped_table(table_map), gtid in history.times
            try:
                layout = rows.table_of(table_map)
                logged, changes = rows.row_values(layout, event)
            except BinlogError as error:
                raise Inexact(f"the rows of {name} in {gtid} cannot be read: {error}") from error
            first = self._changes if gtid == self._gtid else 0
            self._event, self._gtid, self._changes = serial, gtid, first + len(changes)
            is_counted = is_selected or gtid in history.whole
            left = [
                (number, change)
                for number, change in enumerate(changes, first)
                if not (is_counted and self._undone.has(gtid, number))
            ]
            place = self._places.get(name)
            if place is not None and not self._plan.tables[place].ordinary <= logged:
                raise Inexact(f"{gtid} has not logged all columns of {name}")
            if not is_selected:
                self._take_later(name, layout, logged, [change for _, change in left])
            elif place is not None:  # a sequence stays as it is
                is_checked = not event[FLAGS_AT] & NO_FOREIGN_KEY_CHECKS
                self._take_selected(place, layout, logged, left, is_checked=is_checked)
            progress(f"read {counted(self._plan.size, 'change')}")

    def _take_selected(
        self,
        place: int,
        layout: rows.Table,
        logged: frozenset[int],
        changes: Sequence[tuple[int, _Change]],
        *,
        is_checked: bool,
    ) -> None:
        plan, gtid = self._plan, self._gtid
        table = plan.tables[place]
        if layout.types != table.layout.types:
            raise Inexact(f"{table.name} has had a different unique key on a hash in {gtid}")
        unlogged = tuple(each for each in range(len(layout.types)) if each not in logged)
        for change, (before, after) in changes:
            step = Step(
                number=plan.size,
                row=plan.size,
                gtid=gtid,
                change=change,
                table=place,
                before=before,
                after=after,
                unlogged=unlogged,
            )
            if before is not None and after is not None:
                step.changed = table.differing(before, after)
                if not step.changed:
                    continue
                step.guarded = table.guarded_by(step.changed)
            elif after is not None:
                table.check_insertion(unlogged)
                step.guarded = table.ordinary
            self._add(table, step)
            if table.foreign_keys:
                self._check_references(table, step, is_checked=is_checked)

    def _check_references(self, table: Table, step: Step, *, is_checked: bool) -> None:
        plan, before, after = self._plan, step.before, step.after
        # Nothing cascades without the checks, and an undo deletes only rows that have no children.
        if is_checked and before and after:
            table.check_update(before, after, step.unlogged)
        elif is_checked and after is None and step.gtid not in self._history.of_undos:
            table.check_deletion()
        for parent, child, *_ in table.foreign_keys:
            moves_parent, moves_child = (
                end.table == table.name and moves(before, after, table.keys[end]) for end in (parent, child)
            )
            plan.is_unchecked |= not is_checked and (moves_parent or moves_child)
            if after and moves_parent and child.table == table.name:
                # InnoDB lets a row refer to itself, but then lets nobody take its key away.
                plan.is_unchecked |= table.may_be_equal(after, parent, child)
            if before and moves_child:
                self._leave_if_moved(step, parent)
        for cascade in table.cascades:
            if is_exposed(step, table, cascade):
                self._leave_if_moved(step, cascade.source)

    def _leave_if_moved(self, step: Step, key: Key) -> None:
        if key in self._moved and not self._is_corrected:
            self._plan.leave([(step.number, f"refers to {key.table}, which later DDL has changed")])

    def _add(self, table: Table, step: Step) -> None:
        """Make a step the next of its row, which a cascade or an undo may have changed in between."""
        keys = [self._key(step.table, each) for each in (step.before, step.after) if each]
        plan = self._plan
        if (previous := plan.newest(keys[0])) is None:
            fits = True
        elif previous.after is None or step.before is None:
            fits = previous.after is step.before
        else:
            between = table.differing(previous.after, step.before)
            plan.overtake(previous, between)
            fits = not table.overwritten(between, previous.guarded)
            step.row, step.guarded = previous.row, step.guarded | previous.guarded
        if keys[0] != keys[-1]:
            self._leave_displaced(keys[-1])
        plan.add(step, old_key=keys[0], new_key=keys[-1])
        if previous is not None and step.row != previous.row:
            plan.succeed(previous, step)
        if not fits:
            plan.leave([(step.number, f"was changed by another transaction before {step.gtid}")])

    def _take_later(
        self, name: TableName, layout: rows.Table, logged: frozenset[int], changes: Sequence[_Change]
    ) -> None:
        plan = self._plan
        for number, key, columns in self._keys:
            if key.table != name:
                continue
            formats = [(n, literal_format(column, layout.metadata[n])) for n, column in columns.items()]
            for before, after in changes:
                is_source = bool(before and after) and key in self._sources
                if is_source and not logged.issuperset(columns):
                    raise Inexact(
                        f"{self._gtid} has not logged the columns of {name} from which it may cascade"
                    )
                if before and not after:
                    plan.add_later_value(number, f"{BEFORE},{literals(formats, before)}")
                elif after and (is_source or key in self._parents) and moves(before, after, columns):
                    plan.add_later_value(
                        number, f"{CASCADED if is_source else AFTER},{literals(formats, after)}"
                    )
        if (place := self._places.get(name)) is not None:
            for before, after in changes:
                if after and not self._is_corrected and moves(before, after, plan.tables[place].primary):
                    self._leave_displaced(self._key(place, after))
                if before and (step := plan.newest(self._key(place, before))) and step.after:
                    self._hold_against(step, before, after)

    def _leave_displaced(self, key: bytes) -> None:
        """Leave the row whose key another is taking: a cascade may have freed it, which is not logged."""
        if (step := self._plan.newest(key)) and step.after:
            self._plan.leave([(step.number, f"has lost its key to another row, in {self._gtid}")])

    def _hold_against(self, step: Step, before: Image, after: Image | None) -> None:
        table = self._plan.tables[step.table]
        if after is None:
            reason = "was deleted later"
        else:
            changed = table.differing(before, after)
            self._plan.overtake(step, changed)
            if not changed.isdisjoint(table.primary):
                self._plan.rename(self._key(step.table, before), self._key(step.table, after))
            reason = table.overwritten(changed, step.guarded)
        if reason and not self._is_corrected:
            self._plan.leave([(step.number, f"{reason}, by {self._gtid}")])

    def _key(self, place: int, image: Image) -> bytes:
        return _encode([place, *(image[n] for n in self._plan.tables[place].primary)])
