"""This module reads a table's columns, their types and its unique keys from the server."""

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from wolfscale.api.data.gateway import SqlSession
from wolfscale.mysql import catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import find_name
from wolfscale.mysql.prepared_client import Bound
from wolfscale.mysql.results import Column

PRIMARY = "PRIMARY"
MAX_CACHED = 1024
_OF_SESSION = "@|(nextval|lastval|setval|last_insert_id|row_count|found_rows|_lock)[(]"
"""An expression with one of these may read or leave state of its session."""
_JSON_FORMAT = b"\x01\x04json"
"""MariaDB's extended metadata marks a JSON column with these bytes: format (1), length and name."""


class Holds(Enum):
    """Column types fall into these kinds, which determine how JSON values are converted and bound."""

    INTEGER = auto()
    BITS = auto()
    DECIMAL = auto()
    SINGLE = auto()
    DOUBLE = auto()
    TEXT = auto()
    BINARY = auto()
    DATE = auto()
    DATETIME = auto()
    TIMESTAMP = auto()
    TIME = auto()
    YEAR = auto()
    JSON = auto()


_HOLDS = {
    "tinyint": Holds.INTEGER,
    "smallint": Holds.INTEGER,
    "mediumint": Holds.INTEGER,
    "int": Holds.INTEGER,
    "bigint": Holds.INTEGER,
    "bit": Holds.BITS,
    "decimal": Holds.DECIMAL,
    "float": Holds.SINGLE,
    "double": Holds.DOUBLE,
    "binary": Holds.BINARY,
    "varbinary": Holds.BINARY,
    "tinyblob": Holds.BINARY,
    "blob": Holds.BINARY,
    "mediumblob": Holds.BINARY,
    "longblob": Holds.BINARY,
    "geometry": Holds.BINARY,
    "point": Holds.BINARY,
    "linestring": Holds.BINARY,
    "polygon": Holds.BINARY,
    "multipoint": Holds.BINARY,
    "multilinestring": Holds.BINARY,
    "multipolygon": Holds.BINARY,
    "geometrycollection": Holds.BINARY,
    "date": Holds.DATE,
    "datetime": Holds.DATETIME,
    "timestamp": Holds.TIMESTAMP,
    "time": Holds.TIME,
    "year": Holds.YEAR,
    "year(2)": Holds.YEAR,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TableColumn:
    """This class describes one column of a table.

    Attributes:
        name: the column's name as it was defined.
        type: the column's type, e.g. `bigint(20) unsigned`.
        holds: the kind of values in the column.
        optional: true if an insert may leave the column out.
        automatic: true if the column is AUTO_INCREMENT.
        generated: true if the server computes the column.
    """

    name: str
    type: str
    holds: Holds
    optional: bool = True
    automatic: bool = False
    generated: bool = False

    @property
    def takes_snowflake(self) -> bool:
        """Return whether an omitted value may get a snowflake id: the column is a BIGINT with no default."""
        return self.type.startswith("bigint") and not (self.automatic or self.generated or self.optional)


@dataclass(frozen=True, slots=True, kw_only=True)
class UniqueKey:
    """A unique key, which may be the primary key, has a name and its columns in order."""

    name: str
    columns: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A table or view has its columns by name, and its unique keys with the primary key first.

    Attributes:
        is_plain: a rollback undoes all that a write does, and a write neither reads nor leaves other state of
            its session. That needs an InnoDB table without triggers.
    """

    database: str
    name: str
    columns: Mapping[str, TableColumn]
    keys: tuple[UniqueKey, ...] = ()
    is_plain: bool = False

    @property
    def quoted(self) -> str:
        """Return the table's qualified and quoted name, for use in a statement."""
        return f"{identifier(self.database)}.{identifier(self.name)}"

    @property
    def label(self) -> str:
        """Return the table's qualified name, for use in messages."""
        return f"{self.database}.{self.name}"

    def column(self, name: str) -> TableColumn | None:
        """Return the column with a name, ignoring case as MariaDB does, or None."""
        return self.columns.get(name) or self.columns.get(find_name(name, self.columns) or "")

    @property
    def primary(self) -> UniqueKey | None:
        """Return the table's primary key, or None if it has none."""
        return next((key for key in self.keys if key.name == PRIMARY), None)


class Tables:
    """This cache has the tables that were read since a definition last changed."""

    def __init__(self) -> None:
        self._definitions: Hashable | None = None
        self._tables: dict[TableName, Table] = {}

    async def read(self, session: SqlSession, name: TableName) -> Table:
        """Return a table's definition, inside the transaction that goes on to use the table.

        The first statement takes a metadata lock until the transaction ends, so the following statements meet
        the same definition.

        Raises:
            ServerError: there is no such table (1146), or the account may not read it.
        """
        probe = await session.execute(Bound(f"SELECT * FROM {'.'.join(map(identifier, name))} LIMIT 0"))
        definitions = session.definitions
        if definitions is None or definitions != self._definitions or len(self._tables) > MAX_CACHED:
            self._definitions, self._tables = definitions, {}
        # Another request may replace the cache while this one reads.
        tables = self._tables
        if name not in tables:
            server = catalog.Catalog(session.query)
            columns, indexes = await server.columns([name]), await server.indexes([name])
            table = build_table(*name, probe.columns, columns[name], indexes[name])
            tables[name] = replace(table, is_plain=await _is_plain(session, name))
        return tables[name]


async def _is_plain(session: SqlSession, name: TableName) -> bool:
    found = await session.query(
        f"SELECT 1 FROM information_schema.tables WHERE {catalog.is_table(name)} AND engine = 'InnoDB' "
        "AND table_type <> 'SEQUENCE' AND NOT EXISTS (SELECT 1 FROM information_schema.triggers "
        f"WHERE event_object_schema = {literal(name.schema)} AND event_object_table = {literal(name.name)}) "
        f"AND NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE {catalog.is_table(name)} "
        f"AND CONCAT_WS(' ', column_default, generation_expression) REGEXP {literal(_OF_SESSION)})"
    )
    return bool(found.rows)


def build_table(
    database: str,
    name: str,
    probed: Sequence[Column],
    columns: Sequence[catalog.TableColumn],
    parts: Sequence[catalog.IndexPart],
) -> Table:
    """Build a table's description from the probe's columns, and the catalog's columns and indexes."""
    documents = {column.name.decode() for column in probed if column.extended == _JSON_FORMAT}
    # A key on a column prefix does not identify a row by the whole value.
    unique = {part.key for part in parts if part.is_unique} - {part.key for part in parts if part.prefix}
    return Table(
        database=database,
        name=name,
        columns={column.name: _column(column, documents) for column in columns},
        keys=tuple(
            UniqueKey(name=key, columns=tuple(part.column for part in parts if part.key == key))
            for key in sorted(unique, key=lambda key: (key != PRIMARY, key))
        ),
    )


def _column(listed: catalog.TableColumn, documents: set[str]) -> TableColumn:
    automatic, generated = "auto_increment" in listed.extra.lower(), bool(listed.expression)
    return TableColumn(
        name=listed.name,
        type=listed.full_type,
        holds=Holds.JSON if listed.name in documents else _HOLDS.get(listed.type.lower(), Holds.TEXT),
        optional=listed.has_default or automatic or generated,
        automatic=automatic,
        generated=generated,
    )
