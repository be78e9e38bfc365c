"""A drill restores the newest state of a store, examines it, and leaves its report in the store."""

import math
import secrets
import time
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import trio

from wolfscale.backup.drill.leader_comparison import OpenLeader, compare_with_leader
from wolfscale.backup.drill.scratch import require_room, watch_room
from wolfscale.backup.errors import BackupUnreadable, first_error
from wolfscale.backup.restore import Observer, Restored, apply_log, restored_copy
from wolfscale.backup.restored_server import RestoredServer
from wolfscale.backup.selection import Until
from wolfscale.backup.store.choice import Choice
from wolfscale.backup.store.clusters import read_catalog
from wolfscale.backup.store.names import Suspicion, as_line, drill_name
from wolfscale.backup.store.stored_cluster import StoredCluster
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.members.backups import Drill, Outcome
from wolfscale.replication.recovery.backup_programs import beside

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
        suspicions: what the failures say against the store's backups.
    """

    seconds: float = 0.0
    failures: list[str] = field(default_factory=list)
    facts: list[str] = field(default_factory=list)
    is_compared: bool = False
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
        open_leader: reaches the cluster.
        observer: follows the steps.
    """

    cluster: StoredCluster
    choice: Choice
    server: ManagedServer
    apply_threads: int
    open_leader: OpenLeader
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
                result.suspicions.append(_suspicion("a drill found the backup damaged", [backup.name]))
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
                wrong = set() if result.failures else await self._compare(copy, restored, result)
                wrong |= await self._check(copy.database, result)
                if wrong := wrong | copy.misfits:
                    await self._suspect_member(wrong, result)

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

    async def _compare(self, copy: RestoredServer, restored: Restored, result: Result) -> set[str]:
        """Compare the copy with the leader, and return the objects that differ."""
        # The members may have dropped the log that followed when the restore began.
        later = await self._listed_again()
        assert restored.last is not None
        if files := later.catalog.log_after(restored.last):
            with later.log(files, self.server.directory) as log:
                await apply_log(copy, lambda _: log, Until(), restored, self.observer)
            self._note_damage(restored, result)
            result.failures += restored.flaws
        self.observer.step("comparing with the leader")
        report = await compare_with_leader(copy, restored.last, self.open_leader)
        differing = {str(TableName(each.database, each.table)) for each in report.differences}
        result.failures += [f"{name} differs from the leader's" for name in sorted(differing)]
        result.failures += [f"the log does not fit {each or 'the data'}" for each in sorted(copy.misfits)]
        omitted = [*filter(None, [report.error]), *report.left_out]
        result.facts += [f"not compared: {each}" for each in omitted]
        result.is_compared = not omitted
        if report.rows and not report.error:
            result.facts.append(
                f"compared {report.objects} objects with {report.rows} rows with the leader's"
            )
        return differing

    async def _check(self, database: Database, result: Result) -> set[str]:
        """Run CHECK TABLE on all tables, and return those that are corrupt."""
        self.observer.step("checking the tables")
        names, corrupt = await database.tables(_WITH_ROWS), set()
        for name in names:
            rows = (await database.query(f"{IN_GLOBAL_ZONE} CHECK TABLE {quoted(name)}")).rows
            if errors := [text or "" for _, _, kind, text in rows if (kind or "").lower() == "error"]:
                result.failures.append(f"CHECK TABLE {name}: {errors[0]}")
                corrupt.add(str(name))
        result.facts.append(f"checked {len(names)} tables")
        return corrupt

    async def _suspect_member(self, tables: set[str], result: Result) -> None:
        """Suspect all backups of the member so far, or a restore would just take its previous one."""
        member = self.choice.backup.member
        names = [each.name for each in (await self._listed_again()).catalog.backups if each.member == member]
        reason = f"a drill found wrong data in a backup of {member}"
        result.suspicions.append(
            _suspicion(reason, names, tables=() if "" in tables else tuple(sorted(tables)))
        )


def record(cluster: StoredCluster, result: Result) -> None:
    """Leave a drill's report in the store, where the keeper finds it. The call blocks.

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
