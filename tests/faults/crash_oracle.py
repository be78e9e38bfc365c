"""A plain MariaDB says what a database holds after each statement of a migration, and after a crash."""

import functools
import itertools
import random
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pymysql

from tests.faults.crash_migrations import MIGRATIONS
from tests.faults.crash_tables import FILE_PER_TABLE, Generated, generate, quoted
from tests.support.mariadb import ScratchMariaDB
from wolfscale.demo.servers import run_statements
from wolfscale.replication.log.file_names import BINLOG_BASE

State = dict[str, list[str]]
"""A state has the lines of each definition and the rows of each table, by label."""

_PROGRAMS = {
    "triggers": "SELECT trigger_name, event_object_table, action_timing, event_manipulation, action_order, "
    "action_statement FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY 1",
    "routines": "SELECT name, type, param_list, body FROM mysql.proc WHERE db = DATABASE() ORDER BY 1",
}
_INCIDENTAL = re.compile(r" AUTO_INCREMENT=\d+| DEFINER=\S+")
_INDEXES = (
    "SELECT index_name, column_name, index_type FROM information_schema.statistics "
    "WHERE table_schema = DATABASE() AND table_name = {} AND seq_in_index = 1 ORDER BY BINARY index_name"
)
_LOOK_UP = (
    "SELECT COUNT(*) FROM {table} a USE INDEX () STRAIGHT_JOIN {table} b {hint} ON b.{column} = a.{column}"
)
_READS = {
    "BTREE": ("SELECT {column} FROM {table} {hint} ORDER BY {column}", _LOOK_UP),
    "HASH": (_LOOK_UP.replace("{hint}", ""),),
    "FULLTEXT": ("SELECT {column} FROM {table} WHERE MATCH ({column}) AGAINST ('user*' IN BOOLEAN MODE)",),
    "SPATIAL": (
        "SELECT HEX({column}) FROM {table} {hint} "
        "WHERE MBRIntersects({column}, LINESTRING(POINT(0, 0), POINT(40, 5)))",
    ),
    "VECTOR": (
        "SELECT 1 FROM {table} {hint} ORDER BY VEC_DISTANCE_EUCLIDEAN({column}, VEC_FromText('[1,1]')) "
        "LIMIT 3",
    ),
}
"""These queries read through each type of index. A scan alone does not notice entries out of order."""
_SHOWN_LINES = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Migration:
    """A migration has its statements, and a plain server's states by the number of those that have run.

    Attributes:
        word: The name of its database begins with this.
        is_generated: Only its last statement is crashed, which a plain server need not survive either.
    """

    name: str
    statements: Sequence[str] = field(compare=False)
    states: Mapping[int, State] = field(compare=False)
    word: str = "trial"
    is_generated: bool = False


def creation_of(database: str) -> list[str]:
    """Return the statements that create and select a database, whatever the server's default collation."""
    return [f"CREATE DATABASE {quoted(database)} COLLATE utf8mb4_general_ci", f"USE {quoted(database)}"]


def written_migrations() -> list[Migration]:
    """Return the migrations of `crash_migrations`. This call blocks."""
    return [
        Migration(name=name, statements=MIGRATIONS[name], states=dict(enumerate(states)))
        for name, states in plain_states().items()
    ]


def generated_migrations(seed: int, count: int, pattern: str) -> list[Migration]:
    """Return the first migrations of a seed that a plain server accepts and that match. This call blocks."""
    found: list[Migration] = []
    with ScratchMariaDB() as plain:
        access = (plain.socket_path, "root", "")
        for number in range(100 * count + 10_000):
            name = f"table {number}"
            drawn = generate(random.Random(f"{seed} {number}"))
            if len(found) == count:
                break
            if not re.search(pattern, f"{name}: {drawn.change}"):
                continue
            if not (states := _states_of(access, f"d{number}", drawn)):
                continue
            statements = (*drawn.setup, drawn.change)
            found.append(
                Migration(name=name, statements=statements, states=states, word=drawn.word, is_generated=True)
            )
    return found


def _states_of(access: tuple[str, str, str], database: str, drawn: Generated) -> dict[int, State]:
    """Return the states around a change; none if a plain server refuses it, or fails without a crash."""
    states = {}
    try:
        run_statements(access, [FILE_PER_TABLE, *creation_of(database), *drawn.setup])
        states[len(drawn.setup)] = read_state(access, database)
        run_statements(access, [drawn.change], database)
        states[len(drawn.setup) + 1] = read_state(access, database)
        run_statements(access, [f"DROP DATABASE {database}"])
    except pymysql.MySQLError:
        return {}
    before, after = states.values()
    assert not any(label.startswith("error") for label in before), before
    # A copying ALTER that renames a table leaves the old one too, if its name is encoded in its files.
    is_doubled = drawn.change.startswith("ALTER") and len(_tables_in(after)) > len(_tables_in(before))
    return {} if is_doubled or any(label.startswith("error") for label in after) else states


