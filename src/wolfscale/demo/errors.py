"""The demo raises these errors when its cluster or its tour fails."""

from wolfscale.errors import WolfScaleError


class DemoError(WolfScaleError):
    """All errors of the demo derive from this class."""


class NodeEndedError(DemoError):
    """A node's process exited although the demo had not stopped it.

    Attributes:
        name: the node's name.
        exit_code: the process's exit code, or the negated number of the signal that ended it.
    """

    def __init__(self, name: str, exit_code: int, log_tail: str) -> None:
        self.name = name
        self.exit_code = exit_code
        how = f"was ended by signal {-exit_code}" if exit_code < 0 else f"ended with exit code {exit_code}"
        super().__init__(f"{name} {how}; the end of its log:\n{log_tail}")


class WaitedInVainError(DemoError):
    """An awaited condition did not become true before the timeout.

    Attributes:
        what: a description of the condition.
        seconds: the timeout.
    """

    def __init__(self, what: str, seconds: float, found: str) -> None:
        self.what = what
        self.seconds = seconds
        super().__init__(f"after {seconds:g} s still waiting for {what}; found: {found}")


class StepFailedError(DemoError):
    """A step of the tour failed, and the message says what was found instead."""
