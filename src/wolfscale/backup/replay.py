"""Point-in-time recovery applies a binlog archive's transactions to restored data, up to a chosen point.

A server without networking applies them with its replica threads, as a follower does. The statements that
mariadb-binlog makes from the same events do not say which account ran them. So the restore's own account
would get every privilege and ownership that goes to the invoker (`ALTER EVENT`, `CREATE ROLE`,
`CURRENT_USER`).
"""

import os
import secrets
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import BinaryIO

import trio

from wolfscale.backup.archive import events_of, position_before
from wolfscale.backup.errors import ArchiveUnusable
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.auth import double_sha1, sha1_of_password
from wolfscale.mysql.binlog.events import parse_gtid_event
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid_position
from wolfscale.mysql.binlog.header import EventType, parse_header
from wolfscale.mysql.binlog.rows import changed_rows
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.feed.dump import FeedDump, FeedStatistics, Gate
from wolfscale.replication.feed.session import FeedSession, ReplicaGone
from wolfscale.replication.lifecycle.lost_rows import pass_lost_rows
from wolfscale.replication.log.group_reader import LoggedGroup
from wolfscale.replication.mariadb.applier import Applier
from wolfscale.replication.mariadb.children import spawn
from wolfscale.replication.mariadb.data_directory import password_hash
from wolfscale.replication.mariadb.managed import ManagedServer
from wolfscale.replication.mariadb.process import Account, LogTail, excerpt, open_connection
from wolfscale.replication.mariadb.replica_threads import ReplicaThreads, Source, failure
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA, own_account_statements
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID, managed_arguments

