"""This module draws schemas, mistakes and later changes.

All tables have the same columns. `who` never changes, so it names a row whatever becomes of its keys. Its
thousands are the row's island: no key or statement spans two islands, so one undo tries many small histories.
"""

import itertools
from collections import defaultdict
from typing import NamedTuple

import pymysql

COLUMNS = ("id", "who", "name", "a", "b", "note", "up", "over_")
KEYS, REFERENCES = ("id", "name"), ("up", "over_")
ISLANDS, ROWS, VALUES = 8, 4, 7
CHECKS_OFF, CHECKS_ON = "SET foreign_key_checks = 0", "SET foreign_key_checks = 1"
DUPLICATE, HAS_CHILD, LACKS_PARENT = 1062, 1451, 1452


class Row(NamedTuple):
    table: str
    who: int

    @property
    def island(self):
        return self.who // 1000


class Reference(NamedTuple):
    table: str
    column: str
    on_delete: str


def rows_of(cells):
    """Return the rows of some cells, which are values by row and column."""
    rows = defaultdict(dict)
    for (row, column), value in cells.items():
        rows[row][column] = value
    return dict(rows)


def changes(before, after):
    """Return the old and new value of each cell that differs. A missing row has None, and NULL is text."""
    pairs = {cell: (before.get(cell), after.get(cell)) for cell in before | after}
    return {cell: (old, new) for cell, (old, new) in pairs.items() if old != new}


class Schema:
    """Tables refer to any table, also to themselves. Triggers count in `tally`, and perhaps in `journal`."""

    def __init__(self, chance, *, cascades, engine):
        self.tables = [f"t{number}" for number in range(chance.randint(1, 3))]
        self.has_text_id = {table: chance.random() < 0.5 for table in self.tables}
        actions = ("CASCADE", "CASCADE", "SET NULL", "RESTRICT") if cascades else ("RESTRICT",)
        self.references = {
            (table, column): Reference(
                chance.choice(self.tables), chance.choice(("id", "id", "name")), chance.choice(actions)
            )
            for table in self.tables
            for column in REFERENCES[: chance.choice((1, 1, 2))]
        }
        self.counters = {"tally": "InnoDB"} | ({"journal": engine} if engine else {})
        self.is_journal_direct = bool(engine) and chance.random() < 0.4
        self.triggers = [
            (chance.choice(self.tables), event, counter)
            for counter in self.counters
            for event in chance.sample(("INSERT", "UPDATE", "DELETE"), 2)
            if (not self.is_journal_direct if counter == "journal" else chance.random() < 0.3)
        ]

    def statements(self):
        for table in (*self.tables, *self.counters):
            parts = [f"id {self._type(table, 'id')} PRIMARY KEY, who INT, name VARCHAR(9) UNIQUE"]
            parts += ["a INT, b INT, note TEXT"]
            for column in REFERENCES:
                if to := self.references.get((table, column)):
                    parts += [
                        f"{column} {self._type(to.table, to.column)}",
                        f"FOREIGN KEY ({column}) REFERENCES {to.table} ({to.column}) "
                        f"ON DELETE {to.on_delete}",
                    ]
                else:
                    parts += [f"{column} INT"]
            yield f"CREATE TABLE {table} ({', '.join(parts)}) ENGINE {self.counters.get(table, 'InnoDB')}"
        for table, event, counter in self.triggers:
            yield (
                f"CREATE TRIGGER {counter}_{event} AFTER {event} ON {table} FOR EACH ROW UPDATE {counter} "
                f"SET a = a + 1 WHERE id = {'NEW' if event == 'INSERT' else 'OLD'}.who DIV 1000"
            )

    def _type(self, table, column):
        return "VARCHAR(9)" if column == "name" or self.has_text_id.get(table) else "INT"

    def cascades_from(self, table):
        return any(to.table == table and to.on_delete != "RESTRICT" for to in self.references.values())

    def key_of(self, cell, value):
        """Return the table, the column and the value of the key that a cell has or refers to, if any."""
        row, column = cell
        if value in (None, "NULL"):
            return None
        if to := self.references.get((row.table, column)):
            return to.table, to.column, value.lower()
        return (row.table, column, value.lower()) if column in KEYS else None

    def parents(self, cells):
        """Return the row to which each reference points, or None if it dangles."""
        keys = {cell: key for cell, value in cells.items() if (key := self.key_of(cell, value))}
        holders = {key: row for (row, column), key in keys.items() if column in KEYS}
        return {cell: holders.get(key) for cell, key in keys.items() if cell[1] in REFERENCES}


