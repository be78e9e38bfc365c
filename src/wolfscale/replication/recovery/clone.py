"""A clone replaces a server's data with a peer's, which the donor streams from `mariadb-backup`.

The recipient unpacks and prepares the backup, and then swaps it in. `clone_frames` describes the stream, and
`clone_donor` its other end.

The recipient keeps its old data until the new data is complete on disk. From the first deletion until the
swap is done, the node record marks the data directory as untrusted and shows which steps remain.
"""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.managed import find_program
from wolfscale.replication.recovery.backup_programs import (
    cannot_unpack,
    prepare_copy,
    unpacking,
)
from wolfscale.replication.recovery.boot import put_in_place
from wolfscale.replication.recovery.clone_files import (
    CLONE_DIRECTORY,
    begin,
    discard,
    finish,
    forget_donors_logs,
    position_in_backup,
    set_aside,
)
from wolfscale.replication.recovery.clone_frames import End, Frame, Header, Role, decode
from wolfscale.replication.recovery.clone_inbox import Inbox, Reconnect
from wolfscale.replication.recovery.clone_space import RESERVE_BYTES, require_room
from wolfscale.replication.recovery.node_record import CheckpointedPosition, DataState, RecordStore, Swap
from wolfscale.replication.recovery.system_tables import mark_tables
from wolfscale.replication.server_errors import CloneFailed

log = logs.logger("wolfscale.replication.clone")


class Phase(StrEnum):
    """The recipient of a clone goes through these phases in order; it reconnects only if it must."""

    RECEIVING = "receiving"
    RECONNECTING = "reconnecting"
    PREPARING = "preparing"
    SWAPPING = "swapping"


@dataclass(slots=True, kw_only=True)
class CloneState:
    """The clone state shows a clone's progress, for status reports.

    Attributes:
        phase: the recipient's current phase.
        received_bytes: bytes of the archive received so far, after decompression.
        total_bytes: the donor's estimate of the archive's size; 0 when unknown.
    """

    phase: Phase = Phase.RECEIVING
    received_bytes: int = 0
    total_bytes: int = 0


async def receive_clone(
    database: Database,
    store: RecordStore,
    stream: trio.abc.Stream,
    state: CloneState,
    reconnect: Reconnect | None = None,
) -> None:
    """Replace the node's data with a peer's clone, which `recover` then boots as after a crash.

    The server is killed first. If the node is killed before the clone is complete, cloning starts over. After
    that point `recover` finishes the swap, since the donor may be gone.

    Args:
        database: the node's server.
        store: the node record.
        stream: the stream from the donor; closed on return.
        state: the clone's progress, which this function keeps up to date.
        reconnect: opens a new stream to the donor if the connection breaks.

    Raises:
        CloneFailed: the donor, network, programs or disk failed; the old data is untouched unless the swap
            had begun.
        ServerUnsupported: mariadb-backup or mbstream is not installed here.
        OSError: the node record cannot be written.
    """
    async with Inbox(stream, reconnect) as inbox:
        server = database.server.program
        backup = await trio.to_thread.run_sync(find_program, "mariadb-backup", server)
        unpack = await trio.to_thread.run_sync(find_program, "mbstream", server)
        await database.kill()
        directory = database.data_directory
        target = directory / CLONE_DIRECTORY
        if aside := await trio.to_thread.run_sync(set_aside, directory):
            log.warning(
                "moved this server's existing databases to another directory before the clone", path=aside
            )
        if store.current.data is DataState.ABSENT:
            await store.update(data=DataState.UNFINISHED)
        try:
            await trio.to_thread.run_sync(begin, target)
            header = await _receive_archive(inbox, unpack, target, state)
            state.phase = Phase.PREPARING
            await prepare_copy(backup, target)
            checkpointed = None
            if header.role is Role.PRIMARY:
                gtid = await trio.to_thread.run_sync(position_in_backup, target)
                checkpointed = CheckpointedPosition(gtid=gtid)
            await trio.to_thread.run_sync(mark_tables, target, header.server_version)
            owner = await trio.to_thread.run_sync(lambda: database.server.owner)
            await trio.to_thread.run_sync(finish, target, owner)
            await forget_donors_logs(directory, target, server, owner)
            state.phase = Phase.SWAPPING
            await store.update(
                data=DataState.UNFINISHED, swap=Swap(settled=checkpointed or CheckpointedPosition())
            )
            await put_in_place(database, store)
        except (OSError, trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise CloneFailed(f"the clone of the donor's data failed: {error}") from error
        finally:
            if store.current.swap is None:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(discard, target)
        log.debug(
            "replaced the data", donor_role=header.role, position=checkpointed.gtid if checkpointed else None
        )


async def _receive_archive(inbox: Inbox, unpack: Path, target: Path, state: CloneState) -> Header:
    header = await inbox.header()
    await trio.to_thread.run_sync(require_room, target.parent, header.disk_bytes)
    state.total_bytes, checked_bytes = header.total_bytes, 0
    async with unpacking(unpack, target) as sink:
        while True:
            kind, body = await inbox.next()
            if kind is not Frame.DATA:
                break
            try:
                await sink.send_all(body)
            except trio.BrokenResourceError as error:
                raise cannot_unpack(target) from error
            state.received_bytes += len(body)
            # The data and the log grow meanwhile.
            if state.received_bytes > checked_bytes + RESERVE_BYTES // 4:
                checked_bytes = state.received_bytes
                await trio.to_thread.run_sync(require_room, target.parent)
        if kind is not Frame.END:
            raise CloneFailed("the donor sent something unexpected in the middle of its data")
        if decode(body, End) != End(role=header.role, tenure=header.tenure):
            raise CloneFailed("the donor's role changed while its data was copied")
        await inbox.aclose()
    return header
