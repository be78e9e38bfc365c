"""The cluster falls back on the best doubtful data if no member's data can be trusted.

This happens when all machines lose power during DDL, for example, and leaves no donor for a clone. Once the
leader knows that no member has good data, the member with the best data replays the rest of the log, and
treats an error that means "already done" as success. The others clone from that member. No operator is
needed, and no two servers end up different.

Every acknowledged group is in the log, or in the data of every member for which the log was truncated. Any
data will therefore do if the log is complete from its position on; the best data needs the least guessing.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from enum import Enum
from typing import NamedTuple, Self

import trio

from wolfscale import logs
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.log.fragments import Fragment, decode_fragment
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.replica_errors import RETRY_SECONDS, ReplicaBroken, passes
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus, failure
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Doubt, Salvage, Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason, Position
from wolfscale.replication.recovery.node_record import NodeRecord

log = logs.logger("wolfscale.replication.last_resort")

ALREADY_DONE = frozenset(
    {
        1007,  # database exists
        1008,  # database does not exist any more
        1050,  # table exists
        1051,  # table does not exist any more
        1060,  # column exists
        1061,  # key exists
        1062,  # row exists: CREATE ... SELECT, or a table without transactions
        1091,  # column or key does not exist any more
        1146,  # table has another name already
        1304,  # routine exists
        1305,  # routine does not exist any more
        1359,  # trigger exists
        1360,  # trigger does not exist any more
        1396,  # account exists, or does not exist any more
        1397,  # XA transaction is not known any more
        1440,  # XA transaction is prepared already
        1537,  # event exists
        1539,  # event does not exist any more
        4091,  # sequence does not exist any more
    }
)


class LastResort(Enum):
    """A leader with doubtful data and no donor takes one of these actions."""

    WAIT = "wait"
    """The leader waits, because another member may still turn out to have better data."""
    YIELD = "yield"
    """The leader transfers leadership to a member whose doubtful data is better."""
    REPLAY = "replay"
    """The leader replays the log on its own data, because no member has better data."""


class Worth(NamedTuple):
    """Members' doubtful data is compared by this tuple, field by field; higher is better.

    A replica's data is better than a primary's, however advanced the primary is: the log can give a replica
    everything again, but nothing can remove from a primary the changes that the log does not record.

    Attributes:
        doubt: the grade of what is wrong with the data.
        salvage: the further grade of hopeless data; unknown for a member of an old version.
        sequence: the highest GTID sequence number that the data may have reached.
    """

    doubt: Doubt
    salvage: int = Salvage.NOTHING
    sequence: int = 0

    @classmethod
    def of(cls, needed: CloneNeeded | None, record: NodeRecord) -> Self:
        """Grade data that needs a clone, from the reason for the clone and the node's record."""
        if needed is None:
            return cls(Doubt.HOPELESS)
        sequence = needed.position.sequence if needed.position else 0
        if needed.gap:
            return cls(Doubt.HOPELESS, sequence=sequence)
        match needed.reason:
            case CloneReason.UNSETTLED:
                unnamed = record.tenure is not None or record.intent or record.taken
                return cls(Doubt.UNNAMED if unnamed else Doubt.NAMED, sequence=sequence)
            case CloneReason.DIVERGED:
                return cls(
                    Doubt.HOPELESS, Salvage.CONFLICTS if needed.conflicts else Salvage.SURPLUS, sequence
                )
            case _:
                return cls(Doubt.HOPELESS, sequence=sequence)

    @property
    def usable(self) -> bool:
        """Return whether the cluster can continue from this data at all."""
        return self.doubt > Doubt.HOPELESS or self.salvage > Salvage.NOTHING


def judge(
    own: Worth,
    peers: Sequence[Peer],
    voters_elsewhere: int,
    *,
    patient: bool,
    soundness: Soundness = Soundness.SOUND,
) -> LastResort:
    """Decide whether a leader with doubtful data waits, transfers leadership or replays the log.

    Args:
        own: the grade of this member's data.
        peers: the members with a recent status.
        voters_elsewhere: the number of other voters, reachable or not.
        patient: whether the leader still waits for silent voters.
        soundness: what was known against this member's data before the doubt, which counts first.
    """
    voters = [peer for peer in peers if peer.votes]
    best = best_placed(peers)
    other = worth(best) if best is not None else Worth(Doubt.HOPELESS)
    # A silent voter may have good data, which is better than data that is known to differ from the log.
    patient = patient or max(own, other).doubt is Doubt.HOPELESS
    if patient and len(voters) < voters_elsewhere:
        return LastResort.WAIT
    if any(peer.notice.state is not DatabaseState.CLONE_NEEDED for peer in voters):
        return LastResort.WAIT
    if best is not None and (not own.usable or (best.notice.soundness, other) > (soundness, own)):
        return LastResort.YIELD
    return LastResort.REPLAY if own.usable else LastResort.WAIT


