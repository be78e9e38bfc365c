"""These frozen JSON models describe a node and its cluster as the HTTP API shows them."""

from enum import StrEnum

from pydantic import BaseModel, ConfigDict, Field


class Shown(BaseModel):
    """Every status model is immutable, and ignores unknown fields when it is parsed."""

    model_config = ConfigDict(frozen=True, extra="ignore", defer_build=True)


class RaftRole(StrEnum):
    """A node has one of these roles in the cluster."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"
    WITNESS = "witness"
    JOINING = "joining"


class DatabaseState(StrEnum):
    """A node's MariaDB is in one of these states."""

    STOPPED = "stopped"
    RECOVERING = "recovering"
    CLONE_NEEDED = "clone needed"
    CLONING = "cloning"
    REPLICA = "replica"
    PROMOTING = "promoting"
    PRIMARY = "primary"
    DEMOTING = "demoting"
    FAILED = "failed"
    NONE = "none"
    """A witness has no MariaDB."""


class CloneStatus(Shown):
    """This status shows the progress of a clone.

    Attributes:
        donor: the name of the member that the data comes from.
        phase: the current phase, in words.
        received_bytes: bytes received so far, after decompression.
        total_bytes: the estimated size of the clone; 0 when unknown.
        seconds_left: the estimated time until all of it is received; None when unknown.
    """

    donor: str
    phase: str
    received_bytes: int
    total_bytes: int = 0
    seconds_left: float | None = None


class LockStatus(Shown):
    """MariaDB is waiting for a lock of this session, such as a backup's or a long statement's.

    Attributes:
        connection_id: the session's connection id on that server; 0 if the server cannot identify it.
        user: the session's user name; empty when unknown.
        host: the host of the session's client; empty when unknown.
        seconds: the time for which the lock has been blocking.
    """

    connection_id: int = 0
    user: str = ""
    host: str = ""
    seconds: float = 0.0


class OptionStatus(Shown):
    """This status names an option of MariaDB, its effect in a cluster, and whether that can do harm."""

    option: str
    effect: str
    remedy: str
    harmful: bool = False


class ConcernStatus(Shown):
    """A member has seen something against its own copy of a table.

    Attributes:
        name: the table or database; empty if any may be meant.
        cause: "conflict" if a change of the log did not fit, "omission" or "fault" if it was left out,
            "unsafe DDL" if it may have had another result, or "corruption".
        kept: true if the "omission" is that of a repair, which has not taken the leader's copy.
    """

    name: str
    cause: str
    kept: bool = False


class DatabaseStatus(Shown):
    """This status describes a node's MariaDB.

    Attributes:
        state: the server's current state.
        reason: the reason why the server is not serving; empty when it is.
        clone: the progress of a running clone.
        version: the server's version; empty when unknown.
        needs_version: the version that the server needs to continue, since a newer server wrote the next
            transaction or has the only data to clone; empty when its own version is enough.
        option_effects: the server's options that act otherwise than on a single server.
        password_rules: the variables of its password validation plugins; None when unknown.
        time_zone: the server's global time zone, as an offset from UTC; empty when unknown.
        process_id: the server's process id; 0 when it does not run.
        lock: the session whose lock blocks the server's writes (on a follower, the replicated ones); None if
            there is none.
        unsynced_file_system: the type of the file system with MariaDB's data, if a power cut may take
            renames from it; otherwise empty.
        doubtful_events: the scheduled events that the leader keeps disabled, since they may have run.
        apply_retries: the times in a row that the server has failed to apply the same transaction.
        data: "sound"; "disputed" if a table differs from another member's and nobody can tell which is
            right; "damaged" if a table is shown to be wrong, or lacks a change.
        concerns: what the member has seen against its own data.
    """

    state: DatabaseState
    reason: str = ""
    clone: CloneStatus | None = None
    version: str = ""
    needs_version: str = ""
    option_effects: tuple[OptionStatus, ...] = ()
    password_rules: dict[str, str] | None = None
    time_zone: str = ""
    process_id: int = 0
    lock: LockStatus | None = None
    unsynced_file_system: str = ""
    doubtful_events: tuple[str, ...] | None = None
    apply_retries: int = 0
    data: str = "sound"
    concerns: tuple[ConcernStatus, ...] = ()