ACCOUNT = "wolfscale-restore"
HOST = "127.0.0.1"
POLL_SECONDS = 0.05
READ_BYTES = 1 << 20
_RELAY_LOGS = ("--max-relay-log-size=128M", "--relay-log-space-limit=1G")
"""Relay logs are limited, or the whole archive would be on disk twice: receiving is faster than applying."""
_HEARTBEAT_NAMES = b"".join(bytes((len(name),)) + name.encode() + b"\0" for name in (SCHEMA, MARKER_TABLE))
"""A Table_map event names the heartbeat row's schema and table with these bytes."""
_HEARTBEAT_TIME_COLUMN = 3
"""The heartbeat row holds its timestamp in the column with this index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Until:
    """A replay stops before the first transaction that began at or after a given time, or before a GTID.

    Attributes:
        moment: the time at which to stop; None for no time limit.
        gtid: the GTID of the first unwanted transaction; None for no such limit.
        not_before: the lowest sequence number at which `moment` can be reached. An earlier transaction that
            claims a later time has set its `timestamp`.
    """

    moment: datetime | None = None
    gtid: Gtid | None = None
    not_before: int = 0

    def is_reached(self, gtid: Gtid, timestamp: int) -> bool:
        """Return whether the replay must stop before a transaction."""
        return (self.gtid is not None and gtid.sequence >= self.gtid.sequence) or (
            self.moment is not None
            and timestamp >= self.moment.timestamp()
            and gtid.sequence >= self.not_before
        )


class Replay:
    """A replay reads a binlog archive's transactions after a backup, in order, for a dump. Its calls block.

    Attributes:
        first: the GTID of the backup's last transaction.
        last: the GTID of the last transaction that was read; initially equal to `first`.
        stopped: whether the replay has reached the transaction before which it must stop.
        marker_time: the timestamp of the heartbeat row in the backup's data, encoded as in a row event. The
            archive's next update of that row logs the old timestamp, which differs if the archive is another
            cluster's.
    """

    def __init__(
        self,
        files: Sequence[BinaryIO],
        after: Gtid,
        until: Until,
        *,
        on_read: Callable[[int], None] = lambda _bytes: None,
    ) -> None:
        """Find the archive file in which the transactions after the backup begin.

        Args:
            files: the archive's files.
            after: the GTID of the backup's last transaction.
            until: the point at which to stop.
            on_read: a function that is called with the number of bytes read so far.

        Raises:
            ArchiveUnusable: the archive begins after the backup, or the backup is past the stopping point.
        """
        if until.gtid is not None and until.gtid.sequence <= after.sequence:
            raise ArchiveUnusable(f"the backup ends with {after}, so it has {until.gtid}: use an earlier one")
        self.first = self.last = after
        self.stopped = False
        self.marker_time: bytes | None = None
        self._until = until
        self._on_read = on_read
        self._read_bytes = 0
        self._has_more = True
        befores = [position_before(file) for file in files]
        known = [number for number, before in enumerate(befores) if _sequence(before) <= after.sequence]
        if not known:
            raise ArchiveUnusable(
                f"the archive begins after {befores[0]}, and the backup ends with {after}: what came between "
                "is in neither"
            )
        self._file = files[known[-1]]
        self._batches = self._find(files[known[-1] :])

    @property
    def has_more(self) -> bool:
        """Return whether the replay has not yet reached its end."""
        return self._has_more

    def read(self) -> list[LoggedGroup]:
        """Read the next batch of transactions from the archive, which may be empty.

        Raises:
            ArchiveUnusable: the archive belongs to another cluster, or lacks a file.
            BinlogError: the archive is damaged.
            OSError: the archive cannot be read.
        """
        groups = next(self._batches, None)
        if groups is None:
            self._has_more = False
            return []
        if groups:
            self.last = groups[-1].gtid
            self._read_bytes += groups[-1].index - groups[0].first_index
            self._on_read(self._read_bytes)
        return groups

    def bodies(self, group: LoggedGroup) -> Iterator[bytes]:
        """Yield, in pieces, the events of a transaction from the batch that was read last."""
        for start in range(group.first_index, group.index, READ_BYTES):
            yield os.pread(self._file.fileno(), min(READ_BYTES, group.index - start), start)

    def _find(self, files: Sequence[BinaryIO]) -> Iterator[list[LoggedGroup]]:
        """Yield batches of the wanted transactions with their file offsets; a batch never spans two files.

        A transaction whose end is missing is left out, since it is not (yet) complete. Files may overlap.
        """
        reached = self.first
        for self._file in files:
            if _sequence(before := position_before(self._file)) > reached.sequence:
                raise ArchiveUnusable(f"the archive lacks the transactions between {reached} and {before}")
            assembler = GroupAssembler()
            groups: list[LoggedGroup] = []
            start = timestamp = 0
            gtid, table_map = self.first, b""
            for event in events_of(self._file):
                header, end = parse_header(event), self._file.tell()
                if header.type == EventType.GTID:
                    start, timestamp = end - header.length, header.timestamp
                    gtid = parse_gtid_event(event, header.server_id).gtid
                    if gtid.sequence == self.first.sequence and gtid != self.first:
                        raise self._other_cluster()
                elif header.type == EventType.TABLE_MAP:
                    table_map = event
                elif header.type == EventType.UPDATE_ROWS and _HEARTBEAT_NAMES in table_map:
                    self._compare_heartbeat(gtid, table_map + event)
                for piece in assembler.receive(event):
                    if piece.end is None or piece.gtid.sequence <= reached.sequence:
                        continue
                    if self._until.is_reached(piece.gtid, timestamp):
                        self.stopped = True
                        yield groups
                        return
                    reached = piece.gtid
                    assert assembler.format is not None
                    groups.append(
                        LoggedGroup(
                            gtid=piece.gtid,
                            plain=True,
                            format=assembler.format,
                            first_index=start,
                            index=end,
                            bodies=None,
                        )
                    )
                if groups and end - groups[0].first_index >= READ_BYTES:
                    yield groups
                    groups = []
            yield groups

    def _compare_heartbeat(self, gtid: Gtid, update: bytes) -> None:
        if self.marker_time is None or gtid.sequence <= self.first.sequence:
            return
        replaced = next(changed_rows(update)).first[_HEARTBEAT_TIME_COLUMN]
        if replaced != self.marker_time:
            raise self._other_cluster()
        self.marker_time = None  # the row in the backup is no longer the latest

    def _other_cluster(self) -> ArchiveUnusable:
        return ArchiveUnusable(
            f"the archive is of another cluster than the backup, or of this one before a restore: what "
            f"it has around {self.first} does not fit"
        )


def _sequence(gtid: Gtid | None) -> int:
    return gtid.sequence if gtid is not None else 0


async def replay(found: Replay, server: ManagedServer, data: Path) -> None:
    """Apply an archive to an unused data directory, on a temporary server that only this process reaches.

    Args:
        found: the transactions to apply.
        server: the node's server, whose program and options are used.
        data: the restored data directory.

    Raises:
        ArchiveUnusable: the server does not start, or a transaction could not be executed.
        BinlogError: the archive is damaged.
        DataDirectoryUnusable, ServerUnsupported: MariaDB's programs fail, or are missing.
        OSError: the archive cannot be read.
    """
    account = Account(user=ACCOUNT, password=secrets.token_urlsafe())
    await server.edit_data(data, own_account_statements(account.user, password_hash(account)))
    async with _running(server, data, account) as connection:
        found.marker_time = await _heartbeat_time(connection)
        await _carry_out(found, connection, account)
    await server.edit_data(data, ["FLUSH PRIVILEGES;", f"DROP USER {identifier(ACCOUNT)}@localhost;"])


@asynccontextmanager
async def _running(server: ManagedServer, data: Path, account: Account) -> AsyncIterator[Connection]:
    """Run a server with a follower's options on the restored data, and yield the account's connection."""
    log = server.run_directory / "replay.err"
    arguments = [
        *(str(server.program), "--no-defaults", f"--datadir={data}", f"--socket={server.socket_path}"),
        *(f"--log-error={log}", f"--tmpdir={server.temporary_directory}"),
        *managed_arguments(server.options),
        *(f"--server-id={RESERVED_SERVER_ID}", "--skip-slave-start", "--event-scheduler=OFF"),
        *("--innodb-flush-log-at-trx-commit=0", *_RELAY_LOGS),
    ]
    tail = LogTail(log)
    child = spawn(arguments, owner=server.owner, working_directory="/")
    try:
        while (connection := await _connect(server.socket_path, account)) is None:
            if child.exit_code is not None:
                raise ArchiveUnusable(f"MariaDB does not start on the restored data:\n{excerpt(tail.read())}")
            await trio.sleep(POLL_SECONDS)
        async with connection:
            yield connection
    except ConnectionLost as error:
        raise ArchiveUnusable(
            f"MariaDB ended while it carried out the archive:\n{excerpt(tail.read())}"
        ) from error
    finally:
        with trio.CancelScope(shield=True):
            child.send_signal(signal.SIGTERM)
            await child.wait()
            child.close()


async def _connect(socket_path: str, account: Account) -> Connection | None:
    try:
        return await open_connection(socket_path, account)
    except ConnectionLost:
        return None


async def _heartbeat_time(connection: Connection) -> bytes | None:
    """Return the heartbeat row's timestamp as a row event encodes it: the seconds, then their fraction."""
    result = await connection.query(f"SELECT UNIX_TIMESTAMP(at) FROM {SCHEMA}.{MARKER_TABLE}")
    if result.value is None:
        return None
    seconds, _, fraction = result.value.partition(".")
    return int(seconds).to_bytes(4, "big") + int(fraction).to_bytes(3, "big")