class Server:
    """A session knows the cells that its server has, and reads an island again after each statement."""

    def __init__(self, connection, schema):
        self._cursor, self._schema, self.cells = connection.cursor(), schema, {}

    def execute(self, *statements):
        for statement in statements:
            self._cursor.execute(statement)
        return self._cursor.fetchall()

    def attempt(self, statement, island):
        """Run a statement that keys may refuse, and return its changes."""
        before = self.cells
        try:
            self.execute(statement)
        except pymysql.IntegrityError as error:
            if error.args[0] not in (DUPLICATE, HAS_CHILD, LACKS_PARENT):
                raise
        self.cells = {cell: value for cell, value in before.items() if cell[0].island != island}
        self.cells |= self.read(f"who DIV 1000 = {island}")
        return changes(before, self.cells)

    def read(self, condition="TRUE"):
        values = ", ".join(f"IFNULL(CONCAT({column}), 'NULL')" for column in COLUMNS)
        tables = (*self._schema.tables, *self._schema.counters)
        found = self.execute(
            " UNION ALL ".join(
                f"SELECT '{each}', who, {values} FROM {each} WHERE {condition}" for each in tables
            )
        )
        return {
            (Row(table, who), column): value
            for table, who, *row in sorted(found)
            for column, value in zip(COLUMNS, row, strict=True)
        }


def _literal(value):
    return value if value == "NULL" else f"'{value}'"


def _insert(table, values):
    return (
        f"INSERT INTO {table} SET {', '.join(f'{name} = {_literal(each)}' for name, each in values.items())}"
    )


def _update(row, column, value):
    return f"UPDATE {row.table} SET {column} = {_literal(value)} WHERE who = {row.who}"


def _delete(row):
    return f"DELETE FROM {row.table} WHERE who = {row.who}"


