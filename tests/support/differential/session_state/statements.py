"""These statements set and read each kind of session state, directly and through stored programs.

All sessions share the tables, and each has a range of `RANGE` numbers for its rows and its lock. `{first}` is
the first of them. `{n}` is a multiple of 10 that belongs to one statement, and is `x` in a stored program.
`{k}` is a small number, and `{id}` the last id that an OK packet has shown.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

RANGE = 1000


class State(Enum):
    """A session has these kinds of state. Each value finds the SQL that depends on it."""

    VARIABLE = r"(?<!@)@\w"
    LAST_INSERT_ID = r"LAST_INSERT_ID|@@last_insert_id"
    INSERT_ID = r"INSERT |REPLACE |@@insert_id"
    LOCK = r"_LOCK"
    TEMPORARY_TABLE = r"scratch|draft"
    # Any statement depends on the settings and the role. Equal values would make these one member.
    SETTING = r"^"
    ROLE = r"\A"
    LASTVAL = r"LASTVAL"
    ROW_COUNT = r"ROW_COUNT"
    FOUND_ROWS = r"FOUND_ROWS\("
    WARNINGS = r"WARNINGS|warning_count|DIAGNOSTICS"


@dataclass(frozen=True, kw_only=True)
class Statement:
    """A statement is SQL together with what the judge must know of it.

    Attributes:
        sets: the state that it may change, apart from the counts and warnings that any statement leaves.
        is_shown: whether its text and its response show the new state for certain.
        definitions: the DDL of the stored programs that it runs.
    """

    sql: str
    sets: State | None = None
    is_shown: bool = False
    definitions: tuple[str, ...] = ()

    @property
    def uses(self) -> set[State]:
        """Return the state on which the statement or one of its stored programs depends."""
        return {state for state in State if self.mentions(state.value)}

    def mentions(self, pattern: str) -> bool:
        """Return whether the statement or one of its stored programs matches a regular expression."""
        return any(re.search(pattern, text) for text in (self.sql, *self.definitions))


_ORDER = "id BIGINT AUTO_INCREMENT PRIMARY KEY, n BIGINT, page BIGINT UNIQUE, visits INT DEFAULT 0"
_SEEN = "n BIGINT PRIMARY KEY, what VARCHAR(500)"
SCHEMA = (
    f"CREATE TABLE orders ({_ORDER})",
    f"CREATE TABLE audited ({_ORDER})",
    "CREATE TABLE audit (id BIGINT AUTO_INCREMENT PRIMARY KEY, n BIGINT, what VARCHAR(500))",
    "CREATE TRIGGER audits AFTER INSERT ON audited FOR EACH ROW "
    "INSERT INTO audit (n, what) VALUES (NEW.n, NEW.id)",
    "CREATE TABLE clients (n BIGINT PRIMARY KEY, what INT DEFAULT 0)",
    f"CREATE TABLE seen ({_SEEN})",
    "CREATE TABLE scratch (n BIGINT PRIMARY KEY) SELECT 1 AS n",
    "CREATE TABLE five (n INT PRIMARY KEY) SELECT seq AS n FROM seq_1_to_5",
    "CREATE SEQUENCE tickets NOCACHE",
    "CREATE FUNCTION gross(x BIGINT) RETURNS DECIMAL(20, 2) DETERMINISTIC "
    "BEGIN DECLARE rate DECIMAL(3, 2); SET rate = 1.19; RETURN x * rate; END",
    "CREATE FUNCTION total() RETURNS INT READS SQL DATA RETURN (SELECT SUM(n) FROM five)",
    "CREATE VIEW prices AS SELECT n, gross(n) AS price FROM five",
)
"""A temporary table may hide `scratch`."""
NUMBERED_TABLES = ("orders", "audited")
"""Responses show the generated ids of these tables."""
FIRST_ROWS = {
    "orders (id, n, page)": "({first}, {first}, {first})",
    "clients (n)": "({first})",
}
LOCK_NAME = "CONCAT('job', {n} DIV 1000)"
DROP_TEMPORARY_TABLES = "DROP TEMPORARY TABLE IF EXISTS scratch, draft"
LEAVES_GAP = r"DUPLICATE KEY UPDATE visits|IGNORE|\(NULL, .*\), \("
"""This finds the inserts that take an id and may not use it. A replay would take another."""

_FIRST = "{n} DIV 1000 * 1000"
_VALUES = (
    "-{n}.50",
    "{n}e-7",
    "18446744073709551615",
    "_latin1 'tenant {k}' COLLATE latin1_german2_ci",
    "'größe {k}'",
    "X'00FF80'",
    "NULL",
)
_ANY_VALUE = " ".join(
    f"WHEN {index} THEN SET @v = {value};"
    for index, value in enumerate(
        ("{n}", "{n} / 8", "{n} * 1e-7", "CONCAT('ß', {n})", "UNHEX('FF00')", "NULL")
    )
)

_BODIES = {
    State.VARIABLE: {
        "assign": f"CASE {{n}} DIV 10 % 6 {_ANY_VALUE} END CASE",
        "log_in": "SET @tenant = {n}",
        "count_up": "SELECT IFNULL(@tenant, 0) + MAX(n) INTO @tenant FROM five",
    },
    State.LAST_INSERT_ID: {
        "place": "INSERT INTO orders (n) VALUES ({n})",
        "place_own": "INSERT INTO orders (id, n) VALUES ({n} + 5, {n})",
        "visit": f"INSERT INTO orders (n, page) VALUES ({{n}}, {_FIRST}) "
        "ON DUPLICATE KEY UPDATE visits = visits + 1",
        "choose_id": "DO LAST_INSERT_ID({n})",
    },
    State.INSERT_ID: {"force_id": "SET insert_id := {n}"},
    State.LOCK: {
        "take": f"DO GET_LOCK({LOCK_NAME}, 0)",
        "give": f"DO RELEASE_LOCK({LOCK_NAME})",
    },
    State.TEMPORARY_TABLE: {
        "hide": "CREATE TEMPORARY TABLE IF NOT EXISTS scratch (n BIGINT)",
        "sketch": "CREATE TEMPORARY TABLE IF NOT EXISTS draft (n BIGINT)",
    },
    State.SETTING: {
        "move": "SET time_zone = CONCAT('+0', 1 + {n} DIV 10 % 9, ':00')",
        "refine": "SET div_precision_increment = 5 + {n} DIV 10 % 20",
        "limit": "SET group_concat_max_len = 4 + {n} DIV 10 % 4",
    },
    State.ROLE: {"promote": "SET ROLE auditor", "demote": "SET ROLE NONE"},
    State.LASTVAL: {"draw": "DO NEXTVAL(tickets)"},
    State.ROW_COUNT: {"add": "INSERT INTO seen (n) VALUES ({n} + 1), ({n} + 2), ({n} + 3)"},
    State.FOUND_ROWS: {"search": "DO (SELECT COUNT(*) FROM five)"},
    State.WARNINGS: {"warn": "SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = 'take care'"},
}
"""Each of these sets its state as a plain statement, and as the body of each kind of stored program."""

_SHOWN = {
    State.VARIABLE: (
        "SET @v = {n}",
        *(f"SET @v := {value}" for value in _VALUES),
        *["SET @tenant = {n}"] * 3,
    ),
    State.SETTING: (
        "SET time_zone = '-0{k}:30'",
        "SET div_precision_increment = {k}",
        "SET group_concat_max_len = 1{k}, lc_time_names = 'de_DE'",
        "SET div_precision_increment = DEFAULT, time_zone = DEFAULT",
    ),
    State.ROLE: ("SET ROLE auditor", "SET ROLE NONE"),
}
_NOT_SHOWN = {
    State.VARIABLE: (
        "SELECT @tenant := n + {n} AS r FROM five ORDER BY n",
        "UPDATE clients SET what = (@v := what + {k}) WHERE n = {first}",
    ),
    State.LAST_INSERT_ID: (
        "INSERT INTO orders (n) VALUES ({n}), ({n}), ({n})",
        "INSERT INTO orders (n) VALUES ({n}), ({n}) RETURNING id",
        "INSERT INTO orders (id, n) VALUES ({n} + 5, {n}), (NULL, {n})",
        "INSERT INTO orders (id, n) VALUES (NULL, {n}), ({first}, {n})",
        "INSERT INTO orders (id, n) VALUES ({first}, {n})",
        "INSERT IGNORE INTO orders (n, page) VALUES ({n}, {first})",
        "INSERT INTO orders (id, n) VALUES ({first}, {n}) ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)",
        "INSERT INTO orders (n) SELECT {n} FROM five",
        "INSERT INTO audited (n) VALUES ({n})",
        "REPLACE INTO orders (n) VALUES ({n})",
        "UPDATE clients SET what = LAST_INSERT_ID(what + {k}) WHERE n = {first}",
        "SELECT LAST_INSERT_ID({n}) AS r",
        "SET last_insert_id := {n}",
    ),
    State.LOCK: (f"SELECT GET_LOCK({LOCK_NAME}, 0) AS r", "SELECT RELEASE_ALL_LOCKS() AS r"),
    State.TEMPORARY_TABLE: (DROP_TEMPORARY_TABLES,),
    State.LASTVAL: ("SELECT NEXTVAL(tickets) AS r", "INSERT INTO seen VALUES ({n}, NEXTVAL(tickets))"),
    State.ROW_COUNT: ("UPDATE clients SET what = what + 1 WHERE n = {first}",),
    State.FOUND_ROWS: (
        "SELECT SQL_CALC_FOUND_ROWS n FROM five ORDER BY n LIMIT 1",
        "SELECT n FROM five WHERE n <= {k} ORDER BY n",
        "SELECT SQL_CALC_FOUND_ROWS gross(n) AS r FROM five ORDER BY n LIMIT 2",
    ),
    State.WARNINGS: (
        "SELECT n / 0 AS r FROM five WHERE n <= {k}",
        "INSERT IGNORE INTO clients (n) VALUES ({first})",
        "INSERT INTO clients (n) VALUES ({first})",
        "DO 1 / 0",
    ),
}
_WITH_VARIABLE = {
    State.ROW_COUNT: "UPDATE clients SET what = (@v := what + 1) WHERE n = {first}",
    State.FOUND_ROWS: "SELECT SQL_CALC_FOUND_ROWS @v := n AS r FROM five ORDER BY n LIMIT 1",
    State.WARNINGS: "SET @v = {k} / 0",
}
"""A proxy that asks for the variable must leave the other state as it is."""

_EXPRESSIONS = {
    State.VARIABLE: {
        "value": "CONCAT_WS(' ', HEX(CONCAT(@v)), COLLATION(@v), IF(COLLATION(@v) = 'binary', HEX(@v), ''))",
        "tenant": "@tenant",
    },
    State.LAST_INSERT_ID: {"last_id": "LAST_INSERT_ID()"},
    State.INSERT_ID: {"next_id": "@@insert_id"},
    State.LOCK: {"is_taken": f"IS_USED_LOCK({LOCK_NAME}) IS NOT NULL"},
    State.TEMPORARY_TABLE: {"scratched": "(SELECT COUNT(*) FROM scratch)"},
    State.SETTING: {
        "effects": "CONCAT_WS(' ', FROM_UNIXTIME(86400), 1 / 3, MONTHNAME('2020-03-01'))",
        "settings": "CONCAT_WS(' ', @@time_zone, @@div_precision_increment, @@group_concat_max_len)",
    },
    State.ROLE: {"role": "CURRENT_ROLE()"},
    State.LASTVAL: {"drawn": "LASTVAL(tickets)"},
    State.ROW_COUNT: {"changed": "ROW_COUNT()"},
    State.FOUND_ROWS: {"found": "FOUND_ROWS()"},
    State.WARNINGS: {"warned": "@@warning_count"},
}
"""Each of these reads its state in a statement of the client, and in each kind of stored program."""
_OTHER_READERS = {
    State.VARIABLE: ("SELECT @tenant, @v / 3",),
    State.LAST_INSERT_ID: ("SELECT @@last_insert_id",),
    State.TEMPORARY_TABLE: ("SELECT * FROM scratch", "SELECT * FROM draft"),
    State.SETTING: ("SELECT GROUP_CONCAT(n ORDER BY n) AS r, SUM(n) / 7 AS s FROM five",),
    State.ROLE: ("SELECT COUNT(*) FROM demo.users",),
    State.WARNINGS: ("SHOW WARNINGS", "SHOW WARNINGS", "SHOW COUNT(*) WARNINGS"),
}

BYSTANDERS = tuple(
    Statement(sql=sql)
    for sql in (
        "SELECT 1",
        "DO 0",
        "SELECT what FROM clients WHERE n = {first}",
        "UPDATE clients SET what = what + 1 WHERE n = {first}",
        "SELECT gross({k}) AS r",
    )
)
"""These statements need none of the state that a stored program can leave."""
ORM_STEPS = (
    "SET NAMES utf8mb4",
    "SET NAMES utf8mb4 COLLATE utf8mb4_unicode_ci",
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES', time_zone = '+00:00'",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SELECT @@sql_mode, DATABASE()",
    "SELECT 1",
    "SELECT * FROM clients WHERE n = {first}",
    "SELECT gross({k}) AS r, total() AS s",
    "SELECT * FROM prices ORDER BY n",
    "UPDATE clients SET what = gross({k}) WHERE n = {first}",
    "INSERT INTO seen VALUES ({n}, {id})",
    "INSERT INTO seen VALUES ({n}, {id})",
    "INSERT IGNORE INTO clients (n) VALUES ({first})",
    "INSERT INTO clients (n) VALUES ({first})",
    "INSERT INTO clients (n) VALUES ({first}) ON DUPLICATE KEY UPDATE what = {k}",
    *(
        step.replace("{table}", table)
        for table in NUMBERED_TABLES
        for step in (
            "INSERT INTO {table} (n) VALUES ({n})",
            "INSERT INTO {table} (n) VALUES ({n}) | SELECT LAST_INSERT_ID()",
            "INSERT INTO {table} (n) VALUES ({n}), ({n}) RETURNING id",
            "INSERT INTO {table} (id, n) VALUES ({n} + 5, {n})",
        )
    ),
)
"""No fault falls between the statements of one step, which " | " separates."""

_FAIL = "SIGNAL SQLSTATE '45000'"


def _setting_programs(name: str, body: str, state: State) -> Iterator[Statement]:
    """Yield the statements that run a body in each kind of stored program, to its end or to an error."""
    body = body.format(n="x")
    fallible = f"{body}; IF x % 10 THEN {_FAIL}; END IF"
    table = f"CREATE TABLE on_{name} ({_SEEN})"
    trigger = (
        f"CREATE TRIGGER t_{name} AFTER INSERT ON on_{name} FOR EACH ROW "
        f"BEGIN DECLARE x BIGINT DEFAULT NEW.n; {fallible}; END"
    )
    function = f"CREATE FUNCTION f_{name}(x BIGINT) RETURNS INT BEGIN {fallible}; RETURN 1; END"
    view = f"CREATE VIEW v_{name} AS SELECT n, f_{name}(n + 990) AS r FROM clients"
    procedure = f"CREATE PROCEDURE p_{name}(x BIGINT) {body}"
    outer = (
        f"CREATE PROCEDURE around_{name}(x BIGINT, ending TEXT) BEGIN CALL p_{name}(x); "
        f"IF ending LIKE '%rows%' THEN SELECT n FROM five WHERE n < 4 ORDER BY n; END IF; "
        f"IF ending LIKE '%error%' THEN {_FAIL}; END IF; END"
    )
    for sql, *definitions in (
        (f"INSERT INTO on_{name} (n) VALUES ({{n}})", table, trigger),
        (f"INSERT INTO on_{name} (n) VALUES ({{n}})", table, trigger),
        (f"INSERT INTO on_{name} (n) VALUES ({{n}} + 1)", table, trigger),
        (f"SELECT f_{name}({{n}}) AS r", function),
        (f"DO f_{name}({{n}})", function),
        (f"SELECT f_{name}({{n}} + 1) AS r", function),
        (f"SELECT r FROM v_{name} WHERE n = {{first}}", function, view),
        (f"CALL p_{name}({{n}})", procedure),
        (f"CALL p_{name}({{n}})", procedure),
        *(
            (f"CALL around_{name}({{n}}, '{ending}')", procedure, outer)
            for ending in ("OK", "rows", "error", "rows, error")
        ),
    ):
        yield Statement(sql=sql, sets=state, definitions=tuple(definitions))


def _reading_programs(name: str, expression: str) -> Iterator[Statement]:
    """Yield the statements that return or store an expression through each kind of stored program."""
    table = f"CREATE TABLE on_{name} ({_SEEN})"
    trigger = (
        f"CREATE TRIGGER t_{name} BEFORE INSERT ON on_{name} FOR EACH ROW "
        f"SET NEW.what = {expression.format(n='NEW.n')}"
    )
    expression = expression.format(n="x")
    function = f"CREATE FUNCTION f_{name}(x BIGINT) RETURNS VARCHAR(500) RETURN {expression}"
    view = f"CREATE VIEW v_{name} AS SELECT n, f_{name}(n) AS r FROM clients"
    procedure = f"CREATE PROCEDURE p_{name}(x BIGINT) SELECT {expression} AS r"
    outer = f"CREATE PROCEDURE around_{name}(x BIGINT) INSERT INTO seen VALUES (x, f_{name}(x))"
    for sql, *definitions in (
        (f"INSERT INTO on_{name} (n) VALUES ({{n}})", table, trigger),
        (f"SELECT f_{name}({{n}}) AS r", function),
        (f"SELECT r FROM v_{name} WHERE n = {{first}}", function, view),
        (f"CALL p_{name}({{n}})", procedure),
        (f"CALL around_{name}({{n}})", function, outer),
    ):
        yield Statement(sql=sql, definitions=tuple(definitions))


def _setters(state: State) -> tuple[list[Statement], list[Statement]]:
    bodies = _BODIES[state]
    plain = [Statement(sql=sql, sets=state, is_shown=True) for sql in _SHOWN.get(state, ())]
    others = [body for body in bodies.values() if body not in _SHOWN.get(state, ()) and "CASE" not in body]
    plain += [Statement(sql=sql, sets=state) for sql in (*others, *_NOT_SHOWN.get(state, ()))]
    if state in _WITH_VARIABLE:
        plain.append(Statement(sql=_WITH_VARIABLE[state], sets=State.VARIABLE))
    return plain, [each for name, body in bodies.items() for each in _setting_programs(name, body, state)]


def _readers(state: State) -> tuple[list[Statement], list[Statement]]:
    expressions = _EXPRESSIONS[state]
    plain = [Statement(sql=sql) for sql in _OTHER_READERS.get(state, ())]
    for expression in expressions.values():
        plain += [
            Statement(sql=f"SELECT {expression} AS r"),
            Statement(sql=f"SELECT {expression} AS r FROM five WHERE n = 1"),
            Statement(sql=f"INSERT INTO seen VALUES ({{n}}, {expression})"),
        ]
    stored = [each for name, text in expressions.items() for each in _reading_programs(name, text)]
    if state is State.INSERT_ID:
        inserts = "place", _BODIES[State.LAST_INSERT_ID]["place"], State.LAST_INSERT_ID
        plain += [Statement(sql=inserts[1], sets=State.LAST_INSERT_ID)] * 3
        stored += _setting_programs(*inserts)
    return plain, stored


SETTERS = {state: _setters(state) for state in State}
"""For each state, these are the plain statements that set it, and those that run a stored program."""
READERS = {state: _readers(state) for state in State}
"""For each state, these are the plain statements that read it, and those that run a stored program."""
