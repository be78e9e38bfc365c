"""After later cascades, each row is as on a MariaDB that never ran the mistake, or is listed as itself.

The tables have composite keys that their children inherit, and few values, so keys are reused. `who` names a
row whatever becomes of its key. Mistakes set `v` or `w` from that name to 0, and later rows begin with 0,
so no comparison of values can tell one row from another. Each island is a small history with its own keys.

For more cases, set WOLFSCALE_UNDO_CASES and WOLFSCALE_UNDO_FIRST_SEED.
"""

import itertools
import os
import re
from typing import NamedTuple

import pymysql
import pytest

from tests.end_to_end.undo.histories import DUPLICATE, HAS_CHILD, LACKS_PARENT
from tests.end_to_end.undo.mistakes import undoing
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.backup.undo import plan

pytestmark = pytest.mark.cluster

FIRST_SEED = int(os.environ.get("WOLFSCALE_UNDO_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("WOLFSCALE_UNDO_CASES", "8")))
ISLANDS, QUIET_ISLAND = range(1, 9), 1
DUPLICATE_IN_CHILD = 1761
WHO = re.compile(r"(?:who=|-> )(\d+)")


class Reference(NamedTuple):
    columns: list[str]
    parent: Table
    on_delete: str
    on_update: str


class Table(NamedTuple):
    name: str
    primary: list[str]
    references: list[Reference]

    def definition(self):
        columns = dict.fromkeys([*self.primary, *(name for each in self.references for name in each.columns)])
        parts = ["who INT, v INT, w INT", *(f"{name} VARCHAR(9)" for name in columns)]
        parts += [f"PRIMARY KEY ({', '.join(self.primary)})"]
        parts += [
            f"FOREIGN KEY ({', '.join(own)}) REFERENCES {parent.name} ({', '.join(parent.primary)}) "
            f"ON DELETE {on_delete} ON UPDATE {on_update}"
            for own, parent, on_delete, on_update in self.references
        ]
        return f"CREATE TABLE {self.name} ({', '.join(parts)})"


def draw_tables(chance):
    """Return a chain of tables whose primary keys have some of their parent's, with further references."""
    tables = [Table("t0", ["k", "l"][: chance.randint(1, 2)], [])]
    for number in range(1, chance.randint(3, 4)):
        inherited = [f"p{name}" for name in tables[-1].primary]
        shared = chance.choice((inherited, inherited, inherited, inherited[:1], inherited[1:], []))
        primary = shared + ["k"] * (shared != inherited or chance.random() < 0.7)
        on_delete = chance.choice(("CASCADE", "CASCADE", "RESTRICT"))
        references = [Reference(inherited, tables[-1], on_delete, "CASCADE")]
        tables.append(Table(f"t{number}", chance.sample(primary, len(primary)), references))
    for table in tables:
        if chance.random() < 0.5:
            parent = chance.choice(tables)
            rules = (chance.choice(("CASCADE", "SET NULL", "RESTRICT")) for _ in range(2))
            table.references.append(Reference([f"o{name}" for name in parent.primary], parent, *rules))
    return tables


def assignments(values):
    return ", ".join(f"{name} = {'NULL' if each is None else repr(each)}" for name, each in values.items())


class History:
    """A history runs mistakes on the cluster, and on both servers the other statements that both accept."""

    def __init__(self, chance, client, plain):
        self.tables, self.gtids, self.script = draw_tables(chance), [], []
        self.cluster, self.oracle = (each.cursor(pymysql.cursors.DictCursor) for each in (client, plain))
        self._chance, self._serials, self._seen = chance, itertools.count(1), []

    def begin(self):
        new = "CREATE OR REPLACE DATABASE demo COLLATE utf8mb4_general_ci"
        definitions = [each.definition() for each in self.tables]
        self._on_both("SET foreign_key_checks = 0", new, "USE demo", *definitions)
        self._on_both("SET foreign_key_checks = 1", "BEGIN")
        for island, table in itertools.product(ISLANDS, self.tables):
            for _ in range(5):
                self._attempt(self._new_row(table, island))
        self._on_both(*(f"UPDATE {each.name} SET v = who, w = who" for each in self.tables), "COMMIT")

    def make_mistake(self, column, *, has_other_changes):
        self._on_both("BEGIN")
        for table in self.tables:
            self._attempt(f"UPDATE {table.name} SET {column} = 0 WHERE who % 4", is_mistake=True)
        references = [each for table in self.tables for each in table.references]
        cascading = {each.parent.name for each in references if each.on_delete != "RESTRICT"}
        for island, table in itertools.product(ISLANDS if has_other_changes else (), self.tables):
            if table.name not in cascading:
                for row in self._some_rows(table, island, 2):
                    self._attempt(f"DELETE FROM {table.name} WHERE who = {row['who']}", is_mistake=True)
            if self._chance.random() < 0.3:
                self._attempt(self._new_row(table, island), is_mistake=True)
        self._on_both("COMMIT")
        self.cluster.execute("SELECT @@last_gtid gtid")
        self.gtids.append(self.cluster.fetchone()["gtid"])
        self._seen += self.rows(self.cluster).values()

    def write_later(self, count):
        self._on_both("BEGIN")
        for island in (each for each in ISLANDS if each != QUIET_ISLAND):
            for _ in range(self._chance.randint(0, count)):
                for statement in self._later(self._chance.choice(self.tables[:2] + self.tables), island):
                    self._attempt(statement)
        self._on_both("COMMIT")

    def rows(self, server, tables=None):
        found = {}
        for table in tables or self.tables:
            server.execute(f"SELECT '{table.name}' of_table, {table.name}.* FROM {table.name} ORDER BY who")
            found |= {row["who"]: row for row in server.fetchall()}
        return found

    def _later(self, table, island):
        def update(row, values):
            return f"UPDATE {table.name} SET {assignments(values)} WHERE who = {row['who']}"

        if len(rows := self._some_rows(table, island, 2)) < 2:
            yield self._new_row(table, island)
            return
        row, heir = rows
        key = {name: row[name] for name in table.primary}
        delete = f"DELETE FROM {table.name} WHERE who = {row['who']}"
        match self._chance.choice(("move", "rename", "rename", "inherit", "anew")):
            case "move":
                yield update(row, self._values(table, island))
            case "rename":
                yield update(row, {"k" if "k" in key else table.primary[0]: f"old{next(self._serials)}"})
                yield update(heir, key)
            case "inherit":
                yield from (delete, update(heir, key))
            case "anew":
                yield delete
                for each in self.tables:
                    gone = [
                        old for old in self._seen if (old["of_table"], old["who"] % 10) == (each.name, island)
                    ]
                    for old in self._chance.sample(gone, min(3, len(gone))):
                        yield self._new_row(each, island, {name: old[name] for name in each.primary})

    def _new_row(self, table, island, key=None):
        values = {"who": next(self._serials) * 30 + 10 + island, "v": 0, "w": 0} | self._values(table, island)
        return f"INSERT INTO {table.name} SET {assignments(values | (key or {}))}"

    def _values(self, table, island):
        values = {name: f"{self._chance.choice('abcB')}{island}" for name in table.primary}
        for own, parent, *_ in table.references:
            for row in self._some_rows(parent, island, own[0].startswith("p") or self._chance.random() < 0.4):
                values |= {name: row[above] for name, above in zip(own, parent.primary, strict=True)}
        return values

    def _some_rows(self, table, island, count):
        """Draw rows that both servers have."""
        shared = self.rows(self.oracle, [table]).keys()
        own = [row for who, row in self.rows(self.cluster, [table]).items() if who in shared]
        own = [row for row in own if row["who"] % 10 == island]
        return self._chance.sample(own, min(count, len(own)))

    def _attempt(self, statement, *, is_mistake=False):
        self._on_both("SAVEPOINT attempt", is_shown=False)
        try:
            for server in (self.cluster, *[self.oracle] * (not is_mistake)):
                server.execute(statement)
            self.script.append("/* mistake */ " * is_mistake + statement)
        except pymysql.DatabaseError as error:
            if error.args[0] not in (DUPLICATE, DUPLICATE_IN_CHILD, HAS_CHILD, LACKS_PARENT):
                raise
            self._on_both("ROLLBACK TO attempt", is_shown=False)

    def _on_both(self, *statements, is_shown=True):
        self.script += statements * is_shown
        for server, statement in itertools.product((self.cluster, self.oracle), statements):
            server.execute(statement)


@pytest.fixture(scope="module")
def oracle():
    with ScratchMariaDB() as server:
        yield server


@pytest.mark.parametrize("seed", SEEDS)
async def test_no_row_gets_the_values_or_the_parent_of_another(cluster, oracle, monkeypatch, seed):
    chance, listed = chance_from(seed), set()
    monkeypatch.setattr(plan, "PIECE_STEPS", chance.choice((20, 5000)))
    with cluster.clients.connect(1) as client, oracle.pymysql() as plain:
        history = History(chance, client, plain)
        history.begin()
        for column in "vw"[: 1 + seed % 2]:
            history.make_mistake(column, has_other_changes=column == "v")
            history.write_later(3)
        before, wanted = history.rows(history.cluster), history.rows(history.oracle)
        # The second run plans only what the first has left, and must still see why.
        for _ in range(2):
            async with undoing(cluster, *history.gtids) as undo:
                await undo.run(leaves_conflicts=True)
                await undo.list_conflicts(lambda _, row, __: listed.add(int(WHO.search(row)[1])), 9999)
        after = history.rows(history.cluster)
    script = ";\n".join(history.script)
    for who in sorted({*before, *wanted, *after}):
        row, allowed = after.get(who), [wanted.get(who), *[before.get(who)] * (who in listed)]
        if who in listed and who in before and who in wanted:
            # A row that a cascade has moved between two mistakes loses only the second.
            allowed.append(before[who] | {"w": wanted[who]["w"]})
        assert row in allowed, f"{who} is {row}, and not one of {allowed}, after\n{script}"
    assert QUIET_ISLAND not in {who % 10 for who in listed}, script
    assert any(who % 10 != QUIET_ISLAND and after[who] != before.get(who) for who in after), script