class LogStatus(Shown):
    """This status describes a node's Raft log.

    Attributes:
        first_index: the oldest entry that the log still holds.
        last_index: the newest entry, committed or not.
        commit_index: the newest entry that a majority holds, as far as this node knows.
        problem: the reason why the log cannot be written at the moment; empty when it can.
    """

    first_index: int = 0
    last_index: int = 0
    commit_index: int = 0
    problem: str = ""


class AppliedStatus(Shown):
    """This status shows how much of the log a node's MariaDB has applied.

    Attributes:
        sequence: the GTID sequence of the newest applied group.
        index: the log index of that group.
        lag_groups: the number of committed groups that are not applied yet.
        lag_seconds: the time since the oldest unapplied group was committed; 0 without any. None if unknown,
            as while MariaDB does not serve or the member is not heard from.
        settled_index: the log index up to which MariaDB's data survives a power cut.
    """

    sequence: int = 0
    index: int = 0
    lag_groups: int = 0
    lag_seconds: float | None = None
    settled_index: int = 0


class LeaderStatus(Shown):
    """These fields identify the cluster's leader."""

    id: str
    name: str
    address: str


class LoadStatus(Shown):
    """This status shows how the main thread of a process has spent the last 30 seconds; 0 when unknown.

    Attributes:
        busy: the share of the time in which it ran or waited for a core, from 0 to 1.
        waiting: the share of the time in which it waited for a core.
    """

    busy: float = 0.0
    waiting: float = 0.0


class FailedTaskStatus(Shown):
    """A task of a member has failed within the last 15 minutes, and is started again.

    Attributes:
        name: the task's job, in words.
        error: the class of its last exception.
        times: the number of its failures.
    """

    name: str
    error: str
    times: int


class DeadlyStatementStatus(Shown):
    """Within the last 15 minutes, a statement was in flight on two servers that were lost.

    Attributes:
        digest: the id of its digest, as in `/cluster/statements`.
        text: the beginning of its text, without literals.
        user: the user who sent it; empty for an HTTP request.
    """

    digest: str
    text: str
    user: str


class CertificateStatus(Shown):
    """A member has loaded this from a file of the operator's certificates.

    Attributes:
        file: the file's path.
        subject: the subject of its first certificate; empty if it cannot be read.
        serial: the serial number of that certificate, in hexadecimal.
        ends: the earliest expiry of its certificates, in seconds since 1970; 0 if they cannot be read.
        refusal: the reason why the file's present content is not loaded; empty if it is.
    """

    file: str
    subject: str
    serial: str
    ends: float
    refusal: str


