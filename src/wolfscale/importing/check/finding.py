"""The check reports findings."""

from collections.abc import Sequence
from dataclasses import dataclass

SHOWN_NAMES = 5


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

    def about(self, names: Sequence[str]) -> "Finding":
        """Return this finding with the first of the names that it concerns, and the number of the others."""
        more = f" and {len(names) - SHOWN_NAMES:,} more" if len(names) > SHOWN_NAMES else ""
        return Finding(f"{self.problem}: {', '.join(names[:SHOWN_NAMES])}{more}", self.remedy, self.blocks)
