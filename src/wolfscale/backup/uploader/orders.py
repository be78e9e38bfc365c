"""A node tells its uploader process what to do with these messages; the module keeps its imports small."""

import msgspec

from wolfscale.backup.store.names import FULL_VERSION, TermMark
from wolfscale.replication.members.backups import WrongData

DAY_SECONDS = 86_400


class Schedule(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule says when backups and the log are uploaded, and how long they are kept; times in seconds.

    Attributes:
        every: the time between two backups.
        offset: the time after midnight UTC at which one of them begins.
        keep: the time for which each moment stays restorable.
        archive_every: the time between two uploads of the log.
        weeks: the number of weeks for which a full backup of each week is kept.
        months: the same for months.
        full_every: the greatest age of a differential backup's base.
        largest_share: the greatest size of a differential backup, as a share of its base's.
    """

    every: float
    offset: float
    keep: float
    archive_every: float
    weeks: int = 0
    months: int = 0
    full_every: float = 7 * DAY_SECONDS
    largest_share: float = 0.5

    def next_after(self, began_at: float) -> float:
        """Return when the next backup is due after one that began at this time."""
        return ((began_at - self.offset) // self.every + 1) * self.every + self.offset

    def is_due(self, began_at: float, now: float) -> bool:
        """Return whether a backup is due after one that began then, perhaps by a clock that was far ahead."""
        return not began_at - self.every <= now < self.next_after(began_at)


class Source(msgspec.Struct, frozen=True, kw_only=True):
    """A backup is taken from this server; `program` is its mariadbd."""

    socket_path: str
    user: str
    password: str
    data_directory: str
    program: str | None


class Wish(msgspec.Struct, frozen=True, kw_only=True):
    """An operator asks for a backup, perhaps a full one, that has the transaction with a sequence number."""

    id: str
    sequence: int
    is_full: bool


class Orders(msgspec.Struct, frozen=True, kw_only=True):
    """A node sends its uploader these facts once a second.

    Attributes:
        at: the time at which they were true, in seconds since 1970.
        schedule: the times of uploads and expiry.
        history: the marks of the terms whose beginning is committed, oldest first.
        history_at: the history has every term that was committed anywhere before this time.
        members: the names of all members.
        addresses: the peer addresses of the live members that serve the log, this one's first.
        applied_sequence: the GTID sequence number that the node's server has applied.
        committed_sequence: that of the newest transaction that the node knows to be committed.
        lineage: the term in which the cluster last continued from doubtful data; 0 if it never has.
        source: the node's server; None while no backup may be taken from it.
        newest_lineage: the greatest `lineage` of any live member.
        wrong: the cases of wrong data that the cluster remembers.
        compared_for: the ids of the uploader's requests whose comparison has found this member right.
        is_alone: whether no other member has data, so that only an operator can find this one right.
        leader_ahead: the seconds by which the leader's clock, which dates the transactions, is ahead.
        others_ahead: the same for the slowest clock of the other live members; None if there are none.
        store_format: the newest format of manifests that all live members with a target read.
        wishes: the backups that operators wait for.
    """

    at: float
    schedule: Schedule
    history: tuple[TermMark, ...]
    history_at: float = 0.0
    members: tuple[str, ...]
    addresses: tuple[str, ...]
    applied_sequence: int
    committed_sequence: int = 0
    lineage: int
    source: Source | None
    newest_lineage: int = 0
    wrong: tuple[WrongData, ...] = ()
    compared_for: tuple[str, ...] = ()
    is_alone: bool = False
    leader_ahead: float = 0.0
    others_ahead: float | None = None
    store_format: int = FULL_VERSION
    wishes: tuple[Wish, ...] = ()