class HostStatus(Shown):
    """A member reports these facts about its machine and its process.

    Attributes:
        version: WolfScale's version; empty when unknown.
        disk_total_bytes: the size of the file system that holds the member's data directory, or of the log's
            or MariaDB's own file system if less of that is left; 0 when unknown.
        disk_free_bytes: the free space on that file system.
        clone_missing_bytes: the space that MariaDB's disk lacks for a clone beside the data; 0 if none.
        log_problem: the reason why the member's log cannot be written at the moment; empty when it can.
        proxy_problem: the reason why the member's proxy can open no session on the leader; empty when it can.
        log_held_for: the names of the members for which its log is kept beyond its limits.
        fsync: true if the member syncs its log before it acknowledges anything.
        certificate_ends: the earliest expiry of the member's configured certificates, in seconds since 1970;
            0 without any.
        certificate_due: the time by which that certificate should be replaced, in seconds since 1970; 0
            without any.
        certificate_file: the path of that certificate.
        certificates: the operator's certificates that the member has loaded.
        secret_fingerprint: a short name for its secret; empty when unknown.
        previous_secret_fingerprint: that of the previous secret; empty unless it still accepts one.
        previous_secret_users: the programs and HTTP clients that use the previous secret there, in words.
        clock_offset_seconds: the time by which the member's clock is ahead of the responding node's, to a
            fraction of a second.
        process_load: the load of the member's own process.
        worker_loads: the load of each of its proxy workers; empty when unknown.
        failed_tasks: its tasks that have failed lately.
        deadly_statements: its clients' statements that were lately in flight on two servers that were lost.
        old_members: the names of the members that it refuses, because their releases are too old.
        old_proxies: the hosts of the standalone proxies and commands up to 0.7.0 that are connected to it.
    """

    version: str = ""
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
    certificates: tuple[CertificateStatus, ...] = ()
    secret_fingerprint: str = ""
    previous_secret_fingerprint: str = ""
    previous_secret_users: tuple[str, ...] = ()
    clock_offset_seconds: float = 0.0
    process_load: LoadStatus = LoadStatus()
    worker_loads: tuple[LoadStatus, ...] = ()
    failed_tasks: tuple[FailedTaskStatus, ...] = ()
    deadly_statements: tuple[DeadlyStatementStatus, ...] = ()
    old_members: tuple[str, ...] = ()
    old_proxies: tuple[str, ...] = ()


class MemberStatus(Shown):
    """The responding node knows this about a member, from Raft and from the member's own reports.

    Attributes:
        id: the member's identity, created at its first start.
        name: the member's configured name.
        number: the member's number, assigned by the cluster and never reused.
        address: `host:port` of the member's peer port.
        suffrage: voter, learner or witness.
        wants_vote: true if a learner is to get a vote once its data is complete.
        alive: true if the member was heard from recently.
        stopping: true if the member is alive and being stopped, so that it wants no new clients.
        unreachable: the reason why the responding node cannot connect to the member; empty when it can.
        cannot_reach: the ids of the members that this member has not reached for some seconds, though both
            are up.
        silent_seconds: the time since the member was last heard from; None if it never was.
        match_index: the newest entry that the member is known to hold; known by the leader only, else 0.
        database: the status of the member's MariaDB, as the member reports it.
        applied: the member's progress in applying the log, as it reports it.
        writable: true if the member reports that it takes writes.
        leader: the id of the leader that the member reports; empty if it knows none; None if unknown.
        mysql_address: `host:port` where applications connect, as the member reports it; empty when other
            machines cannot.
        api_url: `http://host:port` of the member's HTTP API, as it reports it; empty when it serves none that
            other machines can reach.
        host: the member's machine, as the member reports it.
        sessions: the number of client sessions on the member's proxy; None if it has none, or is not heard
            from.
        slow: `disk` or `processor` if that makes the member far slower than the others; otherwise None.
        delay_seconds: the member's usual delay by each of the two: the duration of a sync of its log, and the
            time by which its process wakes up late. It is empty when unknown.
    """

    id: str
    name: str
    number: int
    address: str
    suffrage: str
    wants_vote: bool = True
    alive: bool
    stopping: bool = False
    unreachable: str = ""
    cannot_reach: tuple[str, ...] = ()
    silent_seconds: float | None = None
    match_index: int = 0
    database: DatabaseStatus
    applied: AppliedStatus = AppliedStatus()
    writable: bool = False
    leader: str | None = None
    mysql_address: str = ""
    api_url: str = ""
    host: HostStatus = HostStatus()
    sessions: int | None = None
    slow: str | None = None
    delay_seconds: dict[str, float] = {}


class ProxyStatus(Shown):
    """This status shows a proxy's address, its current sessions, and its counters since the node started."""

    address: str = ""
    sessions: int = 0
    counters: dict[str, int] = Field(default_factory=dict)


class ProcessStatus(Shown):
    """This status shows the id, version, uptime and memory use of the node's process."""

    process_id: int
    version: str
    uptime_seconds: float
    rss_bytes: int = 0


