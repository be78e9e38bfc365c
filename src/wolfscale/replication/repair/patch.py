"""A patch makes objects of this server equal the leader's, at one position of the log.

All of it is fetched into a file before anything is changed, so losing the leader leaves no table half done.
The rows that it replaces are saved as SQL first.
"""

import contextlib
import tempfile
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import IO

import trio

from wolfscale.common.tasks.threads import in_thread
from wolfscale.host.net.frames import HEADER
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection, Row
from wolfscale.mysql.error_numbers import is_corruption
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE, staging
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.comparison import TRANSIENT_ERRNOS
from wolfscale.replication.comparison.definitions import (
    Definition,
    as_far_as,
    comparable,
    list_objects,
    read_definition,
    read_files,
)
from wolfscale.replication.comparison.reader import ROW_SESSION, Reader, on_each, quoted, rows_of
from wolfscale.replication.comparison.rows import Table, describe
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.mariadb.database import DAMAGE_ERRNOS, Database
from wolfscale.replication.mariadb.definition_files import file_stem
from wolfscale.replication.mariadb.replica.applier_limits import lift_limits
from wolfscale.replication.mariadb.replica.local_changes import alter_locally
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA
from wolfscale.replication.repair.redefinition import Redefinition
from wolfscale.replication.repair.saved_rows import SavedRows, append_with_room, as_inserts
from wolfscale.replication.repair.wrong_indexes import REBUILD, has_misplaced_rows, has_wrong_index
from wolfscale.replication.repair.zoned_indexes import wrong_in_utc

BUCKETS = 4096
"""A chunk that differs is cut into this many parts by a hash of its rows, and only parts are fetched."""

_WRITING = "SET SESSION sql_log_bin=0, foreign_key_checks=0, unique_checks=1, check_constraint_checks=0"
_FOR_DEFINITIONS = "SET SESSION collation_connection=utf8mb4_general_ci, sql_mode='NO_ENGINE_SUBSTITUTION'"
_STAGE = TableName(SYSTEM_SCHEMA, "wolfscale_repair_stage")

_Step = Callable[[], Awaitable[None]]
Keeps = Callable[[TableName, Table | None, Sequence[str]], Awaitable[bool]]
"""Such a function returns whether an object that differs stays as it is; see `OwnCopies.keeps`."""


