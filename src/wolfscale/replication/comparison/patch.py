"""A patch is the statements that make objects of this server equal the leader's, at one position of the log.

All of it is fetched into a file before anything is changed, so losing the leader leaves no table half done.
The rows that it replaces are saved as SQL first.
"""

import contextlib
import os
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO

import trio

from wolfscale.host.durability import sync_directory
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import is_corruption
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.net.frames import HEADER
from wolfscale.replication.comparison.comparison import PASSING_ERRNOS
from wolfscale.replication.comparison.definitions import Definition, comparable, list_objects, read_definition
from wolfscale.replication.comparison.reader import ROW_SESSION, Reader, on_each, quoted, rows_of
from wolfscale.replication.comparison.rows import Table, describe
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.mariadb.applier_limits import lift_limits
from wolfscale.replication.mariadb.database import DAMAGE_ERRNOS, Database
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA

BUCKETS = 4096
"""A chunk that differs is cut into this many parts by a hash of its rows, and only parts are fetched."""
INSERT_BYTES = 1 << 18
RESERVED_BYTES = 1 << 30

_WRITING = "SET SESSION sql_log_bin=0, foreign_key_checks=0, unique_checks=1, check_constraint_checks=0"
_FOR_DEFINITIONS = "SET SESSION collation_connection=utf8mb4_general_ci, sql_mode='NO_ENGINE_SUBSTITUTION'"
_WITHOUT_DELETE = frozenset({"ARCHIVE", "MEMORY"})
"""Tables of these engines are always filled anew; a MEMORY table gets its size limit when it is created."""


def _append_with_room(file: IO[bytes], data: bytes) -> None:
    """Append to a file, unless it would take the last of the space that the node's log needs."""
    disk = os.fstatvfs(file.fileno())
    if disk.f_bavail * disk.f_frsize < min(file.tell(), RESERVED_BYTES):
        raise BeyondRepair("the disk has no room for the rows that differ")
    file.write(data)


