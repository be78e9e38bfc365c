"""Members tell each other in their notices who uploads backups, and what the store can restore."""

from enum import StrEnum

import msgspec

from wolfscale.mysql.changed_tables import TableName

UNSAFE_DDL = "the log has DDL that gives each server another result, such as a new column with DEFAULT UUID()"
"""A restore past such a statement is suspect for this reason."""


class WrongData(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster remembers that a member's tables were in question, since its backups outlast the repair.

    Attributes:
        id: a random number, which changes whenever a further table is found.
        member: the member's name; empty if the cause is unsafe DDL.
        tables: the tables; none if they are too many.
        since: the time at which all data had last been found equal, in seconds since 1970; 0 if never.
        until: the time at which the last of the tables was found.
        sequence: the GTID sequence number of that DDL, which concerns every earlier backup; otherwise 0.
    """

    id: int
    member: str
    tables: tuple[str, ...]
    since: float
    until: float
    sequence: int = 0


class ComparisonRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A drill asks the members to compare what it has found different or corrupt in a backup.

    Attributes:
        objects: the objects; None for all data.
        sequence: the GTID sequence number after which DDL may have given them other names.
    """

    objects: tuple[TableName, ...] | None
    sequence: int


class SuspectRange(msgspec.Struct, frozen=True, kw_only=True):
    """A restore to a time in this range may not have the data that the cluster had then.

    Attributes:
        times: the first and the last time, in seconds since 1970.
        reason: the cause, in words.
        tables: the tables that may differ; none if any may.
    """

    times: tuple[int, int]
    reason: str
    tables: tuple[str, ...] = ()


class Outcome(StrEnum):
    """A drill ends with one of these outcomes."""

    COMPARED = "compared"
    """The restored tables are intact, and equal the leader's."""
    CHECKED = "checked"
    """The restored tables are intact, and not all of them could be compared."""
    FAILED = "failed"


class Drill(msgspec.Struct, frozen=True, kw_only=True, order=True):
    """A drill has tried a restore from the store.

    Attributes:
        at: the time at which it ended, in seconds since 1970.
        seconds: the time that the restore took, without the checks.
        outcome: an `Outcome`; later releases may have others.
    """

    at: int
    seconds: int
    outcome: str


class Restorable(msgspec.Struct, frozen=True, kw_only=True):
    """An uploader has found this in the store; times are in seconds since 1970.

    Attributes:
        at: the time at which it was true.
        place: the cluster's directory in the store, or the target while it has none.
        times: the first and the last time of the newest span that can be restored; None without a backup.
        gaps: the number of places at which the log's archive has broken off for good.
        backup_at: the end of the newest backup; 0 without any.
        stale_at: the time after which that backup counts as stale; 0 without any.
        suspect: the newest ranges of times that are suspect.
        proof: the newest drill that has passed.
        failed_drill: the newest drill, if it has failed.
    """

    at: float
    place: str
    times: tuple[int, int] | None = None
    gaps: int = 0
    backup_at: float = 0.0
    stale_at: float = 0.0
    suspect: tuple[SuspectRange, ...] = ()
    proof: Drill | None = None
    failed_drill: Drill | None = None


class BackupOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """A backup that an operator has asked for has ended in this way.

    Attributes:
        problem: why it has failed; empty if it is in the store.
        name: its name.
        base: the name of its base; empty if it is full.
        stored_bytes: its size.
        suspect: why a restore of it may give wrong data; empty if nothing is known.
    """

    problem: str = ""
    name: str = ""
    base: str = ""
    stored_bytes: int = 0
    suspect: str = ""


class UploaderReport(msgspec.Struct, frozen=True, kw_only=True):
    """An uploader reports its work to its node.

    Attributes:
        restorable: what the store has; None until it has been listed.
        copied_bytes: the data that the running backup has copied; None if none runs.
        problem: why the last upload of the log, or else the last backup, has failed; empty if it has not.
        undeleted: why the expired files have not been deleted; empty if they have.
        requests: the comparisons that the member's next backup needs, by the id of their suspicion.
        outcomes: how the backups that its orders ask for have ended, by their id.
    """

    restorable: Restorable | None = None
    copied_bytes: int | None = None
    problem: str = ""
    undeleted: str = ""
    requests: dict[str, ComparisonRequest] = {}
    outcomes: dict[str, BackupOutcome] = {}


class BackupNotice(msgspec.Struct, frozen=True, kw_only=True):
    """A member's notice says this about automatic backups.

    Attributes:
        target: the member's `[backup] target`; empty if it has none, and so never becomes the uploader.
        archive_seconds: its time between two uploads of the log.
        store_format: the newest format of manifests that it reads.
        appointed: the id of the uploader, if this member leads and has appointed one.
        keeps: whether this member is the uploader.
        gave_up_at: the time at which it last gave up after failures; 0 if it has succeeded since.
        report: its uploader's report, with the newest `restorable` that any member has published.
    """

    target: str = ""
    archive_seconds: int = 0
    store_format: int = 1
    appointed: str = ""
    keeps: bool = False
    gave_up_at: float = 0.0
    report: UploaderReport = UploaderReport()

    @property
    def is_running(self) -> bool:
        """Return whether the member is taking a backup, which its promotion would end."""
        return self.keeps and self.report.copied_bytes is not None
