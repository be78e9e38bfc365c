"""A clone replaces a server's data with a peer's, which the donor streams from `mariadb-backup`.

The recipient unpacks and prepares the backup, and then swaps it in. The stream from donor to recipient
consists of frames: kind u8, length u32 (big-endian), body.

    1 header   JSON: the donor's role, term and server version
    2 data     a chunk of the xbstream archive
    3 end      JSON: the donor's role and term at the end of the backup
    4 error    a message in UTF-8; ends the stream

The recipient keeps its old data until the new data is complete on disk. From the first deletion until the
swap is done, the node record marks the data directory as untrusted and shows which steps remain.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from pathlib import Path
from typing import TypeVar

import msgspec
import trio

from wolfscale import logs
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.managed import find_program
from wolfscale.replication.recovery.backup_programs import (
    CHUNK_BYTES,
    RunningServer,
    cannot_unpack,
    prepare_copy,
    send_files,
    unpacking,
)
from wolfscale.replication.recovery.boot import put_in_place
from wolfscale.replication.recovery.clone_files import (
    CLONE_DIRECTORY,
    begin,
    discard,
    finish,
    position_in_backup,
    set_aside,
)
from wolfscale.replication.recovery.node_record import DataState, RecordStore, Settled, Swap
from wolfscale.replication.recovery.system_tables import mark_tables
from wolfscale.replication.server_errors import CloneFailed

log = logs.logger("wolfscale.replication.clone")

_FRAME = struct.Struct(">BI")
AFTER_CHECKPOINT = b"checkpoint"
"""With this stream header a recipient requests an InnoDB checkpoint first; older donors ignore it."""
_SILENCE_SECONDS = 120.0
"""A donor that is silent for this long is stuck: mariadb-backup copies log data even while it waits."""


class Role(StrEnum):
    """The donor's role determines where the recipient finds the clone's GTID position."""

    PRIMARY = "primary"
    """A primary's clone has its position in `xtrabackup_binlog_info`; its `gtid_slave_pos` is stale."""
    REPLICA = "replica"
    """A replica's clone has its position in the table `mysql.gtid_slave_pos`."""


class Phase(StrEnum):
    """The recipient of a clone goes through these phases in order."""

    RECEIVING = "receiving"
    PREPARING = "preparing"
    SWAPPING = "swapping"


class _Frame(IntEnum):
    HEADER = 1
    DATA = 2
    END = 3
    ERROR = 4


class _Header(msgspec.Struct, frozen=True, kw_only=True):
    role: Role
    tenure: int
    server_version: str


class _End(msgspec.Struct, frozen=True, kw_only=True):
    role: Role
    tenure: int


@dataclass(slots=True, kw_only=True)
class CloneState:
    """The clone state shows a clone's progress, for status reports.

    Attributes:
        phase: the recipient's current phase.
        received_bytes: bytes of the archive received so far.
    """

    phase: Phase = Phase.RECEIVING
    received_bytes: int = 0


async def serve_clone(
    database: Database, stream: trio.abc.Stream, *, tenure: Callable[[], int | None], checkpoint: bool = False
) -> int:
    """Send a clone of the running server's data to a peer; the server keeps working meanwhile.

    The backup blocks commits and DDL only while it reads its position. Errors are sent to the recipient in
    the stream. Cancelling ends the backup.

    Args:
        database: the server to clone.
        stream: the stream to the recipient; closed on return.
        tenure: returns the term in which the server is primary, or None for a replica. If the value changes
            meanwhile, the clone has no known position and fails.
        checkpoint: true to force an InnoDB checkpoint first, which writes all dirty pages to disk.

    Returns:
        The size of the clone in bytes.

    Raises:
        CloneFailed: the backup failed; the recipient was sent the error.
        trio.BrokenResourceError: the recipient disconnected.
    """
    async with stream:
        try:
            if checkpoint:
                with suppress(ServerError):  # early releases have no such variable
                    await database.query("SET GLOBAL innodb_log_checkpoint_now = ON")
            return await _send_backup(database, stream, tenure)
        except (CloneFailed, OSError) as error:
            await _send(stream, _Frame.ERROR, str(error).encode())
            raise CloneFailed(str(error)) from error


async def _send_backup(database: Database, stream: trio.abc.Stream, tenure: Callable[[], int | None]) -> int:
    term, sent = tenure(), 0
    header = _Header(role=_role(term), tenure=term or 0, server_version=database.version)
    await _send(stream, _Frame.HEADER, msgspec.json.encode(header))

    def check_role() -> None:
        if tenure() != term:
            raise CloneFailed("the donor's role changed while its data was copied: the copy is tried again")

    async def send(piece: bytes) -> None:
        nonlocal sent
        check_role()
        await _send(stream, _Frame.DATA, piece)
        sent += len(piece)

    server = RunningServer(
        socket_path=database.socket_path,
        account=database.account,
        data_directory=database.data_directory,
        owner=database.server.owner,
        program=database.server.program,
    )
    await send_files(server, send)
    check_role()
    await _send(stream, _Frame.END, msgspec.json.encode(_End(role=_role(term), tenure=term or 0)))
    return sent


