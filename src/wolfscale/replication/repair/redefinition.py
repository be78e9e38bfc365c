"""A repair copies definitions as files, and sets aside what would change the rows that it inserts.

The server reads these files when it opens a table, so each change is followed by FLUSH TABLES. Nothing else
uses the table meanwhile: the replica is held, and has no clients.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.definition_files import read_file, trigger_name_file, write_file
from wolfscale.replication.mariadb.frm import FrmUnreadable, parse_frm


class Redefinition:
    """This object changes the files of one table or view of the node's server.

    Args:
        database: the server.
        name: the object's name.
        stem: the path of its files in the data directory, without a suffix.
    """

    def __init__(self, database: Database, name: TableName, stem: str) -> None:
        self._database = database
        self._name = name
        self._schema = stem.partition("/")[0]
        self._frm, self._triggers = f"{stem}.frm", f"{stem}.TRG"

    async def create_view(self, frm: bytes) -> None:
        """Create the view from another server's file."""
        await self._write({self._frm: frm})

    async def adopt(self, frm: bytes) -> None:
        """Give an empty table another server's file, if that fits what the storage engine has created."""
        with suppress(FrmUnreadable):
            if parse_frm(frm).layout == parse_frm(await self._read(self._frm)).layout:
                await self._write({self._frm: frm})

    async def drop_triggers(self) -> None:
        """Drop the table's triggers, even if their file is damaged or their names are another table's now."""
        if await self._read(self._triggers):
            names = await trio.to_thread.run_sync(self._trigger_name_paths)
            await self._write(dict.fromkeys([*names, self._triggers], b""))

    def _trigger_name_paths(self) -> list[str]:
        directory, own = self._database.data_directory, trigger_name_file(self._name.name)
        paths = (f"{self._schema}/{path.name}" for path in (directory / self._schema).glob("*.TRN"))
        return [path for path in paths if read_file(directory, path) == own]

    async def create_triggers(self, file: bytes, stems: Sequence[str]) -> None:
        """Create the triggers from another server's file; `stems` are the paths that their names give."""
        names = {f"{stem}.TRN": trigger_name_file(self._name.name) for stem in stems}
        await self._write({**names, self._triggers: file})

    @asynccontextmanager
    async def taking_rows_unchanged(self) -> AsyncIterator[None]:
        """Keep triggers from firing and stored generated columns from being computed, as for rows of the log.

        After a crash in the block the definition differs from the leader's, and the next repair replaces it.
        """
        before = {path: await self._read(path) for path in (self._frm, self._triggers)}
        meanwhile = {self._triggers: b""}
        with suppress(FrmUnreadable):
            meanwhile[self._frm] = parse_frm(before[self._frm]).writable
        changed = [path for path, data in meanwhile.items() if data != before[path]]
        try:
            await self._write({path: meanwhile[path] for path in changed})
            yield
        finally:
            await self._write({path: before[path] for path in changed})

    async def _read(self, path: str) -> bytes:
        return await trio.to_thread.run_sync(read_file, self._database.data_directory, path)

    async def _write(self, files: Mapping[str, bytes]) -> None:
        with trio.CancelScope(shield=True):
            for path, data in files.items():
                await trio.to_thread.run_sync(write_file, self._database.data_directory, path, data)
        if files:
            await self._database.query(f"FLUSH LOCAL TABLES {quoted(self._name)}")
