"""The check reports findings."""

from collections.abc import Sequence
from dataclasses import dataclass

NAMES_IN_LINE = 3


@dataclass(frozen=True, slots=True)
class Finding:
    """A finding is something that the operator must know before an import.

    Attributes:
        problem: what was found, and where.
        remedy: what to do about it.
        blocks: whether the import cannot start; otherwise the finding is a note.
    """

    problem: str
    remedy: str
    blocks: bool = True

    def about(self, names: Sequence[str]) -> Finding:
        """Return this finding with all names that it concerns; in a long list each has its own line."""
        space = " " if len(names) <= NAMES_IN_LINE else "\n    "
        return Finding(f"{self.problem}:{','.join(space + name for name in names)}", self.remedy, self.blocks)
