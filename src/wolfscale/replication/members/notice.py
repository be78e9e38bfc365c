"""A notice is the status of a member's database, which the member sends to its peers beside Raft messages."""

from contextlib import suppress
from enum import IntEnum, StrEnum

import msgspec

from wolfscale.common.reports.deadly_statements import DeadlyStatement
from wolfscale.common.tasks.side_tasks import FailedTask
from wolfscale.host.security.expiry import Loaded
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.redaction import shorten
from wolfscale.replication.members.backups import BackupNotice, WrongData
from wolfscale.replication.members.last_resorts import LastResorts
from wolfscale.replication.members.orders import Orders
from wolfscale.replication.members.slowness import SlownessNotice
from wolfscale.replication.members.steps import DatabaseState


class CloneProgress(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports the progress of a running clone to its peers.

    Attributes:
        donor: the name of the member that the data comes from.
        phase: the current phase, in words ("receiving", "reconnecting", "preparing", "swapping").
        received_bytes: the bytes of the clone's stream received so far, after decompression.
        total_bytes: the estimated size of the clone; 0 when unknown.
        seconds_left: the estimated time until all of it is received; None when unknown.
    """

    donor: str
    phase: str
    received_bytes: int
    total_bytes: int = 0
    seconds_left: float | None = None


class Doubt(IntEnum):
    """Data that needs a clone is graded by how usable it is as a last resort; higher is better."""

    HOPELESS = 0
    """The data has diverged, is missing or has an unknown position; the cluster cannot continue from it."""
    UNNAMED = 1
    """The data is a former primary's, and may hold a half-executed statement that the log does not record."""
    NAMED = 2
    """The data is a replica's, and may hold a half-applied group that can be applied again from the log."""


class Salvage(IntEnum):
    """Hopeless data is graded further, in case every member's data is hopeless; higher is better."""

    TORN = -1
    """The data is not hopeless, but its file system may have lost some renames of a statement."""
    NOTHING = 0
    """The data is missing, the server does not start on it, or the log lacks the next group."""
    CONFLICTS = 1
    """A group of the log could not be applied to the data."""
    SURPLUS = 2
    """The data has changes that are not in the log, and the log has every change that the data lacks."""


class Load(msgspec.Struct, frozen=True, kw_only=True):
    """A load describes how the main thread of a process has spent the last half minute.

    Attributes:
        busy: the share of the time in which it ran or waited for a core.
        waiting: the share of the time in which it waited for a core.
    """

    busy: float = 0.0
    waiting: float = 0.0


class HostNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports these facts about its machine and its process.

    Attributes:
        version: WolfScale's version; empty when unknown.
        clock: the machine's clock when the status was sent, in seconds since 1970; 0 when unknown.
        disk_total_bytes: the size of the file system that holds the data directory, or of the log's or
            MariaDB's own file system if that has less free space; 0 when unknown.
        disk_free_bytes: the free space on that file system.
        clone_missing_bytes: the space that MariaDB's disk lacks for a clone beside the data; 0 if none.
        log_problem: the reason why the member's log cannot be written now; empty when it can.
        proxy_problem: the reason why the member's proxy can open no session on the leader; empty when it can.
        log_held_for: the names of the members for which its log is kept beyond its limits.
        fsync: whether the log is synced before anything is acknowledged.
        certificate_ends: the earliest expiry of the configured certificates, in seconds since 1970; 0 without
            any.
        certificate_due: the time by which that certificate should be replaced, in seconds since 1970; 0
            without any.
        certificate_file: the path of that certificate.
        certificates: the operator's certificates that the member has loaded.
        secret_fingerprint: a short name for its secret; empty when unknown.
        previous_secret_fingerprint: that of the previous secret; empty unless it still accepts one.
        previous_secret_users: the programs and HTTP clients that use the previous secret there, in words.
        process_load: the load of the node's process.
        worker_loads: the load of each proxy worker.
        failed_tasks: the side tasks that have failed lately.
        deadly_statements: its clients' statements that were lately in flight on two servers that were lost.
        old_members: the names of the members that it refuses, because their releases are too old.
        old_proxies: the hosts of the standalone proxies and commands up to 0.7.0 that are connected to it.
    """

    version: str = ""
    clock: float = 0.0
    disk_total_bytes: int = 0
    disk_free_bytes: int = 0
    clone_missing_bytes: int = 0
    log_problem: str = ""
    proxy_problem: str = ""
    log_held_for: tuple[str, ...] = ()
    fsync: bool = True
    certificate_ends: float = 0.0
    certificate_due: float = 0.0
    certificate_file: str = ""
    certificates: tuple[Loaded, ...] = ()
    secret_fingerprint: str = ""
    previous_secret_fingerprint: str = ""
    previous_secret_users: tuple[str, ...] = ()
    process_load: Load = Load()
    worker_loads: tuple[Load, ...] = ()
    failed_tasks: tuple[FailedTask, ...] = ()
    deadly_statements: tuple[DeadlyStatement, ...] = ()
    old_members: tuple[str, ...] = ()
    old_proxies: tuple[str, ...] = ()

    def clock_offset(self, own_clock: float) -> float:
        """Return the seconds by which the member's clock is ahead, or 0 when it is unknown.

        Args:
            own_clock: this machine's clock when the notice arrived, in seconds since 1970.
        """
        return self.clock - own_clock if self.clock else 0.0


class OptionEffect(msgspec.Struct, frozen=True, kw_only=True):
    """An option of a member's MariaDB acts otherwise than on a single server.

    Attributes:
        option: the name of the variable or plugin.
        effect: what happens in the cluster.
        remedy: what the operator can do.
        harmful: whether data, clients or their encryption are at risk.
    """

    option: str
    effect: str
    remedy: str
    harmful: bool = False


class CommitLatency(msgspec.Struct, frozen=True, kw_only=True):
    """A leader reports its commit latency over the last second; a percentile is None without commits.

    Attributes:
        commit_p50_ms: the median time from entering the log to being committed.
        commit_p99_ms: the 99th percentile of that time.
        flow_control_share: the share of the last ten seconds for which flow control kept commits waiting.
    """

    commit_p50_ms: float | None = None
    commit_p99_ms: float | None = None
    flow_control_share: float = 0.0


class LockNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports the session that holds a lock which its MariaDB is waiting for.

    Attributes:
        connection_id: the session's id on that server; 0 when the server cannot identify the session.
        user: the session's user name; empty when unknown.
        host: the host of the session's client; empty when unknown.
        seconds: the time for which the session has been blocking the server.
    """

    connection_id: int = 0
    user: str = ""
    host: str = ""
    seconds: float = 0.0


class SchemaPhase(StrEnum):
    """A running schema change is in one of these phases, which the status shows in these words."""

    LOCKED = "waiting for a lock"
    COPYING = "copying rows"
    INDEXING = "building indexes"
    IN_PLACE = "altering in place"
    AHEAD = "waiting for the leader"
    """A replica that runs the statement beside the primary has done its work, and awaits the commit."""
    RUNNING = "running"
    """The statement is in any other phase."""


class SchemaChange(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports a schema change that its MariaDB is running, without the statement's text.

    Attributes:
        tables: the tables that the statement names; only OPTIMIZE TABLE has several.
        phase: a `SchemaPhase`; later releases may have others.
        seconds: the time for which the statement has run on this member.
        percent: MariaDB's estimate of how much of the phase is done; None if it has none.
    """

    tables: tuple[TableName, ...]
    phase: str
    seconds: float
    percent: float | None = None


class Soundness(IntEnum):
    """The data of a member is graded by what is known against it; higher is better."""

    DAMAGED = 0
    """A table is shown to be wrong, or lacks an acknowledged change."""
    DISPUTED = 1
    """A table differs from another member's, and nothing shows yet which is wrong."""
    SOUND = 2


class Cause(StrEnum):
    """A member has a concern about a table for one of these causes."""

    CONFLICT = "conflict"
    """A change of the log did not fit the rows, and was made nevertheless."""
    OMISSION = "omission"
    """A change of the log did not fit, and was left out."""
    FAULT = "fault"
    """A change of the log was left out, for a reason that lies with this server."""
    UNSAFE_DDL = "unsafe DDL"
    """DDL of the log may have had another result than on the primary that ran it."""
    CORRUPTION = "corruption"
    """The server has found the table's files corrupt."""
    FAILED_STATEMENT = "failed statement"
    """A statement has failed on the primary that MariaDB may have logged incompletely."""
    SKIPPED = "skipped"
    """A last resort has left a change out, or cannot show that it was made exactly once."""
    DRILL = "drill"
    """A drill has found the table different or corrupt in a backup, and this member takes the next one."""
    COPY = "copy"
    """A clone or a repair took the table from another member, so the two are not independent."""


class Concern(msgspec.Struct, frozen=True, kw_only=True):
    """A concern is a reason to compare a member's table with the others', or not to count on it.

    Attributes:
        id: a random number by which the leader clears the concern; 0 if it stands for further ones.
        cause: a `Cause`; later releases may have others.
        table: the table, or `damage.DEFINITIONS`; None for all data.
        sequence: the GTID sequence number at which the concern arose; 0 if it is not known.
        source: the name of the member that a clone was taken from, or that a repair did not take it from.
    """

    id: int
    cause: str
    table: TableName | None
    sequence: int = 0
    source: str = ""

    @property
    def is_clone(self) -> bool:
        """Return whether the concern is that all data was taken from another member."""
        return self.cause == Cause.COPY and self.table is None

    @property
    def is_kept(self) -> bool:
        """Return whether a repair has left the table in doubt, since the leader's may be the wrong one."""
        return self.cause == Cause.OMISSION and bool(self.source)


class Differing(msgspec.Struct, frozen=True, kw_only=True):
    """This record is the verdict on an object that differs between members.

    Attributes:
        name: the object.
        members: the members that are wrong; all that were compared, if nobody can tell.
        sound: the members that are shown to be right; none if nobody can tell.
        contradicted: a member whose changes as leader did not fit a majority, while nobody can tell yet.
            That costs it the leadership, and only a comparison its data.
        corrupt: the members whose servers have called the object corrupt.
        repair: 0 if the repair waits for an operator; otherwise each wrong member repairs the object once
            for each new number.
        indexes: the secondary indexes that have been found to differ.
    """

    name: TableName
    members: tuple[str, ...]
    sound: tuple[str, ...] = ()
    contradicted: str = ""
    corrupt: tuple[str, ...] = ()
    repair: int = 0
    indexes: tuple[str, ...] = ()


class Verification(msgspec.Struct, frozen=True, kw_only=True):
    """The members pass on what the comparisons of their data have found; times are Unix times, or 0.

    Attributes:
        version: the term and the number of the last change; the greatest version is the valid one.
        equal_at: the start of the last pass that found all data equal.
        ended_at: the end of the last pass over all data.
        began_at: the start of the background pass that is under way.
        done: the last object that this pass has compared.
        flawed: whether this pass has found a difference or left something out.
        differing: the verdicts on the objects that differed when they were last compared.
        followed: the GTID sequence number up to which the verdicts have followed their tables through DDL.
        cleared: the ids of the concerns that are over, until their members have dropped them.
        clones: the ids of the concerns about clones that were there when the newest pass began.
        wrong: what verdicts and corruption have said against members, repaired or not, oldest first.
        passes: the number of background passes that have ended, by which the indexes take turns.
    """

    version: tuple[int, int] = (0, 0)
    equal_at: float = 0.0
    ended_at: float = 0.0
    began_at: float = 0.0
    done: TableName | None = None
    flawed: bool = False
    differing: tuple[Differing, ...] = ()
    followed: int = 0
    cleared: tuple[int, ...] = ()
    clones: tuple[int, ...] = ()
    wrong: tuple[WrongData, ...] = ()
    passes: int = 0

    def verdict_on(self, name: TableName) -> Differing | None:
        """Return the verdict on an object, or None if it is not known to differ."""
        return next((verdict for verdict in self.differing if verdict.name == name), None)

    def rank(self) -> tuple[tuple[int, int], bool]:
        """Return a key that is greatest for the valid findings; an old release has stored only a part."""
        return self.version, bool(self.followed or self.cleared or self.clones)


class ApplyRates(msgspec.Struct, frozen=True, kw_only=True):
    """A replica applies groups at the first rate, and the bytes of its heavy groups at the second."""

    groups_per_second: float
    bytes_per_second: float


class MemberFacts(Orders, frozen=True, kw_only=True):
    """Members decide by these fields of each other's notices, for example who leads and who is a donor.

    Attributes:
        state: a `DatabaseState` value.
        applied_sequence: the GTID sequence number that the server has applied; 0 when it has applied nothing.
        applied_index: the log index of that group.
        committed_sequence: the GTID sequence number of the newest group that the member knows to be
            committed.
        lag_seconds: the time since the oldest unapplied group was committed; 0 if all are applied; None if
            the server is not a replica.
        catch_up_seconds: the estimated time to apply everything committed if writes stopped now; None in the
            same cases as `lag_seconds`.
        apply_rates: the rates on which that estimate rests; None for a witness.
        settled_index: the log index up to which the server's data survives a power cut.
        repair_applies_ddl: whether a repair is applying non-transactional groups, to reach the leader.
        doubt: the grade of data that needs a clone, in case no member has better data.
        salvage: the `Salvage` grade of that data, in case every member's data is hopeless.
        lineage: the latest term in which data that this member descends from was chosen as a last resort; 0
            if there was no such choice; None for a witness.
        clone: the progress of a running clone.
        server_version: MariaDB's version; empty when unknown.
        needs_version: the MariaDB version that the member needs to continue, because a newer server wrote the
            next group or is the only donor; empty when its own version suffices.
        retiring: whether the member is about to stop and does not want to lead.
        priority: the member's priority; among the members that can lead, the highest is preferred.
        wants_vote: whether the member should become a voter once its data is complete.
        lock: the session whose lock blocks the server's writes, or on a replica its applier; None if no
            session does.
        schema_changes: the running schema changes, oldest first; None for a witness.
        verification: the findings of the comparisons; None for a witness.
        concerns: what the member has seen against its own data.
        soundness: the grade of the member's data, from its concerns and the verdicts.
        heir: the id of a member that is not sound, and that a switchover has named to lead nevertheless.
        two_phase_alter: whether the member can and may run an ALTER beside the leader.
        doubtful_events: the events that the primary keeps disabled, since they may have run; None for a
            witness, and for release 0.7.0, which runs events whatever `event_scheduler` the cluster has.
        open_alters: the GTID sequence numbers of the START ALTER of each long ALTER that the primary runs.
        leader: the id of the leader; empty when the member knows none; None when unknown.
        host: the facts about the member's machine.
        slowness: the delays of the member's machine, and whether they make it slow.
        hears: whether the member receives each other member's notices, by id.
        backups: the member's part in the automatic backups.
        accepts_compressed: whether the member reads compressed fragments, and wants its log compressed.
        locks_first: whether the member's transactions have no deferred metadata locks, and defer none.
        is_awaited: whether clients or tasks have lately waited for the member's replica; None for a witness.
        last_resorts: what the member knows of last resorts; None for a witness.
        settings_digest: the digest of the member's settings, for `SettingsWatch`; empty when unknown.
    """

    state: DatabaseState = DatabaseState.STOPPED
    applied_sequence: int = 0
    applied_index: int = 0
    committed_sequence: int = 0
    lag_seconds: float | None = None
    catch_up_seconds: float | None = None
    apply_rates: ApplyRates | None = None
    settled_index: int = 0
    repair_applies_ddl: bool = False
    doubt: Doubt = Doubt.HOPELESS
    salvage: int = Salvage.NOTHING
    lineage: int | None = None
    clone: CloneProgress | None = None
    server_version: str = ""
    needs_version: str = ""
    retiring: bool = False
    priority: int = 1
    wants_vote: bool = True
    lock: LockNotice | None = None
    schema_changes: tuple[SchemaChange, ...] | None = None
    verification: Verification | None = None
    concerns: tuple[Concern, ...] = ()
    soundness: Soundness = Soundness.SOUND
    heir: str = ""
    two_phase_alter: bool = False
    doubtful_events: tuple[str, ...] | None = None
    open_alters: tuple[int, ...] = ()
    leader: str | None = None
    host: HostNotice = HostNotice()
    slowness: SlownessNotice = SlownessNotice()
    hears: dict[str, bool] = msgspec.field(default_factory=dict)
    backups: BackupNotice = BackupNotice()
    accepts_compressed: bool = False
    locks_first: bool = False
    # 0.7.0: it applies nothing that a leader with None here has yet to confirm.
    is_awaited: bool | None = None
    last_resorts: LastResorts | None = None
    settings_digest: str = ""


class MemberNotice(MemberFacts, frozen=True, kw_only=True):
    """A whole notice adds the fields that only status and metrics show, and by which nothing is decided.

    All fields travel in one flat map, so a field may move between the three classes, but must keep its name.
    The database's lifecycle fills in what it knows, and the node's `Announcement` the rest.

    Attributes:
        slowest_sequence: the GTID sequence number of the large transaction or DDL that has the greatest part
            in `catch_up_seconds`; 0 unless such groups account for most of it.
        reason: the reason why the server is not serving; empty when it is.
        time_zone: the server's global time zone, in words; empty when unknown.
        process_id: MariaDB's process id; 0 when it does not run.
        unsynced_file_system: the type of the file system with MariaDB's data, if a power cut may take
            renames from it; otherwise empty.
        apply_retries: the times in a row that the replica has failed to apply the same group.
        api_url: the URL of the member's HTTP API; empty when it has none.
        mysql_address: the address at which applications can connect.
        option_effects: the server's options that the cluster does not fully honour.
        pace: the member's commit latency while it leads.
        sessions: the number of client sessions on the member's proxy; None without one, or if unknown.
        import_state: the state of that import as JSON; empty without one.
    """

    slowest_sequence: int = 0
    reason: str = ""
    time_zone: str = ""
    process_id: int = 0
    unsynced_file_system: str = ""
    apply_retries: int = 0
    api_url: str = ""
    mysql_address: str = ""
    option_effects: tuple[OptionEffect, ...] = ()
    pace: CommitLatency = CommitLatency()
    sessions: int | None = None
    import_state: bytes = b""


_MAX_BYTES = 64 * 1024
"""The links between nodes carry no longer notice."""
_TEXT_LIMITS = (4000, 255)
"""Texts are cut to the first of these lengths at which a notice fits; names and addresses are shorter."""

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(MemberNotice)


def encode_notice(notice: MemberNotice) -> bytes:
    """Encode a member's status as MessagePack, with its texts shortened if they would make it too long."""
    with suppress(UnicodeEncodeError):
        if len(data := _encoder.encode(notice)) <= _MAX_BYTES:
            return data
    fields = msgspec.to_builtins(notice, builtin_types=(bytes,))
    for max_characters in _TEXT_LIMITS:
        if len(data := _encoder.encode(_shortened(fields, max_characters))) <= _MAX_BYTES:
            break
    return data


def _shortened(value: object, max_characters: int) -> object:
    match value:
        case str():
            return shorten(value, max_characters)
        case dict():
            return {key: _shortened(item, max_characters) for key, item in value.items()}
        case list() | tuple():
            return [_shortened(item, max_characters) for item in value]
        case _:
            return value


def decode_notice(data: bytes) -> MemberNotice:
    """Decode a member's status; unreadable data yields a default status with an explanatory reason."""
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError:
        return MemberNotice(reason="its notice cannot be read: it may run another version")
