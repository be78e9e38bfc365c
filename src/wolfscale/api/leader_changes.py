"""`GET /cluster/history` returns these models of the changes of leader."""

from wolfscale.api.models import Shown


class LeaderChange(Shown):
    """A member has become leader.

    Attributes:
        term: the term in which the member leads.
        time: the time of its election by its own clock, in seconds since 1970.
        time_is_exact: false if `time` is only when another member first knew of this leader.
        leader: the member's name.
        previous: the name of the leader before it; None if there was none, or it is not known.
        kind: bootstrap, transfer, disconnection, timeout, no_majority, restart, takeover or unknown.
        cause: the cause in words.
    """

    term: int
    time: float
    time_is_exact: bool
    leader: str
    previous: str | None
    kind: str
    cause: str


class LeaderChanges(Shown):
    """This response lists the newest changes of leader, oldest first."""

    changes: tuple[LeaderChange, ...]