class FailoverStatus(Shown):
    """This status estimates what would happen if the leader failed now.

    Attributes:
        spare_leaders: the number of other voters whose MariaDB could become the primary.
        successor: the name of the best-placed of those voters; empty without any.
        seconds: the estimated time that the successor would need to accept writes once it is elected; None if
            there is no successor, or the other members are not a majority.
        slowest_sequence: the GTID sequence number of the large transaction or DDL that has the greatest part
            in that time; 0 unless such work accounts for most of it.
    """

    spare_leaders: int
    successor: str = ""
    seconds: float | None = None
    slowest_sequence: int = 0


class DifferingStatus(Shown):
    """A table or database differs on these members from the `sound` ones; without any, all are named."""

    name: str
    members: tuple[str, ...]
    sound: tuple[str, ...] = ()


SKIPPED_CHANGES = (
    "a forced recovery on {node} may have skipped changes of {tables}, from sequence {sequence} on"
)
"""The alert and `wolfscale accept-skipped` describe a `SkippedStatus` with these words."""


class SkippedStatus(Shown):
    """A last resort has skipped changes, or cannot show that it has made them exactly once.

    Attributes:
        id: the name by which `POST /cluster/accept-skipped` clears this entry.
        member: the member with whose data the cluster has gone on.
        sequence: the GTID sequence number of the first such change.
        tables: the tables that may be wrong, by their names at that time; None if any may be.
        definitions: true if any definition, stored program or account may be wrong too.
    """

    id: str
    member: str
    sequence: int
    tables: tuple[str, ...] | None = None
    definitions: bool = False

    def shown_tables(self) -> str:
        """Return what may be wrong, in words."""
        named = [*(self.tables or ()), *(["definitions or accounts"] if self.definitions else [])]
        return ", ".join(named) or "any table"

    def __str__(self) -> str:
        return SKIPPED_CHANGES.format(node=self.member, tables=self.shown_tables(), sequence=self.sequence)


class VerificationStatus(Shown):
    """This status shows what the comparisons of the members' data have found.

    Attributes:
        equal_at: the start of the last comparison that found all data equal, in seconds since 1970; None if
            there was none.
        differing: the first objects that differed when they were last compared.
        skipped: what last resorts have skipped, until an operator accepts it.
    """

    equal_at: float | None = None
    differing: tuple[DifferingStatus, ...] = ()
    skipped: tuple[SkippedStatus, ...] = ()


class SchemaProgressStatus(Shown):
    """This status shows how far one member is with a schema change.

    Attributes:
        name: the member's name.
        phase: "not begun", "waiting for a lock", "copying rows", "building indexes", "altering in place",
            "waiting for the leader", "running", "done" or "unknown"; later releases may have others.
        seconds: the time for which the member has been running the statement; None unless it is running it.
        percent: MariaDB's estimate of how much of the phase is done; None if it has none.
    """

    name: str
    phase: str
    seconds: float | None = None
    percent: float | None = None


class SchemaChangeStatus(Shown):
    """At least one member has been altering, indexing or optimizing a table for a second or more.

    Attributes:
        tables: the table, as `database.table`; OPTIMIZE TABLE may name several.
        members: the progress of each member that has a MariaDB.
    """

    tables: tuple[str, ...]
    members: tuple[SchemaProgressStatus, ...]


class SuspectStatus(Shown):
    """A restore to a time in this range may not have the data that the cluster had then.

    Attributes:
        first: the first such time, in seconds since 1970.
        last: the last such time.
        reason: the cause, in words.
        tables: the tables that may differ; none if any may.
    """

    first: float
    last: float
    reason: str
    tables: tuple[str, ...] = ()


class DrillStatus(Shown):
    """This status describes a run of `wolfscale backup drill`.

    Attributes:
        at: the time at which it ended, in seconds since 1970.
        seconds: the time that its restore took.
        outcome: `compared` with the leader, `checked` only, or `failed`.
    """

    at: float
    seconds: float
    outcome: str


