"""The uploader uploads the log in one task, and takes backups and deletes expired ones in another."""

import itertools
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import trio

from wolfscale.backup.errors import BackupNotWritten, StoreFailed, first_error
from wolfscale.backup.format import Settings
from wolfscale.backup.server_settings import differences
from wolfscale.backup.store.catalog import Catalog, size_of
from wolfscale.backup.store.expiry import Retention, expired
from wolfscale.backup.store.names import Manifest, Suspicion
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.take import MakeWriter, Taken, settings_of, take
from wolfscale.backup.uploader import suspicions
from wolfscale.backup.uploader.backup_uploads import BackupUploads, base_for
from wolfscale.backup.uploader.directory import LIST_SECONDS, ClusterDirectory
from wolfscale.backup.uploader.log_copy import OpenLog, copy_log
from wolfscale.backup.uploader.orders import Orders, Schedule, Source
from wolfscale.backup.uploader.spool import scratch_directory
from wolfscale.backup.uploader.summary import summary
from wolfscale.backup.uploader.wishes import Wishes
from wolfscale.backup.writer import BackupWriter
from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.host.children import data_owner
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.members.backups import Restorable, UploaderReport, WrongData
from wolfscale.replication.recovery.backup_programs import RunningServer
from wolfscale.replication.recovery.node_record import RECORD_FILE

log = logs.logger("wolfscale.backup.keeper")

LARGE_LOG_BYTES: Final = 1 << 30
"""A backup is due early when the stored log since the last one exceeds this size and a full backup's."""
CHECK_ROUNDS: Final = 3
"""The uploader looks for lost files and for the reports of drills once in so many uploads of the log."""
MAX_PAUSE_SECONDS: Final = 3600.0
MAX_DOUBLINGS: Final = 12
"""The pause after a failed backup doubles, since each attempt may load the member for hours."""


