"""After an undo beside later writers, each row is as on a MariaDB that never ran the mistake, or is listed.

That oracle runs each later statement that has changed a row on the cluster. It refuses some, such as the
insertion of a key that only the mistake has freed, finds no row for others, and may cascade to other rows.
That excuses no row: just the cells on which the two servers disagree are *pinned* to what the later writers
have made of them on the cluster.

For more cases, set WOLFSCALE_UNDO_CASES and WOLFSCALE_UNDO_FIRST_SEED. A failure prints one island's SQL.
"""

import os
import re
from collections import defaultdict
from functools import partial
from pathlib import Path

import pytest

from tests.end_to_end.undo.histories import (
    CHECKS_OFF,
    CHECKS_ON,
    ISLANDS,
    KEYS,
    REFERENCES,
    Island,
    Reference,
    Schema,
    Server,
    changes,
    rows_of,
)
from tests.support.cluster.commands import config_of
from tests.support.forked_nodes import ForkedCommand
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.backup.undo import plan
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

FIRST_SEED = int(os.environ.get("WOLFSCALE_UNDO_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("WOLFSCALE_UNDO_CASES", "10")))
LISTED = re.compile(r"^  demo\.(\w+) \(id='?(\w+)", re.MULTILINE)


@pytest.fixture(scope="module")
def oracle():
    with ScratchMariaDB() as server:
        yield server


@pytest.fixture
def sessions(cluster, oracle):
    with cluster.clients.connect(1) as client, oracle.pymysql() as plain:
        yield client, plain


class History:
    """A history runs mistakes on the cluster and all else on both servers, and judges an undo of them."""

    def __init__(self, chance, schema, sessions):
        self.schema, self.gtids = schema, []
        self.piece_steps = chance.choice((7, 20, plan.PIECE_STEPS))
        self.cluster, self._oracle = (Server(session, schema) for session in sessions)
        self.islands = [Island(number, chance, schema, self.cluster) for number in range(1, ISLANDS + 1)]
        self._chance, self._pinned = chance, {}
        self._later = []
        """These are the changes of the later writers."""
        self._owners = defaultdict(set)
        """Each reference may be restored to point to these rows."""
        self._wrong_cells = set()
        """A mistake was the last to write these."""
        self._freed, self._reused, self._spent = defaultdict(set), {}, set()
        """Mistakes took each key from these rows; these cells were inserted with it; and deleted again."""

    def begin(self):
        for island in self.islands:
            island.script += island.first_rows()
        rows = [statement for island in self.islands for statement in island.script]
        for server in (self.cluster, self._oracle):
            server.execute(
                CHECKS_OFF, "CREATE OR REPLACE DATABASE demo COLLATE utf8mb4_general_ci", "USE demo"
            )
            server.execute(*self.schema.statements(), "BEGIN", *rows, "COMMIT", CHECKS_ON)
            server.cells = server.read()
        self._note_owners({})

    def make_mistake(self, *, share_without_checks):
        self.cluster.execute("BEGIN")
        for island in self.islands:
            for _ in range(self._chance.randint(1, 2)):
                has_checks = self._chance.random() >= share_without_checks
                self.cluster.execute(CHECKS_ON if has_checks else CHECKS_OFF)
                for statement in island.mistake(has_checks=has_checks):
                    if changed := self.cluster.attempt(statement, island.number):
                        label = f"mistake {len(self.gtids) + 1}{'' if has_checks else ', checks off'}"
                        island.script.append(f"/* {label} */ {statement}")
                        self._note_mistaken(island, changed)
        ((gtid,),) = self.cluster.execute("COMMIT", CHECKS_ON, "SELECT @@last_gtid")
        self.gtids.append(gtid)

    def write_later(self, island):
        parents = self.schema.parents(self.cluster.cells)
        self.cluster.execute("BEGIN")
        for statement in island.later():
            changed = self.cluster.attempt(statement, island.number)
            if changed or statement in (CHECKS_OFF, CHECKS_ON):
                island.script.append(f"/* later */ {statement}")
                self._pin(changed, self._oracle.attempt(statement, island.number))
                self._note_later(changed, statement)
        self.cluster.execute("COMMIT")
        self._note_owners(parents)

    def _pin(self, on_cluster, on_oracle):
        for cell, (_, new) in on_cluster.items():
            if cell in self._pinned or (cell not in on_oracle and self._oracle.cells.get(cell) != new):
                self._pinned[cell] = new
        for cell, (old, _) in on_oracle.items():
            if cell not in on_cluster:
                self._pinned.setdefault(cell, old)

    def _note_mistaken(self, island, changed):
        island.mistaken += changed.items()
        self._wrong_cells.update(changed)
        for cell, (old, _) in changed.items():
            if cell[1] in KEYS and (key := self.schema.key_of(cell, old)):
                self._freed[key].add(cell)

    def _note_later(self, changed, statement):
        self._later += changed.items()
        self._wrong_cells.difference_update(changed)
        for cell, (old, new) in changed.items():
            self._owners.pop(cell, None)
            if cell[1] in KEYS and (key := self.schema.key_of(cell, old or new)):
                self._spent.discard((cell, self.schema.key_of(cell, new)))
                if old is None:
                    self._reused[cell, key] = set(self._freed[key])
                elif new is None and statement.endswith(f"who = {cell[0].who}"):  # a cascade is not logged
                    self._spent.update((each, key) for each in self._reused.get((cell, key), ()))

    def _note_owners(self, earlier):
        on_oracle = self.schema.parents(self._oracle.cells)
        for cell, parent in self.schema.parents(self.cluster.cells).items():
            if cell not in self._wrong_cells and (cell not in self._owners or parent != earlier.get(cell)):
                self._owners[cell] |= {parent, on_oracle.get(cell)} - {None}

    def faults(self, listed, kept_tables, left_out):
        """Yield each row that an undo has got wrong, with the reason."""
        before, after = self.cluster.cells, self.cluster.read()
        wanted = rows_of({cell: each for cell, each in (self._oracle.cells | self._pinned).items() if each})
        old_rows, rows, near = rows_of(before), rows_of(after), self._near()
        mistaken = [each for island in self.islands for each in island.mistaken]
        lost = {old for (_, column), (old, _) in mistaken if column == "note"} - {None}
        named = self._named(mistaken)
        left = set()
        for key in listed:
            unchanged = {row for row in named[key] if rows.get(row) == old_rows.get(row)}
            left |= unchanged
            if not unchanged & near:
                reason = "is far from all later changes" if unchanged else "was changed by the undo"
                assert named[key], f"{key} is listed, but no mistake has touched it"
                yield min(unchanged or named[key]), f"is listed as {key}, but {reason}"
        for row in sorted({*wanted, *rows}):
            if row in left:
                note = wanted.get(row, {}).get("note")
                if note in lost and note != rows.get(row, {}).get("note") and note not in left_out:
                    yield row, f"is listed, but the file lacks its {note}"
            elif row.table not in kept_tables and rows.get(row) != wanted.get(row):
                yield row, f"is not listed, and is {rows.get(row)} instead of {wanted.get(row)}"
        yield from self._key_faults(before, after)

    def _key_faults(self, before, after):
        restored, old_parents = changes(before, after), self.schema.parents(before)
        for cell, parent in self.schema.parents(after).items():
            if parent is None and (cell in restored or old_parents[cell]):
                yield cell[0], f"has lost its parent in {cell[1]}"
            elif parent and cell in restored and parent not in self._owners[cell]:
                yield cell[0], f"belongs to {parent} instead of {self._owners[cell]}"
        for cell, (old, new) in restored.items():
            if (cell, key := self.schema.key_of(cell, new)) in self._spent and self.schema.key_of(
                cell, old
            ) != key:
                yield cell[0], f"is back with {key}, which was inserted and deleted later"

    def _named(self, mistaken):
        """Return the rows of the mistakes that each table and primary key may mean in a list."""
        ids, named = defaultdict(set), defaultdict(set)
        for (row, column), pair in [*mistaken, *self._later]:
            ids[row].update(pair if column == "id" else ())
        for (row, _), _ in mistaken:
            for value in {*ids[row], self.cluster.cells.get((row, "id"))} - {None}:
                named[row.table, value].add(row)
        return named

    def _near(self):
        """Return the rows of the mistakes that a chain of cells and keys connects with a later change."""
        marks = defaultdict(set)
        for island in self.islands:
            for cell, pair in island.mistaken:
                marks[cell[0]] |= self._marks(cell, pair)
        reached, near = set().union(*(self._marks(*each) for each in self._later)), set()
        # The log knows a row only by its primary key.
        reached |= {cell for own in marks.values() for cell in own if (cell[0], "id") in reached}
        while True:
            # Two children of one parent do not touch each other.
            touched = {each for each in reached if each[0] not in ("has", "refers to")}
            touched |= {("has", key) for kind, key in reached if kind in ("has", "refers to")}
            touched |= {("refers to", key) for kind, key in reached if kind == "has"}
            if not (more := {row for row, own in marks.items() if own & touched} - near):
                return near
            near |= more
            reached.update(*(marks[row] for row in more))

    def _marks(self, cell, pair):
        kind = "refers to" if cell[1] in REFERENCES else "has"
        return {cell, *((kind, key) for value in pair if (key := self.schema.key_of(cell, value)))}


def set_piece_steps(steps):
    plan.PIECE_STEPS = steps


@pytest.fixture
def undo(cluster, tmp_path):
    """Return a function that runs the command, whose process a monkeypatch would not reach."""

    def run(history, *options):
        log = tmp_path / "output"
        log.write_text("")
        arguments = ("undo", *history.gtids, "--yes", *options, *config_of(cluster, 2))
        code = ForkedCommand(arguments, log, patch=partial(set_piece_steps, history.piece_steps)).wait()
        said = log.read_text()
        assert "Traceback" not in said, said
        return code, said

    return run


def judge(history, code, said):
    """Check the rows after an undo that has run to its end, and return whether it has left anything."""
    assert code == Exit.OK, said
    listed = LISTED.findall(said.partition("Left as they are")[2])
    kept_tables = {"journal"} if "demo.journal" in said else set()
    last_line = said.splitlines()[-1]
    files = [Path(each) for each in re.findall(r"/\S*\w", last_line)]
    left_out = "".join(file.read_text() for file in files)
    for file in files:
        file.unlink()
    if faults := list(history.faults(listed, kept_tables, left_out)):
        island = min(
            (history.islands[row.island - 1] for row, _ in faults), key=lambda each: len(each.script)
        )
        lines = [f"{row} {reason}" for row, reason in faults]
        script = ";\n".join([*history.schema.statements(), *island.script])
        pytest.fail("\n".join([*lines, f"Island {island.number}:", script, said]), pytrace=False)
    if listed:
        assert last_line.startswith("Undone, except for"), said
        assert files, said
    return bool(listed or kept_tables)


def played(seed, sessions, *, has_later_writers):
    # Any six seeds in a row have checks on, off and mixed, each with and without cascades.
    chance, share_without_checks = chance_from(seed), (0, 1, 0.4)[seed % 3]
    engine = (None, "Aria", None, None, "MyISAM")[seed % 5]
    history = History(chance, Schema(chance, cascades=seed % 2, engine=engine), sessions)
    history.begin()
    for remaining in reversed(range(chance.randint(1, 3))):
        history.make_mistake(share_without_checks=share_without_checks)
        for island in history.islands[1:] * has_later_writers:
            for _ in range(chance.randint(0, 1) if remaining else chance.randint(1, 3)):
                history.write_later(island)
    return history


# Seed 36 inserts a row that refers to itself. Seed 61 has several batches beside a trigger on an Aria table.
@pytest.mark.parametrize("seed", sorted({*SEEDS[: len(SEEDS) // 2], 36, 61}))
def test_mistakes_without_later_writers_are_undone_whole(sessions, undo, seed):
    history = played(seed, sessions, has_later_writers=False)
    code, said = undo(history)
    if has_stopped := code != Exit.OK:
        assert history.cluster.read() == history.cluster.cells, said
        code, said = undo(history, "--leave-conflicts")
    # No row is near a later change, so only a table of another engine can be left.
    assert judge(history, code, said) == has_stopped, said


# Seed 22 moves a row away from a reused key. In 51 a piece commits without an Xid. In 164 a later writer
# changes a primary key between two mistakes.
@pytest.mark.parametrize("seed", sorted({*SEEDS, 22, 51, 164}))
def test_each_row_beside_later_writers_is_undone_or_listed(sessions, undo, seed):
    history = played(seed, sessions, has_later_writers=True)
    if judge(history, *undo(history, "--leave-conflicts")):
        # A second run plans only what the first has left, and must still see why.
        judge(history, *undo(history, "--leave-conflicts"))


def test_deletion_that_may_have_cascaded_among_unchecked_changes_is_refused(sessions, undo):
    chance = chance_from(0)
    schema = Schema(chance, cascades=False, engine=None)
    schema.references = {("t0", "up"): Reference("t0", "id", "CASCADE")}
    history = History(chance, schema, sessions)
    history.begin()
    history.make_mistake(share_without_checks=1)
    ((gtid,),) = history.cluster.execute("DELETE FROM t0 LIMIT 1", "SELECT @@last_gtid")
    history.gtids.append(gtid)
    before = history.cluster.read()
    code, said = undo(history, "--leave-conflicts")
    assert (code, "cascade" in said, history.cluster.read()) == (Exit.FAILED, True, before), said
