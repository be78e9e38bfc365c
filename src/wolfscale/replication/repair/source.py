"""The leader is the only source of a repair, and data in doubt waits while such a leader may still come."""

import trio

from wolfscale.mysql.mariadb_versions import series_of
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.members.candidates import are_stranded
from wolfscale.replication.members.cluster import Cluster, Peer, primary_of
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded

LOG_SECONDS = 5.0
"""A repair waits this long for the leader's notice, or for its whole log."""
VOTER_SECONDS = 30.0
"""While no member takes writes, a clone waits this long for a voter that may return with good data."""
POLL_SECONDS = 0.1
_LACKS_DATA = frozenset({DatabaseState.CLONE_NEEDED, DatabaseState.CLONING})
_MAY_LEAD = frozenset(
    {DatabaseState.REPLICA, DatabaseState.PROMOTING, DatabaseState.PRIMARY, DatabaseState.DEMOTING}
)


class RepairSource:
    """A member finds the leader here that it can be repaired from, or the reason why there is none."""

    def __init__(self, cluster: Cluster, database: Database) -> None:
        self._cluster = cluster
        self._database = database
        self._doubt: CloneNeeded | None = None
        self._voter_due: float | None = None

    def leader(self) -> Peer | None:
        """Return the leader if it takes writes and this member can be compared with it."""
        if (primary := primary_of(self._cluster)) is None or primary.notice.verification is None:
            return None
        is_alike = series_of(primary.notice.server_version) == series_of(self._database.version)
        return primary if is_alike else None

    async def wait_for_notice(self) -> None:
        """Wait some time for a new leader's notice, which may be on its way."""
        cluster = self._cluster
        with trio.move_on_after(LOG_SECONDS):
            await cluster.changes.wait_until(lambda: cluster.is_leader or self.leader() is not None)

    async def is_awaited(self, doubt: CloneNeeded) -> bool:
        """Return whether a source, or a better one, may still come, so that no repair or clone begins yet."""
        if doubt is not self._doubt:  # a last resort may have ended the earlier doubt during the wait
            self._doubt, self._voter_due = doubt, None
        # Without a majority a clone would help nobody, and the voters that return may have good data.
        lacks_majority = self.leader() is None and not await self.has_whole_log()
        # The donor may have fallen into doubt meanwhile, and a last resort then brings a source.
        is_stranded = are_stranded(self._cluster.peers())
        return lacks_majority or is_stranded or self._awaits_leader() or self._awaits_voter()

    async def has_whole_log(self) -> bool:
        """Return whether this node gets the leader's whole log within `LOG_SECONDS`."""
        with trio.move_on_after(LOG_SECONDS):
            if await self._cluster.has_whole_log():
                return True
            await trio.sleep(POLL_SECONDS)
        return False

    def why_none(self) -> str:
        """Return why no member can be the source."""
        if primary_of(self._cluster) is not None:
            return "there is no leader with the same versions of MariaDB and WolfScale"
        if self._all_voters_lack_data():
            return "no voter has good data"
        return f"no voter with good data has returned within {VOTER_SECONDS:.0f} s"

    def _awaits_leader(self) -> bool:
        """Return whether no member takes writes, or a damaged one does, while a better one is about to."""
        voters = [peer.notice for peer in self._cluster.peers() if peer.votes]
        able = [notice for notice in voters if notice.state in _MAY_LEAD]
        if (primary := primary_of(self._cluster)) is not None:
            return any(other.soundness > primary.notice.soundness is Soundness.DAMAGED for other in able)
        return bool(able) or any(notice.state is DatabaseState.RECOVERING for notice in voters)

    def _awaits_voter(self) -> bool:
        """Return whether no member takes writes, and a voter that is absent or stopped still has time."""
        if primary_of(self._cluster) is None and not self._all_voters_lack_data():
            if self._voter_due is None:
                self._voter_due = trio.current_time() + VOTER_SECONDS
            if trio.current_time() < self._voter_due:
                return True
        self._voter_due = None
        return False

    def _all_voters_lack_data(self) -> bool:
        cluster = self._cluster
        lacking = sum(peer.votes and peer.notice.state in _LACKS_DATA for peer in cluster.peers())
        return lacking >= cluster.votes_elsewhere