class BackupStatus(Shown):
    """This status describes the automatic backups; times are in seconds since 1970.

    Attributes:
        targets: the target of each live member that has a MariaDB, by name; empty if it has none.
        keeper: the name of the member that uploads; empty if none does.
        copied_bytes: the data that the running backup has copied; None if none runs.
        problem: the reason why the last upload has failed; empty if it has not.
        place: the cluster's directory in the store; empty while no backup is known.
        restorable_from: the first restorable time after the last gap; None while no backup is known.
        restorable_to: the last restorable time; None while no backup is known.
        log_stale_at: the time after which `restorable_to` is too long ago.
        backup_at: the end of the newest backup; None while none is known.
        backup_stale_at: the time after which that backup is too old.
        gaps: the number of gaps in the archive of the log.
        suspect: the newest ranges of times to which a restore is suspect.
        proof: the newest drill that has passed; None if none has.
        failed_drill: the newest drill, if it has failed.
        undeleted: the reason why expired files have not been deleted; empty if they have.
    """

    targets: dict[str, str]
    keeper: str = ""
    copied_bytes: int | None = None
    problem: str = ""
    place: str = ""
    restorable_from: float | None = None
    restorable_to: float | None = None
    log_stale_at: float = 0.0
    backup_at: float | None = None
    backup_stale_at: float = 0.0
    gaps: int = 0
    suspect: tuple[SuspectStatus, ...] = ()
    proof: DrillStatus | None = None
    failed_drill: DrillStatus | None = None
    undeleted: str = ""

    def reaches_the_end(self, suspect: SuspectStatus) -> bool:
        """Return whether a suspect range includes the last restorable time."""
        return suspect.last >= (self.restorable_to or 0)


class ImportStatus(Shown):
    """This status describes an import; a share is between 0 and 1, and None stands for a step not under way.

    Attributes:
        source: the source's host and port.
        databases: the imported databases, which are closed to clients' writes.
        phase: `copying`, `following`, `opening` or `finished`.
        copied_share: the estimated part that is copied.
        copy_seconds_left: the estimated time until all is copied.
        copy_silent_seconds: the time since the copy last reported.
        lag_seconds: how far the cluster is behind the source, measured about once a second.
        compared_share: the estimated part that is compared with the source.
        compared_seconds_ago: the time since the comparison ended; None until then.
        differing: the first tables that differ from the source's.
        problem: the reason why the source is not copied or followed; empty if it is.
        stopped: whether the import waits for the operator; otherwise it keeps trying.
        without_rows: the first tables that stay empty, and are not compared.
        at_finish: the first tables that are copied only at the finish, and are not compared.
    """

    source: str
    databases: tuple[str, ...]
    phase: str
    copied_share: float | None = None
    copy_seconds_left: float | None = None
    copy_silent_seconds: float | None = None
    lag_seconds: float | None = None
    compared_share: float | None = None
    compared_seconds_ago: float | None = None
    differing: tuple[str, ...] = ()
    problem: str = ""
    stopped: bool = False
    without_rows: tuple[str, ...] = ()
    at_finish: tuple[str, ...] = ()


class SettingStatus(Shown):
    """A setting that should be equal differs between the members that are up and report theirs.

    Attributes:
        name: a global variable of MariaDB, or `[section] key` of the configuration.
        values: the value by member; None if its server lacks the variable. A hash stands for a secret.
        follows_version: true if members with the same version of MariaDB have the same value.
    """

    name: str
    values: dict[str, str | None]
    follows_version: bool = False