async def receive_clone(
    database: Database, store: RecordStore, stream: trio.abc.Stream, state: CloneState
) -> None:
    """Replace the node's data with a peer's clone, which `recover` then boots as after a crash.

    The server is killed first. If the node is killed before the clone is complete, cloning starts over. After
    that point `recover` finishes the swap, since the donor may be gone.

    Args:
        database: the node's server.
        store: the node record.
        stream: the stream from the donor's `serve_clone`; closed on return.
        state: the clone's progress, which this function keeps up to date.

    Raises:
        CloneFailed: the donor, network, programs or disk failed; the old data is untouched unless the swap
            had begun.
        ServerUnsupported: mariadb-backup or mbstream is not installed here.
        OSError: the node record cannot be written.
    """
    async with stream:
        server = database.server.program
        backup, unpack = find_program("mariadb-backup", server), find_program("mbstream", server)
        await database.kill()
        directory = database.data_directory
        target = directory / CLONE_DIRECTORY
        if aside := await trio.to_thread.run_sync(set_aside, directory):
            log.warning("moved the databases that were here before aside", path=aside)
        if store.current.data is DataState.ABSENT:
            await store.update(data=DataState.UNFINISHED)
        try:
            await trio.to_thread.run_sync(begin, target)
            header = await _receive_archive(stream, unpack, target, state)
            state.phase = Phase.PREPARING
            await prepare_copy(backup, target)
            settled = None
            if header.role is Role.PRIMARY:
                gtid = await trio.to_thread.run_sync(position_in_backup, target)
                settled = Settled(gtid=gtid)
            await trio.to_thread.run_sync(mark_tables, target, header.server_version)
            await trio.to_thread.run_sync(finish, target, database.server.owner)
            state.phase = Phase.SWAPPING
            await store.update(data=DataState.UNFINISHED, swap=Swap(settled=settled or Settled()))
            await put_in_place(database, store)
        except (OSError, trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise CloneFailed(f"the copy of the donor's data failed: {error}") from error
        finally:
            if store.current.swap is None:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(discard, target)
        log.debug("replaced the data", donor_role=header.role, position=settled.gtid if settled else None)


async def _receive_archive(stream: trio.abc.Stream, unpack: Path, target: Path, state: CloneState) -> _Header:
    reader = _FrameReader(stream)
    header = _decode(await reader.next(expected=_Frame.HEADER), _Header)
    state.phase, state.received_bytes = Phase.RECEIVING, 0
    try:
        async with unpacking(unpack, target) as sink:
            while True:
                kind, body = await reader.frame()
                if kind is not _Frame.DATA:
                    break
                try:
                    await sink.send_all(body)
                except trio.BrokenResourceError as error:
                    raise cannot_unpack(target) from error
                state.received_bytes += len(body)
            if kind is not _Frame.END:
                raise CloneFailed("the donor sent something unexpected in the middle of its data")
            end = _decode(body, _End)
            if (end.role, end.tenure) != (header.role, header.tenure):
                raise CloneFailed("the donor's role changed while its data was copied")
    except trio.BrokenResourceError as error:
        # trio's error has no message when the connection under a TLS stream breaks.
        raise CloneFailed(f"the connection to the donor broke: {str(error) or 'it ended'}") from error
    return header


def _role(term: int | None) -> Role:
    return Role.REPLICA if term is None else Role.PRIMARY


async def _send(stream: trio.abc.Stream, kind: _Frame, body: bytes | bytearray) -> None:
    await stream.send_all(_FRAME.pack(kind, len(body)) + body)


class _FrameReader:
    """This reader parses the donor's frames, and raises `CloneFailed` on an error frame or an early end."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._buffer = bytearray()

    async def next(self, *, expected: _Frame) -> bytes:
        kind, body = await self.frame()
        if kind is not expected:
            raise CloneFailed(f"the donor sent {kind.name.lower()} where {expected.name.lower()} was due")
        return body

    async def frame(self) -> tuple[_Frame, bytes]:
        number, length = _FRAME.unpack(await self._exactly(_FRAME.size))
        try:
            kind = _Frame(number)
        except ValueError:
            raise CloneFailed(f"the donor sent a frame of unknown kind {number}") from None
        if length > 2 * CHUNK_BYTES:
            raise CloneFailed(f"the donor sent a frame of {length} bytes, more than allowed")
        body = await self._exactly(length)
        if kind is _Frame.ERROR:
            raise CloneFailed(f"the donor could not copy its data: {body.decode(errors='replace')}")
        return kind, body

    async def _exactly(self, count: int) -> bytes:
        while len(self._buffer) < count:
            with trio.move_on_after(_SILENCE_SECONDS) as limit:
                chunk = await self._stream.receive_some(CHUNK_BYTES)
            if limit.cancelled_caught:
                raise CloneFailed(f"the donor has sent nothing for {_SILENCE_SECONDS:.0f} s")
            if not chunk:
                raise CloneFailed("the donor ended the copy early")
            self._buffer += chunk
        result = bytes(self._buffer[:count])
        del self._buffer[:count]
        return result


_Struct = TypeVar("_Struct", bound=msgspec.Struct)


def _decode(data: bytes, kind: type[_Struct]) -> _Struct:
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.MsgspecError as error:
        raise CloneFailed(f"the donor's description of its data cannot be read: {error}") from error
