"""An operator names the transactions that are to be undone, or has a search choose them."""

import math
from dataclasses import dataclass
from operator import attrgetter

from wolfscale.backup.undo.search import Wanted
from wolfscale.mysql.binlog.gtid import Gtid


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A selection has named transactions, or else the wanted row changes of a part of the log.

    Attributes:
        gtids: the named transactions; with `wanted`, the first and the last of a range, if there is one.
        wanted: chooses among the transactions of the range or of the period.
        since: the Unix time at which the period begins.
        until: the Unix time before which it ends.
    """

    gtids: frozenset[Gtid] = frozenset()
    wanted: Wanted | None = None
    since: float = 0
    until: float = math.inf

    @property
    def start(self) -> Gtid | float:
        """Return the transaction or the time from which the log is needed."""
        return min(self.gtids, key=attrgetter("sequence"), default=None) or self.since

    def covers(self, gtid: Gtid, began: int) -> bool:
        """Return whether a transaction is named, or is one of those among which `wanted` chooses."""
        if self.wanted is None:
            return gtid in self.gtids
        ends = [each.sequence for each in self.gtids] or [gtid.sequence]
        return min(ends) <= gtid.sequence <= max(ends) and self.since <= began < self.until