def best_placed(peers: Sequence[Peer]) -> Peer | None:
    """Return the voter with the best doubtful data, or None if no voter's data is usable."""
    able = [peer for peer in peers if peer.votes and worth(peer).usable]
    return max(able, key=lambda peer: (peer.notice.soundness, worth(peer)), default=None)


def worth(peer: Peer) -> Worth:
    """Return the grade that a peer reports for its data."""
    return Worth(peer.notice.doubt, peer.notice.salvage, peer.notice.applied_sequence)


def standpoint(position: Gtid | None, replicated_log: ReplicatedLog) -> Position:
    """Return the group of the log after which the replay on doubtful data starts.

    Data that is ahead of the log has all of the log. If the data's last group differs from the log's, only
    that one group is assumed to differ.
    """
    newest = newest_group(replicated_log, replicated_log.commit_index)
    if position is None or newest is None:
        return Position()
    if position.sequence > newest[0].sequence:
        return Position(gtid=newest[0], index=newest[1])
    for sequence in range(position.sequence, 0, -1):
        found = _group(replicated_log, sequence)
        if found is not None and (found[0].gtid == position or sequence < position.sequence):
            return Position(gtid=found[0].gtid, index=found[1])
    return Position()


async def replay_tolerantly(
    database: Database,
    replicated_log: ReplicatedLog,
    until: int,
    *,
    place: Callable[[Gtid], Awaitable[None]],
    force: bool = False,
) -> None:
    """Let a replica apply the log up to a GTID sequence number, skipping groups that are already done.

    Only a non-transactional group can be half applied; a transactional group that fails means that the data
    differs. An interrupted CREATE may leave an incomplete table or sequence, so the object is dropped and
    created again.

    Args:
        database: the server, whose replica threads are running.
        replicated_log: the node's log.
        until: the GTID sequence number at which the doubtful range ends.
        place: sets the server's position.
        force: whether to skip differences too; each group that cannot be applied is reported in the node's
            log.

    Raises:
        ReplicaBroken: the replica met an error that does not mean "already done".
        ServerError, ConnectionLost: the server returned an error or is gone.
    """
    applier = database.applier

    async def get_past(status: ReplicaStatus, position: int) -> bool:
        if passes(status):
            await trio.sleep(RETRY_SECONDS)
            await applier.restart()
            return True
        errno, message = failure(status)
        found = _group(replicated_log, position + 1)
        following = found[0] if found else None
        done = errno in ALREADY_DONE and following is not None and not following.plain
        if following is None or not (done or force):
            raise ReplicaBroken(errno, message)
        exists = done and errno == Errno.TABLE_EXISTS_ERROR
        leftover = created_object(status.unredacted_sql_error) if exists else None
        async with applier.stopped():
            if leftover is not None:
                log.warning("making again what may be half done", gtid=following.gtid, error=message)
                await database.drop_leftover(*leftover)
            elif done:
                log.warning("already done, going on behind it", gtid=following.gtid, error=message)
                await place(following.gtid)
            else:
                log.error(
                    "a transaction cannot be applied, going on behind it", gtid=following.gtid, reason=message
                )
                await place(following.gtid)
        return True

    async with applier.lenient() if force else nullcontext():
        if force:
            await applier.restart()  # a group may have failed in strict mode
        await applier.apply_until(until, get_past)


_NAME = r"(?:`((?:[^`]|``)+)`|([\w$]+))"
_CREATED = re.compile(
    r"Default database: '([^']*)'\. Query: '\s*CREATE\s+(?:TABLE|SEQUENCE)\s+(?:IF\s+NOT\s+EXISTS\s+)?"
    rf"{_NAME}(?:\s*\.\s*{_NAME})?",
    re.IGNORECASE,
)


def created_object(message: str) -> tuple[str, str] | None:
    """Return the schema and name of the table or sequence whose CREATE a replica's error quotes.

    Args:
        message: the replica's `Last_SQL_Error`.
    """
    found = _CREATED.search(message)
    if found is None:
        return None
    default, quoted, bare, second_quoted, second_bare = found.groups()
    first, second = (
        name.replace("``", "`") if name else other
        for name, other in ((quoted, bare), (second_quoted, second_bare))
    )
    return (first, second) if second else (default, first)


def _group(replicated_log: ReplicatedLog, sequence: int) -> tuple[Fragment, int] | None:
    """Return the last fragment of a committed group and its log index, or None if the log lacks it."""
    index = replicated_log.find_sequence(sequence)
    if index is None or not replicated_log.first_index <= index <= replicated_log.commit_index:
        return None
    [entry] = replicated_log.read(index, index, 1 << 20)
    return decode_fragment(entry.data), index
