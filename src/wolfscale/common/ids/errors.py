"""These errors explain why a node cannot issue an id."""

from wolfscale.errors import WolfScaleError


class IdError(WolfScaleError):
    """All errors of the id generator derive from this class."""


class IdsUnavailable(IdError):
    """This node cannot issue ids at the moment, although another node may be able to.

    Attributes:
        reason: the cause and the remedy.
        retry_ms: the milliseconds to wait before a retry, or 0 if unknown.
    """

    def __init__(self, reason: str, *, retry_ms: int = 0) -> None:
        self.reason = reason
        self.retry_ms = retry_ms
        super().__init__(f"this node cannot issue ids now: {reason}")


class IdTimeOverflow(IdError, OverflowError):
    """The time does not fit into an id's 41 bits of milliseconds."""

    def __init__(self, time_ms: int) -> None:
        super().__init__(
            f"{time_ms} ms after 1970 does not fit into an id, whose 41 bits of milliseconds reach from "
            "2026 to September 2095: check this node's clock"
        )
