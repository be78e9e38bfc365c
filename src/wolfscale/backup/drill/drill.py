"""A drill restores the newest state of a store, examines it, and leaves its report in the store."""

import math
import secrets
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import trio
from msgspec.structs import replace

from wolfscale.backup.drill.leader_comparison import OpenLeader, committed_sequence, compare_with_leader
from wolfscale.backup.drill.scratch import require_room, watch_room
from wolfscale.backup.errors import BackupUnreadable, StoreFailed, first_error
from wolfscale.backup.restore import Observer, Restored, apply_log, restored_copy
from wolfscale.backup.restored_server import RestoredServer
from wolfscale.backup.selection import Until
from wolfscale.backup.store.choice import Choice
from wolfscale.backup.store.clusters import read_catalog
from wolfscale.backup.store.names import Suspicion, as_line, drill_name
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.common.reports.wording import counted
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE
from wolfscale.replication.comparison.definitions import is_shared
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.members.backups import ComparisonRequest, Drill, Outcome
from wolfscale.replication.recovery.backup_programs import beside

UPLOAD_SECONDS: Final = 30.0
"""The store gets this long beyond the time between two uploads, for the upload itself or a new uploader."""
MAX_REQUESTED: Final = 20
"""If more objects than this are wrong, the members compare all data."""
CUT_SHORT: Final = "the comparison with the leader was cut short"
_LISTINGS_PER_UPLOAD: Final = 3
_WITH_ROWS: Final = (
    "table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema <> 'performance_schema' "
    "AND NOT engine <=> 'MRG_MyISAM'"
)


@dataclass(slots=True, kw_only=True)
class Result:
    """This record holds what a drill has found.

    Attributes:
        seconds: the time that the restore took, without the checks.
        failures: what is wrong, in sentences.
        facts: what was done, in sentences.
        is_compared: whether everything was compared with the leader.
        wrong: the objects that differ from the leader's, or are corrupt.
        misfits: the tables that changes of the log have not fitted; an empty name stands for any.
        suspicions: what the failures say against the store's backups.
    """

    seconds: float = 0.0
    failures: list[str] = field(default_factory=list)
    facts: list[str] = field(default_factory=list)
    is_compared: bool = False
    wrong: set[TableName] = field(default_factory=set)
    misfits: set[str] = field(default_factory=set)
    suspicions: list[Suspicion] = field(default_factory=list)

    @property
    def outcome(self) -> Outcome:
        """Return the outcome that status shows."""
        if self.failures:
            return Outcome.FAILED
        return Outcome.COMPARED if self.is_compared else Outcome.CHECKED


