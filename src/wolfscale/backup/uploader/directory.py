"""The uploader reaches its cluster's directory in the store through one object, which owns the catalog."""

import math
import time
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from wolfscale.backup.archive import WrittenFile, compress
from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.clusters import own_directory, read_catalog
from wolfscale.backup.store.expiry import Expiry
from wolfscale.backup.store.names import (
    CLUSTER_PREFIX,
    DRILLS,
    LOG,
    MANIFESTS,
    LogFile,
    Manifest,
    Suspicion,
    TermMark,
    as_line,
    manifest_name,
    without_log_name,
)
from wolfscale.backup.store.rclone import Remote
from wolfscale.common import logs

log = logs.logger("wolfscale.backup.keeper")

LIST_SECONDS: Final = 3600.0
"""The directory is read anew this often, whatever `has_changed` says."""
SECONDS_A_LOG_FILE: Final = 0.01
"""A check includes the log once in this time for each of its files, since a store charges for listings."""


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
        self._listed_at = self._log_checked_at = -math.inf
        # A listing that overlapped a change of the directory would lack that change.
        self._changing = trio.Lock()

    async def refresh(self, history: tuple[TermMark, ...], *, now: bool = False) -> None:
        """Find and list the directory, unless that was done recently, and mark it with the newest term."""
        async with self._changing:
            if now or self.remote is None or time.monotonic() > self._listed_at + LIST_SECONDS:
                found = await trio.to_thread.run_sync(
                    own_directory, self._target, frozenset(history), self.remote
                )
                newest = self.catalog.backups[-1:]
                self.catalog = await trio.to_thread.run_sync(read_catalog, found) if found else Catalog()
                if newest and not any(each.ended_at >= newest[0].ended_at for each in self.catalog.backups):
                    log.warning("the store has lost files of the newest backup", name=newest[0].name)
                self.remote, self._listed_at = found, time.monotonic()
            if self.remote is not None:
                await self._mark(self.remote, history[-1].name)

    async def make(self, history: tuple[TermMark, ...]) -> Remote:
        """Return the directory, which is created if the store had none when it was last listed."""
        async with self._changing:
            if self.remote is None:
                made = self._target.within(f"{CLUSTER_PREFIX}{history[-1].token}")
                await self._mark(made, history[-1].name)
                self.remote = made
            return self.remote

    async def has_changed(self) -> bool:
        """Return whether the directory has lost a file of the catalog, or has a new drill's report."""
        if (remote := self.remote) is None:
            return False
        now, known = time.monotonic(), dict(self.catalog.sizes)
        has_log = now > self._log_checked_at + len(self.catalog.files) * SECONDS_A_LOG_FILE
        sizes = await trio.to_thread.run_sync(remote.sizes, "" if has_log else LOG)
        if has_log:
            self._log_checked_at = now
        checked = (name for name in known if has_log or not name.startswith(f"{LOG}/"))
        has_drill = any(name.startswith(f"{DRILLS}/") and name not in known for name in sizes)
        return has_drill or any(sizes.get(name) != known[name] for name in checked)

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

    async def expire(self, expiry: Expiry) -> None:
        """Mark backups and delete files; manifests go first, so that no backup counts without its parts."""
        remote, names = self._found(), expiry.files
        for backup in expiry.without_log:
            async with self._changing:
                await self._mark(remote, without_log_name(backup))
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

    async def _mark(self, directory: Remote, name: str) -> None:
        if name not in self.catalog.sizes:
            await trio.to_thread.run_sync(directory.put_bytes, b"\n", name, self._spool)
            self.catalog.sizes[name] = 1
