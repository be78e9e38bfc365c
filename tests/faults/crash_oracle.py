"""A plain MariaDB says what a database holds after each statement of a migration."""

import functools
import itertools
import re

import pymysql

from tests.faults.crash_migrations import MIGRATIONS
from tests.support.mariadb import ScratchMariaDB
from wolfscale.demo.servers import run_statements

State = dict[str, list[str]]
"""A state has the lines of each definition and the rows of each table, by label."""

_PROGRAMS = {
    "triggers": "SELECT trigger_name, event_object_table, action_timing, event_manipulation, action_order, "
    "action_statement FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY 1",
    "routines": "SELECT name, type, param_list, body FROM mysql.proc WHERE db = DATABASE() ORDER BY 1",
}
_INCIDENTAL = re.compile(r" AUTO_INCREMENT=\d+| DEFINER=\S+")
_SHOWN_LINES = 3


def creation_of(database: str) -> list[str]:
    """Return the statements that create and select a database, whatever the server's default collation."""
    return [f"CREATE DATABASE {database} COLLATE utf8mb4_general_ci", f"USE {database}"]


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
        queries = [f"{verb} `{table}`" for verb in ("SHOW CREATE TABLE", "SELECT * FROM", "CHECK TABLE")]
        try:
            [definition], rows, checked = run_statements(access, queries, database)
        except pymysql.MySQLError as error:
            state[f"error of {table}"] = [str(error)]
            continue
        state[f"definition of {table}"] = _INCIDENTAL.sub("", definition[1]).splitlines()
        state[f"rows of {table}"] = sorted(map(repr, rows))
        state[f"check of {table}"] = [row[-1] for row in checked]
    return state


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
