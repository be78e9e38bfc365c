"""The node record is a small file that keeps what a node knows of its database across crashes.

Recovery relies on the record, since the server's own binlog cannot be trusted. The record holds the node's
checkpoint, whether the server was primary, and whether a non-transactional statement may have been running.
The file is replaced as a whole, and each change is on disk (file and directory) before `RecordStore.update`
returns.
"""

import zlib
from enum import StrEnum
from pathlib import Path

import msgspec
import trio

from wolfscale.host.durability import replace_file
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.members.notice import Concern
from wolfscale.replication.recovery.scope import Scope
from wolfscale.replication.server_errors import RecordDamaged

RECORD_FILE = "database-record"
"""This file exists in the node's data directory from the moment that the node owns the server's data."""


class DataState(StrEnum):
    """The data state shows whether the server's data directory can be used."""

    ABSENT = "absent"
    """The server has no data, or only leftovers that were never complete."""
    UNFINISHED = "unfinished"
    """A clone or creation is in progress, and the files in the data directory cannot be trusted."""
    RESTORED = "restored"
    """The data was restored from a backup; it can bootstrap a new cluster but not join an existing one."""
    PRESENT = "present"


class CheckpointedPosition(msgspec.Struct, frozen=True, kw_only=True):
    """This position is a checkpoint: every group up to it, of any kind, is complete on disk.

    Attributes:
        gtid: the last checkpointed group's GTID, such as "0-7-100"; empty before the first group.
        index: the log index of that group's last fragment; 0 if unknown.
        binlog: the group's end in the primary's own binlog; None on a replica.
    """

    gtid: str = ""
    index: int = 0
    binlog: BinlogPosition | None = None


class PrimaryTerm(msgspec.Struct, frozen=True, kw_only=True):
    """This record says that the server was made primary and that its data has not been verified since.

    Attributes:
        term: the Raft term, which is also the server id of the primary's groups.
        binlog: the end of the server's own binlog at the promotion; any earlier position that InnoDB reports
            is from an earlier term as primary.
        start: the value of `gtid_slave_pos` at the promotion; empty if there was no group yet.
    """

    term: int
    binlog: BinlogPosition
    start: str = ""


class CleanStop(msgspec.Struct, frozen=True, kw_only=True):
    """The server was drained and shut down cleanly at this GTID, which is empty before the first group."""

    gtid: str
    index: int = 0


class Placed(msgspec.Struct, frozen=True, kw_only=True):
    """The server's data was found to be at this GTID, which is empty before the first group."""

    gtid: str


class Swap(msgspec.Struct, frozen=True, kw_only=True):
    """A complete clone of a peer's data is about to replace the old data.

    Attributes:
        settled: the clone's position, as far as it is known.
        emptied: true once the old data is gone and the clone is being moved in.
    """

    settled: CheckpointedPosition
    emptied: bool = False


class UncheckpointedMark(msgspec.Struct, frozen=True, kw_only=True):
    """A non-transactional group is being served to this replica, and may be half done until it is
    checkpointed.

    Attributes:
        gtid: the group's GTID; that of the last, if several groups of rows share the mark.
        index: the log index of that group's last fragment.
        fingerprint: the fingerprint before a statement that must not run twice; otherwise empty.
        may_be_torn: true if the group is a statement whose renames the file system does not sync.
    """

    gtid: str
    index: int
    fingerprint: str = ""
    may_be_torn: bool = False

    @property
    def sequence(self) -> int:
        """Return the sequence number of the group's GTID."""
        return int(self.gtid.rpartition("-")[2])


class InterruptedDdl(msgspec.Struct, frozen=True, kw_only=True):
    """MariaDB's DDL log named this statement after a crash.

    Attributes:
        tables: the statement's tables; an ALTER has the table's old name first.
        xid: the statement's number in the binlog; 0 if it has none, or is an ALTER that the boot finishes.
        draft: the path of an ALTER's new .frm file, if only InnoDB's dictionary shows whether that is valid.
        may_drop: true if a DROP TABLE that the boot does not finish may have begun on these tables.
        stems: the paths, without a suffix, of the tables of which the log names only partitions' files.
    """

    tables: tuple[TableName, ...]
    xid: int = 0
    draft: str = ""
    may_drop: bool = False
    stems: tuple[str, ...] = ()


