"""The feed lets the node prepare the replica's tables for each non-transactional group."""

from typing import Protocol

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.selection import Slices
from wolfscale.replication.log.group_reader import LoggedGroup


class Preparation(Protocol):
    """A preparation sees each non-transactional group after its mark is durable and before it is sent."""

    def forget(self) -> None:
        """Note that the replica has connected anew."""

    def is_ready(self, group: LoggedGroup) -> bool:
        """Return whether a group may be sent without a call of `prepare`."""

    async def prepare(self, slices: Slices, previous: Gtid | None) -> None:
        """Prepare the tables that a group's events change; all groups up to `previous` have been sent.

        Raises:
            ReplicaGone: the replica's server refused a statement, or is gone.
        """
