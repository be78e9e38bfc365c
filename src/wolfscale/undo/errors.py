"""An undo ends early with these errors."""

from wolfscale.errors import WolfScaleError


class UndoFailed(WolfScaleError):
    """The undo cannot go on; the message says what to do."""


class Inexact(WolfScaleError):
    """The transactions cannot be undone exactly, so only a backup has their rows."""


class Conflicts(WolfScaleError):
    """Rows conflict with later changes, and the operator has not chosen to leave them."""

    def __init__(self) -> None:
        super().__init__("rows conflict with later changes")


class NotInLog(Inexact):
    """No member's log has the position that was asked for."""
