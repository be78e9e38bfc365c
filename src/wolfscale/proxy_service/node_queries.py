"""A node responds to its proxies' queries for the confirmed commit position and the member list."""

from collections.abc import Awaitable, Callable

from wolfscale.api.health import cluster_summary
from wolfscale.api.models import NodeStatus


class NodeQueries:
    """This class responds to the proxies' queries about the cluster from the node's own state.

    Args:
        status: a function that returns the node's current status.
        confirmed_sequence: a function that waits for a majority to confirm the leader, and returns the GTID
            sequence committed at that time.
    """

    def __init__(
        self, status: Callable[[], NodeStatus], confirmed_sequence: Callable[[], Awaitable[int]]
    ) -> None:
        self._status = status
        self._confirmed_sequence = confirmed_sequence

    async def read_position(self) -> int:
        """Return the GTID sequence that a server must have applied before it runs a strong read.

        Raises:
            WolfScaleError: no majority confirms the leader.
        """
        return await self._confirmed_sequence()

    def releases(self) -> dict[str, str]:
        """Return each member's version of WolfScale by name; it is empty if the member was never heard."""
        return {member.name: member.host.version for member in self._status().members}

    def members(self) -> list[dict[str, str]]:
        """Return one row of strings for each member that this node knows."""
        summary = cluster_summary(self._status())
        leader = summary.leader.id if summary.leader else None
        return [
            {
                "Name": member.name,
                "Role": "leader" if member.id == leader else member.suffrage.replace("voter", "follower"),
                "Address": member.address,
                "Alive": "yes" if member.alive else "no",
                "Writable": "yes" if member.writable and member.alive else "no",
                "MariaDB": member.database.state.value,
                "Applied": str(member.applied.sequence),
                "Lag": str(member.applied.lag_groups),
            }
            for member in summary.members
        ]
