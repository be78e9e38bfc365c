"""A read at the level `cluster` must see every write that any node had acknowledged when it began (pure)."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from tests.soak.injections import Harm, Injections, Period

MIN_CHECKED = 2
"""A round must check so many reads of each form through each node."""


class Form(StrEnum):
    """A form is one way to read."""

    AUTOCOMMIT = "autocommit"
    PREPARED = "prepared"
    JOIN = "join"
    PREPARED_JOIN = "prepared join"
    VIEW = "view"
    CASCADE = "cascade"
    READ_ONLY = "READ ONLY"
    READ_COMMITTED = "READ COMMITTED"


@dataclass(slots=True, kw_only=True)
class Read(Period):
    """A read went through a node.

    Attributes:
        required: Before the read began, each writer had got its OK for this version of its row.
        seen: The read returned these versions.
    """

    node: int
    form: Form
    required: Mapping[int, int]
    seen: Mapping[int, int]

    @property
    def is_stale(self) -> bool:
        """Return whether the read has missed an acknowledged write."""
        return any(self.seen.get(writer, 0) < version for writer, version in self.required.items())


@dataclass(slots=True, kw_only=True)
class Verdict:
    """A verdict sorts the reads of a round.

    Attributes:
        excused: These reads may have met a member of the last release that had no leader.
        silenced: So many of the checked reads arrived at a frozen or partitioned node.
    """

    checked: list[Read] = field(default_factory=list)
    excused: list[Read] = field(default_factory=list)
    silenced: int = 0

    @property
    def stale(self) -> list[Read]:
        """Return the reads that break the promise."""
        return [read for read in self.checked if read.is_stale]

    def lacking(self, nodes: Iterable[int]) -> list[str]:
        """Name the nodes and forms of which next to nothing was checked."""
        counts = Counter((read.node, read.form) for read in self.checked)
        return [f"{form} through node-{n}" for n in nodes for form in Form if counts[n, form] < MIN_CHECKED]

    def __str__(self) -> str:
        return (
            f"{len(self.checked)} checked ({self.silenced} at a frozen or partitioned node) "
            f"and {len(self.excused)} excused ({sum(read.is_stale for read in self.excused)} of them stale)"
        )


def judge(reads: Iterable[Read], faults: Injections) -> Verdict:
    """Sort the reads of a round. No fault excuses a stale read of the present code."""
    verdict = Verdict()
    for read in reads:
        if faults.may_read_old_rows(read.node, read):
            verdict.excused.append(read)
        else:
            verdict.checked.append(read)
            silences = faults.on(read.node, read, Harm.SILENT)
            verdict.silenced += any(each.began <= read.began <= each.lifted for each in silences)
    return verdict