class Island:
    """An island draws statements one by one, each for the rows that the cluster has at that moment.

    A later UPDATE sets one column to a constant, since the log cannot show that a column has kept its value.

    Attributes:
        mistaken: the changes of the mistakes so far, at which later writers aim.
        script: the statements that have changed something, for the message of a failure.
    """

    def __init__(self, number, chance, schema, cluster):
        self.number, self.mistaken, self.script = number, [], []
        self._chance, self._schema, self._cluster = chance, schema, cluster
        self._serials = itertools.count(number * 1000 + 1)

    def first_rows(self):
        for counter in self._schema.counters:
            yield _insert(counter, {"id": self.number, "who": self.number * 1000, "a": 0})
        for table, place in itertools.product(self._schema.tables, range(ROWS)):
            keys = {column: self._key(table, column, place) for column in KEYS}
            for column in REFERENCES:
                if (to := self._schema.references.get((table, column))) and self._chance.random() < 0.6:
                    keys[column] = self._key(to.table, to.column, self._chance.randrange(ROWS))
            yield _insert(table, self._plain_values(table) | keys)

    def mistake(self, *, has_checks):
        """Yield the statements of one wrong action."""
        chance, table = self._chance, self._chance.choice(self._schema.tables)
        here, deletes = f"WHERE who DIV 1000 = {self.number}", self._deletable(has_checks=has_checks)
        match chance.choice(("all", "update", "update", "insert", "family", "family", "anew", "fixtures")):
            case "all":
                column = chance.choice(("a", "note", "up"))
                yield f"UPDATE IGNORE {table} SET {column} = {_literal(self._value(table, column))} {here}"
            case "update":
                for row in self._some_rows(self._schema.tables, 2):
                    yield from self._change(row, chance.choice(("id", "name", "a", "note", "up", "up")))
            case "insert":
                for each in (table, chance.choice(self._schema.tables)):
                    yield self._new_row(each)
            case "family":
                for row in self._some_rows(deletes, 1):
                    yield from self._remove(row, deletes, set())
            case "anew":
                for row in self._some_rows(deletes, 1):
                    yield from self._replace(row, deletes if has_checks else None)
            case "fixtures":
                tables = chance.sample(deletes, chance.randint(0, len(deletes)))
                yield from (f"DELETE IGNORE FROM {each} {here}" for each in tables)
                yield from (self._new_row(each, is_blind=not has_checks) for each in sorted(tables * 3))
        if self._schema.is_journal_direct and chance.random() < 0.2:
            yield f"UPDATE journal SET a = a + 1 {here}"

    def later(self):
        """Yield the statements of one rightful transaction."""
        chance, tables = self._chance, self._schema.tables
        match chance.choice(("update", "b", "insert", "back", "reuse", "reuse", "family", "anew", "heir")):
            case "update":
                for row in self._some_rows(tables, 1):
                    yield from self._change(row, chance.choice(("id", "name", "a", "note", "up")))
            case "b":  # no mistake updates this column
                for row in self._some_rows(tables, 3):
                    yield from self._change(row, "b")
            case "insert":
                yield self._new_row(chance.choice(tables))
            case "back":
                for (row, column), (_, wrong) in self._some_mistaken(lambda _, old, new: old and new):
                    yield from self._change(row, column)
                    yield from self._change(row, column, wrong)
            case "reuse":
                yield from self._reuse()
            case "family":
                for row in self._some_rows(tables, 1):
                    yield from self._remove(row, tables, set()) if chance.random() < 0.6 else [_delete(row)]
            case "anew":
                for row in self._former_parents() or self._some_rows(tables, 1):
                    yield from self._replace(row, tables) if chance.random() < 0.7 else self._slip_under(row)
            case "heir":
                for row in self._former_parents():
                    column = chance.choice(KEYS)
                    value = self._cluster.cells[row, column]
                    yield from self._change(row, column)
                    for heir in self._some_rows([row.table], 1):
                        yield from self._change(heir, column, value)

    def _deletable(self, *, has_checks):
        return [each for each in self._schema.tables if not (has_checks and self._schema.cascades_from(each))]

    def _reuse(self):
        for (row, column), (freed, _) in self._some_mistaken(lambda column, old, _: column in KEYS and old):
            stranger = Row(row.table, next(self._serials))
            value = self._chance.choice((freed, freed if freed == "NULL" else freed.swapcase()))
            yield self._new_row(row.table, who=stranger.who, **{column: value})
            yield from self._chance.choice(([], [_delete(stranger)], self._change(stranger, column)))

    def _remove(self, row, deletes, seen):
        """Delete a row after its children, of which some merely lose their reference."""
        seen.add(row)
        for (child, column), parent in self._schema.parents(self._cluster.cells).items():
            if parent == row:
                if child in seen or child.table not in deletes or self._chance.random() < 0.3:
                    yield from self._change(child, column, "NULL")
                else:
                    yield from self._remove(child, deletes, seen)
        yield _delete(row)

    def _replace(self, row, deletes):
        """Give a row's keys to a new one. Without `deletes`, its children stay."""
        keys = {column: self._cluster.cells[row, column] for column in KEYS}
        yield from [_delete(row)] if deletes is None else self._remove(row, deletes, set())
        yield self._new_row(row.table, **keys)

    def _slip_under(self, row):
        yield CHECKS_OFF
        yield from self._replace(row, None)
        yield CHECKS_ON

    def _change(self, row, column, value=None):
        value = value or self._value(row.table, column)
        if self._cluster.cells.get((row, column), value) != value:
            yield _update(row, column, value)

    def _new_row(self, table, *, is_blind=False, **given):
        drawn = {column: self._value(table, column, is_blind=is_blind) for column in (*KEYS, *REFERENCES)}
        return _insert(table, self._plain_values(table) | drawn | given)

    def _plain_values(self, table):
        return {"who": next(self._serials)} | {each: self._value(table, each) for each in ("a", "b", "note")}

    def _value(self, table, column, *, is_blind=False):
        """Draw a key that is free, or a reference that has a parent unless it `is_blind`."""
        chance = self._chance
        if column in ("a", "b"):
            return str(chance.randrange(3))
        if column == "note":
            return f"note {next(self._serials)} is longer than a line of the output shows"
        to = self._schema.references.get((table, column))
        if column != "id" and (chance.random() < 0.15 or not (to or column == "name")):
            return "NULL"
        table, column = to[:2] if to else (table, column)
        values = [self._key(table, column, place) for place in range(VALUES)]
        taken = {self._cluster.cells[row, column].lower() for row in self._rows([table])}
        fitting = [each for each in values if (each in taken) == bool(to)]
        value = chance.choice(values if (to and is_blind) or not fitting else fitting)
        return value.upper() if chance.random() < 0.2 else value

    def _key(self, table, column, place):
        letter = "n" if column == "name" else "k" * self._schema.has_text_id[table]
        return f"{letter}{self.number}{place}"

    def _rows(self, tables):
        cells = self._cluster.cells
        return [
            row for row, name in cells if name == "id" and row.island == self.number and row.table in tables
        ]

    def _some(self, population, count):
        return self._chance.sample(population, min(count, len(population)))

    def _some_rows(self, tables, count):
        return self._some(self._rows(tables), count)

    def _some_mistaken(self, is_wanted):
        own = (each for each in self.mistaken if each[0][0].table in self._schema.tables)
        return self._some([(cell, pair) for cell, pair in own if is_wanted(cell[1], *pair)], 1)

    def _former_parents(self):
        """Return at most one row to which a reference pointed before a mistake changed or deleted it."""
        key_of, cells = self._schema.key_of, self._cluster.cells
        keys = {key_of(cell, old) for cell, (old, _) in self.mistaken if cell[1] in REFERENCES} - {None}
        holders = [
            cell[0] for cell, value in cells.items() if cell[1] in KEYS and key_of(cell, value) in keys
        ]
        return self._some(holders, 1)
