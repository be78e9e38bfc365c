"""The HTTP API requests a switchover, a planned change of leader, through this interface to its node."""

from typing import Protocol

from pydantic import BaseModel

from wolfscale.api.errors import ApiError

NOT_SOUND = "not_sound"
"""A switchover fails with this word if the named member's data is worse than the leader's."""


class ClusterChangeFailed(ApiError):
    """The cluster was not changed as requested, or the outcome is unknown.

    Attributes:
        word: a machine-readable error code.
        status: the HTTP status for that error.
    """

    def __init__(self, word: str, status: int, message: str) -> None:
        self.word = word
        self.status = status
        super().__init__(message)


class SwitchOverFailed(ClusterChangeFailed):
    """The leader was not changed."""


class SwitchedOver(BaseModel):
    """This response names the member that takes writes after a switchover.

    Attributes:
        leader: the leader's name.
        term: the term in which it leads.
        changed: false if the member was the leader already.
        seconds: the time from the request until the leader took writes.
    """

    leader: str
    term: int
    changed: bool
    seconds: float


class LeaderSwitch(Protocol):
    """A leader switch performs a switchover, from any node."""

    async def switch_over(self, to: str | None, *, accept_damage: bool = False) -> SwitchedOver:
        """Transfer leadership to a member, and return when that member takes writes.

        Args:
            to: the member's name or id; None for the best-placed member.
            accept_damage: whether that member may lead although its data is worse than the leader's.

        Raises:
            SwitchOverFailed: the member does not lead, or not yet.
        """
