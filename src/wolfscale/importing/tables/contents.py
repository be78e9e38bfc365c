"""This module decides which tables of a restored copy are brought, under which names, and what is not."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from wolfscale.importing.copy.catalog import Definition, Kind, Name, objects_in, read_definition
from wolfscale.importing.copy.exact import made_exact
from wolfscale.importing.tables.detached import detached
from wolfscale.importing.tables.left_out import LeftOut
from wolfscale.mysql.catalog import Catalog, TableStatus, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.comparison.definitions import reached_by_cascades

MAX_NAME_CHARACTERS = 64
_WITH_OWN_ROWS = frozenset({"InnoDB", "Aria", "MyISAM", "ARCHIVE", "CSV", "ROCKSDB"})
"""A backup has the rows of these engines. Others keep them in memory, in other tables or elsewhere."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A table is brought into the new database.

    Attributes:
        name: its name there.
        body: what follows that name in CREATE TABLE.
        is_named: whether it was asked for; otherwise a cascade reaches it.
        size_bytes, rows: estimates; the size includes the indexes.
    """

    source: Name
    name: str
    body: str
    is_named: bool
    has_history: bool
    size_bytes: int
    rows: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """The contents are the tables to bring; `missing` says in sentences what was asked for in vain."""

    tables: list[Table] = field(default_factory=list)
    left_out: LeftOut = field(default_factory=LeftOut)
    missing: list[str] = field(default_factory=list)


async def size_of(session: Connection, name: TableName) -> int | None:
    """Estimate the bytes of a table or of a database's tables; return None if there is none."""
    size = await session.value(
        "SELECT SUM(IFNULL(data_length + index_length, 0)) FROM information_schema.tables "
        f"WHERE {is_table(name) if name.name else f'table_schema = {literal(name.schema)}'}"
    )
    return None if size is None else int(size)


async def read_contents(session: Connection, wanted: Sequence[TableName]) -> Contents:
    """Read what some tables and databases amount to, in a session after `catalog.prepare`."""
    contents, catalog = Contents(), Catalog(session.query)
    named: dict[TableName, TableStatus] = {}
    for each in wanted:
        found = await catalog.tables([each] if each.name else [each.schema])
        named |= found
        if not found:
            contents.missing.append(f"{each} {'did not exist' if each.name else 'had no tables'} then")
        elif not each.name:
            await contents.left_out.add_database(session, each.schema)
            for name in await objects_in(session, each.schema):
                if name.kind not in {Kind.TABLE, Kind.VIEW, Kind.SEQUENCE, Kind.TRIGGER}:
                    await contents.left_out.add(session, await read_definition(session, name))
    statuses = named | await catalog.tables(list(reached_by_cascades(named, await catalog.cascades())))
    for table, new_name in new_names(statuses, wanted[0].schema).items():
        status = statuses[table]
        kind = Kind(status.type) if status.type in {"VIEW", "SEQUENCE"} else Kind.TABLE
        name = Name(kind=kind, database=table.schema, name=table.name)
        try:
            definition = await read_definition(session, name)
        except ServerError as error:
            contents.missing.append(f"{name} cannot be read in the backup: {error.message}")
            continue
        if kind is Kind.TABLE and status.engine in _WITH_OWN_ROWS:
            await _add_table(session, contents, definition, status, new_name, is_named=table in named)
        else:
            why = f", since a backup has no rows of the engine {status.engine}" if kind is Kind.TABLE else ""
            await contents.left_out.add(session, definition, why)
            if table in wanted and kind is Kind.TABLE:
                contents.missing.append(f"{name} is left out{why}")
        for trigger, *_ in (await catalog.triggers([table]))[table]:
            name = Name(kind=Kind.TRIGGER, database=table.schema, name=trigger or "")
            await contents.left_out.add(session, await read_definition(session, name))
    return contents


async def _add_table(
    session: Connection,
    contents: Contents,
    shown: Definition,
    status: TableStatus,
    name: str,
    *,
    is_named: bool,
) -> None:
    has_history = status.type == "SYSTEM VERSIONED"
    definition = detached((await made_exact(session, shown)).statement, has_history=has_history)
    for what, clause in definition.removed.items():
        contents.left_out.add_part(shown.name, what, clause)
    contents.tables.append(
        Table(
            source=shown.name,
            name=name,
            body=definition.body,
            is_named=is_named,
            has_history=has_history,
            size_bytes=await size_of(session, shown.name.table) or 0,
            rows=status.rows,
        )
    )


def new_names(tables: Iterable[TableName], home: str) -> dict[TableName, str]:
    """Return distinct names: the tables of `home` keep theirs, and others get their database's before it."""
    given: dict[str, TableName] = {}
    for table in sorted(tables, key=lambda each: (each.schema != home, each)):
        name = usual = table.name if table.schema == home else f"{table.schema}__{table.name}"
        number = 1
        while name in given or len(name) > MAX_NAME_CHARACTERS:
            number += 1
            name = f"{usual[: MAX_NAME_CHARACTERS - len(str(number)) - 1]}_{number}"
        given[name] = table
    return {table: name for name, table in given.items()}