class NodeStatus(Shown):
    """`GET /status` returns this complete status of one node.

    Attributes:
        writable: true if this node's MariaDB is the primary and takes writes.
        leader: the leader, as far as this node knows; None during an election.
        members: all members, this node included.
        joining: the step that this node is taking or waiting for to become a member; empty when it is one.
        replaced: the takeover that has left this node out, so that it serves no clients; empty if none has.
        failover: the estimated cost of losing the leader now; None while no leader is known.
        flow_control_share: the share of the last ten seconds for which the leader kept commits waiting, so
            that its followers catch up; from 0 to 1.
        verification: what the comparisons of the members' data have found; None if no member compares.
        schema_changes: the schema changes that are running on any member.
        backup: the automatic backups; None if no live member has a target.
        importing: the import that is not finished; None without one, or without a writable leader.
        differing_settings: the variables and configuration keys that differ between members.
        read_lease: true while this node holds a read lease, so that commits wait until it has received them.
        reads_unconfirmed: true while no leader responds, so that reads at the level `cluster` wait or fail.
    """

    id: str
    name: str
    number: int
    address: str
    role: RaftRole
    term: int
    leader: LeaderStatus | None
    log: LogStatus
    applied: AppliedStatus
    database: DatabaseStatus
    writable: bool
    members: tuple[MemberStatus, ...]
    proxy: ProxyStatus | None = None
    process: ProcessStatus
    joining: str = ""
    replaced: str = ""
    failover: FailoverStatus | None = None
    flow_control_share: float = 0.0
    verification: VerificationStatus | None = None
    schema_changes: tuple[SchemaChangeStatus, ...] = ()
    backup: BackupStatus | None = None
    importing: ImportStatus | None = None
    differing_settings: tuple[SettingStatus, ...] = ()
    read_lease: bool = False
    reads_unconfirmed: bool = False


class ClusterStatus(Shown):
    """`GET /cluster` returns this view of the cluster from one node.

    Attributes:
        seen_by: the name of the responding node.
        writable: true if a member reports that it takes writes in the current term.
        voters: the number of members that count for a majority.
        alive_voters: the number of voters that were heard from recently.
        blocked_voters: the number of those that cannot acknowledge a commit, since they cannot write their
            log or are cut off from the leader.
    """

    seen_by: str
    term: int
    leader: LeaderStatus | None
    writable: bool
    voters: int
    alive_voters: int
    blocked_voters: int = 0
    commit_index: int
    members: tuple[MemberStatus, ...]


class ClusterNode(Shown):
    """`GET /cluster/nodes` shows each member's addresses, its role, and whether it can serve clients.

    Attributes:
        id: the member's identity, created at its first start.
        name: the member's configured name.
        number: the member's number, assigned by the cluster and never reused.
        role: the member's role in the cluster, as far as the responding node knows.
        alive: true if the member was heard from recently.
        healthy: true if the member can serve clients, according to its own reports and the responding node.
        reason: the reason why the member is not healthy; empty when it is.
        writable: true if the member takes writes.
        state: the state of the member's MariaDB when it was last heard from, like the lag.
        lag_groups: the number of committed transactions that the member has not applied yet.
        lag_seconds: the time since the oldest unapplied transaction was committed; 0 without any; None if
            unknown.
        mysql_address: `host:port` where applications connect; empty when other machines cannot.
        api_url: the URL of the member's HTTP API; empty when other machines cannot reach it.
        peer_address: `host:port` where the other nodes connect.
    """

    id: str
    name: str
    number: int
    role: RaftRole
    alive: bool
    healthy: bool
    reason: str
    writable: bool
    state: DatabaseState
    lag_groups: int
    lag_seconds: float | None = None
    mysql_address: str
    api_url: str
    peer_address: str


class ClusterNodes(Shown):
    """`GET /cluster/nodes` returns this list of the members as one node sees them.

    Attributes:
        seen_by: the name of the responding node.
        nodes: all members, this node included.
    """

    seen_by: str
    nodes: tuple[ClusterNode, ...]


class HealthStatus(Shown):
    """`GET /health` reports whether a load balancer should send clients to this node.

    A caller on another machine without a token gets only `healthy` and `reason`.

    Attributes:
        healthy: true if the node can serve clients; without `prefer` the status is then 200, otherwise 503.
        reason: the reason why the node is not healthy; empty when it is.
    """

    healthy: bool
    reason: str
    name: str | None = None
    role: RaftRole | None = None
    writable: bool | None = None
