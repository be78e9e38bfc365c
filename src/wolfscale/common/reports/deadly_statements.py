"""A statement that was in flight on two lost servers may be what ends them, and is reported.

One loss is worth a retry, since the statement is seldom its cause. A third server must stay, since it may be
the last that has the data.
"""

import time
from collections.abc import Callable
from enum import Enum

import msgspec

MAX_LOST_SERVERS = 2
LOST_TWICE = "was in flight on two servers that were lost"
DEADLY = f"a statement {LOST_TWICE}"
"""The log and status have these words."""
RECENT_SECONDS = 900.0
MAX_SHOWN = 3
MAX_TEXT_CHARACTERS = 200


class Ending(Enum):
    """A server's node gives one of these reasons for the end of a connection; only the first is a loss."""

    PROCESS = "process"
    """The server's process has ended."""
    NODE = "node"
    """The node has killed the connection or shut the server down, as in a switchover or a stop."""
    KILL = "kill"
    """The server runs, and no longer has the connection."""
    LINK = "link"
    """The server still has the connection."""


class DeadlyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """This record names such a statement without its literals.

    Attributes:
        digest: the id of its digest, as in the statistics.
        text: the text of its digest.
        user: the user who sent it.
    """

    digest: str
    text: str
    user: str

    @property
    def explanation(self) -> str:
        """Return the sentences that the statement's client gets."""
        return (
            f"The statement with the digest {self.digest} {LOST_TWICE}, and is not sent to a third. It may "
            "be what ends them, as by taking all memory: check it before you run it again"
        )


class DeadlyStatements:
    """A node remembers the newest of these statements for a while, for status.

    Args:
        clock: a monotonic clock in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._noted: dict[DeadlyStatement, float] = {}

    @property
    def recent(self) -> tuple[DeadlyStatement, ...]:
        """Return the statements that were noted lately, oldest first."""
        since = self._clock() - RECENT_SECONDS
        return tuple(statement for statement, noted in self._noted.items() if noted > since)

    def note(self, statement: DeadlyStatement) -> None:
        """Remember a statement. Its text is shortened, since each of the node's notices carries it."""
        if len(statement.text) > MAX_TEXT_CHARACTERS:
            statement = msgspec.structs.replace(statement, text=f"{statement.text[:MAX_TEXT_CHARACTERS]} ...")
        self._noted.pop(statement, None)
        self._noted[statement] = self._clock()
        if len(self._noted) > MAX_SHOWN:
            del self._noted[next(iter(self._noted))]