@dataclass(slots=True, kw_only=True)
class Patch:
    """A patch collects its steps, their rows in a temporary file, and what to check after they have run.

    Attributes:
        leader: reads the leader's server, which is frozen at the position.
        local: reads this server, which is held at the position.
        database: this server.
        saved: receives the rows that are replaced.
        spool: the temporary file.
        corrupt: the tables that are replaced without a comparison. One that turns out to be corrupt on this
            server is added, and its error is raised.
        keeps: is asked before anything is fetched; None if all that differs is replaced.
        kept: the objects that differ, and stay as they are.
        changed: the objects that the patch changes.
        redefined: whether the patch changes a definition.
        fetched_rows: the number of the leader's rows in the patch.
        obstacle: the reason why the patch would not be exact, and must not run; empty if there is none.
    """

    leader: Reader
    local: Reader
    database: Database
    saved: SavedRows
    spool: IO[bytes]
    corrupt: set[TableName]
    keeps: Keeps | None = None
    kept: list[TableName] = field(default_factory=list)
    changed: list[TableName] = field(default_factory=list)
    redefined: bool = False
    fetched_rows: int = 0
    obstacle: str = ""
    _definitions: dict[TableName, Definition | None] = field(default_factory=dict)
    _steps: dict[TableName, list[_Step]] = field(default_factory=dict)
    _checks: list[tuple[Table, str, list[Row]]] = field(default_factory=list)

    @classmethod
    @contextlib.asynccontextmanager
    async def open(
        cls,
        leader: Reader,
        local: Reader,
        database: Database,
        saved: SavedRows,
        corrupt: set[TableName],
        keeps: Keeps | None,
    ) -> AsyncIterator[Patch]:
        """Yield an empty patch, whose file is on the server's file system and vanishes afterwards."""
        async with in_thread(lambda: tempfile.TemporaryFile(dir=database.data_directory)) as spool:
            yield cls(
                leader=leader,
                local=local,
                database=database,
                saved=saved,
                spool=spool,
                corrupt=corrupt,
                keeps=keeps,
            )

    async def add(
        self, name: TableName, wanted: Definition | None, table: Table | None, *, is_wrong: bool
    ) -> None:
        """Compare one object with the leader's, and add the steps that make it equal.

        Args:
            name: the object's name.
            wanted: the leader's definition; None if it has no such object.
            table: the leader's table; None if the object stores no rows.
            is_wrong: whether a comparison has found the object to differ, so that its order is checked too.
        """
        found = await self._own_definition(name)
        known = as_far_as(found, wanted)
        if not name.name:
            steps = await self._for_schema(name, found, wanted)
        elif (
            known
            and wanted
            and known.shape == wanted.shape
            and await self._is_usable(table, is_wrong=is_wrong)
        ):
            steps = await self._for_differences(name, known, wanted, table)
        elif found and wanted and wanted.is_view and found.files == wanted.files:
            steps = []  # a view is shown in other words while its tables are missing
        elif (found or wanted) and await self._is_kept(name):
            steps = []
        else:
            steps = await self._anew(name, found, wanted, table)
        if steps:
            self.changed.append(name)
            self.redefined |= comparable(known) != comparable(wanted)
            self._steps[name] = steps
            if wanted is None or not wanted.is_view:
                self._definitions[name] = wanted

    async def _is_kept(self, name: TableName, table: Table | None = None, parts: Sequence[str] = ()) -> bool:
        if self.keeps is None or not await self.keeps(name, table, parts):
            return False
        self.kept.append(name)
        self._checks = [check for check in self._checks if check[0].name != name]
        return True

    async def add_indexes(self, table: Table) -> None:
        """Add the step that rebuilds a table in which `add` has found no difference, if an index is wrong."""
        with self._noting_corruption(table.name):
            if table.name not in self._steps and await has_wrong_index(self.local, table):
                self.changed.append(table.name)
                self._steps[table.name] = [partial(self._rebuild, table.name)]

    async def _rebuild(self, name: TableName) -> None:
        try:
            await alter_locally(self.database, name, REBUILD)
        except ServerError as error:
            if error.errno not in TRANSIENT_ERRNOS:  # not every table can be rebuilt in place
                self.corrupt.add(name)
            raise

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
            if error.errno in TRANSIENT_ERRNOS:
                raise
            [files] = await read_files(self.local, [name]) if name.name else [None]
            return Definition(statement="", files=files)  # a table that does not open equals no other

    async def _is_usable(self, table: Table | None, *, is_wrong: bool) -> bool:
        """Return whether a table can be repaired row by row."""
        if not await self._is_sound(table):
            return False
        if table is None or not is_wrong:
            return True
        with self._noting_corruption(table.name):
            return not await has_misplaced_rows(self.local, table)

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
        checked = await rows_of(self.local, f"{IN_GLOBAL_ZONE} CHECK TABLE {quoted(table.name)}")
        return checked[-1][2:] == ("status", "OK")

    async def _for_schema(
        self, name: TableName, found: Definition | None, wanted: Definition | None
    ) -> list[_Step]:
        if comparable(found) == comparable(wanted) or await self._is_kept(name):
            return []
        if wanted is None:
            for table in sorted(await list_objects(self.local, name) - {name}):
                await self._save_whole(table, await self._own_definition(table) or Definition(statement=""))
            return [partial(self._define, f"DROP DATABASE {quoted(name)}")]
        if found is None:
            return [partial(self._define, wanted.statement)]
        altered = "ALTER" + wanted.statement.removeprefix("CREATE")
        return [partial(self._define, f"ALTER DATABASE {quoted(name)} COMMENT ''", altered)]

    async def _for_differences(
        self, name: TableName, found: Definition, wanted: Definition, table: Table | None
    ) -> list[_Step]:
        if found.actions != wanted.actions and await self._is_kept(name):
            return []
        files = self._redefinition(name)
        steps: list[_Step] = []
        if table is not None and table.is_sequence:
            # The comparison leaves out the next value, which may be too low. An INSERT replaces the one row.
            steps.append(await self._fetch_whole(table, files))
        elif table is not None and (parts := [part async for part in self._differing_parts(table)]):
            if await self._is_kept(name, table, parts):
                return []
            # DELETE does not remove their rows, or misses their index entries.
            if table.is_versioned or table.engine == "ARCHIVE" or await self._needs_global_zone(table):
                return await self._anew(name, found, wanted, table)
            if table.engine == "MEMORY":  # TRUNCATE gives it the session's size limit
                steps.append(partial(self._define, f"TRUNCATE TABLE {quoted(name)}"))
                if wanted.next_id:
                    steps.append(
                        partial(alter_locally, self.database, name, f"AUTO_INCREMENT={wanted.next_id}")
                    )
                steps.append(await self._fetch_whole(table, files))
            else:
                steps.append(await self._fetch_parts(table, files, parts))
        if found.actions != wanted.actions:
            await self._save_files(name, found)
            steps += [files.drop_triggers, *await self._for_triggers(name, wanted, files)]
        return steps

    async def _fetch_parts(self, table: Table, files: Redefinition, parts: Sequence[str]) -> _Step:
        await self._write("BEGIN")
        # All deletions come first, since a wrong row may have the unique value of a right one.
        for part in parts:
            await self._save(table, part)
            await self._write(table.deletion(part))
        for part in parts:
            await self._fetch(table, part)
        await self._write("COMMIT")
        return partial(self._load, files, self.spool.tell())

    async def _fetch_whole(self, table: Table, files: Redefinition) -> _Step:
        if table.is_versioned:
            await self._write("SET SESSION system_versioning_insert_history=1")
        fetch = self._fetch_in_global_zone if await self._needs_global_zone(table) else self._fetch
        async for chunk, _ in table.chunks(self.leader):
            self._checks.append((table, chunk, await rows_of(self.leader, table.checksums(chunk))))
            await fetch(table, chunk)
        return partial(self._load, files, self.spool.tell())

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

    async def _anew(
        self, name: TableName, found: Definition | None, wanted: Definition | None, table: Table | None
    ) -> list[_Step]:
        files = self._redefinition(name)
        frm = wanted.files.frm if wanted and wanted.files and wanted.files.is_readable else b""
        if wanted and not frm and (wanted.is_view or wanted.needs_files):
            self.obstacle = f"the leader does not send the file that defines {name}"
            return []
        steps: list[_Step] = []
        if found is not None:
            await self._save_whole(name, found)
            steps.append(files.drop_triggers)
        if found or wanted:  # InnoDB may have a table of this name that lacks its .frm (MARIADB.md, 16.11)
            kind = "VIEW" if found and found.is_view else "TABLE"
            steps.append(partial(self._define, f"DROP {kind} IF EXISTS {quoted(name)}"))
        if wanted is None:
            return steps
        use = f"USE {identifier(name.schema)}"
        if wanted.is_view:  # USE fails while the schema is missing, which may be repaired later
            return [*steps, partial(self._define, use), partial(files.create_view, frm)]
        # The text gives the storage engine its table and foreign keys, and the file gives the rest.
        steps.append(partial(self._define, use, wanted.statement))
        if table is None or table.engine != "ARCHIVE":  # that engine keeps a copy of the file
            steps.append(partial(files.adopt, frm))
        if table is not None:
            steps.append(await self._fetch_whole(table, files))
        return steps + await self._for_triggers(name, wanted, files)

    async def _for_triggers(self, name: TableName, wanted: Definition, files: Redefinition) -> list[_Step]:
        if not wanted.triggers:
            return []
        if wanted.files is None:
            self.obstacle = f"the leader does not send the file with the triggers of {name}"
            return []
        names = [TableName(name.schema, row[0] or "") for row in wanted.triggers]
        return [partial(files.create_triggers, wanted.files.triggers, list(map(file_stem, names)))]

    def _redefinition(self, name: TableName) -> Redefinition:
        return Redefinition(self.database, name, file_stem(name))

    async def _fetch(self, table: Table, condition: str) -> None:
        self.fetched_rows += await as_inserts(self.leader, table, condition, self._write)

    async def _needs_global_zone(self, table: Table) -> bool:
        return any("VIRTUAL" in column.extra for column, _ in await wrong_in_utc(self.leader, table))

    async def _fetch_in_global_zone(self, table: Table, condition: str) -> None:
        names = ", ".join(identifier(column.name) for column in table.columns)
        create, copy = staging(quoted(table.name), quoted(_STAGE), names)
        await self._write(create)
        self.fetched_rows += await as_inserts(self.leader, table, condition, self._write, into=_STAGE)
        await self._write(copy)

    async def _save(self, table: Table, condition: str) -> None:
        with self._noting_corruption(table.name):
            await self.saved.save(self.local, table, condition)

    async def _save_whole(self, name: TableName, found: Definition) -> None:
        await self._save_files(name, found)
        if found.statement:
            await self.saved.write(f"USE {identifier(name.schema)};\n{found.statement}")
        try:
            if table := await describe(self.local, name, self.database.account.user):
                await self._save(table, "TRUE")
        except ServerError as error:
            # What a damaged table does not give cannot be saved, and is no reason to keep the table.
            if error.errno in TRANSIENT_ERRNOS:
                raise

    async def _save_files(self, name: TableName, found: Definition) -> None:
        if found.files is not None:
            stem = file_stem(name)
            for suffix, data in (("frm", found.files.frm), ("TRG", found.files.triggers)):
                if data:
                    await self.saved.write(f"-- {stem}.{suffix} in base64: {b64encode(data).decode()} ")

    async def _write(self, statement: str) -> None:
        data = statement.encode(errors="surrogateescape")
        await trio.to_thread.run_sync(append_with_room, self.spool, HEADER.pack(len(data)) + data)

    async def run(self) -> None:
        """Execute the patch without logging it, and check that the objects now equal the leader's.

        Raises:
            ServerError: the server refused a statement.
            BeyondRepair: an object still differs.
        """
        await trio.to_thread.run_sync(self.saved.sync)
        await trio.to_thread.run_sync(self.spool.seek, 0)
        for name, steps in self._steps.items():
            with self._noting_corruption(name):
                for step in steps:
                    await step()
        if any(name.schema == SYSTEM_SCHEMA for name in self.changed):
            async with self._writing() as connection:
                # Only the primary's events are enabled; a promotion enables those that the cluster has.
                await connection.query(
                    "UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED', created = created "
                    "WHERE status = 'ENABLED'"
                )
                await connection.query("FLUSH LOCAL PRIVILEGES")
        for name, wanted in self._definitions.items():
            if comparable(as_far_as(await read_definition(self.local, name), wanted)) != comparable(wanted):
                raise BeyondRepair(f"the definition of {name} cannot be made equal to the leader's")
        for table, chunk, checksum in self._checks:
            if await self._own_rows(table, table.checksums(chunk)) != checksum:
                raise BeyondRepair(f"the rows of {table.name} cannot be made equal to the leader's")

    @contextlib.asynccontextmanager
    async def _writing(self) -> AsyncIterator[Connection]:
        async with await self.database.connect() as connection:
            for statement in (ROW_SESSION, _WRITING, lift_limits()):
                await connection.query(statement)
            yield connection

    async def _define(self, *statements: str) -> None:
        async with self._writing() as connection:
            for statement in (_FOR_DEFINITIONS, *statements):
                await connection.query(statement)

    async def _load(self, files: Redefinition, end: int) -> None:
        """Execute the statements in the temporary file up to an offset."""
        async with files.taking_rows_unchanged(), self._writing() as connection:
            while self.spool.tell() < end:
                await connection.query(await trio.to_thread.run_sync(self._next_statement))

    def _next_statement(self) -> bytes:
        head = self.spool.read(HEADER.size)
        return self.spool.read(HEADER.unpack(head)[0])
