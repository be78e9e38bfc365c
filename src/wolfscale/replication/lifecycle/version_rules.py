"""What it means for one member that the cluster's servers are of different versions, as during an upgrade.
A server never follows a newer one. So a leader gives way to a member with an older MariaDB that can lead,
before it writes anything. Once a newer one has written, since no older one could lead, the older ones wait
until their packages are upgraded.
"""

from collections.abc import Callable, Sequence

from wolfscale import logs
from wolfscale.mariadb_versions import is_newer, series_name
from wolfscale.replication.feed.feed import Feed
from wolfscale.replication.log.positions import newest_writer
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.members.candidates import donor, version_for_data
from wolfscale.replication.members.cluster import Cluster, Peer
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.replication.version_rules")


class VersionRules:
    """Compares this member's server with the others'."""

    def __init__(self, cluster: Cluster, database: Database, feed: Feed) -> None:
        self._cluster = cluster
        self._database = database
        self._feed = feed

    @property
    def outdated(self) -> bool:
        """Whether a newer server wrote what comes next in the log, so that this one must not apply it."""
        return bool(self._feed.held)

    async def watch(self, changed: Callable[[], None]) -> None:
        """Call when this server has become outdated, or is no longer."""
        known = self.outdated
        while True:
            await self._feed.changes.wait()
            if self.outdated is not known:
                known = self.outdated
                if known:
                    log.warning("MariaDB waits for an upgrade", reason=self.why(self._feed.held))
                changed()

    def known(self) -> tuple[list[str], bool]:
        """The versions of the servers that could lead, and whether these are all."""
        peers = [peer for peer in self._cluster.peers() if peer.notice.server_version]
        versions = [self._database.version, *(peer.notice.server_version for peer in peers)]
        return versions, sum(peer.votes for peer in peers) >= self._cluster.votes_elsewhere

    def donor(self) -> Peer | None:
        """Whose data this server can open."""
        return donor(self._cluster.peers(), self._database.version)

    def needs_version(self, state: DatabaseState) -> str:
        """The version of MariaDB without which this member cannot go on; empty when its own will do."""
        if state is DatabaseState.CLONE_NEEDED and self.donor() is None:
            return version_for_data(self._cluster.peers(), self._database.version)
        return self._feed.held if state is DatabaseState.REPLICA else ""

    def why(self, needed: str) -> str:
        """The same in words."""
        return (
            f"MariaDB {series_name(self._database.version)} cannot read what {series_name(needed)} wrote: "
            "upgrade its packages and restart the node"
        )

    def able_to_follow(self, peers: Sequence[Peer]) -> Sequence[Peer]:
        """Return the peers without those whose server is older than the one that has last written."""
        if not any(is_newer(self._database.version, peer.notice.server_version) for peer in peers):
            return peers
        written_by = newest_writer(self._cluster.log)
        return [peer for peer in peers if not is_newer(written_by, peer.notice.server_version)]
