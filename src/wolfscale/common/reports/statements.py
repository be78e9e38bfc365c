"""The statistics by digest reach SQL, HTTP, the command line and the dashboard as this report."""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol

MAX_ROWS = 1000
"""A report has at most this many rows."""


class StatementOrder(StrEnum):
    """A report begins with the greatest value in one of these fields."""

    LOAD = "load"
    CALLS_PER_SECOND = "calls_per_second"
    CALLS = "calls"
    TOTAL_SECONDS = "total_seconds"
    P95_SECONDS = "p95_seconds"
    MAX_SECONDS = "max_seconds"
    RUNNING_SECONDS = "running_seconds"
    ROWS = "rows"
    ERRORS = "errors"


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """A share says how many of a statement's calls had the same server, or the same reason."""

    name: str
    calls: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementRow:
    """A row adds up the calls of one digest in one default schema, through all proxies.

    Attributes:
        digest: a hash of the statement's whole text.
        text: the statement without literals.
        calls: the calls that have ended, of which the total, the percentile and the shares tell.
        max_seconds: the time of the longest call, which may still run.
        rows: the rows that were returned or affected.
        load: how many calls ran at a time, on average over about the last minute.
        calls_per_second: the rate of calls in that time.
        last_seen: when the newest call ended, in seconds since the epoch; 0 if none has.
        ran_on: the most frequent servers.
        because: the most frequent reasons for the choice of the server.
        running: the calls that still run, and have for a second or more; None from a node of release 0.7.0.
        running_seconds: for how long the oldest of them has run.
    """

    digest: str
    schema: str
    text: str
    calls: int
    total_seconds: float
    p95_seconds: float
    max_seconds: float
    rows: int
    errors: int
    load: float
    calls_per_second: float
    last_seen: float
    ran_on: list[Share]
    because: list[Share]
    running: int | None = None
    running_seconds: float | None = None

    def listed(self, shares: list[Share]) -> str:
        """Return shares of this row as one line, with percentages if there are several."""
        if len(shares) == 1:
            return shares[0].name
        return "; ".join(f"{share.name} {share.calls / self.calls:.0%}" for share in shares)


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementReport:
    """A report lists the statements that load the cluster most.

    Attributes:
        missing: the members that did not report the statements of their clients.
        running_missing: the other members that did not report all calls that still run.
    """

    statements: list[StatementRow]
    missing: list[str]
    running_missing: list[str] = field(default_factory=list)

    @property
    def warning(self) -> str:
        """Return why the report is incomplete, or "" if it is complete."""
        subjects = {
            "Statements sent": self.missing,
            "Calls that still run": self.running_missing,
        }
        return ". ".join(
            f"{subject} through {', '.join(names)} are missing: no response, or an older release"
            for subject, names in subjects.items()
            if names
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Author:
    """An author is the user of a commit, with the digest and text of the statement that wrote most of it."""

    user: str
    digest: str
    text: str


class StatementSource(Protocol):
    """A statement source collects the statistics of the whole cluster."""

    async def statements(self, order: StatementOrder, limit: int, user: str | None) -> StatementReport:
        """Return the first rows in this order, of one user's statements or with None of everybody's."""
        ...

    async def author(self, sequence: int) -> Author | None:
        """Return the author of the heavy commit with this GTID sequence number, or None if it is unknown."""
        ...
