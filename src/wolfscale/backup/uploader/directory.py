"""The uploader reaches its cluster's directory in the store through one object, which owns the catalog."""

import math
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from wolfscale.backup.archive import WrittenFile, compress
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.clusters import own_directory, read_catalog
from wolfscale.backup.store.names import (
    CLUSTER_PREFIX,
    DRILLS,
    MANIFESTS,
    LogFile,
    Manifest,
    Suspicion,
    TermMark,
    as_line,
    manifest_name,
)
from wolfscale.backup.store.rclone import Remote

LIST_SECONDS: Final = 3600.0
"""The directory is listed this often, so that files which others have deleted are noticed."""


class ClusterDirectory:
    """A cluster's directory is found by the cluster's history, and made when its first backup begins.

    All methods raise `StoreFailed` or `OSError` when the store fails.

    Args:
        target: the store.
        spool: the place for files that wait for their upload.

    Attributes:
        remote: the directory; None while the store has none for this cluster.
        catalog: what the directory holds.
    """

    def __init__(self, target: Remote, spool: Path) -> None:
        self.remote: Remote | None = None
        self.catalog = Catalog()
        self._target = replace(target, poll=trio.from_thread.check_cancelled)
        self._spool = spool
        self._listed_at = -math.inf
        # A listing that overlapped a change of the directory would lack that change.
        self._changing = trio.Lock()

    async def refresh(self, history: tuple[TermMark, ...], *, now: bool = False) -> None:
        """Find and list the directory, unless that was done recently, and mark it with the newest term."""
        async with self._changing:
            if now or self.remote is None or time.monotonic() > self._listed_at + LIST_SECONDS:
                found = await trio.to_thread.run_sync(
                    own_directory, self._target, frozenset(history), self.remote
                )
                self.catalog = await trio.to_thread.run_sync(read_catalog, found) if found else Catalog()
                self.remote, self._listed_at = found, time.monotonic()
            if self.remote is not None:
                await self._mark(self.remote, history[-1])

    async def make(self, history: tuple[TermMark, ...]) -> Remote:
        """Return the directory, which is created if the store had none when it was last listed."""
        async with self._changing:
            if self.remote is None:
                made = self._target.within(f"{CLUSTER_PREFIX}{history[-1].token}")
                await self._mark(made, history[-1])
                self.remote = made
            return self.remote

    async def list_drills(self) -> None:
        """Look for the reports of drills; one that has failed may have left a suspicion too."""
        if (remote := self.remote) is not None:
            names = await trio.to_thread.run_sync(remote.within(DRILLS).names)
            if any(f"{DRILLS}/{name}" not in self.catalog.sizes for name in names):
                self._listed_at = -math.inf

    async def add_log(self, written: WrittenFile) -> None:
        """Compress and upload a file of the log's archive."""
        assert written.after is not None
        path = await trio.to_thread.run_sync(compress, written.path)
        size = path.stat().st_size
        file = LogFile(after=written.after.sequence, last=written.last, time=written.time, size=size)
        async with self._changing:
            await trio.to_thread.run_sync(self._found().put, path, file.name)
            self.catalog.add_file(file)

    async def add_backup(self, directory: Remote, backup: Manifest) -> None:
        """Upload the manifest of a backup whose parts are in a directory."""
        await trio.to_thread.run_sync(
            directory.put_bytes, as_line(backup), manifest_name(backup.name), self._spool
        )

    async def add_suspicion(self, suspicion: Suspicion) -> None:
        """Upload a suspicion."""
        async with self._changing:
            await trio.to_thread.run_sync(
                self._found().put_bytes, as_line(suspicion), suspicion.name, self._spool
            )
            self.catalog.suspicions.append(suspicion)

    async def delete(self, names: Sequence[str]) -> None:
        """Delete files; manifests go first, so that no backup counts without its parts."""
        remote = self._found()
        manifests = [name for name in names if name.startswith(MANIFESTS)]
        await trio.to_thread.run_sync(remote.delete, manifests)
        await trio.to_thread.run_sync(remote.delete, sorted(set(names).difference(manifests)))

    def _found(self) -> Remote:
        """Return the directory, which another task's listing may have missed since the caller has seen it."""
        if self.remote is None:
            raise StoreFailed(
                f"the cluster's directory has disappeared from {self._target.path}: check that it is mounted"
            )
        return self.remote

    async def _mark(self, directory: Remote, mark: TermMark) -> None:
        if mark.name not in self.catalog.sizes:
            await trio.to_thread.run_sync(directory.put_bytes, b"\n", mark.name, self._spool)
            self.catalog.sizes[mark.name] = 1
