"""This module orders the steps of a copy: the snapshot, definitions, rows, and then triggers.

A snapshot does not cover definitions. They are therefore read before and after it begins, and a table's once
more when its rows are read.
"""

import time
from collections.abc import Callable, Sequence

import trio

from wolfscale.importing.copy import catalog
from wolfscale.importing.copy.catalog import Definition, Kind, Name, changed
from wolfscale.importing.copy.definitions import Definer
from wolfscale.importing.copy.exact import made_exact
from wolfscale.importing.copy.loaders import Insert, open_loaders
from wolfscale.importing.copy.locks import Snapshot
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.records import Copying
from wolfscale.importing.source import Position, Source, is_mysql
from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ProtocolError, ServerError

REPORT_SECONDS = 1.0
CLOCK_STEP_SECONDS = 1.05
"""After this time, DDL gives a table a later CREATE_TIME than it had."""

_AFTER_DDL = frozenset(
    {Errno.TABLE_DEF_CHANGED, Errno.NO_SUCH_TABLE, Errno.SP_DOES_NOT_EXIST, Errno.TRG_DOES_NOT_EXIST}
)


async def copy(
    source: Source, databases: Sequence[str], target: Target, *, jobs: int, report: Callable[[Copying], None]
) -> Position:
    """Copy databases without their events as of one snapshot, and return the snapshot's position.

    Args:
        source: the server that has the databases.
        databases: their names; on the cluster they are absent or empty.
        target: the cluster, where the definers' accounts exist.
        jobs: the number of sessions that insert rows.
        report: is told of the progress about once a second, and at the end.

    Raises:
        ImportFailed: something cannot be copied, or DDL on the source has interfered.
        SourceUnavailable: the source was lost. After either error, what was copied is left behind.
    """
    progress = _Progress()
    try:
        async with (
            await source.connect() as reader,
            await source.connect() as present,
            await source.connect() as probe,
            trio.open_nursery() as nursery,
        ):
            snapshot = Snapshot(reader)
            nursery.start_soon(snapshot.watch, probe)
            nursery.start_soon(progress.keep_reporting, report)
            position = await _Copy(snapshot, present, target, progress).run(databases, jobs)
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        # The steps on the cluster raise neither of these.
        if isinstance(error, ServerError) and error.errno in _AFTER_DDL:
            raise changed(f"an object ({error.message})") from error
        if isinstance(error, ProtocolError | ServerError):
            raise SourceUnavailable(
                f"the copy cannot read the source {source} any more: {error}; run the import again"
            ) from error
        raise error from error.__cause__
    report(Copying(at=time.time(), share=1.0, loaded_bytes=progress.loaded_bytes, seconds_left=0.0))
    return position


class _Progress:
    """The progress is estimated from the source's statistics of its tables."""

    def __init__(self) -> None:
        self.began = trio.current_time()
        self.share = 0.0
        self.loaded_bytes = 0

    async def keep_reporting(self, report: Callable[[Copying], None]) -> None:
        while True:
            share = min(self.share, 0.99)
            left = (trio.current_time() - self.began) * (1 - share) / share if share else None
            report(Copying(at=time.time(), share=share, loaded_bytes=self.loaded_bytes, seconds_left=left))
            await trio.sleep(REPORT_SECONDS)


class _Copy:
    """A copy reads rows in one session of the source, and definitions in another that has no snapshot."""

    def __init__(self, snapshot: Snapshot, present: Connection, target: Target, progress: _Progress) -> None:
        self._snapshot = snapshot
        self._present = present
        self._target = target
        self._progress = progress

    async def run(self, databases: Sequence[str], jobs: int) -> Position:
        position, definitions = await self._begin(databases)
        definer = Definer(self._target, is_mysql=is_mysql(self._present))
        await definer.create([each for each in definitions if each.name.kind is not Kind.TRIGGER])
        await self._copy_rows([each for each in definitions if each.name.kind is Kind.TABLE], jobs)
        for sequence in (each.name for each in definitions if each.name.kind is Kind.SEQUENCE):
            await definer.run(sequence, await self._advancing(sequence))
        await definer.create([each for each in definitions if each.name.kind is Kind.TRIGGER])
        # A statement has its object's name in a character set that may lack some of its characters.
        made = await on_leader(self._target, lambda leader: catalog.list_objects(leader, databases))
        for name in {each.name for each in definitions} - {*made}:
            raise ImportFailed(f"{name} got another name on the cluster: create it anew on the source")
        return position

    async def _begin(self, databases: Sequence[str]) -> tuple[Position, list[Definition]]:
        """Open the snapshot, and return its position and the definitions at that position."""
        await catalog.prepare(self._snapshot.session)
        await catalog.prepare(self._present)
        before = await catalog.read_definitions(self._present, databases)
        await trio.sleep(CLOCK_STEP_SECONDS)
        position = await self._snapshot.open()
        definitions = await catalog.read_definitions(self._present, databases)
        for definition in {*before} ^ {*definitions}:
            raise changed(definition.name)
        return position, [await made_exact(self._present, each) for each in definitions]

    async def _copy_rows(self, tables: Sequence[Definition], jobs: int) -> None:
        self._progress.began = trio.current_time()
        total_bytes = sum(table.data_bytes for table in tables) or 1
        async with open_loaders(self._target, jobs) as inserts:
            # A table is safe from DDL once it is read, so the small ones come first.
            for table in sorted(tables, key=lambda each: each.data_bytes):
                await self._read(table, table.data_bytes / total_bytes, inserts)
            await self._snapshot.close()

    async def _read(self, table: Definition, share: float, inserts: trio.abc.SendChannel[Insert]) -> None:
        name, left = table.name, share

        def count(rows: int, size: int) -> None:
            nonlocal left
            part = min(left, share * rows / max(table.rows, 1))
            left -= part
            self._progress.share += part
            self._progress.loaded_bytes += size

        try:
            async with self._snapshot.reading(name):
                if await catalog.read_definition(self._present, name) != table:
                    raise changed(name)
                await copy_rows(self._snapshot.session, name.table, inserts, count)
        except ServerError as error:
            if error.errno in _AFTER_DDL:
                raise changed(name) from error
            raise
        self._progress.share += left

    async def _advancing(self, sequence: Name) -> str:
        """Return the statement that moves a sequence past the values that the source has handed out."""
        [row] = (await self._present.query(f"SELECT * FROM {sequence.quoted}")).rows
        return f"INSERT INTO {sequence.quoted} VALUES ({', '.join(str(int(value or 0)) for value in row)})"