def _tables_in(state: State) -> list[str]:
    return [label for label in state if label.startswith("definition")]


@contextmanager
def _recovering(data_directory: Path) -> Iterator[tuple[str, str, str]]:
    arguments = (f"--log-bin={BINLOG_BASE}", "--server-id=1", "--skip-slave-start", "--skip-grant-tables")
    with ScratchMariaDB(data_directory=data_directory, arguments=arguments) as plain:
        yield plain.socket_path, "root", ""


def recovered_state(data_directory: Path, database: str) -> State:
    """Return what a plain server recovers from the files that a crash has left. This call blocks."""
    with _recovering(data_directory) as access:
        return read_state(access, database)


def plain_goes_on(data_directory: Path, database: str, migration: Migration) -> bool:
    """Return whether a plain server on those files can end a generated migration, and drop its database."""
    end = len(migration.statements)
    with _recovering(data_directory) as access:
        try:
            if read_state(access, database) == migration.states[end - 1]:
                run_statements(access, migration.statements[-1:], database)
            is_right = read_state(access, database) == migration.states[end]
            run_statements(access, [f"DROP DATABASE {quoted(database)}"])
        except pymysql.MySQLError:
            return False
    return is_right


def is_no_worse(found: State, plain: State, allowed: Iterable[State]) -> bool:
    """Return whether a state is wrong only where that of a plain server after the crash is too."""

    def wrong(state: State, wanted: State) -> set[str]:
        return {label for label in state.keys() | wanted.keys() if state.get(label) != wanted.get(label)}

    pairs = [(wrong(found, wanted), wrong(plain, wanted)) for wanted in allowed]
    least = min(len(theirs) for _, theirs in pairs)
    return any(ours <= theirs and len(theirs) == least for ours, theirs in pairs)


@functools.cache
def plain_states() -> dict[str, list[State]]:
    """Return each migration's states on a plain server, by the number of statements that have run."""
    states = {}
    with ScratchMariaDB() as plain:
        access = (plain.socket_path, "root", "")
        for name, statements in MIGRATIONS.items():
            run_statements(access, creation_of(name))
            states[name] = found = [read_state(access, name)]
            for statement in statements:
                run_statements(access, [statement], name)
                found.append(read_state(access, name))
                assert found[-1] != found[-2], f"nothing shows whether this has run: {statement}"
                assert not any(label.startswith("error") for label in found[-1]), found[-1]
    return states


def read_state(access: tuple[str, str, str], database: str) -> State:
    """Return what a database holds, with the error of each table that cannot be read. This call blocks."""
    tables, *programs = run_statements(access, ["SHOW TABLES", *_PROGRAMS.values()], database)
    state = {label: list(map(repr, rows)) for label, rows in zip(_PROGRAMS, programs, strict=True)}
    for (table,) in tables:
        queries = [
            f"{verb} {quoted(table)}" for verb in ("SHOW CREATE TABLE", "SELECT * FROM", "CHECK TABLE")
        ]
        try:
            [definition], rows, checked, indexes = run_statements(
                access, [*queries, _INDEXES.format(f"'{pymysql.converters.escape_string(table)}'")], database
            )
            state[f"definition of {table}"] = _INCIDENTAL.sub("", definition[1]).splitlines()
            if " ENGINE=MEMORY" in definition[1]:  # any start empties such a table
                continue
            state[f"rows of {table}"] = sorted(map(repr, rows))
            state[f"check of {table}"] = [row[-1] for row in checked]
            state[f"indexes of {table}"] = _read_indexes(access, database, table, indexes)
        except pymysql.MySQLError as error:
            state[f"error of {table}"] = [str(error)]
    return state


def _read_indexes(access: tuple[str, str, str], database: str, table: str, indexes: Sequence) -> list[str]:
    queries = [
        query.format(table=quoted(table), column=quoted(column), hint=f"FORCE INDEX ({quoted(index)})")
        for index, column, kind in indexes
        for query in _READS[kind]
    ]
    results = run_statements(access, queries, database)
    return [f"{query}: {sorted(map(repr, rows))}" for query, rows in zip(queries, results, strict=True)]


def describe_difference(found: State, wanted: State) -> str:
    """Return the first lines in which a state differs from the wanted one, for each label."""
    lines = []
    for label in sorted(found.keys() | wanted.keys()):
        if label not in found:
            lines.append(f"{label}: missing")
        elif label not in wanted:
            lines.append(f"{label}: unexpected, {found[label][:_SHOWN_LINES]}")
        else:
            pairs = itertools.zip_longest(found[label], wanted[label])
            lines += [f"{label}: {one} instead of {other}" for one, other in pairs if one != other][
                :_SHOWN_LINES
            ]
    return "".join(f"\n    {line}" for line in lines) or " no difference"