@dataclass(frozen=True, slots=True, kw_only=True)
class DrillRun:
    """A drill restores one choice of a cluster's directory.

    Attributes:
        cluster: the directory.
        choice: the backup and the log after it.
        server: the server whose program and options are used; its directory is empty, and the drill's own.
        apply_threads: the number of worker threads that may apply the log.
        open_leader: reaches the cluster; or the reason why the copy is not to be compared.
        archive_seconds: the cluster's time between two uploads of the log.
        observer: follows the steps.
    """

    cluster: StoredCluster
    choice: Choice
    server: ManagedServer
    apply_threads: int
    open_leader: OpenLeader | str
    archive_seconds: float
    observer: Observer

    async def run(self) -> Result:
        """Restore and examine the data, and remove it; an expected error is one of the result's failures."""
        result, scratch, backup = Result(), self.server.directory, self.choice.backup
        try:
            require_room(scratch, backup.data_bytes or backup.stored_bytes)
            async with beside(partial(watch_room, scratch)):
                await self._restore_and_examine(scratch, result)
        except* InvariantError:
            raise
        except* (WolfScaleError, OSError) as group:
            error = first_error(group)
            result.failures += str(error).split("\n")
            if isinstance(error, BackupUnreadable):
                result.suspicions.append(_suspicion("a drill found the backup damaged", [error.name]))
        if result.wrong or result.misfits:
            await self._suspect_member(result)
        return result

    async def _restore_and_examine(self, scratch: Path, result: Result) -> None:
        began, choice = trio.current_time(), self.choice
        with self.cluster.plan(choice, scratch, apply_threads=self.apply_threads) as plan:
            target = self.server.data_directory
            async with restored_copy(plan, self.server, target, self.observer) as (copy, restored):
                result.seconds = trio.current_time() - began
                result.facts.append(f"restored {choice.backup.name} and the log up to {restored.last}")
                self._note_damage(restored, result)
                result.failures += self.cluster.flaws(choice, restored)
                result.misfits |= copy.misfits
                if isinstance(self.open_leader, str):
                    result.facts.append(f"not compared: {self.open_leader}")
                elif not result.failures and await self._catch_up(copy, restored, self.open_leader, result):
                    await self._compare(copy, restored, self.open_leader, result)
                await self._check(copy.database, result)

    async def _listed_again(self) -> StoredCluster:
        directory = self.cluster.directory
        return StoredCluster(
            directory=directory, catalog=await trio.to_thread.run_sync(read_catalog, directory)
        )

    def _note_damage(self, restored: Restored, result: Result) -> None:
        """Suspect the backups that need a damaged file of the log, so that a new one is taken."""
        if restored.broken and restored.last is not None:
            after = restored.last.sequence
            names = [each.name for each in self.cluster.catalog.backups if each.last.sequence <= after]
            result.suspicions.append(_suspicion("a drill found the log damaged", names, after=after))

    async def _catch_up(
        self, copy: RestoredServer, restored: Restored, open_leader: OpenLeader, result: Result
    ) -> bool:
        """Apply from the store all that the leader has committed so far; return False without a leader.

        The leader's log would otherwise hide what the store lacks.
        """
        self.observer.step("waiting for the next upload of the log")
        try:
            wanted = await committed_sequence(open_leader)
        except InvariantError:
            raise
        except (WolfScaleError, OSError) as error:
            result.failures.append(f"{CUT_SHORT}: {error}")
            return False
        assert restored.last is not None
        timeout = self.archive_seconds + UPLOAD_SECONDS
        later = await self._listed_with(restored.last, wanted, timeout)
        if files := later.catalog.log_after(restored.last):
            with later.log(files, self.server.directory) as log:
                await apply_log(copy, lambda _: log, Until(), restored, self.observer)
            self._note_damage(restored, result)
            result.failures += restored.flaws
            result.misfits |= copy.misfits
        if restored.last.sequence < wanted and not restored.broken:
            result.failures.append(
                f"the store lacks the log after {restored.last}: the leader was at transaction {wanted}, "
                f"which has not arrived within {timeout:g} s"
            )
        return True

    async def _listed_with(self, after: Gtid, sequence: int, seconds: float) -> StoredCluster:
        """List the store until its log leads from a position to a sequence number, or the time is over."""
        deadline = trio.current_time() + seconds
        while True:
            is_last = trio.current_time() >= deadline
            later = await self._listed_again()
            files = later.catalog.log_after(after)
            if is_last or (files[-1].last if files else after).sequence >= sequence:
                return later
            await trio.sleep(self.archive_seconds / _LISTINGS_PER_UPLOAD)

    async def _compare(
        self, copy: RestoredServer, restored: Restored, open_leader: OpenLeader, result: Result
    ) -> None:
        assert restored.last is not None
        self.observer.step("comparing with the leader")
        report = await compare_with_leader(copy, restored.last, open_leader)
        differing = {TableName(each.database, each.table) for each in report.differences}
        result.wrong |= differing
        result.misfits |= copy.misfits
        result.failures += [f"{name} differs from the leader's" for name in sorted(differing)]
        result.failures += [f"the log does not fit {each or 'the data'}" for each in sorted(copy.misfits)]
        if report.error:
            result.failures.append(f"{CUT_SHORT}: {report.error}")
        result.facts += [f"not compared: {each}" for each in report.left_out]
        result.is_compared = not (report.error or report.left_out)
        if report.rows and not report.error:
            result.facts.append(
                f"compared {counted(report.objects, 'object')} and {counted(report.rows, 'row')} with the "
                "leader's"
            )

    async def _check(self, database: Database, result: Result) -> None:
        """Run CHECK TABLE on all tables, and note those that are corrupt."""
        self.observer.step("checking the tables")
        names = await database.tables(_WITH_ROWS)
        for name in names:
            rows = (await database.query(f"{IN_GLOBAL_ZONE} CHECK TABLE {quoted(name)}")).rows
            if errors := [text or "" for _, _, kind, text in rows if (kind or "").lower() == "error"]:
                result.failures.append(f"CHECK TABLE {name}: {errors[0]}")
                result.wrong.add(name)
        result.facts.append(f"checked {counted(len(names), 'table')}")

    async def _suspect_member(self, result: Result) -> None:
        """Suspect the member's backups so far, and all later ones until the members have been compared."""
        member, backups = self.choice.backup.member, self.cluster.catalog.backups
        with suppress(StoreFailed, OSError):
            backups = (await self._listed_again()).catalog.backups
        tables = {*map(str, result.wrong), *result.misfits}
        suspicion = _suspicion(
            f"a drill found wrong data in a backup of {member}, or on the leader",
            [each.name for each in backups if each.member == member],
            tables=() if "" in tables else tuple(sorted(tables)),
        )
        # A change that does not fit needs no request: the member has met it too, and has reported it.
        if objects := tuple(sorted(filter(is_shared, result.wrong))):
            request = ComparisonRequest(
                objects=objects if len(objects) <= MAX_REQUESTED else None, sequence=self.choice.last.sequence
            )
            spared = tuple(each.name for each in backups if each.member != member)
            suspicion = replace(suspicion, request=request, spared=spared)
        result.suspicions.append(suspicion)


def record(cluster: StoredCluster, result: Result) -> None:
    """Leave a drill's report in the store, where the uploader finds it. The call blocks.

    Raises:
        StoreFailed, OSError: the store cannot be written.
    """
    for suspicion in result.suspicions:
        cluster.directory.put_bytes(as_line(suspicion), suspicion.name)
    drill = Drill(at=int(time.time()), seconds=math.ceil(result.seconds), outcome=result.outcome)
    text = "".join(f"{line}\n" for line in (*result.facts, *result.failures))
    cluster.directory.put_bytes(text.encode(errors="replace"), drill_name(drill))


def _suspicion(reason: str, backups: list[str], *, after: int = 0, tables: tuple[str, ...] = ()) -> Suspicion:
    return Suspicion(
        id=f"drill-{secrets.token_hex(4)}", reason=reason, backups=tuple(backups), after=after, tables=tables
    )