class Uploader:
    """An uploader has no state but the store's, so any member can continue where another has stopped.

    Args:
        node: the member's name.
        target: the store.
        spool: an empty directory in the node's own, for the files that wait for their upload.
        orders: the node's first orders.
        open_log: opens a stream of a member's log.
    """

    def __init__(self, *, node: str, target: Remote, spool: Path, orders: Orders, open_log: OpenLog) -> None:
        self._node = node
        self._target = target
        self._spool = spool
        self._orders = orders
        self._open_log = open_log
        self._directory = ClusterDirectory(target, spool)
        self._uploads = BackupUploads(node, spool, self._now)
        self._wishes = Wishes(orders.wishes)
        self._changes = Changes()
        self._lost: set[Gtid] = set()  # no live member's log continues these positions
        self._restorable: Restorable | None = None
        self._has_asked = False  # a backup waits for the members' response on the archive's end
        self._needs_backup = False
        self._failed_backups = 0
        self._copied_bytes: int | None = None
        self._problems = {"log": "", "backup": ""}
        self._repetitions = {job: logs.Repetition() for job in self._problems}
        self._has_new_backup = False
        self._undeleted = ""
        self._settings: tuple[Settings, int] | None = None
        """The node's server has had these settings from some point after this sequence number on."""
        self._settings_known_at: int | None = None
        self._recording = trio.Lock()  # a suspicion must not miss a backup whose manifest is on its way

    def obey(self, orders: Orders) -> None:
        """Take the node's newest orders."""
        self._orders = orders
        self._wishes.update(orders.wishes)
        self._changes.notify()

    def report(self) -> UploaderReport:
        """Return what the node shows of the uploader's work."""
        problem = self._problems["log"] or self._problems["backup"]
        return UploaderReport(
            restorable=self._restorable,
            copied_bytes=self._copied_bytes,
            problem=problem,
            undeleted=self._undeleted,
            requests=suspicions.requests(self._directory.catalog, self._node, self._orders),
            outcomes=self._wishes.outcomes,
        )

    async def run(self) -> None:
        """Do the uploader's work until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_archiving)
            nursery.start_soon(self._keep_backing_up)

    async def _attempt(self, job: str, work: Callable[[], Awaitable[None]]) -> bool:
        """Run a job once, note why it has failed, and return whether it has succeeded."""
        problem = ""
        try:
            await work()
        except* InvariantError:
            raise
        except* (WolfScaleError, OSError) as group:
            error = first_error(group)
            problem = " ".join(str(error).split()) or type(error).__name__
        self._problems[job] = problem
        if problem and (times := self._repetitions[job].times(job)):
            log.warning("an upload failed", of=job, reason=problem, times=times)
        return not problem

    @property
    def _schedule(self) -> Schedule:
        return self._orders.schedule

    def _now(self) -> float:
        """Return the time by the leader's clock, which dates the transactions."""
        return time.time() + self._orders.leader_ahead

    async def _keep_archiving(self) -> None:
        for number in itertools.count(1):
            next_round = trio.current_time() + self._schedule.archive_every
            self._has_new_backup, wrong = False, self._orders.wrong
            await self._attempt("log", partial(self._archive, checks=number % CHECK_ROUNDS == 0))
            with trio.move_on_at(next_round):
                await self._changes.wait_until(partial(self._has_news, wrong))

    def _has_news(self, wrong: tuple[WrongData, ...]) -> bool:
        return self._has_new_backup or self._orders.wrong != wrong

    async def _archive(self, *, checks: bool) -> None:
        """Upload all of the log that continues a span, beginning with the oldest."""
        has_ended = False
        has_changed = checks and await self._directory.has_changed()
        await self._directory.refresh(self._orders.history, now=has_changed)
        self._review()
        await self._record_suspicions()
        while (position := self._review()) is not None and not has_ended:
            has_ended = await self._archive_after(position)
            await self._directory.refresh(self._orders.history)
        self._has_asked = True

    async def _archive_after(self, position: Gtid) -> bool:
        """Upload the next files from the first member that has them; return whether the log ends there."""
        failure: OSError | BinlogError | None = None
        seconds = self._schedule.archive_every
        for address in self._orders.addresses:
            with scratch_directory(self._spool) as place:
                try:
                    files, ended = await copy_log(
                        self._open_log, address, position, place, seconds=seconds, clock=self._now
                    )
                except ServerError:
                    continue
                except (OSError, BinlogError) as error:
                    failure = failure or error
                    continue
                self._has_asked = True
                for file in files:
                    await self._directory.add_log(file)
                return ended
        if failure is not None:
            self._has_asked = True  # a log that cannot be copied must not stop the backups too
            raise failure
        log.warning(
            "the log archive has a gap: no member still has the next transactions to upload", after=position
        )
        self._lost.add(position)
        return False

    def _unrecorded(self) -> list[Suspicion]:
        catalog = self._directory.catalog
        found = suspicions.of_orders(catalog, self._orders)
        if self._settings is not None:
            found += suspicions.of_settings(catalog, *self._settings)
        recorded = {each.id for each in catalog.suspicions}
        return [each for each in found if each.id not in recorded]

    async def _record_suspicions(self) -> None:
        async with self._recording:
            if self._directory.remote is not None and self._unrecorded():
                await self._list()
                for suspicion in self._unrecorded():
                    if suspicion.backups:
                        log.warning(
                            "some backups may contain wrong data, and are marked as suspect: "
                            "see `wolfscale backup list`",
                            reason=suspicion.reason,
                            backups=len(suspicion.backups),
                        )
                    await self._directory.add_suspicion(suspicion)

    def _catalog_with_suspicions(self) -> Catalog:
        catalog = self._directory.catalog
        return replace(catalog, suspicions=[*catalog.suspicions, *self._unrecorded()])

    def _review(self) -> Gtid | None:
        """Note what the catalog means, and return the oldest position that the log may continue."""
        catalog = self._catalog_with_suspicions()
        spans = catalog.spans()
        newest = catalog.backups[-1] if spans else None
        if self._settings_known_at is None:
            self._settings_known_at = _end_of(catalog)
        self._needs_backup = (
            newest is None
            or newest.settings is None
            or suspicions.call_for_backup(catalog, self._node, self._orders)
            or spans[-1].last in self._lost
            or size_of(catalog.log_after(newest.last))
            > max(LARGE_LOG_BYTES, catalog.full_of(newest).stored_bytes)
        )
        place = (self._directory.remote or self._target).path
        self._restorable = summary(catalog, self._schedule, self._lost, place=place, now=self._now())
        self._changes.notify()
        return next((span.last for span in spans if span.last not in self._lost), None)

    def _is_due(self) -> bool:
        backups = self._directory.catalog.backups
        is_wished = any(each.sequence <= self._orders.applied_sequence for each in self._wishes.waiting)
        if self._needs_backup or is_wished or not backups:
            return self._has_asked
        return self._has_asked and self._schedule.is_due(backups[-1].began_at, self._now())

    async def _keep_backing_up(self) -> None:
        while True:
            await self._changes.wait_until(lambda: self._orders.source is not None)
            assert self._orders.source is not None
            work, wishes = partial(self._tidy_and_back_up, self._orders.source), self._wishes.waiting
            with self._changes.move_on_when(lambda: self._orders.source is None):
                if await self._attempt("backup", work):
                    with trio.move_on_after(LIST_SECONDS):
                        await self._changes.wait_until(self._is_due)
                else:
                    self._wishes.fail(wishes, self._problems["backup"])
                    pause = self._schedule.archive_every * 2 ** min(self._failed_backups, MAX_DOUBLINGS)
                    with trio.move_on_after(min(pause, MAX_PAUSE_SECONDS)):
                        await self._changes.wait_until(lambda: bool(self._wishes.waiting))

    async def _tidy_and_back_up(self, source: Source) -> None:
        await self._list()
        await self._check_settings(source)
        # Expiry comes before the backup, since the store may be full.
        await self._expire()
        if self._is_due():
            self._failed_backups += 1
            await self._back_up(source)
            self._failed_backups = 0
            await self._expire()

    async def _list(self) -> None:
        await self._directory.refresh(self._orders.history, now=True)
        self._review()

    async def _check_settings(self, source: Source) -> None:
        end = _end_of(self._directory.catalog)
        settings = await settings_of(_server(source, self._spool.parent))
        if self._settings is None or differences(settings, self._settings[0]):
            self._settings = settings, self._settings_known_at or 0
            self._review()
        self._settings_known_at = end

    async def _expire(self) -> None:
        """Delete what has expired by every member's clock; a store that forbids it still gets backups."""
        catalog, schedule, ahead = self._directory.catalog, self._schedule, self._orders.others_ahead
        # Without a second clock, only their number shows that the backups cover the retention.
        spare = int(schedule.keep // schedule.every) if ahead is None else 0
        expiry = expired(
            catalog,
            Retention(seconds=schedule.keep, weeks=schedule.weeks, months=schedule.months, spare=spare),
            now=time.time() + min(0.0, ahead or 0.0),
            wanted={each.id for each in suspicions.of_orders(catalog, self._orders)},
        )
        try:
            if expiry.files or expiry.without_log:
                await self._directory.expire(expiry)
                log.info("deleted expired files", files=len(expiry.files))
                await self._list()
            self._undeleted = ""
        except StoreFailed as error:
            self._undeleted = str(error)

    async def _find_or_make_directory(self) -> Remote:
        """Return the cluster's directory; a history that lacks a later uploader's term would not find it."""
        while self._directory.remote is None:
            history = self._orders.history
            await self._list()
            await self._until_history_is_current()
            if self._orders.history == history:
                return await self._directory.make(history)
        return self._directory.remote

    async def _until_history_is_current(self) -> None:
        now = time.time()
        await self._changes.wait_until(lambda: self._orders.history_at > now)

    async def _check_is_beyond_gaps(self, directory: Remote) -> None:
        """Refuse a backup that would not lie beyond each position that no member's log continues."""
        ends = self._lost.intersection(span.last for span in self._directory.catalog.spans())
        if (end := max((each.sequence for each in ends), default=-1)) < self._orders.applied_sequence:
            return
        await self._until_history_is_current()  # an isolated member does not know what the cluster has
        if end >= self._orders.committed_sequence:
            raise BackupNotWritten(
                f"{directory.path} has transactions that this cluster lacks, as after its disks were "
                "restored from snapshots: move that directory away"
            )
        if end >= self._orders.applied_sequence:
            raise BackupNotWritten(
                f"{self._node} has applied less than {directory.path} has, so the next backup waits until "
                "it has caught up, or another member takes over"
            )

    async def _back_up(self, source: Source) -> None:
        orders = self._orders
        directory = await self._find_or_make_directory()
        await self._record_suspicions()
        await self._check_is_beyond_gaps(directory)
        base = base_for(self._directory.catalog, self._node, self._orders, self._now())
        is_full = any(each.is_full for each in self._wishes.waiting)
        copied_at, compared_for = 0.0, tuple[str, ...]()

        async def copy(file: BinaryIO, make_writer: MakeWriter) -> Taken:
            nonlocal copied_at, compared_for
            taken = await take(
                _server(source, self._spool.parent),
                file,
                node=self._node,
                open_log=lambda request: self._open_log(orders.addresses[0], request),
                clock=self._now,
                make_writer=make_writer,
                on_progress=self._note_progress,
            )
            copied_at = time.time()
            compared_for = suspicions.compared_for(self._directory.catalog, self._node, self._orders)
            return taken

        self._copied_bytes = 0
        try:
            upload = await self._uploads.upload(directory, copy, None if is_full else base, self._schedule)
            # The node may learn only now that the data was in doubt, and then cancels this.
            await self._changes.wait_until(lambda: self._orders.at > copied_at)
            ended_at = copied_at + max(orders.leader_ahead, self._orders.leader_ahead)
            manifest = upload.manifest(orders, ended_at, compared_for)
            await self._complete(directory, manifest, orders)
        finally:
            self._copied_bytes = None
        name, seconds = manifest.name, round(ended_at - manifest.began_at)
        if manifest not in self._directory.catalog.backups:
            raise BackupNotWritten(f"{directory.path} does not list the backup {name} as it was uploaded")
        log.info("took a backup", name=name, bytes=manifest.stored_bytes, seconds=seconds)
        self._wishes.grant(self._catalog_with_suspicions(), manifest)
        self._has_new_backup = True
        self._changes.notify()

    def _note_progress(self, writer: BackupWriter) -> None:
        if self._copied_bytes is not None:
            self._copied_bytes = writer.data_bytes

    async def _complete(self, directory: Remote, manifest: Manifest, began_with: Orders) -> None:
        async with self._recording:
            if any(each.member == self._node and each not in began_with.wrong for each in self._orders.wrong):
                raise BackupNotWritten(f"the data of {self._node} was found to differ during the backup")
            await self._directory.add_backup(directory, manifest)
            await self._list()


def _end_of(catalog: Catalog) -> int:
    """Return the sequence number of the newest transaction that can be restored."""
    return catalog.spans()[-1].last.sequence if catalog.backups else 0


def _server(source: Source, node_directory: Path) -> RunningServer:
    directory = Path(source.data_directory)
    return RunningServer(
        socket_path=source.socket_path,
        account=Account(user=source.user, password=source.password),
        data_directory=directory,
        owner=data_owner(directory),
        program=Path(source.program) if source.program else None,
        record=node_directory / RECORD_FILE,
    )
