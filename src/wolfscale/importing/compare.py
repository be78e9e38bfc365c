"""The comparison reads the source and the cluster in snapshots of one position, a few seconds at a time.

Snapshots do not cover definitions. So a difference holds only if the source has run no DDL since the
snapshots' position, and the caller must make sure of that.
"""

import dataclasses
import hashlib
import itertools
import time
from collections.abc import Collection, Sequence
from functools import partial

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.importing.from_mysql import COLLATIONS
from wolfscale.importing.generated import settings_used
from wolfscale.importing.records import Comparison
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection, Row, TakeRow
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.mariadb_versions import series_of
from wolfscale.replication.comparison.reader import catalog_of, on_each, quoted, rows_of
from wolfscale.replication.comparison.rows import Column, Table, describe_all
from wolfscale.replication.comparison.small_tables import MAX_BYTES, MAX_OBJECTS, MAX_ROWS

MAX_DIFFERING = 20

_NO_SUCH_KEY = 1176
_OUTDATED = frozenset(
    {
        Errno.BAD_DB_ERROR,
        Errno.BAD_FIELD_ERROR,
        Errno.LOCK_DEADLOCK,
        Errno.NO_SUCH_TABLE,
        Errno.SP_DOES_NOT_EXIST,  # the savepoint has gone with the snapshot
        Errno.TABLE_DEF_CHANGED,
        _NO_SUCH_KEY,
    }
)
_AS_TEXT = frozenset({"date", "time", "datetime", "timestamp", "year", "uuid", "inet4", "inet6"})
_OLD_END_OF_TIME = "TIMESTAMP '2038-01-19 03:14:07.999999'"


class Outdated(WolfScaleError):
    """A table has been altered, renamed or dropped since the snapshots; new ones are needed."""


async def compare_some(
    source: Connection,
    cluster: Connection,
    databases: Sequence[str],
    so_far: Comparison,
    *,
    seconds: float,
    left_out: Collection[TableName] = (),
) -> Comparison:
    """Continue a comparison for about that many seconds, or up to the next difference.

    Args:
        source: a session in a snapshot of the source.
        cluster: a session in a snapshot of the leader, at the same position.
        databases: the import's databases.
        so_far: the result of the last call, which may have had earlier snapshots.
        seconds: when to return; at least one chunk is compared.
        left_out: the tables of which only the columns are compared.

    Raises:
        Outdated: the next table cannot be read in these snapshots.
        ServerError, ConnectionLost: a server has returned another error, or is gone.
    """
    turn = _Turn(source, cluster, so_far, trio.current_time() + seconds, left_out)
    try:
        await turn.run(databases)
    except Outdated:
        if not turn.has_advanced:
            raise
    return turn.progress


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _PortableColumn(Column):
    """The expressions for this column give the same ASCII text on MySQL and on each series of MariaDB.

    Attributes:
        may_end_rows: whether it may hold the end of current rows, which is later from MariaDB 11.5 on.
    """

    may_end_rows: bool = False

    def text(self, value: str = "") -> str:
        """Return the expression that gives a key's value as an SQL literal."""
        value = value or identifier(self.name)
        if self.type in _AS_TEXT:
            return f"QUOTE(CAST({value} AS CHAR))"
        if self.collation or self.type.endswith("binary"):
            return f"CONCAT('_{self.collation.partition('_')[0] or 'binary'} x''', HEX({value}), '''')"
        return Column.text(self, value)

    def digest(self, value: str = "") -> str:
        """Return the expression for what is compared; MySQL's QUOTE does not keep all bytes."""
        value = value or identifier(self.name)
        if self.may_end_rows:
            value = f"LEAST({value}, {_OLD_END_OF_TIME})"
        if self.type in ("float", "double"):
            # The servers print these differently, but a point holds the very bits. The sum makes -0 into 0.
            return f"IFNULL(HEX(ST_AsWKB(POINT({value} + 0e0, 0))), 'NULL')"
        plain = Column(name=self.name, type=self.type).digest(value)
        return f"IFNULL(HEX{plain.removeprefix('QUOTE')}, 'NULL')" if plain.startswith("QUOTE") else plain