async def _carry_out(found: Replay, connection: Connection, account: Account) -> None:
    """Act as the temporary server's primary until it has applied all wanted transactions."""
    applier = Applier(ReplicaThreads(connection.query))
    await connection.query(f"SET GLOBAL gtid_slave_pos = {literal(str(found.first))}")
    errors: list[WolfScaleError | OSError] = []
    [listener] = await trio.open_tcp_listeners(0, host=HOST)
    async with listener, applier.running(), trio.open_nursery() as nursery:

        async def run(part: Callable[[], Awaitable[None]]) -> None:
            try:
                await part()
            except (WolfScaleError, OSError) as error:
                errors.append(error)  # the nursery would wrap it
            nursery.cancel_scope.cancel()

        nursery.start_soon(run, partial(_serve, found, listener, account))
        host, port = listener.socket.getsockname()
        await run(partial(_follow, found, applier, connection, host, port, account))
    if errors:
        raise errors[0]


async def _serve(found: Replay, listener: trio.SocketListener, account: Account) -> None:
    """Send the archive to the server's replica threads, until cancelled."""
    async with await listener.accept() as stream:
        session = FeedSession(
            PacketStream(stream),
            connection_id=1,
            user=account.user,
            double_hash=double_sha1(sha1_of_password(account.password)),
        )
        # If the replica disconnects, its own status reports the reason.
        with suppress(ReplicaGone):
            await session.wait_dump()
            await FeedDump(
                session.packets,
                found,
                position=(found.first,),
                gate=Gate(None, None),
                statistics=FeedStatistics(),
                wait_more=trio.sleep_forever,
                on_served=lambda _gtid: None,
                may_serve=lambda _version: True,
                heartbeat_seconds=session.questions.heartbeat_seconds,
            ).run()
    await trio.sleep_forever()


async def _follow(
    found: Replay, applier: Applier, connection: Connection, host: str, port: int, account: Account
) -> None:
    """Start the server's replica threads, and stop them when they have applied everything."""
    await applier.attach(Source(host=host, port=port, user=account.user, password=account.password))
    applied = found.first
    while found.has_more or applied.sequence < found.last.sequence:
        await trio.sleep(POLL_SECONDS)
        status = await applier.status()
        errno, message = failure(status)
        [applied] = parse_gtid_position((await connection.query("SELECT @@gtid_slave_pos")).value or "")
        if errno and not await pass_lost_rows(connection.query, applier, status):
            raise ArchiveUnusable(
                f"the archive could be executed up to {applied} only (error {errno}: {message})"
            )
    await applier.detach()
