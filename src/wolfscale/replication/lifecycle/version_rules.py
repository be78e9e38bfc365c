"""These rules apply while the cluster's servers run different MariaDB versions, as during an upgrade.

A server never replicates from a newer one. Before it writes anything, a leader therefore transfers leadership
to any member with an older MariaDB that can lead. If none could and a newer server has written, the older
servers wait until their packages are upgraded.
"""

from collections.abc import Callable, Sequence

from wolfscale.common import logs
from wolfscale.mysql.mariadb_versions import is_newer, series_name
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.log.positions import newest_writer
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.members.candidates import best_donor, version_for_data
from wolfscale.replication.members.cluster import Cluster, Peer
from wolfscale.replication.members.steps import DatabaseState

log = logs.logger("wolfscale.replication.version_rules")


class VersionRules:
    """The version rules compare this member's MariaDB version with those of the other members."""

    def __init__(self, cluster: Cluster, database: Database, binlog_server: BinlogServer) -> None:
        self._cluster = cluster
        self._database = database
        self._binlog_server = binlog_server

    @property
    def outdated(self) -> bool:
        """Return whether a newer server wrote the next group, so that this server must not apply it."""
        return bool(self._binlog_server.held)

    async def watch(self, changed: Callable[[], None]) -> None:
        """Call `changed` whenever this server becomes too old for the log, or ceases to be."""
        known = self.outdated

        def has_changed() -> bool:
            return self.outdated is not known

        while True:
            await self._binlog_server.changes.sleep_until(has_changed)
            known = self.outdated
            if known:
                log.warning(
                    "this MariaDB is too old to apply the log: upgrade it",
                    reason=self.why(self._binlog_server.held),
                )
            changed()

    def known(self) -> tuple[list[str], bool]:
        """Return the known versions of the members' servers, and whether every voter's is among them."""
        peers = [peer for peer in self._cluster.peers() if peer.notice.server_version]
        versions = [self._database.version, *(peer.notice.server_version for peer in peers)]
        return versions, sum(peer.votes for peer in peers) >= self._cluster.votes_elsewhere

    def two_phase_alter(self) -> bool:
        """Return whether all known members can run an ALTER beside the leader."""
        peers = [peer.notice for peer in self._cluster.peers() if peer.notice.server_version]
        return self._database.two_phase_alter and all(notice.two_phase_alter for notice in peers)

    def donor(self, failed: Sequence[str] = ()) -> Peer | None:
        """Choose a donor whose data this server's version can open, or return None."""
        return best_donor(self._cluster.peers(), self._database.version, failed)

    def needs_version(self, state: DatabaseState) -> str:
        """Return the MariaDB version that this member needs to continue, or "" if its own suffices."""
        if state is DatabaseState.CLONE_NEEDED and self.donor() is None:
            return version_for_data(self._cluster.peers(), self._database.version)
        return self._binlog_server.held if state is DatabaseState.REPLICA else ""

    def why(self, needed: str) -> str:
        """Return the message that asks the operator to upgrade MariaDB to the needed version."""
        return (
            f"MariaDB {series_name(self._database.version)} cannot read what {series_name(needed)} wrote: "
            "upgrade its packages and restart the node"
        )

    def able_to_follow(self, peers: Sequence[Peer]) -> Sequence[Peer]:
        """Return the peers, except those whose server is older than the one that last wrote to the log."""
        if not any(is_newer(self._database.version, peer.notice.server_version) for peer in peers):
            return peers
        written_by = newest_writer(self._cluster.log)
        return [peer for peer in peers if not is_newer(written_by, peer.notice.server_version)]
