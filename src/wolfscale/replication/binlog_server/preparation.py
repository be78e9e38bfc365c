"""The binlog server lets the node prepare the replica's tables for each non-transactional group."""

from typing import Protocol

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.selection import Slices
from wolfscale.replication.log.group_reader import LoggedGroup


class Preparation(Protocol):
    """A preparation sees each non-transactional group after its mark is durable and before it is sent."""

    def forget(self) -> None:
        """Note that the replica has connected anew."""

    def on_new_settings(self) -> None:
        """Note that the group which is sent next may change the global settings."""

    @property
    def has_global_zone(self) -> bool:
        """Return whether the next group, of any kind, may be sent without a call of `restore_zone`."""

    async def restore_zone(self, previous: Gtid | None) -> None:
        """Return the replica to the global time zone; all groups up to `previous` have been sent.

        Raises:
            ReplicaGone: the replica's server refused a statement, or is gone.
        """

    def is_ready(self, group: LoggedGroup) -> bool:
        """Return whether a group may be sent without a call of `prepare`."""

    async def prepare(self, slices: Slices, previous: Gtid | None) -> None:
        """Wait until the group `previous` is applied, and prepare the tables that the next one changes.

        Raises:
            ReplicaGone: the replica's server refused a statement, or is gone.
        """


class BegunAlters(Protocol):
    """The replica may have begun an ALTER while it ran on the leader, so it is told of each COMMIT ALTER."""

    def end(self, start: int) -> bool:
        """Note that the ALTER with this START ALTER must not begin any more; return whether it ever has."""

    def seconds_before(self, sequence: int) -> float:
        """Return how long the ALTER has been running that this group commits; 0 for any other group."""

    async def commit(self, group: LoggedGroup, previous: Gtid | None) -> bool:
        """Commit a begun ALTER after the group `previous`; return False if it was rolled back instead.

        Raises:
            ReplicaGone: the replica's server refused a statement, or is gone.
        """
