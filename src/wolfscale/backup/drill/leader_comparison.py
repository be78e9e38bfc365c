"""A restored copy follows the cluster's log as a guest, and is compared with the leader as a member is."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import msgspec
import trio

from wolfscale.backup.archive import SERVER_ID
from wolfscale.backup.errors import ArchiveUnusable, first_error
from wolfscale.backup.restored_server import LogApplier, RestoredServer
from wolfscale.backup.selection import Selection, Until
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.catalog import is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.comparison.comparison import Bookmarks, Comparison, Member
from wolfscale.replication.comparison.reader import LocalReader, Reader, rows_of
from wolfscale.replication.comparison.remote import COMPARE_STREAM, Opening, RemoteReader
from wolfscale.replication.comparison.report import Report
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA
from wolfscale.replication.recovery.backup_programs import beside
from wolfscale.replication.repair.lost_rows import MEMORY_TABLES

OpenLeader = Callable[[str, bytes], Awaitable[trio.abc.Stream]]
"""The function opens a stream of some kind, with a header, to the leader; or it raises `WolfScaleError`."""

SHARE: Final = 0.5
"""The leader is read for this share of the time, as by `wolfscale verify`."""
ATTEMPTS: Final = 6
"""The comparison ends after so many attempts in a row that have compared no row."""
RETRY_SECONDS: Final = 1.0
SILENCE_SECONDS: Final = 20.0
"""The leader counts as gone when its log, which has a heartbeat each second, is silent for so long."""
_HEARTBEAT: Final = TableName(SCHEMA, MARKER_TABLE)
_AS_GUEST: Final = msgspec.msgpack.encode(Opening(member="", term=0, primary=True, yields=True))


class NoCluster(WolfScaleError):
    """The leader is another cluster's, or no longer has the log that follows the store's."""


@dataclass(slots=True, kw_only=True)
class _Progress:
    """A comparison continues with this state after the leader has changed, or the copy has lagged."""

    report: Report = field(default_factory=Report)
    done: set[TableName] = field(default_factory=set)
    bookmarks: Bookmarks = field(default_factory=dict)


async def committed_sequence(open_leader: OpenLeader) -> int:
    """Return the sequence number of the leader's newest committed transaction.

    Raises:
        WolfScaleError, OSError: no leader has responded, for longer than a failover takes.
    """

    async def ask() -> int:
        with trio.move_on_after(SILENCE_SECONDS):
            async with await open_leader(COMPARE_STREAM, _AS_GUEST) as stream:
                return await RemoteReader(stream, trio.CancelScope).newest()
        raise ConnectionError("the leader does not respond")

    for _ in range(ATTEMPTS - 1):
        try:
            return await ask()
        except InvariantError:
            raise
        except WolfScaleError, OSError:
            await trio.sleep(RETRY_SECONDS)
    return await ask()


async def compare_with_leader(copy: RestoredServer, position: Gtid, open_leader: OpenLeader) -> Report:
    """Compare all objects, each at one position of the log; `error` says why it was cut short.

    `left_out` has only what the servers' versions keep from being compared.

    Raises:
        WolfScaleError, OSError: the copy's server has failed; raised in an exception group.
    """
    progress, misfits = _Progress(), set(copy.misfits)
    report, failures = progress.report, 0
    heartbeat = await copy.heartbeat_time()
    selection = Selection(position, Until(), server_version=copy.database.version, heartbeat_time=heartbeat)
    async with copy.following(position) as applier:
        while failures < ATTEMPTS:
            rows = report.rows
            try:
                async with beside(partial(_follow, open_leader, selection, applier)):
                    unread = await _compare(copy, applier, open_leader, progress)
            except (WolfScaleError, OSError, ExceptionGroup) as raised:
                error = first_error(raised)
                if isinstance(error, InvariantError) or not isinstance(error, WolfScaleError | OSError):
                    raise
                report.error, failures = str(error), failures + 1 if report.rows == rows else 0
                if isinstance(error, NoCluster | ArchiveUnusable):
                    break
                await trio.sleep(RETRY_SECONDS)
            else:
                report.error = "; ".join(unread)
                break
    if _HEARTBEAT not in progress.done:  # nothing shows that the log was this cluster's
        copy.misfits = misfits
        report.differences.clear()
    return report


async def _follow(open_leader: OpenLeader, selection: Selection, applier: LogApplier) -> None:
    """Add the leader's log to the copy's, until cancelled."""
    position, decoder = str(selection.last), DumpDecoder(semi_sync=False)
    request = LogRequest(server_id=SERVER_ID, position=position, heartbeat_seconds=1.0, non_blocking=False)
    selection.begin()
    try:
        async with await open_leader("binlog", msgspec.msgpack.encode(request)) as stream:
            while True:
                with trio.fail_after(SILENCE_SECONDS):
                    data = await stream.receive_some()
                if not data:
                    raise ConnectionError("the leader has ended the stream of its log")
                for part in decoder.feed(data):
                    applier.log.propose(selection.take(part.data, first=part.first, last=part.last))
                await applier.wait_for_room()
    except (trio.TooSlowError, trio.BrokenResourceError) as error:
        raise ConnectionError("the leader does not send its log") from error
    except ServerError as error:
        raise NoCluster(f"the leader's log does not continue the store's after {position}") from error


async def _compare(
    copy: RestoredServer, applier: LogApplier, open_leader: OpenLeader, progress: _Progress
) -> list[str]:
    """Compare what is not done yet, and return each object that could not be read, with the reason."""
    database, report = copy.database, progress.report
    async with (
        await open_leader(COMPARE_STREAM, _AS_GUEST) as stream,
        LocalReader.open(database, applier.log, applier.binlog_server) as local,
    ):
        leader = RemoteReader(stream, trio.CancelScope)
        for _ in range(2):  # the second time only for what was committed during the first
            await applier.wait_applied(await leader.newest())
        members = [await _member("the leader", leader), await _member("the copy", local)]
        comparison = Comparison(members, applier.log, report, node_user=database.account.user, share=SHARE)
        comparison.bookmarks = progress.bookmarks
        if _HEARTBEAT not in progress.done:
            await _check_cluster(comparison, report)
            progress.done.add(_HEARTBEAT)
        names = await comparison.objects(None)
        await _compare_each(comparison, names, database, progress)
        # A lock or a migration that was in the way may be over by now.
        return await _compare_each(comparison, names, database, progress)


async def _compare_each(
    comparison: Comparison, names: list[TableName], database: Database, progress: _Progress
) -> list[str]:
    report, unread = progress.report, []
    for name in names:
        # A backup has no rows of MEMORY tables, as a server has none after its start.
        if name not in progress.done and not await database.tables(f"{is_table(name)} AND {MEMORY_TABLES}"):
            is_read = await comparison.compare(name)
            if not is_read and report.left_out[-1].startswith(f"{name}: "):
                unread.append(report.left_out.pop())
                report.objects -= 1
                continue
        progress.done.add(name)
    return unread


async def _member(name: str, reader: Reader) -> Member:
    [(version,)] = await rows_of(reader, "SELECT VERSION()")
    return Member(name=name, version=version or "", reader=reader)


async def _check_cluster(comparison: Comparison, report: Report) -> None:
    """Tell clusters apart by the heartbeat row, since each counts its GTIDs from 1."""
    if not await comparison.compare(_HEARTBEAT) or report.differences:
        raise NoCluster("the configuration does not name the cluster that was backed up")