class _Side:
    """This `Scanner` reads one server's snapshot, and gives up its metadata locks after each statement."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    async def scan(self, sql: str, take: TakeRow) -> None:
        try:
            try:
                await self.connection.query_all(sql, take)
            finally:
                if not self.connection.closed:
                    await self.connection.query("ROLLBACK TO SAVEPOINT comparison")
        except ServerError as error:
            if error.errno in _OUTDATED:
                raise Outdated(f"a table has changed since the snapshot: {error}") from error
            raise

    async def index_sums(self, sql: str) -> Sequence[Row]:
        """Read an index, if it exists, in the global time zone: InnoDB skips what it computes otherwise."""
        await self.connection.query("SET time_zone=DEFAULT")
        try:
            return await rows_of(self, sql)
        except Outdated as error:
            if isinstance(error.__cause__, ServerError) and error.__cause__.errno == _NO_SUCH_KEY:
                return []
            raise
        finally:
            if not self.connection.closed:
                await self.connection.query("SET time_zone='+00:00'")

    async def tables(self, database: str) -> set[str]:
        stored = f"table_schema = {literal(database)} AND table_type NOT IN ('VIEW', 'SEQUENCE')"
        return {each.name for each in await catalog_of(self).names(stored)}

    async def columns(self, names: Sequence[TableName]) -> dict[TableName, list[tuple[str, str]]]:
        found = await catalog_of(self).columns(names)
        return {name: [(each.name, _mapped(each.collation)) for each in found[name]] for name in names}


def _mapped(collation: str) -> str:
    collation = collation.replace("utf8_", "utf8mb3_")
    return COLLATIONS.get(collation, collation)


class _Turn:
    """A turn is one call's part of the comparison; it takes the tables in the order of their names."""

    def __init__(
        self,
        source: Connection,
        cluster: Connection,
        so_far: Comparison,
        deadline: float,
        left_out: Collection[TableName],
    ) -> None:
        self.progress = so_far
        self.has_advanced = False
        self._sides = self._source, self._cluster = _Side(source), _Side(cluster)
        self._deadline = deadline
        self._left_out = left_out
        self._total_bytes = 1
        self._following: dict[TableName, TableName] = {}

    @property
    def _is_over(self) -> bool:
        return self.has_advanced and trio.current_time() >= self._deadline

    async def run(self, databases: Sequence[str]) -> None:
        await on_each(self._sides, lambda side: side.connection.query("SAVEPOINT comparison"))
        # Unlike information_schema, these statistics are read without opening every table.
        [(total,)] = await rows_of(
            self._cluster,
            "SELECT SUM(clustered_index_size) * @@innodb_page_size FROM mysql.innodb_table_stats "
            f"WHERE database_name IN ({', '.join(map(literal, databases))})",
        )
        self._total_bytes = max(1, int(total or 0))
        left = sorted(each for each in databases if each >= self.progress.table[0])
        for database, following in itertools.pairwise([*left, ""]):
            await self._database(database, following)
            if self._is_over and self.progress.table != ("", ""):
                return
        self.progress = msgspec.structs.replace(self.progress, share=1.0, ended_at=time.time())

    async def _database(self, database: str, following: str) -> None:
        theirs, ours = await on_each(self._sides, lambda side: side.tables(database))
        names = [TableName(database, name) for name in sorted(theirs | ours)]
        names = [name for name in names if name >= self.progress.table]
        self._following = dict(itertools.pairwise([*names, TableName(following, "")]))
        while names and not self._is_over:
            count = MAX_OBJECTS if self.progress.rest == "TRUE" else 1
            await self._batch(names[:count], theirs, ours)
            del names[:count]

    async def _batch(self, names: Sequence[TableName], theirs: set[str], ours: set[str]) -> None:
        on_source, on_cluster = await on_each(self._sides, lambda side: side.columns(names))
        alike = [name for name in names if on_source[name] and on_source[name] == on_cluster[name]]
        try:
            described = await describe_all(
                self._cluster, [name for name in alike if name not in self._left_out], ""
            )
        except ServerError as error:
            if error.errno != Errno.TABLE_DEF_CHANGED:
                raise
            raise Outdated("a table has changed while it was described") from error
        tables = {name: self._portable(table) for name, table in described.items()}
        equal = await self._equal_among([each for each in tables.values() if each.data_bytes <= MAX_BYTES])
        columns = await catalog_of(self._cluster).columns(list(tables))
        computed = {name: rows for name, rows in columns.items() if settings_used(rows)}
        for name in names:
            if name in equal and name not in computed:
                self._pass(name, size=tables[name].data_bytes)
            elif name in alike and name in self._left_out:
                self._pass(name)
            elif self._is_over:
                return
            elif name in computed and (index := await self._differing_index(name, computed[name])):
                self._pass(name, f"its index {index} has other values of a generated column")
            elif name in tables:
                await self._rows(tables[name])
            else:
                # These statements fail for a table that has come or gone since it was listed.
                for side, listed in zip(self._sides, (theirs, ours), strict=True):
                    if name.name in listed:
                        await rows_of(side, f"SELECT 1 FROM {quoted(name)} LIMIT 1")
                if name.name not in theirs or name.name not in ours:
                    self._pass(name, f"only the {'source' if name.name in theirs else 'cluster'} has it")
                elif name in alike:
                    self._pass(name, "its rows cannot be compared")
                else:
                    self._pass(name, "the names, order or collations of its columns differ")
            if self.progress.rest != "TRUE" or self._deadline == 0:
                return

    async def _differing_index(self, name: TableName, columns: Sequence[TableColumn]) -> str:
        """Return an index whose virtual columns differ, unless the table's comparison has begun earlier."""
        if self.progress.table == name and self.progress.rest != "TRUE":
            return ""
        virtual = {each.name: each.type for each in columns if "VIRTUAL" in each.extra}
        for part in (await catalog_of(self._cluster).indexes([name]))[name]:
            if part.column in virtual and not part.is_ignored:
                value = _PortableColumn(name=part.column, type=virtual[part.column]).digest()
                key = identifier(part.key)
                sql = f"SELECT COUNT(*), SUM(CRC32({value})) FROM {quoted(name)} FORCE INDEX ({key})"
                theirs, ours = await on_each(self._sides, partial(_Side.index_sums, sql=sql))
                if theirs and theirs != ours:
                    return key
        return ""

    def _portable(self, table: Table) -> Table:
        series = {series_of(side.connection.server_version) for side in self._sides}
        may_end_rows = table.is_versioned and len(series) > 1
        columns = {
            each: _PortableColumn(
                **dataclasses.asdict(each), may_end_rows=may_end_rows and each.type == "timestamp"
            )
            for each in table.columns
        }
        key = tuple(columns[each] for each in table.key)
        return dataclasses.replace(table, columns=tuple(columns.values()), key=key)

    def _on(self, side: _Side, table: Table) -> Table:
        """Return the table for one side's queries; the source may have other indexes."""
        return table if side is self._cluster else dataclasses.replace(table, avoided=())

    async def _equal_among(self, tables: Sequence[Table]) -> set[TableName]:
        """Return those of some tables that one query on each side shows to be small and equal."""
        if not tables:
            return set()

        def query(side: _Side) -> str:
            parts = (self._on(side, each).first_checksum(MAX_ROWS, tag=n) for n, each in enumerate(tables))
            return " UNION ALL ".join(parts)

        theirs, ours = await on_each(self._sides, lambda side: rows_of(side, query(side)))
        same = set(theirs) & set(ours)
        return {tables[int(tag or 0)].name for tag, rows, _ in same if int(rows or 0) < MAX_ROWS}

    async def _rows(self, table: Table) -> None:
        # The stored condition is marked with the definition for which it holds.
        mark = f"/* {hashlib.sha256(repr((table.columns, table.key)).encode()).hexdigest()[:16]} */ "
        goes_on = self.progress.table == table.name and self.progress.rest.startswith(mark)
        async for chunk, rest in table.chunks(self._cluster, self.progress.rest if goes_on else "TRUE"):
            is_equal, size = await self._checked(table, chunk)
            if not is_equal and chunk != "TRUE" and self._may_sort_differently(table):
                # The bounds may have selected other rows on each side, so only the whole table can tell.
                is_equal, size = await self._checked(table, "TRUE")
            elif is_equal and rest != "FALSE":
                self._advance(size, table=tuple(table.name), rest=mark + rest)
                if self._is_over:
                    return
                continue
            self._pass(table.name, "" if is_equal else "its rows differ", size=size)
            return

    def _may_sort_differently(self, table: Table) -> bool:
        is_mapped = is_mysql(self._source.connection) and any(each.collation for each in table.key)
        # The order of UUIDs depends on the release that has created the table.
        return is_mapped or bool(table.avoided) or any(each.type == "uuid" for each in table.key)

    async def _checked(self, table: Table, condition: str) -> tuple[bool, int]:
        """Return whether both sides have the same rows that meet a condition, and their estimated size."""
        theirs, ours = await on_each(
            self._sides, lambda side: rows_of(side, self._on(side, table).checksums(condition))
        )
        return theirs == ours, int(ours[0][0] or 0) * table.row_bytes

    def _pass(self, name: TableName, difference: str = "", *, size: int = 0) -> None:
        """Go on with the table after this one; after the last one, the name is empty."""
        differing = self.progress.differing
        if difference and len(differing) < MAX_DIFFERING:
            differing += (f"{quoted(name)}: {difference}",)
            self._deadline = 0  # the sooner the caller sees it, the less likely is DDL since the snapshots
        self._advance(size, table=tuple(self._following[name]), rest="TRUE", differing=differing)

    def _advance(self, size: int, **changes: object) -> None:
        share = min(self.progress.share + size / self._total_bytes, 0.99)
        self.progress = msgspec.structs.replace(self.progress, share=share, **changes)
        self.has_advanced = True