class Resumption(msgspec.Struct, frozen=True, kw_only=True):
    """A recovery has decided which groups of the log the data has, by their GTID sequence numbers.

    Attributes:
        through: the data has all groups up to this one, except for those in `again`.
        ran: the later groups that the data has.
        again: the groups that must be applied, although the data may have them wholly or in part.
        uncertain: the tables for which that may not be exact.
        redefined: the tables that the uncheckpointed statements name.
    """

    through: int = 0
    ran: frozenset[int] = frozenset()
    again: frozenset[int] = frozenset()
    uncertain: frozenset[TableName] = frozenset()
    redefined: frozenset[TableName] = frozenset()

    def has_run(self, sequence: int) -> bool:
        """Return whether the data has a group, which therefore must not be applied."""
        return sequence in self.ran or (sequence <= self.through and sequence not in self.again)


class DdlMarkerScope(msgspec.Struct, frozen=True, kw_only=True):
    """The DDL marker records what its statements may change.

    Attributes:
        named: the scope of the statements whose text shows it.
        opaque: true if there is any other statement, such as CALL; the server's files show what it changed.
    """

    named: Scope = Scope()
    opaque: bool = False


class Repairing(msgspec.Struct, frozen=True, kw_only=True):
    """A replica is being repaired, and all of its data outside a scope is known to be right.

    Attributes:
        scope: what is in doubt; DDL in the log after `since` may have spread the doubt further.
        since: the GTID sequence number at which the repair began.
        half_done: true if a table may lack rows, because it was being replaced.
    """

    scope: Scope = Scope()
    since: int = 0
    half_done: bool = False


class TailEvidence(msgspec.Struct, frozen=True, kw_only=True):
    """The tail evidence is what the server's own binlog held after the checkpointed position, before
    deletion.

    Attributes:
        groups: the number of groups.
        first_not_plain: the GTID of the first non-transactional group; empty if there is none.
        own_change: the GTID of the first group under a reserved server id that may change data, or empty.
        half_changed: a non-transactional table that a statement may have been changing, or empty.
        last_sequence: the GTID sequence of the last complete group; 0 if there is none, or if an old release
            scanned the binlog.
        scope: what the statements among the groups may have changed.
        has_xa: true if a group prepares or ends an XA transaction.
        has_ddl: true if the server's own DDL log was written after the checkpointed position.
        boot_group: the GTID of a group that the server wrote by itself while it booted, or empty.
        interrupted: the statements that the DDL log named.
    """

    groups: int = 0
    first_not_plain: str = ""
    own_change: str = ""
    half_changed: str = ""
    last_sequence: int = 0
    scope: Scope = Scope()
    has_xa: bool = False
    has_ddl: bool = False
    boot_group: str = ""
    interrupted: frozenset[InterruptedDdl] = frozenset()

    @property
    def interrupted_tables(self) -> frozenset[TableName]:
        """Return the tables of the statements that the DDL log named."""
        return frozenset(table for each in self.interrupted for table in each.tables)


class NodeRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The node record holds everything that one node knows of its database across restarts.

    Attributes:
        data: the state of the data directory.
        tenure: the server's term as primary; set durably before a promotion, and cleared when a recovery or
            demotion has verified the position.
        last_binlog: InnoDB's own last binlog position, read from the error log of the first boot after a
            crash; kept until recovery is complete, since later boots do not print it.
        recovering: true once a recovery has begun; `tail` and `last_binlog` are its results so far.
        tail: the evidence from the server's own binlog.
        settled: the newest position that survives a power cut.
        settled_at: the Unix time at which `settled` was read, or a later term as primary began. All earlier
            changes are in the log, except those of DML that was still running.
        running_seconds: how long before `settled_at` such DML may have begun.
        unsettled: the group that a replica may have half executed.
        intent: the reason why a non-transactional statement may be running on this primary, or empty.
        intent_scope: what such statements may change; None if the DDL marker asks for a clone.
        clean_stop: the position of a clean shutdown; cleared before the next start.
        placed: the server's position while it is being set, since a crash then makes the server forget it.
        own_names: true if every binlog position in InnoDB's data is this server's own; see
            `boot.overwrite_names`.
        differs: a description of how a replica's data differs from the cluster's; empty if it does not.
        taken: true while the log is applied to doubtful data, in a repair or as a last resort.
        repair: the scope of `differs` and `taken`; None if it is unknown.
        resumption: how the log is applied to that data; valid only while `taken`.
        swap: the progress of swapping in a clone; the data is `UNFINISHED` meanwhile.
        lineage: the term of the last choice of doubtful data from which this data descends; 0 if none.
        owes_incident: true if the chosen data may have changes that the log lacks, until the log says so.
        concerns: what this member has seen against its data.
    """

    data: DataState = DataState.ABSENT
    tenure: PrimaryTerm | None = None
    last_binlog: BinlogPosition | None = None
    recovering: bool = False
    tail: TailEvidence = TailEvidence()
    settled: CheckpointedPosition = CheckpointedPosition()
    settled_at: float = 0.0
    running_seconds: float = 0.0
    unsettled: UncheckpointedMark | None = None
    intent: str = ""
    intent_scope: DdlMarkerScope | None = None
    clean_stop: CleanStop | None = None
    placed: Placed | None = None
    own_names: bool = False
    differs: str = ""
    taken: bool = False
    repair: Repairing | None = None
    resumption: Resumption = Resumption()
    swap: Swap | None = None
    lineage: int = 0
    owes_incident: bool = False
    concerns: tuple[Concern, ...] = ()


_decoder = msgspec.json.Decoder(NodeRecord)


def encode_record(record: NodeRecord) -> bytes:
    """Encode the node record as eight hex digits of CRC-32, a space, JSON and a newline."""
    body = msgspec.json.encode(record)
    return b"%08x %s\n" % (zlib.crc32(body), body)


def decode_record(data: bytes) -> NodeRecord:
    """Decode a stored node record and verify its checksum.

    Raises:
        ValueError: the record is damaged.
    """
    checksum, separator, rest = data.partition(b" ")
    body = rest.removesuffix(b"\n")
    if not separator or body == rest or len(checksum) != 8:
        raise ValueError("it is not a whole record")
    if checksum != b"%08x" % zlib.crc32(body):
        raise ValueError("its checksum is wrong")
    try:
        return _decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise ValueError(str(error)) from error


def _write(path: Path, data: bytes) -> None:
    replace_file(path, data, mode=0o600)


class RecordStore:
    """A record store keeps the node record in its file. Any tasks of one event loop may update it."""

    def __init__(self, path: Path, record: NodeRecord) -> None:
        self._path = path
        self._wanted = record
        self._durable = record
        self._version = 0
        self._durable_version = 0
        self._lock = trio.Lock()

    @classmethod
    def open(cls, path: Path) -> RecordStore:
        """Read the node record from its file; a missing file means that the node has no data yet.

        Raises:
            RecordDamaged: the file exists but is damaged.
            OSError: the file cannot be read.
        """
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            return cls(path, NodeRecord())
        try:
            return cls(path, decode_record(data))
        except ValueError as error:
            raise RecordDamaged(path, str(error)) from error

    @property
    def path(self) -> Path:
        """Return the file that holds the node record."""
        return self._path

    @property
    def directory(self) -> Path:
        """Return the directory that holds the node record."""
        return self._path.parent

    @property
    def current(self) -> NodeRecord:
        """Return the node record as it is on disk."""
        return self._durable

    async def update(self, **changes: object) -> NodeRecord:
        """Change fields of the node record durably; tasks that wait together share one write.

        The call is a trio checkpoint. If it is cancelled, the change may or may not have been made.

        Raises:
            OSError: the record could not be written; the file holds the old record or the new one.
        """
        self._wanted = msgspec.structs.replace(self._wanted, **changes)
        self._version += 1
        version = self._version
        async with self._lock:
            if self._durable_version < version:
                newest, record = self._version, self._wanted
                await trio.to_thread.run_sync(_write, self._path, encode_record(record))
                self._durable, self._durable_version = record, newest
        return self._durable