class SavedRows:
    """The rows that one repair removes are appended to an SQL file, which is created with the first of them.

    Attributes:
        path: the file.
        count: the number of rows saved so far.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.count = 0

    async def write(self, text: str) -> None:
        """Append a statement or a comment."""
        await trio.to_thread.run_sync(self._append, text)

    def _append(self, text: str) -> None:
        self.path.parent.mkdir(mode=0o700, exist_ok=True)
        with open(os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "ab") as file:
            head = "" if file.tell() else f"-- A repair has replaced these rows.\n{ROW_SESSION};\n"
            _append_with_room(file, f"{head}{text};\n".encode(errors="surrogateescape"))

    def sync(self) -> None:
        """Make the saved rows durable. This call blocks."""
        with contextlib.suppress(FileNotFoundError), self.path.open("rb") as file:
            os.fsync(file.fileno())
            sync_directory(self.path.parent)


@dataclass(slots=True, kw_only=True)
class Patch:
    """A patch collects statements in a temporary file, and what to check after they have run.

    Attributes:
        leader: reads the leader's server, which is frozen at the position.
        local: reads this server, which is held at the position.
        database: this server.
        saved: receives the rows that are replaced.
        spool: the temporary file.
        corrupt: the tables that are replaced without a comparison. One that turns out to be corrupt on this
            server is added, and its error is raised.
        changed: the objects that the patch changes.
        redefined: whether the patch changes a definition.
        fetched_rows: the number of the leader's rows in the patch.
    """

    leader: Reader
    local: Reader
    database: Database
    saved: SavedRows
    spool: IO[bytes]
    corrupt: set[TableName]
    changed: list[TableName] = field(default_factory=list)
    redefined: bool = False
    fetched_rows: int = 0
    _definitions: dict[TableName, Definition | None] = field(default_factory=dict)
    _ends: dict[TableName, int] = field(default_factory=dict)
    _checks: list[tuple[Table, str, list[Row]]] = field(default_factory=list)

    @classmethod
    @contextlib.contextmanager
    def open(
        cls, leader: Reader, local: Reader, database: Database, saved: SavedRows, corrupt: set[TableName]
    ) -> Iterator["Patch"]:
        """Yield an empty patch, whose file is on the server's file system and vanishes afterwards."""
        with tempfile.TemporaryFile(dir=database.data_directory) as spool:
            yield cls(
                leader=leader, local=local, database=database, saved=saved, spool=spool, corrupt=corrupt
            )

    async def add(self, name: TableName, wanted: Definition | None, table: Table | None) -> None:
        """Compare one object with the leader's, and add the statements that make it equal.

        Args:
            name: the object's name.
            wanted: the leader's definition; None if it has no such object.
            table: the leader's table; None if the object stores no rows.
        """
        before = self.spool.tell()
        found = await self._own_definition(name)
        if not name.name:
            await self._add_schema(name, found, wanted)
        elif found and wanted and found.shape == wanted.shape and await self._is_sound(table):
            await self._add_differences(name, found, wanted, table)
        elif found is not None or wanted is not None:
            await self._add_anew(name, found, wanted, table)
        if self.spool.tell() > before:
            self.changed.append(name)
            self.redefined |= comparable(found) != comparable(wanted)
            self._definitions[name] = wanted
            self._ends[name] = self.spool.tell()

    @contextlib.contextmanager
    def _noting_corruption(self, name: TableName) -> Iterator[None]:
        try:
            yield
        except ServerError as error:
            if is_corruption(error.errno, error.message):
                self.corrupt.add(name)
            raise

    async def _own_rows(self, table: Table, sql: str) -> list[Row]:
        with self._noting_corruption(table.name):
            return await rows_of(self.local, sql)

    async def _own_definition(self, name: TableName) -> Definition | None:
        try:
            return await read_definition(self.local, name)
        except ServerError as error:
            if error.errno in PASSING_ERRNOS:
                raise
            return Definition(statement="")  # a table that does not open equals no other

    async def _is_sound(self, table: Table | None) -> bool:
        """Return whether a table's files are whole; a crash can tear those of some engines."""
        if table is None:
            return True
        if table.name in self.corrupt:
            return False
        if table.engine not in {"MyISAM", "Aria", "CSV", "ARCHIVE"}:
            try:
                await rows_of(self.local, f"SELECT 1 {table.source('TRUE')} LIMIT 1")
            except ServerError as error:
                return error.errno not in DAMAGE_ERRNOS
            return True
        checked = await rows_of(self.local, f"CHECK TABLE {quoted(table.name)}")
        return checked[-1][2:] == ("status", "OK")

    async def _add_schema(self, name: TableName, found: Definition | None, wanted: Definition | None) -> None:
        if comparable(found) == comparable(wanted):
            return
        if wanted is None:
            for table in sorted(await list_objects(self.local, name) - {name}):
                await self._save_whole(table, await self._own_definition(table) or Definition(statement=""))
            await self._write(f"DROP DATABASE {quoted(name)}")
        else:
            statement = (
                wanted.statement if found is None else "ALTER" + wanted.statement.removeprefix("CREATE")
            )
            await self._write(_FOR_DEFINITIONS, statement, ROW_SESSION)

    async def _add_differences(
        self, name: TableName, found: Definition, wanted: Definition, table: Table | None
    ) -> None:
        parts = [part async for part in self._differing_parts(table)] if table is not None else []
        if table is not None and (
            table.is_sequence or (parts and (table.is_versioned or table.engine in _WITHOUT_DELETE))
        ):
            # The comparison leaves out a sequence's next value, which may be too low.
            await self._add_anew(name, found, wanted, table)
            return
        if not parts and found.triggers == wanted.triggers:
            return
        # Triggers must not fire, as they do not for the rows of the log.
        await self._write(
            *(f"DROP TRIGGER {quoted(TableName(name.schema, row[0] or ''))}" for row in found.triggers)
        )
        if table is not None and parts:
            await self._write("BEGIN")
            # All deletions come first, since a wrong row may have the unique value of a right one.
            for part in parts:
                await self._save(table, part)
                await self._write(f"DELETE {table.source(part)}")
            for part in parts:
                await self._fetch(table, part)
            await self._write("COMMIT")
        await self._add_triggers(name, wanted)

    async def _differing_parts(self, table: Table) -> AsyncIterator[str]:
        """Yield conditions that cover all rows of a table that differ, and few others."""
        bucket = f"CRC32({table.compared}) % {BUCKETS}"
        async for chunk, _ in table.chunks(self.leader):
            wanted, found = await self._from_both(table, table.checksums(chunk))
            if wanted != found:
                self._checks.append((table, chunk, wanted))
                wanted, found = await self._from_both(table, table.checksums(chunk, bucket))
                numbers = {int(row[2] or 0) for row in set(wanted) ^ set(found)}
                # With most of the buckets, the whole chunk is shorter to name and hardly longer to fetch.
                listed = ", ".join(map(str, sorted(numbers)))
                yield chunk if len(numbers) > BUCKETS // 8 else f"{chunk} AND {bucket} IN ({listed})"

    async def _from_both(self, table: Table, sql: str) -> tuple[list[Row], list[Row]]:
        readings = partial(rows_of, self.leader), partial(self._own_rows, table)
        wanted, found = await on_each(readings, lambda read: read(sql))
        return wanted, found

    async def _add_anew(
        self, name: TableName, found: Definition | None, wanted: Definition | None, table: Table | None
    ) -> None:
        if found is not None:
            await self._save_whole(name, found)
            await self._write(f"DROP {'VIEW' if found.is_view else 'TABLE'} IF EXISTS {quoted(name)}")
        if wanted is None:
            return
        await self._write(_FOR_DEFINITIONS)
        if wanted.is_view:
            await self._write(f"SET SESSION collation_connection={literal(wanted.collation)}")
        await self._write(f"USE {identifier(name.schema)}", wanted.statement, ROW_SESSION)
        if table is not None:
            if table.is_versioned:
                await self._write("SET SESSION system_versioning_insert_history=1")
            async for chunk, _ in table.chunks(self.leader):
                self._checks.append((table, chunk, await rows_of(self.leader, table.checksums(chunk))))
                await self._fetch(table, chunk)
        await self._add_triggers(name, wanted)

    async def _add_triggers(self, name: TableName, wanted: Definition) -> None:
        for row in wanted.triggers:
            trigger, timing, event, body, sql_mode, definer, collation = (value or "" for value in row)
            user, _, host = definer.rpartition("@")
            owner = (
                f"{identifier(user)}@{identifier(host)}" if host else identifier(user)
            )  # a role has no host
            await self._write(
                f"USE {identifier(name.schema)}",
                f"SET SESSION collation_connection={literal(collation)}, sql_mode={literal(sql_mode)}",
                f"CREATE DEFINER={owner} TRIGGER {identifier(trigger)} {timing} {event} "
                f"ON {identifier(name.name)} FOR EACH ROW {body}",
                ROW_SESSION,
            )

    async def _fetch(self, table: Table, condition: str) -> None:
        self.fetched_rows += await _as_inserts(self.leader, table, condition, self._write)

    async def _save(self, table: Table, condition: str) -> None:
        with self._noting_corruption(table.name):
            self.saved.count += await _as_inserts(self.local, table, condition, self.saved.write)

    async def _save_whole(self, name: TableName, found: Definition) -> None:
        # What a damaged table does not give cannot be saved, and is no reason to keep the table.
        with contextlib.suppress(ServerError):
            table = await describe(self.local, name, self.database.account.user)
            if table is not None and (table.is_sequence or table.engine == "MEMORY"):
                return  # each restart replaces these
            if found.statement:
                await self.saved.write(f"USE {identifier(name.schema)};\n{found.statement}")
            if table is not None:
                await self._save(table, "TRUE")

    async def _write(self, *statements: str) -> None:
        for statement in statements:
            data = statement.encode(errors="surrogateescape")
            await trio.to_thread.run_sync(_append_with_room, self.spool, HEADER.pack(len(data)) + data)

    async def run(self) -> None:
        """Execute the patch without logging it, and check that the objects now equal the leader's.

        Raises:
            ServerError: the server refused a statement.
            BeyondRepair: an object still differs.
        """
        await trio.to_thread.run_sync(self.saved.sync)
        self.spool.seek(0)
        async with await self.database.connect() as connection:
            await connection.query(ROW_SESSION)
            await connection.query(_WRITING)
            await connection.query(lift_limits())
            for name, end in self._ends.items():
                with self._noting_corruption(name):
                    while self.spool.tell() < end:
                        await connection.query(await trio.to_thread.run_sync(self._next_statement))
            if any(name.schema == SYSTEM_SCHEMA for name in self.changed):
                # Only the primary's events are enabled; a promotion enables those that the cluster has.
                await connection.query(
                    "UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED', created = created "
                    "WHERE status = 'ENABLED'"
                )
                await connection.query("FLUSH LOCAL PRIVILEGES")
        for name, wanted in self._definitions.items():
            if comparable(await read_definition(self.local, name)) != comparable(wanted):
                raise BeyondRepair(f"the definition of {name} cannot be made equal to the leader's")
        for table, chunk, checksum in self._checks:
            if await self._own_rows(table, table.checksums(chunk)) != checksum:
                raise BeyondRepair(f"the rows of {table.name} cannot be made equal to the leader's")

    def _next_statement(self) -> bytes:
        head = self.spool.read(HEADER.size)
        return self.spool.read(HEADER.unpack(head)[0])


async def _as_inserts(
    reader: Reader, table: Table, condition: str, write: Callable[[str], Awaitable[None]]
) -> int:
    """Pass the rows that meet a condition to `write` as INSERT statements, and return their number."""
    head = (
        f"INSERT INTO {quoted(table.name)} ({', '.join(identifier(c.name) for c in table.inserted)}) VALUES\n"
    )
    batch: list[str] = []
    size = count = 0

    async def flush() -> None:
        nonlocal size
        if batch:
            await write(head + ",\n".join(batch))
        batch.clear()
        size = 0

    async def take(row: Row) -> None:
        nonlocal size, count
        if row[0] is None:
            raise BeyondRepair(f"a row of {table.name} is too long for a statement")
        batch.append(row[0])
        size, count = size + len(row[0]), count + 1
        if size >= INSERT_BYTES:
            await flush()

    try:
        await reader.scan(table.tuples(condition), take)
    except ServerError:
        await flush()  # the rows before a corrupt page are worth saving
        raise
    await flush()
    return count
