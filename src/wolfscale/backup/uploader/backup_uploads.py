"""This module decides whether a backup is full or differential, and uploads all but its manifest."""

import hashlib
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import trio

from wolfscale.backup.block_hashes import BlockHashes
from wolfscale.backup.differential import DifferentialWriter, HashingWriter
from wolfscale.backup.errors import FullBackupNeeded, StoreFailed, first_error
from wolfscale.backup.format import Base
from wolfscale.backup.store.catalog import Catalog
from wolfscale.backup.store.names import FULL_VERSION, VERSION, Manifest, backup_name, hashes_name
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.store.suspects import against
from wolfscale.backup.take import MakeWriter, Taken
from wolfscale.backup.uploader.orders import Orders, Schedule
from wolfscale.backup.uploader.parts import put_patiently, uploading
from wolfscale.backup.uploader.spool import require_room, scratch_directory
from wolfscale.common import logs
from wolfscale.mysql.binlog.gtid import parse_gtid

log = logs.logger("wolfscale.backup.keeper")

Copy = Callable[[BinaryIO, MakeWriter], Awaitable[Taken]]
"""The function writes a backup of the server into a file."""

PART_TIMEOUT_ROUNDS: Final = 10
"""A part of a backup is tried again for as long as this many uploads of the log take turns."""
_EARLY: Final = 0.99
"""A base counts as too old a little early, since scheduled backups do not begin on the second."""
_DATA_BYTES_A_HASH_BYTE: Final = 900
_NAME_SECONDS: Final = 0.1


def base_for(catalog: Catalog, member: str, orders: Orders, now: float) -> Manifest | None:
    """Return the base for a member's next backup, or None if that is to be full.

    Only the newest full backup can be a base, so a release that knows no differential backups expires none
    too early. It is younger than the retention, since a bucket's own rules may delete it soon after that.
    """
    base = next((each for each in reversed(catalog.backups) if not each.base), None)
    # 0.7.0: such a member cannot read differential backups, and would leave them out of its suspicions.
    if base is None or orders.store_format < VERSION:
        return None
    is_young = 0 <= now - base.began_at < _EARLY * min(orders.schedule.full_every, orders.schedule.keep)
    is_alike = (base.member, base.lineage) == (member, orders.lineage)
    has_hashes = bool(base.hashes) and hashes_name(base.name) in catalog.sizes
    # A drill may fail without naming a backup, as when an encrypting remote cannot decrypt a file.
    _, failed_drill = catalog.newest_drills()
    is_doubted = bool(against(catalog, base)) or (
        failed_drill is not None and failed_drill.at >= base.began_at
    )
    return base if is_young and is_alike and has_hashes and not is_doubted else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Uploaded:
    """All files of this backup are in the store, except its manifest; see there for the attributes."""

    name: str
    began_at: float
    parts: int
    taken: Taken
    base: str = ""
    hashes: str = ""

    def manifest(self, orders: Orders, ended_at: float, compared_for: tuple[str, ...]) -> Manifest:
        """Return the backup's manifest, given the orders with which it began."""
        return Manifest(
            format=VERSION if self.base else FULL_VERSION,
            name=self.name,
            members=orders.members,
            last=parse_gtid(self.taken.gtid),
            began_at=self.began_at,
            ended_at=ended_at,
            lineage=orders.lineage,
            parts=self.parts,
            stored_bytes=self.taken.stored_bytes,
            checksum=self.taken.checksum,
            data_bytes=self.taken.data_bytes,
            settings=self.taken.settings,
            compared_for=compared_for,
            base=self.base,
            hashes=self.hashes,
        )


class BackupUploads:
    """This object uploads a member's backups, one at a time.

    Args:
        node: the member's name.
        spool: the place for the hashes, and for the files that wait for their upload.
        clock: returns the time by which backups are named.
    """

    def __init__(self, node: str, spool: Path, clock: Callable[[], float]) -> None:
        self._node = node
        self._spool = spool
        self._clock = clock
        self._last_name = ""

    async def upload(
        self, directory: Remote, copy: Copy, base: Manifest | None, schedule: Schedule
    ) -> Uploaded:
        """Upload a differential backup on a base; or a full one, if there is none or it turns out unfit.

        Raises:
            WolfScaleError, OSError: the backup or its upload has failed; perhaps in an exception group.
        """
        if base is not None:
            try:
                return await self._differential(directory, copy, base, schedule)
            except* FullBackupNeeded as group:
                log.info("a full backup replaces the differential one", reason=str(first_error(group)))
        with scratch_directory(self._spool) as place:
            with closing(BlockHashes(path := place / "hashes")) as hashes:
                uploaded = await self._parts(directory, copy, partial(HashingWriter, hashes=hashes), schedule)
            await put_patiently(directory, path, hashes_name(uploaded.name), _timeout_seconds(schedule))
            return replace(uploaded, hashes=await trio.to_thread.run_sync(_checksum, path))

    async def _differential(
        self, directory: Remote, copy: Copy, base: Manifest, schedule: Schedule
    ) -> Uploaded:
        with scratch_directory(self._spool) as place:
            path = await trio.to_thread.run_sync(_download_hashes, directory, base, place)
            with closing(BlockHashes(path)) as hashes:
                make_writer = partial(
                    DifferentialWriter,
                    base=Base(name=base.name, checksum=base.checksum, data_bytes=base.data_bytes),
                    hashes=hashes,
                    max_bytes=schedule.largest_share * base.stored_bytes,
                )
                return replace(await self._parts(directory, copy, make_writer, schedule), base=base.name)

    async def _parts(
        self, directory: Remote, copy: Copy, make_writer: MakeWriter, schedule: Schedule
    ) -> Uploaded:
        # A name tells only the second, and no file may be replaced.
        while (name := backup_name(began_at := self._clock(), self._node)) == self._last_name:
            await trio.sleep(_NAME_SECONDS)
        self._last_name = name
        log.info("taking a backup", name=name, place=directory.path)
        async with uploading(
            directory, name, self._spool, timeout_seconds=_timeout_seconds(schedule)
        ) as upload:
            taken = await copy(upload.pipe, make_writer)
        return Uploaded(name=name, began_at=began_at, parts=upload.parts, taken=taken)


def _timeout_seconds(schedule: Schedule) -> float:
    return PART_TIMEOUT_ROUNDS * schedule.archive_every


def _download_hashes(directory: Remote, base: Manifest, place: Path) -> Path:
    name, size = hashes_name(base.name), base.data_bytes // _DATA_BYTES_A_HASH_BYTE
    require_room(place, size)
    try:
        directory.get([name], place, size=size)
    except StoreFailed as error:
        raise FullBackupNeeded(str(error)) from error
    if _checksum(place / name) != base.hashes:
        raise FullBackupNeeded(f"{directory.within(name).path} is damaged")
    return place / name


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
