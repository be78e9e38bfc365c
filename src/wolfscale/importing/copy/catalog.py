"""This module reads the definitions of databases with SHOW CREATE.

Each definition is one statement from the start, so no script has to be split into statements.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum

from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.literals import identifier, literal

# information_schema compares the databases of routines and events without their case.
_LISTS = (
    "SELECT table_type, table_name FROM information_schema.tables WHERE table_schema = {} ORDER BY 2",
    "SELECT routine_type, routine_name FROM information_schema.routines "
    "WHERE CAST(routine_schema AS BINARY) = {} ORDER BY 1, 2",
    "SELECT 'TRIGGER', trigger_name FROM information_schema.triggers WHERE event_object_schema = {} "
    "ORDER BY action_order, 2",
)
_EVENTS = "SELECT 'EVENT', event_name FROM information_schema.events WHERE CAST(event_schema AS BINARY) = {}"
_NEXT_ID = re.compile(r"(?m)^(\) ENGINE=\w+) (AUTO_INCREMENT=\d+)")


class Kind(Enum):
    """Objects are created in the order of their kinds, which have their names from SHOW CREATE."""

    DATABASE = "DATABASE"
    SEQUENCE = "SEQUENCE"
    TABLE = "TABLE"
    PACKAGE = "PACKAGE"
    PACKAGE_BODY = "PACKAGE BODY"
    FUNCTION = "FUNCTION"
    PROCEDURE = "PROCEDURE"
    VIEW = "VIEW"
    TRIGGER = "TRIGGER"
    EVENT = "EVENT"


@dataclass(frozen=True, slots=True, kw_only=True)
class Name:
    """A name identifies an object; `name` is empty for a database."""

    kind: Kind
    database: str
    name: str = ""

    @property
    def quoted(self) -> str:
        """Return the name as SQL."""
        return ".".join(identifier(part) for part in (self.database, self.name) if part)

    @property
    def table(self) -> TableName:
        """Return the name without its kind."""
        return TableName(self.database, self.name)

    def __str__(self) -> str:
        return f"the {self.kind.value.lower()} {self.quoted}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """A definition creates an object. Two are equal unless DDL has run between their readings.

    Attributes:
        statement: the statement, whose bytes are in `character_set`.
        shape: the statement without the next AUTO_INCREMENT value.
        sql_mode: the mode of a stored program; None for other objects.
        collation: the `collation_connection` of a view or a stored program.
        database_collation: the collation that the database had when a stored program was created.
    """

    name: Name
    statement: str = field(compare=False)
    shape: str
    sql_mode: str | None
    character_set: str
    collation: str
    database_collation: str

    @property
    def next_id(self) -> str:
        """Return a table's AUTO_INCREMENT option, or "" if it shows none."""
        return found[2] if (found := _NEXT_ID.search(self.statement)) else ""


async def objects_in(connection: Connection, database: str, *, events: bool = True) -> dict[Name, str]:
    """Return the objects that the account sees in a database, each with its type in information_schema."""
    kinds: dict[str | None, Kind] = {kind.value: kind for kind in Kind}
    return {
        Name(kind=kinds.get(kind, Kind.TABLE), database=database, name=name or ""): kind or ""
        for query in ((*_LISTS, _EVENTS) if events else _LISTS)
        for kind, name in (await connection.query(query.format(literal(database)))).rows
    }


async def list_objects(connection: Connection, databases: Sequence[str]) -> list[Name]:
    """Return the databases and their objects except events, in the order of their creation.

    Raises:
        ImportFailed: a table is of a kind that cannot be copied.
    """
    names = [Name(kind=Kind.DATABASE, database=database) for database in databases]
    for database in databases:
        for name, kind in (await objects_in(connection, database, events=False)).items():
            if name.kind is Kind.TABLE and kind != "BASE TABLE":
                raise ImportFailed(
                    f"the table {name.table} is {kind}, which cannot be copied: "
                    "make it an ordinary table on the source"
                )
            names.append(name)
    return sorted(names, key=lambda each: list(Kind).index(each.kind))


async def show_create(connection: Connection, name: Name) -> tuple[str, Result]:
    """Return the statement that creates an object, or "" if it is hidden, and the whole result."""
    result = await connection.query(f"SHOW CREATE {name.kind.value} {name.quoted}")
    [shown] = result.mappings()
    return next(shown[key] or "" for key in shown if key.startswith(("Create ", "SQL Original"))), result


async def read_definition(connection: Connection, name: Name) -> Definition:
    """Return an object's present definition, in a session whose `character_set_results` is binary.

    Raises:
        ImportFailed: the account may not see the definition.
    """
    statement, result = await show_create(connection, name)
    [shown] = result.mappings()
    if not statement:
        raise ImportFailed(f"the source hides the definition of {name}: grant SELECT ON *.* to the account")
    return Definition(
        name=name,
        statement=statement,
        shape=_NEXT_ID.sub(r"\1", statement),
        sql_mode=shown.get("sql_mode"),
        character_set=shown.get("character_set_client") or "utf8mb4",
        collation=shown.get("collation_connection") or "utf8mb4_general_ci",
        database_collation=shown.get("Database Collation") or "",
    )


async def prepare(connection: Connection) -> None:
    """Let a session on the source return bytes as they are stored, and wait for as long as a copy takes."""

    await connection.query(
        "SET character_set_results=binary, wait_timeout=2000000, net_write_timeout=2000000"
    )
