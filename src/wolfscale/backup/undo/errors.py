"""An undo ends early with these errors."""

from wolfscale.errors import WolfScaleError


class UndoFailed(WolfScaleError):
    """The undo cannot go on; the message says what to do."""


class Inexact(WolfScaleError):
    """The transactions cannot be undone exactly."""


class Conflicts(WolfScaleError):
    """Some rows cannot go back, and the operator has not chosen to leave them."""


class Unlogged(Inexact):
    """The log does not have all rows that the transactions have changed."""


class NotInLog(Inexact):
    """No member's log has the position that was asked for."""
