"""A node responds to its proxies' queries for the confirmed commit position and the member list."""

from collections.abc import Awaitable, Callable

from wolfscale.api.health import is_current, takes_writes
from wolfscale.api.member_words import by_name, member_state, shown_role
from wolfscale.api.models import MemberStatus, NodeStatus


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
        """Return one row of strings for each member that this node knows, sorted by name."""
        status = self._status()
        return [_member_row(member, status) for member in by_name(status)]


def _member_row(member: MemberStatus, seen_by: NodeStatus) -> dict[str, str]:
    database = {
        "MariaDB": member.database.state.value,
        "Applied": str(member.applied.sequence),
        "Lag": str(member.applied.lag_groups),
    }
    return {
        "Name": member.name,
        "Role": shown_role(member, seen_by),
        "Address": member.address,
        "Alive": "yes" if member.alive else "no",
        "Writable": "yes" if takes_writes(member, seen_by) else "no",
        **(database if is_current(member, seen_by) else dict.fromkeys(database, "")),
        "State": member_state(member, seen_by),
    }
