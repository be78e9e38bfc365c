"""A takeover or a move of the votes ends with one of these errors."""

from wolfscale.errors import WolfScaleError


class SurveyFailed(WolfScaleError):
    """The node that a survey begins with does not respond."""


class TakeoverRefused(WolfScaleError):
    """A takeover is not needed, or not possible; the message says why and what to do."""


class ChangeFailed(WolfScaleError):
    """A change of the voters has not begun, or has not ended.

    Attributes:
        next_step: one line of advice for the operator; may be empty.
    """

    def __init__(self, message: str, *, next_step: str = "") -> None:
        self.next_step = next_step
        super().__init__(message)
