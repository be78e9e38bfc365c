"""What a member tells its peers about its database: the notice that travels beside Raft's messages."""

from enum import IntEnum

import msgspec

from wolfscale.replication.members.steps import DatabaseState


class CloneProgress(msgspec.Struct, frozen=True, kw_only=True):
    """How far a clone is.

    Attributes:
        donor: name of the member that the data comes from.
        phase: what is being done, in words ("receiving", "preparing", "swapping").
        received_bytes: bytes of the stream received so far.
    """

    donor: str
    phase: str
    received_bytes: int


class Doubt(IntEnum):
    """What data that must be cloned is worth; more is better."""

    HOPELESS = 0
    """It diverged, is missing or of unknown position: nothing to go on with."""
    UNNAMED = 1
    """It was a primary's and may hold, half done, what nothing in the log names."""
    NAMED = 2
    """It was a replica's and may hold, half done, a group that the log has: that can be done again."""


class Salvage(IntEnum):
    """What hopeless data could still do where all members' is hopeless; more is better."""

    NOTHING = 0
    """There is none, the server does not start on it, or the log lacks what comes next."""
    CONFLICTS = 1
    """A group of the log could not be applied to it."""
    SURPLUS = 2
    """It has something that the log does not hold; the log has all that it lacks."""


class HostNotice(msgspec.Struct, frozen=True, kw_only=True):
    """The machine and the process that a member runs on.

    Attributes:
        version: WolfScale's version; empty when unknown.
        clock: the machine's clock when this was said, in seconds since 1970; 0 when unknown.
        disk_total_bytes: size of the file system that holds the data directory, or of the log's or MariaDB's
            own one if less of that is left; 0 when unknown.
        disk_free_bytes: what is left of it.
        log_problem: why its log cannot be written at the moment; empty when it can.
        fsync: the log is synced before anything is promised.
        certificate_ends: when its first given certificate expires, in seconds since 1970; 0 without any.
        certificate_due: from when on that one should have been replaced; likewise.
        certificate_file: its path.
    """

    version: str = ""
    clock: float = 0.0
    disk_total_bytes: int = 0
    disk_free_bytes: int = 0
    log_problem: str = ""
    fsync: bool = True
    certificate_ends: float = 0.0
    certificate_due: float = 0.0
    certificate_file: str = ""


class Pace(msgspec.Struct, frozen=True, kw_only=True):
    """How long commits took a leader in the last second; None where it made none.

    Attributes:
        commit_p50_ms: from the log to the commit, the median.
        commit_p99_ms: what 99 of 100 stayed below.
        flow_control_share: the share of the last ten seconds for which flow control kept commits waiting.
    """

    commit_p50_ms: float | None = None
    commit_p99_ms: float | None = None
    flow_control_share: float = 0.0


class LockNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A session whose lock a MariaDB waits for.

    Attributes:
        connection_id: its id on that server; 0 when the server cannot tell.
        user: its account's name; empty when unknown.
        host: where its client is; likewise.
        seconds: for how long it has been in the way.
    """

    connection_id: int = 0
    user: str = ""
    host: str = ""
    seconds: float = 0.0


class MemberNotice(msgspec.Struct, frozen=True, kw_only=True):
    """One member's database as its peers see it.

    Attributes:
        state: a `DatabaseState` value.
        writable: it is the primary of `term` and takes writes.
        term: the term that `writable` speaks of.
        ending: it is about to stop taking writes, as planned: no transaction shall begin on it.
        applied_sequence: GTID sequence that its MariaDB has applied; 0 when nothing.
        applied_index: log index of that group.
        committed_sequence: GTID sequence of the newest group that it knows to be committed.
        lag_seconds: how long ago the oldest group was committed that its MariaDB has yet to apply; 0: there
            is none; None: it is no replica, or an old version does not say.
        catch_up_seconds: how long its MariaDB would take, by estimate, to apply all that is committed if
            writes ended now; None: likewise.
        settled_index: log index up to which its data survives a power cut.
        reason: why it is not serving; empty when it is.
        doubt: what could be done with data that must be cloned, if nobody's is any better.
        salvage: likewise, if everybody's is hopeless: a `Salvage`.
        lineage: term of the last choice among doubtful data that this member's descends from; 0: none;
            None: an old version does not say.
        clone: progress while it clones.
        server_version: MariaDB's version; empty when unknown.
        needs_version: the version of MariaDB that it needs to go on, since a newer server than its own wrote
            what comes next, or has the only data to copy; empty when its own will do.
        retiring: it is about to stop and does not want to lead.
        priority: of the members that can lead, one with the highest shall.
        wants_vote: it is to have a vote once its data is complete.
        time_zone: its global time zone, in words; empty when unknown.
        process_id: MariaDB's process id; 0 when it does not run.
        lock: whose lock keeps its writes waiting, on a replica those that it applies; None: nobody's.
        api_url: where its HTTP side can be reached; empty when nowhere. The node adds it, the database
            knows nothing of it.
        leader: likewise, the id of the member that leads; empty when it knows none; None: an old version
            does not say.
        mysql_address: likewise, where applications can connect.
        host: likewise, the machine that it runs on.
        pace: likewise, how fast it commits while it leads.
        hears: likewise, whether it gets the notices of each other member, by id; an old version names none.
    """

    state: DatabaseState = DatabaseState.STOPPED
    writable: bool = False
    term: int = 0
    ending: bool = False
    applied_sequence: int = 0
    applied_index: int = 0
    committed_sequence: int = 0
    lag_seconds: float | None = None
    catch_up_seconds: float | None = None
    settled_index: int = 0
    reason: str = ""
    doubt: Doubt = Doubt.HOPELESS
    salvage: int = Salvage.NOTHING
    lineage: int | None = None
    clone: CloneProgress | None = None
    server_version: str = ""
    needs_version: str = ""
    retiring: bool = False
    priority: int = 1
    wants_vote: bool = True
    time_zone: str = ""
    process_id: int = 0
    lock: LockNotice | None = None
    api_url: str = ""
    leader: str | None = None
    mysql_address: str = ""
    host: HostNotice = HostNotice()
    pace: Pace = Pace()
    hears: dict[str, bool] = {}


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(MemberNotice)


def encode_notice(notice: MemberNotice) -> bytes:
    """Return the notice as it travels (MessagePack)."""
    return _encoder.encode(notice)


def decode_notice(data: bytes) -> MemberNotice:
    """Return the notice in `data`; anything unreadable counts as a member that says nothing."""
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError:
        return MemberNotice(reason="its notice cannot be read: it may run another version")
