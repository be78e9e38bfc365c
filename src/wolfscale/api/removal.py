"""The HTTP API removes a member from the cluster through this interface to its node."""

from typing import Protocol

from pydantic import BaseModel

from wolfscale.api.switching import ClusterChangeFailed


class RemovalFailed(ClusterChangeFailed):
    """The member was not removed."""


class MemberRemoved(BaseModel):
    """This response describes the cluster after a member was removed.

    Attributes:
        removed: the name of the removed member.
        members: the names of the remaining members.
        voters: the number of remaining voters, witnesses included; a majority of them must be up for writes.
    """

    removed: str
    members: tuple[str, ...]
    voters: int


class MemberRemover(Protocol):
    """A member remover takes members out of the cluster, from any node."""

    async def remove(self, member: str) -> MemberRemoved:
        """Remove a member permanently; a leader transfers leadership first.

        Args:
            member: the member's name or id.

        Raises:
            RemovalFailed: the member still belongs to the cluster, or the outcome is unknown.
        """
