"""The HTTP API requests a switchover, a planned change of leader, through this interface to its node."""

from typing import Protocol

from pydantic import BaseModel

from wolfscale.api.errors import ApiError

NOT_SOUND = "not_sound"
"""A switchover fails with this word if the named member's data is worse than the leader's."""
BUSY, NOT_CAUGHT_UP, UNDER_WAY = "busy", "not_caught_up", "under_way"
BUSY_SESSIONS = "busy_sessions"
"""A switchover fails with this word if it waits only for sessions, which may keep their state for ever."""
TRANSIENT = frozenset({BUSY, BUSY_SESSIONS, NOT_CAUGHT_UP, UNDER_WAY})
"""A switchover that waits tries again after a failure with one of these words."""
RETRY_SECONDS = 1.0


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
        running: the long work, and the sessions with state on the leader, that were not waited for.
    """

    leader: str
    term: int
    changed: bool
    seconds: float
    running: list[str] = []


class LeaderSwitch(Protocol):
    """A leader switch performs a switchover, from any node."""

    async def switch_over(
        self, to: str | None, *, accept_damage: bool = False, wait_seconds: float | None = None
    ) -> SwitchedOver:
        """Transfer leadership to a member, and return when that member takes writes.

        Args:
            to: the member's name or id; None for the best-placed member.
            accept_damage: whether that member may lead although its data is worse than the leader's.
            wait_seconds: how long to wait for long work and for sessions with state on the leader; None
                ends them.

        Raises:
            SwitchOverFailed: the member does not lead, or not yet.
        """
